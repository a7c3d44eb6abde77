//! Formats go with their text.

use crdt::Edit;

use super::*;

type Editor = crdt::Doc<RichText>;

const ADDRESS: &str = "https://example.com/secret";

fn editors<const N: usize>(ops: impl Into<Value>) -> [Editor; N] {
    let ops = ops.into();
    core::array::from_fn(|index| {
        let mut editor = Editor::from(Doc::new_with_random(ObjectId(1), index as u64 + 1));
        editor.fill_template(&ops).unwrap();
        editor
    })
}

fn exchange(editors: &mut [Editor]) {
    let files = Vec::from_iter(editors.iter().map(|it| it.save().unwrap()));
    for editor in editors {
        let mut view = Value::Null;
        for file in &files {
            editor.merge(file).unwrap();
            let patches = editor.patches().unwrap();
            if view.is_null() {
                view = editor.to_json().unwrap();
            } else {
                patches.iter().for_each(|it| it.apply(&mut view).unwrap());
            }
        }
        assert_eq!(view, editor.to_json().unwrap());
    }
}

fn has_address(editor: &Editor) -> bool {
    let file = editor.save().unwrap();
    file.windows(ADDRESS.len())
        .any(|it| it == ADDRESS.as_bytes())
}

fn line_with(key: &str, value: impl Into<Value>) -> Value {
    let word = json!({"insert": "green", "attributes": {key: value.into()}});
    json!([{"insert": "buy "}, word, {"insert": " tea"}])
}

#[test]
fn deleted_link_and_embed_leave_the_file_and_an_undo_restores_them() {
    let image = json!([{"insert": "buy "}, {"insert": {"image": ADDRESS}}, {"insert": " tea"}]);
    for content in [line_with("link", ADDRESS), image] {
        let [mut a] = editors(content.clone());
        a.change(|text| text.remove(4..text.len() - 4)).unwrap();
        assert!(!has_address(&a));
        a.undo();
        assert_eq!(ops(&a), content);
        a.redo();
        assert!(!has_address(&a));
    }
}

#[test]
fn word_that_two_users_delete_is_freed_by_the_next_edit_and_returns_bold() {
    let mut all = editors::<3>(line_with("bold", true));
    all[0].change(|text| text.remove(4..7)).unwrap();
    all[1].change(|text| text.remove(7..9)).unwrap();
    exchange(&mut all);
    assert_eq!(formats(&all[2]), 1);
    all[2].change(|text| text.push_str("!"));
    exchange(&mut all);
    assert_eq!(formats(&all[0]), 0);
    all[0].undo();
    exchange(&mut all);
    assert_eq!(show(&all[2]), "buy <bold:gre> tea!");
    all[1].undo();
    exchange(&mut all);
    assert_eq!(show(&all[2]), "buy <bold:green> tea!");
    all[0].redo();
    assert_eq!(show(&all[0]), "buy <bold:en> tea!");
}

#[test]
fn undo_keeps_its_format_although_a_concurrent_edit_frees_it() {
    let mut all = editors::<2>(line_with("bold", true));
    all[0].change(|text| text.remove(4..7)).unwrap();
    all[1].change(|text| text.remove(7..9)).unwrap();
    exchange(&mut all);
    all[0].undo();
    all[1].change(|text| text.push_str("!"));
    exchange(&mut all);
    assert_eq!(show(&all[1]), "buy <bold:gre> tea!");
}

#[test]
fn undo_of_a_deletion_does_not_restore_a_format_that_its_author_has_undone() {
    let mut all = editors::<2>("green");
    all[0].change(|text| text.format(.., "bold", true)).unwrap();
    exchange(&mut all);
    all[1].change(|text| text.remove(1..3)).unwrap();
    all[0].undo();
    exchange(&mut all);
    all[1].undo();
    assert_eq!(show(&all[1]), "green");
}

#[test]
fn undo_of_the_edit_that_freed_a_link_does_not_restore_its_address() {
    let mut all = editors::<2>(line_with("link", ADDRESS));
    all[0].change(|text| text.remove(4..7)).unwrap();
    all[1].change(|text| text.remove(7..9)).unwrap();
    exchange(&mut all);
    all[0].change(|text| text.push_str("!"));
    all[0].undo();
    assert!(!has_address(&all[0]));
}

