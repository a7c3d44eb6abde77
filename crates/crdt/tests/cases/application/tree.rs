//! Tests of `Tree`.

mod bytes;
mod cost;
mod model;
mod scenarios;
mod undo;
mod views;

use crdt::causal::Dot;
use crdt::view::View as _;
use crdt::{CausalReplica, Document, Edit, ObjectId, ReplicaId, Text, Tree};

type Names = Tree<Text>;
type Doc = Document<Names>;
type Change = fn(&mut Edit<'_, Names>);

fn replica(id: u64) -> CausalReplica<Names> {
    CausalReplica::new(ObjectId(1), ReplicaId(id))
}

/// Returns `N` copies, by ascending replica ID, of a tree of letters such as `F(X Y) G`.
fn copies<const N: usize>(outline: &str) -> [Doc; N] {
    let mut first = Doc::new_with_random(ObjectId(1), 9);
    let mut parent = None;
    let mut last = None;
    for letter in outline.chars().filter(|it| *it != ' ') {
        match letter {
            '(' => parent = last,
            ')' => parent = first.parent(parent.unwrap()),
            _ => last = Some(first.change(|tree| add(tree, parent, &letter.to_string()))),
        }
    }
    let file = first.save().unwrap();
    std::array::from_fn(|i| Doc::open_with_random(&file, i as u64 + 1).unwrap())
}

fn outline(tree: &Names) -> String {
    fn level(tree: &Names, parent: Option<Dot>) -> String {
        let node = |id| format!("{}({})", tree.get(id).unwrap(), level(tree, Some(id)));
        tree.children(parent)
            .map(node)
            .collect::<Vec<_>>()
            .join(" ")
    }
    level(tree, None).replace("()", "")
}

/// Finds a node by its first letter. `/` is the top level.
fn find(tree: &Names, letter: char) -> Option<Dot> {
    let found = tree
        .iter()
        .find(|(_, it)| it.to_string().starts_with(letter));
    (letter != '/').then(|| found.unwrap().0)
}

fn add(tree: &mut Edit<'_, Names>, parent: Option<Dot>, name: &str) -> Dot {
    tree.push(parent, |it| it.push_str(name)).unwrap().0
}

fn push(tree: &mut Edit<'_, Names>, parent: char, name: &str) {
    add(tree, find(tree, parent), name);
}

fn shift(tree: &mut Edit<'_, Names>, node: char, parent: char, index: usize) {
    let id = find(tree, node).unwrap();
    let parent = find(tree, parent);
    tree.move_node(id, parent, index).unwrap();
}

fn remove(tree: &mut Edit<'_, Names>, node: char) {
    tree.remove(find(tree, node).unwrap()).unwrap();
}

fn exclaim(tree: &mut Edit<'_, Names>, node: char) {
    let id = find(tree, node).unwrap();
    tree.update(id, |it| it.push_str("!")).unwrap();
}

/// Merges in both directions, and returns the outline on which both copies agree.
fn exchange(a: &mut Doc, b: &mut Doc) -> String {
    a.merge(&b.save().unwrap()).unwrap();
    b.merge(&a.save().unwrap()).unwrap();
    assert_eq!(a.to_json(), b.to_json());
    assert_eq!(
        a.to_json(),
        Doc::open(&a.save().unwrap()).unwrap().to_json()
    );
    outline(a)
}

/// Returns the same events without any index.
fn rebuilt(tree: &Names) -> Names {
    postcard::from_bytes(&postcard::to_allocvec(tree).unwrap()).unwrap()
}
