//! Tests of the reply cache and its epochs.

use super::*;
use crate::api::Lww;
use crate::protocol::node::tests::{refusal, written};

const KEPT: usize = 20;

/// Sends a write without an epoch and then with the reported one, as a forwarding node does.
fn serve(serving: &mut Serving<Lww>, asked: Asked) -> Served<Lww> {
    match serving.serve_write(asked, None) {
        Served::OtherEpoch(epoch) => serving.serve_write(asked, Some(epoch)),
        _ => panic!("a write without an epoch is not executed"),
    }
}

#[test]
fn a_write_that_was_served_is_not_served_again() {
    let from = NodeId(9);
    let boot_id = 3;
    let mut serving = Serving::<Lww>::new(1, KEPT);
    let ask = |serving: &mut Serving<Lww>, number| serve(serving, (from, boot_id, number));
    assert!(matches!(ask(&mut serving, 5), Served::New));
    assert!(matches!(ask(&mut serving, 5), Served::Pending));
    assert!(matches!(ask(&mut serving, 6), Served::New));
    for number in [5, 6] {
        serving.note_served((from, boot_id, number), &written(number));
    }
    let served = |serving: &mut Serving<Lww>, number| match ask(serving, number) {
        Served::Answered(answer) => answer,
        _ => panic!("{number} was answered"),
    };
    assert_eq!(served(&mut serving, 5), written(5));
    // The answer to one of them was never durable.
    serving.replace_served(from, 5, &refusal(from));
    assert_eq!(served(&mut serving, 5), refusal(from));
    assert_eq!(served(&mut serving, 6), written(6));
}

#[test]
fn a_read_is_made_once_at_a_time_and_its_answer_is_not_kept() {
    let asked = (NodeId(9), 3, 5);
    let mut serving = Serving::<Lww>::new(1, KEPT);
    assert!(serving.serve_read(asked));
    assert!(!serving.serve_read(asked), "it is being made");
    serving.note_served(asked, &written(1));
    assert!(serving.served.is_empty() && serving.answered.is_empty());
    assert!(serving.serve_read(asked), "it is made again");
}

#[test]
fn the_oldest_answers_are_forgotten_and_not_carried_out_again() {
    let from = NodeId(9);
    let boot_id = 3;
    let mut serving = Serving::<Lww>::new(1, KEPT);
    let mut write = |number| {
        assert!(matches!(
            serve(&mut serving, (from, boot_id, number)),
            Served::New
        ));
        serving.note_served((from, boot_id, number), &written(number));
        [1, 2].map(|early| {
            let early = serve(&mut serving, (from, boot_id, early));
            let unknown = RequestError::OutcomeUnknown {
                denied: 0,
                owners: 1,
            };
            matches!(early, Served::Answered(Err(error)) if error == unknown)
        })
    };
    write(2);
    let kept = KEPT as u64;
    for number in 3..=kept + 1 {
        // The first was never seen, so it is begun; after that it is pending.
        assert_eq!(write(number), [false; 2], "{number}");
    }
    // The first is still being carried out.
    assert_eq!(write(kept + 2), [false, true]);
    let kept = serve(&mut serving, (from, boot_id, 3));
    assert!(matches!(kept, Served::Answered(_)));
}

#[test]
fn write_of_an_earlier_epoch_is_neither_executed_nor_cached() {
    let from = NodeId(9);
    let mut serving = Serving::<Lww>::new(1, KEPT);
    let epoch_for = |serving: &mut Serving<Lww>, boot_id| {
        let asked = (from, boot_id, 0);
        match serving.serve_write(asked, None) {
            Served::OtherEpoch(epoch) => epoch,
            _ => panic!("a write without an epoch is not executed"),
        }
    };
    let first = epoch_for(&mut serving, 100);
    let old = (from, 100, 7);
    assert!(matches!(serving.serve_write(old, Some(first)), Served::New));
    serving.note_served(old, &written(7));
    let slow = (from, 100, 8);
    assert!(matches!(
        serving.serve_write(slow, Some(first)),
        Served::New
    ));
    for boot_id in 101..200 {
        let epoch = epoch_for(&mut serving, boot_id);
        assert_ne!(
            epoch, first,
            "what it has told others is of no use any more"
        );
        let asked = (from, boot_id, 7);
        assert!(matches!(
            serving.serve_write(asked, Some(epoch)),
            Served::New
        ));
        serving.note_served(asked, &written(boot_id));
        // A write of an earlier epoch completes late.
        serving.note_served(slow, &written(8));
        let sizes = (serving.served.len(), serving.answered.len());
        assert_eq!((sizes, serving.forwarders.len()), ((1, 1), 1));
    }
    // A copy of the first write arrives at last: its effect would come a second time.
    let late = serving.serve_write(old, Some(first));
    assert!(matches!(late, Served::OtherEpoch(epoch) if epoch != first));
    let again = epoch_for(&mut serving, 199);
    let copy = serving.serve_write((from, 199, 7), Some(again));
    assert!(
        matches!(copy, Served::Answered(_)),
        "the present epoch has lost nothing by it"
    );
}

/// If each delayed write began an epoch, the write in flight would fail with an unknown outcome.
#[test]
fn delayed_write_does_not_end_the_current_epoch() {
    let from = NodeId(9);
    let old = 100;
    let new = 101;
    let mut serving = Serving::<Lww>::new(1, KEPT);
    assert!(matches!(serve(&mut serving, (from, old, 1)), Served::New));
    let Served::OtherEpoch(epoch) = serving.serve_write((from, new, 1), None) else {
        panic!("a write without an epoch is not executed");
    };
    assert!(matches!(
        serving.serve_write((from, new, 1), Some(epoch)),
        Served::New
    ));
    for late in [None, Some(epoch)] {
        let late = serving.serve_write((from, old, 2), late);
        assert!(matches!(late, Served::OtherEpoch(other) if other != epoch));
        let next = serving.serve_write((from, new, 1), Some(epoch));
        assert!(matches!(next, Served::Pending));
    }
}

#[test]
fn restart_of_one_forwarding_node_keeps_the_replies_of_another() {
    let mut serving = Serving::<Lww>::new(1, KEPT);
    let one = (NodeId(8), 1, 5);
    let other = (NodeId(9), 1, 5);
    assert!(matches!(serve(&mut serving, one), Served::New));
    serving.note_served(one, &written(1));
    assert!(matches!(serve(&mut serving, other), Served::New));
    assert!(matches!(
        serve(&mut serving, (NodeId(9), 2, 5)),
        Served::New
    ));
    assert!(matches!(serve(&mut serving, one), Served::Answered(_)));
}