#[test]
fn undo_of_the_edit_that_freed_a_format_does_not_restore_it_after_its_own_undo() {
    let mut all = editors::<2>("green");
    all[1].change(|text| text.format(.., "bold", true)).unwrap();
    exchange(&mut all);
    all[0].change(|text| text.remove(..3)).unwrap();
    all[1].change(|text| text.remove(3..)).unwrap();
    exchange(&mut all);
    all[0].change(|text| text.insert(0, "!")).unwrap();
    exchange(&mut all);
    all[1].undo();
    all[1].undo();
    exchange(&mut all);
    all[0].undo();
    assert_eq!(show(&all[0]), "en");
}

#[test]
fn typing_in_a_deleted_plain_word_of_a_bold_line_stays_plain() {
    let mut all = editors::<2>(json!([{"insert": "buy green tea", "attributes": {"bold": true}}]));
    all[0].change(|text| text.unformat(4..9, "bold")).unwrap();
    exchange(&mut all);
    all[0].change(|text| text.remove(4..9)).unwrap();
    all[1].change(|text| text.insert(6, "X")).unwrap();
    exchange(&mut all);
    assert_eq!(show(&all[0]), "<bold:buy >X<bold: tea>");
    all[0].change(|text| text.remove(4..5)).unwrap();
    assert_eq!(formats(&all[0]), 2);
    all[0].change(|text| text.set(""));
    assert_eq!(formats(&all[0]), 0);
}

#[test]
fn typing_in_a_deleted_green_word_of_a_red_line_stays_green() {
    let red = json!([{"insert": "buy green tea", "attributes": {"color": "red"}}]);
    let mut all = editors::<2>(red);
    let coloured = all[0].change(|text| text.format(4..9, "color", "green"));
    coloured.unwrap();
    exchange(&mut all);
    all[0].change(|text| text.remove(4..9)).unwrap();
    all[1].change(|text| text.insert(6, "X")).unwrap();
    exchange(&mut all);
    assert_eq!(all[0].attributes_at(4).unwrap()["color"], "green");
    all[0].change(|text| text.set(""));
    assert_eq!(formats(&all[0]), 0);
}

#[test]
fn replacing_a_green_word_of_a_red_line_adds_no_content() {
    let red = json!([{"insert": "buy green tea", "attributes": {"color": "red"}}]);
    let [mut editor] = editors(red);
    let green = json!({"insert": "green", "attributes": {"color": "green"}});
    let delta = json!([{"retain": 4}, green, {"delete": 5}]);
    let mut content_after = |replacements| {
        for _ in 0..replacements {
            editor.change(|text| text.apply_delta(&delta)).unwrap();
            editor.change(|text| text.splice(4..9, "green")).unwrap();
        }
        editor.encoded_sizes().unwrap().content_bytes
    };
    let early = content_after(5);
    let late = content_after(100);
    assert!(late <= early + 20, "{early} bytes became {late}");
}

#[test]
fn typing_in_a_deleted_link_is_no_link_and_the_address_is_gone() {
    let mut all = editors::<2>(line_with("link", ADDRESS));
    all[0].change(|text| text.remove(4..9)).unwrap();
    all[1].change(|text| text.insert(6, "X")).unwrap();
    exchange(&mut all);
    for editor in &all {
        assert_eq!(show(editor), "buy X tea");
        assert!(!has_address(editor));
    }
    all[0].undo();
    assert_eq!(show(&all[0]), "buy <link:grXeen> tea");
}

#[test]
fn format_after_a_deletion_wins_over_the_format_that_an_undo_restores() {
    let mut all = editors::<2>("buy green tea");
    for shade in ["pink", "red"] {
        let colour = |text: &mut Edit<'_, RichText>| text.format(4..9, "color", shade);
        all[1].change(colour).unwrap();
    }
    all[1].change(|text| text.remove(4..9)).unwrap();
    exchange(&mut all);
    all[0]
        .change(|text| text.format(.., "color", "blue"))
        .unwrap();
    exchange(&mut all);
    all[1].undo();
    assert_eq!(all[1].attributes_at(5).unwrap()["color"], "blue");
}

