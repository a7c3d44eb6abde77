//! Deep and large trees. Allocated bytes reveal a rebuilt index.

use allocation_counter::measure;
use crdt::sequence::Unit;
use crdt::undo::History;
use crdt::view::Observer;

use super::*;
use crate::samples::sample;

/// A recursion would need more than the 64 bytes of stack that each node gets.
#[test]
fn deep_chain_needs_no_deep_stack() {
    let depth: usize = sample(2_500, 100_000);
    let run = move || {
        let [mut doc, mut copy] = copies("");
        let mut observer = Observer::new(&doc, Unit::Char);
        let mut view = doc.to_json().unwrap();
        let leaf = doc.change(|t| (0..depth).fold(None, |parent, _| Some(add(t, parent, ""))));
        for patch in observer.patches(&doc).unwrap() {
            patch.apply(&mut view).unwrap();
        }
        assert!(Doc::open(&doc.save().unwrap()).unwrap().to_json().unwrap() == view);
        copy.change(|t| Names::fill(t, &view)).unwrap();
        assert_eq!(copy.iter().count(), depth);
        let top = doc.children(None).next().unwrap();
        doc.change(|t| t.move_node(top, leaf, 0)).unwrap_err();
        let mut history = History::new(&doc).unwrap();
        history.change(&mut doc, |t| t.remove(top)).unwrap();
        assert_eq!(observer.patches(&doc).unwrap().len(), depth);
        history.undo(&mut doc);
        assert!(doc.to_json().unwrap() == view);
    };
    let thread = std::thread::Builder::new().stack_size(2_500 * 64);
    thread.spawn(run).unwrap().join().unwrap();
}

#[test]
fn local_insertions_moves_and_removals_rebuild_no_index() {
    let [small, large] = [100, 600].map(|nodes| {
        let [mut doc] = copies("");
        let mut history = History::new(&doc).unwrap();
        let used = measure(|| {
            for len in 0..nodes {
                let (id, ()) = doc.change(|t| t.insert(None, len / 2, |_| {})).unwrap();
                let child = history.change(&mut doc, |t| add(t, Some(id), ""));
                doc.change(|t| t.move_node(child, None, 0)).unwrap();
                doc.change(|t| t.remove(child)).unwrap();
            }
        });
        used.bytes_total / nodes as u64
    });
    assert!(large < 2 * small, "{small} and {large} bytes per node");
}

#[test]
fn value_edit_with_its_sync_and_patch_rebuilds_no_index() {
    let [small, large] = [100, 1_000].map(|nodes| {
        let [mut sender, mut receiver] = copies(&"X".repeat(nodes));
        let mut observer = Observer::new(&receiver, Unit::Char);
        let id = sender.children(None).nth(7).unwrap();
        let mut round = || {
            sender
                .change(|t| t.update(id, |it| it.splice(0..1, "Y")))
                .unwrap()
                .unwrap();
            let mut ends = [&mut sender, &mut receiver];
            for _ in 0..8 {
                if let Some(message) = ends[0].sync_message("peer").unwrap() {
                    ends[1].receive("peer", &message).unwrap();
                }
                ends.reverse();
            }
            assert!(!observer.patches(&receiver).unwrap().is_empty());
            assert_eq!([sender.index_of(id), receiver.index_of(id)], [Some(7); 2]);
        };
        // The first rounds compare digests and build the indices.
        (0..3).for_each(|_| round());
        measure(round).bytes_total
    });
    assert!(large < small + small / 4, "{small} and {large} bytes");
}
