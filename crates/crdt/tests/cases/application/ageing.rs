//! The cost of an edit and of a reconnection follows the change, not the document or its history.
//! Allocated bytes reveal a pass over all marks, and a rebuilt or copied index.

use allocation_counter::measure;
use crdt::causal::{Dot, DotSet, DotStore as _};
use crdt::encoding::Shape;
use crdt::laws::{Choices, check_growth};
use crdt::undo::Undo;
use crdt::view::View;
use crdt::{Doc, Document, Edit, ObjectId};
use crdt::{RemoveWinsSet, RichText, Text, Tree};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::samples::sample;

type Names = Tree<Text>;

trait Contents: View + Undo + Shape + Serialize + DeserializeOwned {}

impl<T: View + Undo + Shape + Serialize + DeserializeOwned> Contents for T {}

fn empty<T: Contents>() -> Doc<T> {
    Doc::from(Document::new_with_random(ObjectId(1), u64::MAX))
}

fn reopen<T: Contents>(doc: &Doc<T>, writer: u64) -> Doc<T> {
    let opened = Document::open_with_random(&doc.save().unwrap(), u64::MAX - writer);
    Doc::from(opened.unwrap())
}

/// Exchanges messages until both ends are quiet, and returns their size.
fn sync<T: Contents>(mut ends: [&mut Doc<T>; 2]) -> usize {
    let mut bytes = 0;
    for _ in 0..20 {
        if let Some(message) = ends[0].sync_message("peer").unwrap() {
            ends[1].receive("peer", &message).unwrap();
            bytes += message.len();
        }
        ends.reverse();
    }
    assert!(
        ends.iter_mut()
            .all(|it| it.sync_message("peer") == Ok(None))
    );
    bytes
}