#[test]
fn link_that_two_users_cover_returns_with_the_undo_of_either() {
    for (user, expected) in [(0, "buy <link:gre>en tea"), (1, "buy gre<link:en> tea")] {
        let mut all = editors::<2>(line_with("link", ADDRESS));
        for (user, range) in [(0, 4..7), (1, 7..9)] {
            let unlink = |text: &mut Edit<'_, RichText>| text.unformat(range, "link");
            all[user].change(unlink).unwrap();
            exchange(&mut all);
        }
        all[user].undo();
        exchange(&mut all);
        assert_eq!(show(&all[0]), expected);
    }
}

#[test]
fn removal_of_a_link_that_arrives_before_its_text_is_not_freed() {
    let [mut a, mut b] = [1, 2].map(replica);
    b.join(&a.change(|text| text.push_str("ab"))).unwrap();
    let _ = a.change(|text| text.insert(1, "X"));
    let _ = a.change(|text| text.format(.., "link", ADDRESS));
    b.join(&a.change(|text| text.unformat(1..2, "link")))
        .unwrap();
    let _ = b.change(|text| text.insert(0, "!"));
    b.join(a.state()).unwrap();
    assert_eq!(show(&b), "!<link:a>X<link:b>");
}

#[test]
fn mark_whose_text_has_not_arrived_is_not_freed() {
    let [mut a, mut b] = [1, 2].map(replica);
    let word = a.change(|text| text.push_str("tea"));
    b.join(&a.change(|text| text.format(.., "link", ADDRESS)))
        .unwrap();
    let _ = b.change(|text| text.push_str("!"));
    b.join(&word).unwrap();
    assert!(show(&b).contains("<link:tea>"));
}

/// Version 0.1.2 deleted only the characters.
#[test]
fn next_edit_frees_the_dead_marks_of_an_old_document() {
    let mut old =
        CausalReplica::<(crdt::Text, crdt::causal::DotSet)>::new(ObjectId(1), ReplicaId(2));
    let mut writer = replica(1);
    let word = json!({"insert": "tea", "attributes": {"link": ADDRESS}});
    let page = Value::from_iter((0..2_000).flat_map(|_| [word.clone(), json!({"insert": " "})]));
    let mut state = json!(writer.change(|text| text.apply_delta(&page)));
    let links = std::mem::replace(
        &mut state["store"][1],
        json!(crdt::causal::DotSet::default()),
    );
    old.join(&serde_json::from_value(state).unwrap()).unwrap();
    let _ = old.change(|it| it.first().set(""));
    let mut state = json!(old.state());
    state["store"][1] = links;
    let mut new = replica(3);
    new.join(&serde_json::from_value(state).unwrap()).unwrap();
    assert_eq!(formats(&new), 2_000);
    let _ = new.change(|text| text.push_str("!"));
    assert_eq!(formats(&new), 0);
}

#[test]
fn page_that_is_pasted_over_itself_leaves_only_positions() {
    let paste = |text: &mut Edit<'_, RichText>| {
        let word = json!({"insert": "tea", "attributes": {"bold": true}});
        let words = (0..10).flat_map(|_| [word.clone(), json!({"insert": " and some words, "})]);
        let delta = words.chain([json!({"delete": text.len()})]);
        text.apply_delta(&delta.collect()).unwrap();
    };
    crdt::laws::check_growth(20, &[paste]).unwrap();
}

#[test]
fn undo_restores_the_format_of_a_word_that_one_step_unformats_and_deletes() {
    let content = json!([{"insert": "tea", "attributes": {"bold": true}}, {"insert": "!"}]);
    let mut all = editors::<2>(content);
    all[0].change(|text| {
        text.insert(3, "s").unwrap();
        text.unformat(..3, "bold").unwrap();
        text.remove(..3).unwrap();
    });
    all[1].change(|text| text.set("tXeYa!"));
    exchange(&mut all);
    all[0].undo();
    assert_eq!(show(&all[0]), "<bold:tXeYa>!");
}
