//! A long reply ends before its last messages, so that the next request overlaps with them.

use bytes::Bytes;
use crdt::store::{Cut, Listing};
use replica::protocol::Message;

use super::{ask, question};
use crate::schedules::{A, C};
use crate::support::{Bench, Flight};

/// Returns a cluster in which only A has `count` keys, each of which fills a message.
fn ahead_by(count: usize) -> Bench {
    let mut bench = Bench::new(3, |config| config.chunk_bytes = 1);
    for number in 0..count {
        bench.write_one(A, format!("{number:02}").leak(), Some("v"));
    }
    bench.lose_all();
    bench
}

/// Delivers A's reply to C up to the message that ends it. Returns the keys so far, and those of the tail.
fn deliver_without_tail(bench: &mut Bench) -> [Vec<Bytes>; 2] {
    let mut keys = [Vec::new(), Vec::new()];
    let mut has_ended = false;
    for mut flight in bench.take(|flight| flight.to == C) {
        let (listings, is_end) = match &mut flight.envelope.message {
            Message::SyncAnswer(answer) => {
                answer.life = bench.life(C);
                (&answer.listings, !answer.is_continued)
            }
            Message::TransferAnswer { listings, ends, .. } => (&*listings, ends.is_some()),
            other => panic!("{other:?}"),
        };
        for listing in listings {
            let keys = &mut keys[usize::from(has_ended)];
            match listing {
                Listing::Key(entry) => keys.push(entry.key().clone()),
                Listing::Interval(range) => {
                    keys.extend(range.cells().iter().map(|it| it.0.clone()));
                }
            }
        }
        if !has_ended {
            bench.arrive(flight);
        }
        has_ended |= is_end;
    }
    bench.lose_all();
    keys
}

#[test]
fn next_reply_omits_the_tail_and_the_one_after_repeats_a_lost_tail() {
    for count in [17, 25, 60] {
        let mut bench = ahead_by(count);
        let [first, second, third] = [(); 3].map(|()| {
            ask(&mut bench, C, A, true);
            deliver_without_tail(&mut bench)
        });
        let [_, tail] = first;
        assert!(!tail.is_empty(), "{count} keys");
        assert!(!second[0].is_empty(), "{count} keys");
        assert!(second.concat().iter().all(|key| !tail.contains(key)));
        assert!(tail.iter().all(|key| third[0].contains(key)));
    }
}

#[test]
fn next_chunks_follow_the_tail_unless_it_is_asked_for_twice() {
    let mut bench = ahead_by(60);
    let mut chunks_from = |from: &Cut<Bytes>| {
        let mut envelope = question(&bench, C, true);
        envelope.message = Message::TransferRequest {
            from: from.clone(),
            room: 1 << 20,
        };
        bench.arrive(Flight {
            from: C,
            to: A,
            envelope,
        });
        deliver_without_tail(&mut bench)
    };
    let [_, tail] = chunks_from(&Cut::BelowAll);
    let start = Cut::Before(tail[0].clone());
    let [second, _] = chunks_from(&start);
    assert!(second.first() > tail.last(), "{second:?} after {tail:?}");
    let [third, _] = chunks_from(&start);
    assert!(third.starts_with(&tail), "{third:?} after {tail:?}");
}

#[test]
fn tail_is_repeated_at_once_after_the_connection_was_lost() {
    let mut bench = ahead_by(60);
    ask(&mut bench, C, A, true);
    let [_, tail] = deliver_without_tail(&mut bench);
    bench.hint(A, C, false);
    bench.hint(A, C, true);
    bench.lose_all();
    ask(&mut bench, C, A, true);
    let [next, _] = deliver_without_tail(&mut bench);
    assert!(!tail.is_empty() && next.starts_with(&tail), "{next:?}");
}