/// Returns the bytes that an edit and its undo allocate, with their sync and their patches.
fn cost<T: Contents>(doc: &Doc<T>, edit: impl Fn(&mut Edit<'_, T>)) -> u64 {
    let [mut writer, mut reader] = [1, 2].map(|id| reopen(doc, id));
    let mut round = || {
        for undoes in [false, true] {
            if undoes {
                assert!(writer.undo());
            } else {
                writer.change(&edit);
            }
            sync([&mut writer, &mut reader]);
            assert!(!writer.patches().unwrap().is_empty());
            assert!(!reader.patches().unwrap().is_empty());
        }
    };
    // The first rounds compare digests and build the indices.
    (0..3).for_each(|_| round());
    let costs = (0..3).map(|_| measure(&mut round).bytes_total);
    costs.min().unwrap()
}

fn random_tree(nodes: usize, choices: &mut Choices) -> (Doc<Names>, Vec<Dot>) {
    let mut doc = empty::<Names>();
    let mut ids = Vec::new();
    doc.document_mut().change(|tree| {
        for _ in 0..nodes {
            let parent = ids.get(choices.pick(ids.len() + 1)).copied();
            ids.push(tree.push(parent, |_| {}).unwrap().0);
        }
    });
    (doc, ids)
}

/// Moves random nodes, each to a parent with a lower index, which cannot form a cycle.
fn shuffle(doc: &mut Doc<Names>, ids: &[Dot], moves: usize, choices: &mut Choices) {
    for _ in 0..moves {
        let node = 1 + choices.pick(ids.len() - 1);
        let parent = ids[choices.pick(node)];
        let change = |tree: &mut Edit<'_, Names>| tree.move_node(ids[node], Some(parent), 0);
        doc.document_mut().change(change).unwrap();
    }
}

#[test]
fn edits_beside_many_formats_cost_what_they_change() {
    let edits: [fn(&mut Edit<'_, RichText>); 3] = [
        |text| text.insert(50, "x").unwrap(),
        |text| text.remove(47..57).unwrap(),
        |text| text.format(47..57, "bold", true).unwrap(),
    ];
    let [small, large] = [100, 1_000].map(|words| {
        let word = json!({"insert": "tea", "attributes": {"bold": true}});
        let page = (0..words).flat_map(|_| [word.clone(), json!({"insert": " "})]);
        let mut doc = empty::<RichText>();
        doc.fill_template(&Value::from_iter(page)).unwrap();
        edits.map(|edit| cost(&doc, edit))
    });
    for (small, large) in small.into_iter().zip(large) {
        assert!(large < small + small / 4, "{small} and {large} bytes");
    }
}

#[test]
fn insertion_move_and_removal_in_a_large_tree_cost_what_they_change() {
    let [small, large] = [200, 2_000].map(|nodes| {
        let (mut doc, ids) = random_tree(nodes, &mut Choices::new(1));
        let (folder, ()) = doc.change(|tree| tree.push(None, |_| {})).unwrap();
        doc.change(|tree| tree.push(Some(folder), |_| {})).unwrap();
        [
            cost(&doc, |tree| {
                tree.push(Some(ids[7]), |_| {}).unwrap();
            }),
            cost(&doc, |tree| {
                tree.move_node(folder, Some(ids[7]), 0).unwrap();
            }),
            cost(&doc, |tree| tree.remove(folder).unwrap()),
        ]
    });
    for (small, large) in small.into_iter().zip(large) {
        assert!(large < small + small / 4, "{small} and {large} bytes");
    }
}

#[test]
fn reconnection_costs_what_differs() {
    let choices = &mut Choices::new(1);
    let (mut doc, ids) = random_tree(100, choices);
    shuffle(&mut doc, &ids, 7_000, choices);
    let whole = doc.save().unwrap().len();
    let mut reconnect = |moves: [usize; 2], removes: bool| {
        let [mut a, mut b] = [1, 2].map(|id| reopen(&doc, id));
        shuffle(&mut a, &ids, moves[0], choices);
        shuffle(&mut b, &ids, moves[1], choices);
        if removes {
            a.change(|tree| tree.remove(ids[99])).unwrap();
        }
        let bytes = sync([&mut a, &mut b]);
        assert!(a.save() == b.save());
        bytes
    };
    for (moves, removes, most) in [
        ([0, 0], true, 3_000),
        ([5, 4], false, 3_500),
        // These need a larger sketch, and the digest.
        ([60, 0], false, 20_000),
        ([400, 400], false, 3 * whole),
    ] {
        let bytes = reconnect(moves, removes);
        assert!(bytes < most, "{moves:?} take {bytes} bytes");
    }
}

#[test]
fn server_that_opens_a_handle_per_request_syncs_any_difference() {
    let choices = &mut Choices::new(2);
    let (mut doc, ids) = random_tree(100, choices);
    shuffle(&mut doc, &ids, 7_000, choices);
    for moves in [[3, 3], [0, 60], [60, 0], [0, 500], [500, 3]] {
        let [mut client, mut server] = [1, 2].map(|id| reopen(&doc, id));
        shuffle(&mut client, &ids, moves[0], choices);
        shuffle(&mut server, &ids, moves[1], choices);
        let mut requests = 0;
        while let Some(request) = client.sync_message("server").unwrap() {
            requests += 1;
            assert!(requests < 10, "{moves:?} do not settle");
            server = reopen(&server, 2 + requests);
            server.receive("client", &request).unwrap();
            if let Some(response) = server.sync_message("client").unwrap() {
                client.receive("server", &response).unwrap();
            }
        }
        assert!(client.save() == server.save(), "{moves:?}");
    }
}

#[test]
fn note_after_many_sessions_has_a_bounded_number_of_marks_and_takes_an_offline_edit() {
    let sessions = sample(20, 1_000);
    let choices = &mut Choices::new(1);
    let mut doc = empty::<RichText>();
    doc.fill_template(&format!("<{}>", "tea ".repeat(50)))
        .unwrap();
    let mut offline = reopen(&doc, 1);
    offline.change(|text| {
        text.insert(text.len() - 1, "END").unwrap();
        text.insert(1, "START").unwrap();
        text.insert(0, "BEFORE").unwrap();
    });
    for session in 0..sessions {
        doc = reopen(&doc, 2 + session);
        for _ in 0..100 {
            let start = 1 + choices.pick(doc.len() - 10);
            let range = start..start + 1 + choices.pick(8);
            let key = ["bold", "link"][choices.pick(2)];
            let action = choices.pick(4);
            doc.document_mut().change(|text| match action {
                0 => text.format(range, key, true).unwrap(),
                1 => text.unformat(range, key).unwrap(),
                _ => text
                    .splice(range.clone(), &"x".repeat(range.len()))
                    .unwrap(),
            });
        }
    }
    let marks = json!(*doc)[1].as_array().unwrap().len();
    // Half of the edits add a mark. Marks stay if only several later ones together hide them.
    assert!(marks < 3 * doc.len(), "{marks} marks");
    let mut emptied = reopen(&doc, 2 + sessions);
    emptied.change(|text| text.remove(1..text.len() - 1).unwrap());
    // One mark keeps the time of the latest format.
    assert_eq!(json!(*emptied)[1].as_array().unwrap().len(), 1);
    let before = doc.to_string();
    doc.merge(&offline.save().unwrap()).unwrap();
    let after = doc.to_string();
    assert!(
        after.starts_with("BEFORE<") && after.ends_with('>'),
        "{after}"
    );
    assert!(after.find("START").unwrap() < after.find("END").unwrap());
    let others = ["BEFORE", "START", "END"].iter();
    assert_eq!(others.fold(after, |it, word| it.replace(word, "")), before);
}

#[test]
fn growth_law_finds_a_type_that_keeps_what_no_reader_sees() {
    check_growth::<DotSet>(1, &[|set| set.replace(), |set| set.clear()]).unwrap();
    let moves: [fn(&mut Edit<'_, Names>); 2] = [
        |tree| {
            tree.push(None, |name| name.push_str("tea")).unwrap();
        },
        |tree| {
            let first = tree.children(None).next().unwrap();
            tree.remove(first).unwrap();
        },
    ];
    check_growth(10, &moves).unwrap();
    let toggle = |set: &mut Edit<'_, RemoveWinsSet<String>>| {
        let element = format!("a new element with the number {}", set.mark_count());
        set.add(element.clone());
        set.remove(element);
    };
    let leak = check_growth(10, &[toggle]).unwrap_err();
    assert_eq!(
        leak.law, "edits that cancel out leave a bounded number of bytes",
        "{leak}"
    );
    let drift = check_growth::<Text>(100, &[|text| text.push_str("a")]).unwrap_err();
    assert_eq!(drift.law, "the edits return to the same view");
}
