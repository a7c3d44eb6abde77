//! Views, filling, patches and the laws of documents.

use crdt::OrMap;
use crdt::document::Segment;
use crdt::laws::{Choices, Generate as _, check_document_script};
use crdt::sequence::Unit;
use crdt::view::{Action, Observer, Patch};
use serde_json::json;

use super::*;
use crate::samples::{check_scripts, sample};

/// Returns the patch that a remote change gives, after checking the paths that `merge` reports.
fn patch_of(start: &str, change: Change) -> Patch {
    let [mut here, mut there] = copies(start);
    let mut observer = Observer::new(&here, Unit::Char);
    there.change(change);
    let paths = here.merge(&there.save().unwrap()).unwrap();
    let [patch] = observer.patches(&here).unwrap().try_into().unwrap();
    assert_eq!(paths[0], patch.path);
    patch
}

#[test]
fn tree_obeys_the_laws_alone_and_in_a_removable_entry() {
    check_scripts([1, 1_000], |script| {
        check_document_script::<Names>(script)?;
        check_document_script::<OrMap<bool, Names>>(script)
    });
}

#[test]
fn each_edit_gives_one_patch_with_the_id_of_its_node() {
    let start = "F(A) X(Y)";
    let [doc] = copies(start);
    let [f, x, y] = ['F', 'X', 'Y'].map(|it| find(&doc, it).unwrap());
    let typed = patch_of(start, |t| exclaim(t, 'Y'));
    assert_eq!(*typed.path, [Segment::Item(y)]);
    assert!(matches!(typed.action, Action::Splice { text, .. } if text == "!"));
    assert!(matches!(
        patch_of(start, |t| shift(t, 'X', 'F', 0)).action,
        Action::MoveNode { id, from: (None, 1), to, .. } if id == x && to == (Some(f), 0)
    ));
    assert!(matches!(
        patch_of(start, |t| push(t, 'F', "B")).action,
        Action::InsertNode { to, value, .. } if to == (Some(f), 1) && value == "B"
    ));
    assert!(matches!(
        patch_of(start, |t| remove(t, 'Y')).action,
        Action::RemoveNode { id, from, .. } if id == y && from == (Some(x), 0)
    ));
}

#[test]
fn patch_for_another_view_is_refused_and_changes_nothing() {
    let moved = patch_of("F(A) X", |t| shift(t, 'X', 'F', 1));
    let others = ["F A X", "F(A X)", "F(A)"].map(|it| copies::<1>(it)[0].to_json().unwrap());
    for other in others.into_iter().chain([json!(7), json!({"nodes": []})]) {
        let mut view = other.clone();
        moved.apply(&mut view).unwrap_err();
        assert_eq!(view, other);
    }
}

#[test]
fn patches_of_conflicting_edits_keep_the_view_a_tree_and_never_replace_it() {
    for seed in 0..sample(8, 5_000) {
        let mut choices = Choices::new(seed);
        let [mut a, mut b] = copies("A(B C) D(E) F");
        let mut observer = Observer::new(&a, Unit::Char);
        let mut view = a.to_json().unwrap();
        for _ in 0..3 {
            for doc in [&mut a, &mut b] {
                doc.change(|t| (0..5).for_each(|_| Names::generate(t, &mut choices)));
            }
            exchange(&mut a, &mut b);
            for patch in observer.patches(&a).unwrap() {
                patch.apply(&mut view).unwrap();
                if patch.path.is_empty() {
                    assert!(!matches!(patch.action, Action::Set(_)), "seed {seed}");
                    let _delta = replica(1).change(|t| Names::write_json(t, &view).unwrap());
                }
            }
            assert_eq!(view, a.to_json().unwrap(), "seed {seed}");
        }
    }
}

#[test]
fn template_appears_once_and_its_view_fills_another_tree() {
    let template = json!([{"value": "F", "children": [{"value": "X"}]}, {"value": "G"}]);
    let [mut a, mut b, mut copy] = copies("");
    a.fill_template(&template).unwrap();
    b.fill_template(&template).unwrap();
    b.change(|t| shift(t, 'G', 'F', 0));
    assert_eq!(exchange(&mut a, &mut b), "F(G X)");
    copy.change(|t| Names::fill(t, &a.to_json()?)).unwrap();
    assert_eq!(outline(&copy), "F(G X)");
}

#[test]
fn data_that_is_no_tree_is_refused_with_its_pointer() {
    let flat = |nodes| json!({"roots": ["a"], "nodes": nodes});
    for (data, pointer) in [
        (json!(7), ""),
        (json!({"roots": []}), "/nodes"),
        (json!([{"name": "F"}]), "/0/name"),
        (json!([{"children": 7}]), "/0/children"),
        (json!([{"children": [{"value": 7}]}]), "/0/children/0/value"),
        (flat(json!({})), "/nodes/a"),
        (flat(json!({"a": {"children": ["a"]}})), "/nodes/a"),
        (flat(json!({"a": {"parent": "b"}})), "/nodes/a/parent"),
        (flat(json!({"a": {}, "b": {}})), "/nodes/b"),
    ] {
        let delta =
            replica(1).change(|t| assert_eq!(Names::fill(t, &data).unwrap_err().pointer, pointer));
        assert!(delta.context().is_empty());
    }
}

#[test]
fn derived_struct_can_have_a_tree_of_itself() {
    #[derive(crdt::Crdt)]
    struct Page {
        title: Text,
        #[crdt(recursive, view)]
        pages: Tree<Page>,
    }
    let mut page = CausalReplica::<Page>::new(ObjectId(1), ReplicaId(1));
    let _delta = page.change(|it| it.pages().push(None, |it| it.title().push_str("tea")));
    let view = page.to_json().unwrap();
    assert_eq!(view["pages"]["nodes"]["1.1"]["value"]["title"], "tea");
}
