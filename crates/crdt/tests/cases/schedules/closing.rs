//! Writers that are closed: what they have written and others have replaced stays replaced.

use crdt::causal::{CausalContext, Dot, IdentityReused};
use crdt::store::{
    Budget, Claim, Closed, Cut, KeyListing, Knowledge, Listing, LwwCell, MapReplica, OwnerView,
    Promise, Promises, Truncated,
};
use crdt::{MvCell, ReplicaId, Timestamp};

use super::{
    A, ALL, B, C, Lww, Mv, add, answer, clear, lww, mv, pull, pull_chunk, put, value, values,
};

/// An event of the dead that was known of its key alone, and was replaced, is in the base: what is told of the key names
/// it.
#[test]
fn value_replaced_before_its_writer_was_closed_does_not_return() -> Result<(), IdentityReused> {
    let changes: [fn(&mut Mv) -> Listing<_, _>; 2] = [|p| add(p, "k", 2), |p| clear(p, "k")];
    for (change, left) in changes.into_iter().zip([vec![2], vec![]]) {
        let [mut dead, mut p, mut q] = mv();
        let _lost = add(&mut dead, "k", 1);
        let read = dead.list_key("k");
        p.join(&read)?;
        q.join(&read)?;
        let _lost = change(&mut p);
        assert!(p.close(A));
        assert!(pull(&mut q, &p, ALL), "the answer is complete");
        assert_eq!(values(&q, "k"), left);
        assert!(q.close(A));
        assert_eq!(q.map(), p.map());
    }
    Ok(())
}

/// The same where the replacement came from another replica, and where a tombstone was forgotten since.
#[test]
fn value_deleted_before_its_writer_was_closed_does_not_return() -> Result<(), IdentityReused> {
    let [mut dead, mut p, mut q] = lww();
    for key in ["a", "b"] {
        let _lost = put(&mut dead, key, 1, Some("old"));
    }
    let budget = Budget {
        events: 1,
        bytes: ALL,
    };
    let first = dead.transfer_chunk(&Cut::BelowAll, budget, |_, _| 1);
    for listing in &first.listings {
        p.join(listing)?;
        q.join(listing)?;
    }
    let mut other = Lww::new(ReplicaId(9));
    p.join(&put(&mut other, "a", 2, None))?;
    assert_eq!(
        q.base_live_of(|writer| writer == A),
        [(Dot::new(A, 1), "a")]
    );
    assert!(pull(&mut p, &q, ALL));
    assert!(p.close(A));
    let mut view = OwnerView::default();
    let mut promises = Promises::default();
    view.record(0, B);
    view.record(1, C);
    let promise = Promise {
        time: Timestamp(9),
        counter: 0,
    };
    promises.record(C, promise);
    let horizon = promises.horizon(&view, 2, B, p.knowledge().base(), Timestamp(9));
    assert_eq!(p.purge(horizon.expect("all have promised")), ["a"]);
    assert!(pull(&mut q, &p, ALL));
    assert_eq!(value(&q, "a"), None);
    Ok(())
}

/// Before a writer is closed each replica takes stock of what it holds of it, so that a complete answer tells of it
/// also one who has heard that it was replaced.
#[test]
fn an_event_that_one_holds_and_another_has_heard_of_is_told_of() -> Result<(), IdentityReused> {
    let [mut dead, mut p, mut q] = mv();
    let _lost = [add(&mut dead, "k", 1), add(&mut dead, "l", 1)];
    pull_chunk(&mut q, &dead, &Cut::BelowAll);
    // One that replaced it, and told `p` alone before it died too.
    let mut gone = Mv::new(ReplicaId(9));
    gone.join(&dead.list_key("k"))?;
    let _lost = add(&mut gone, "k", 2);
    p.join(&gone.list_key("k"))?;
    assert_eq!(
        q.base_live_of(|writer| writer == A),
        [(Dot::new(A, 1), "k")]
    );
    assert!(
        q.base_live_of(|writer| writer == A).is_empty(),
        "once is enough"
    );
    assert!(pull(&mut p, &q, ALL));
    assert_eq!(values(&p, "k"), [2], "it was replaced");
    assert!(p.close(A));
    assert_eq!(p.closed().left(), &[Dot::new(A, 1)].into_iter().collect());
    q.join(&p.list_key("k"))?;
    assert_eq!(values(&q, "k"), [2]);
    Ok(())
}

/// What a closed writer could have written counts as known with the entries. Who has not been told what is left of
/// it answers `Truncated`, and never that there is nothing.
#[test]
fn entries_without_the_note_of_a_closing_are_never_denied() -> Result<(), IdentityReused> {
    let [mut dead, mut p, mut q] = mv();
    p.join(&add(&mut dead, "k", 7))?;
    assert!(p.close(A));
    let budget = Budget {
        events: ALL,
        bytes: ALL,
    };
    for listing in &p.transfer_chunk(&Cut::BelowAll, budget, |_, _| 1).listings {
        q.join(listing)?;
    }
    let asked = |of: &Mv| of.delta_since(&Knowledge::default(), budget, |_, _| 1);
    assert_eq!(asked(&q).err(), Some(Truncated));
    let Listing::Key(told) = q.list_key("k") else {
        panic!("a key was asked for");
    };
    assert_eq!(told.cell().values().collect::<Vec<_>>(), [&7]);
    assert!(q.note_closed(p.closed()));
    let restored = crdt_model::copy_of(&q);
    assert!(restored.list_key("k") == p.list_key("k"));

    // Nor by a note that is wrong.
    let mut wrong = Closed::default();
    wrong.record(A, &CausalContext::default());
    let mut misled = Mv::new(C);
    for listing in &p.transfer_chunk(&Cut::BelowAll, budget, |_, _| 1).listings {
        misled.join(listing)?;
    }
    misled.note_closed(&wrong);
    assert!(matches!(misled.list_known("k"), Listing::Key(told) if told.cell().values().eq([&7])));
    Ok(())
}

/// The last number that there is, in the name of one that is not closed: a stranger's joke.
#[test]
fn an_event_with_the_last_number_is_one_like_any_other() -> Result<(), IdentityReused> {
    let mut cell = MvCell::default();
    let dot = Dot::new(ReplicaId(9), u64::MAX);
    cell.write(dot, 7);
    let claim = Claim::Context([dot].into_iter().collect::<CausalContext>().into());
    let listing = Listing::Key(KeyListing::new("k", cell, claim, []).expect("it is valid"));
    let mut replica = Mv::new(B);
    replica.join(&listing)?;
    assert!(replica.list_key("k") == listing);
    Ok(())
}

#[test]
fn nobody_lacks_what_nobody_has() -> Result<(), IdentityReused> {
    let [mut dead, mut p, mut q] = mv();
    let _lost = add(&mut dead, "a", 1);
    let kept = add(&mut dead, "b", 2);
    p.join(&kept)?;
    q.join(&kept)?;
    assert!(p.close(A));
    q.note_closed(p.closed());
    assert!(q.lacking(p.knowledge().base()).is_empty());
    let delta = answer(&p, &q, ALL).expect("nothing has to be named");
    assert!(delta.complete && delta.listings.is_empty());
    Ok(())
}

/// I5: a loser that comes late would be shown by one replica and by no other.
#[test]
#[should_panic = "I5: a change emptied a last-writer-wins cell"]
fn a_winner_is_not_removed() {
    type Map = MapReplica<u8, LwwCell<u8>>;
    let mut map = Map::new(A);
    map.edit(7, None, |cell| cell.write(Timestamp(1), Some(1)));
    let _removed = map.write(7, |cell, _| *cell = LwwCell::default());
}
