//! Requests at their limits: what just fits is carried out, and what does not is refused by name.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::CausalContext;
use replica::api::{Floor, Gossip, LwwWrite, SiblingWrite};
use replica::protocol::{Envelope, Message};
use replica::{ClockKind, Command, Config, Level, MultiValue, NodeId, Request, RequestError};

use crate::schedules::{A, B};
use crate::support::{Bench, put};

const K: &str = "k";

fn bench(change: impl FnOnce(&mut Config)) -> Bench {
    Bench::new(3, change)
}

fn write(key: &'static [u8], value: &'static [u8]) -> Request {
    let command = Command::put(Bytes::from_static(key), Bytes::from_static(value));
    Request::new(command, Level::One)
}

fn since(time: u64) -> Floor {
    Floor {
        time: Timestamp(time),
        ..Floor::default()
    }
}

#[test]
fn keys_and_values_are_as_long_as_their_limits_and_no_longer() {
    let mut bench = bench(|config| (config.max_key_bytes, config.max_value_bytes) = (3, 5));
    let fits = bench.ask(A, write(b"key", b"value"));
    assert!(bench.is_written(fits));
    let size = 4;
    let limit = 3;
    let long_key = RequestError::KeyTooLarge { size, limit };
    let get = Request::new(Command::get(Bytes::from_static(b"long")), Level::One);
    for request in [write(b"long", b""), get] {
        let refused = bench.ask(A, request);
        assert_eq!(bench.failure(refused), &long_key);
    }
    let size = 6;
    let limit = 5;
    let long_value = RequestError::ValueTooLarge { size, limit };
    let refused = bench.ask(A, write(b"key", b"values"));
    assert_eq!(bench.failure(refused), &long_value);
}

#[test]
fn a_token_leads_a_lamport_clock_by_so_much_and_no_more() {
    let mut bench = bench(|config| config.max_token_lead = 10);
    bench.nudge(A, 100);
    let refused = bench.ask(A, write(b"k", b"v").after(since(111)));
    let lead = 11;
    let limit = 10;
    let ahead = RequestError::TokenAhead { lead, limit };
    assert_eq!(bench.failure(refused), &ahead);
    let taken = bench.ask(A, write(b"k", b"v").after(since(110)));
    assert!(bench.is_written(taken));
}

#[test]
fn a_hybrid_clock_bounds_tokens_by_physical_time_instead() {
    let mut bench = bench(|config| {
        config.clock = ClockKind::Hybrid {
            drift_bound_ms: 60_000,
        };
        config.max_token_lead = 0;
    });
    let taken = bench.ask(A, write(b"k", b"v").after(since(110)));
    assert!(bench.is_written(taken));
    let refused = bench.ask(A, write(b"k", b"w").after(since(u64::MAX)));
    let error = bench.failure(refused);
    assert!(
        matches!(error, RequestError::TimestampAhead { bound_ms: 60_000, ahead_ms, .. } if *ahead_ms > 60_000),
        "{error}"
    );
    assert!(!error.may_take_effect(), "nothing was minted");
    assert_eq!(bench.shows(A, "k"), Some("v"));
    // It was minted, has lost at B, and what has won there is too far ahead to go above it.
    let begun = bench.ask(A, Request::new(put(K, "x"), Level::Quorum));
    bench.lose_all();
    let sender = bench.node(B);
    let superseded = Envelope {
        from: sender.incarnation(),
        view: sender.view().clone().into(),
        clock: Timestamp::default(),
        message: Message::Superseded {
            dot: bench.live(A, K).expect("A has it"),
            time: Timestamp(u64::MAX),
        },
    };
    bench.feed(A, |p, now| {
        p.handle_message(NodeId(B), superseded, now);
    });
    let error = bench.failure(begun);
    assert!(
        matches!(error, RequestError::TimestampAhead { .. }) && error.may_take_effect(),
        "{error}"
    );
    assert_eq!(bench.shows(A, "k"), Some("x"));
}

#[test]
fn the_callers_timestamp_may_be_anything_without_a_horizon() {
    let mut bench = bench(|config| config.clock = ClockKind::Caller);
    for (time, session) in [(0, 0), (6, 6), (8, 6), (5, 6)] {
        let request = Request::new(put(K, "v").at(Timestamp(time)), Level::One);
        let written = bench.ask(A, request.after(since(session)));
        assert!(
            bench.is_written(written),
            "{time} in a session at {session}"
        );
    }
}

#[test]
fn timestamps_are_brought_where_they_are_taken_and_nowhere_else() {
    let mut own = bench(|_| ());
    let refused = own.ask(A, Request::new(put(K, "v").at(Timestamp(5)), Level::One));
    assert_eq!(own.failure(refused), &RequestError::TimestampNotTaken);
    let mut callers = bench(|config| config.clock = ClockKind::Caller);
    let refused = callers.ask(A, write(b"k", b"v"));
    assert_eq!(callers.failure(refused), &RequestError::TimestampNeeded);
}

#[test]
fn a_store_that_gossips_answers_at_level_one_only() {
    let mut bench = bench(|config| {
        let fanout = 1;
        let peers = Vec::new();
        config.gossip = Some(Gossip { fanout, peers });
    });
    for level in [Level::Quorum, Level::All, Level::Linearizable] {
        let refused = bench.get_at(A, K, level);
        assert_eq!(bench.failure(refused), &RequestError::GossipsOnly { level });
    }
    let read = bench.get_at(A, K, Level::One);
    assert_eq!(bench.read(read), None);
}

#[test]
fn the_linearizable_level_needs_both_quorums_to_meet() {
    let k = 3;
    for (w, r, is_offered) in [(2, 1, false), (1, 3, false), (2, 2, true), (3, 1, true)] {
        let mut bench = bench(|config| (config.write_quorum, config.read_quorum) = (w, r));
        let linearizable = bench.put_at(A, K, "v", Level::Linearizable);
        let quorum = bench.put_at(A, K, "v", Level::Quorum);
        bench.run(|_| true);
        assert!(bench.is_written(quorum), "W = {w}, R = {r}");
        if is_offered {
            assert!(bench.is_written(linearizable), "W = {w}, R = {r}");
        } else {
            let error = RequestError::LevelNotOffered { k, w, r };
            assert_eq!(bench.failure(linearizable), &error);
        }
    }
}

#[test]
fn nothing_is_linearizable_where_writes_have_no_order() {
    let mut bench = Bench::<MultiValue>::with_policy(3, |_| ());
    let key = || Bytes::from_static(b"k");
    for command in [
        Command::get(key()),
        Command::write(key(), SiblingWrite::Delete),
    ] {
        let refused = bench.ask(A, Request::new(command, Level::Linearizable));
        assert_eq!(bench.failure(refused), &RequestError::WritesHaveNoOrder);
    }
}

#[test]
fn writes_and_reads_that_wait_count_towards_one_limit() {
    let mut bench = bench(|config| config.max_pending = 3);
    let mut pending = vec![bench.put(A, K, "v"), bench.get(A, K), bench.get(A, "other")];
    assert_eq!(bench.node(A).status().pending, 3);
    let refused = bench.put(A, K, "w");
    let count = 3;
    let limit = 3;
    let overloaded = RequestError::Overloaded {
        pending: count,
        limit,
    };
    assert_eq!(bench.failure(refused), &overloaded);
    bench.run(|f| f.among(&[A, B]));
    for done in pending.drain(..) {
        assert!(matches!(bench.reply(done), Some(Ok(_))));
    }
    assert_eq!(bench.node(A).status().pending, 0);
    let taken = bench.put(A, K, "w");
    assert_eq!(bench.reply(taken), None);
    assert_eq!(bench.node(A).status().pending, 1);
}

/// The value of a delete is empty, whatever the limit.
#[test]
fn a_delete_needs_no_room_for_a_value() {
    let mut bench = bench(|config| config.max_value_bytes = 0);
    let delete = LwwWrite {
        value: None,
        timestamp: None,
    };
    let command = Command::write(Bytes::from_static(b"k"), delete);
    let deleted = bench.ask(A, Request::new(command, Level::One));
    assert!(bench.is_written(deleted));
}

/// A value that takes 20 bytes in a cell, by an author who has read so much; `None` for all that the node has.
fn sibling(context: Option<CausalContext>) -> Request<SiblingWrite> {
    let key = K.into();
    let write = SiblingWrite::Put("four".into());
    Request::new(
        Command::Write {
            key,
            write,
            context,
        },
        Level::One,
    )
}

fn siblings_at(bench: &Bench<MultiValue>, node: u32) -> usize {
    let cell = bench.node(node).cell_local(K.as_bytes());
    cell.expect("it serves")
        .map_or(0, |cell| cell.values().count())
}

#[test]
fn siblings_pile_up_to_their_limit_and_can_be_replaced_beyond_it() {
    let mut bench = Bench::<MultiValue>::with_policy(3, |config| {
        config.max_cell_bytes = 40;
        config.max_value_bytes = 4;
    });
    let blind = || sibling(Some(CausalContext::default()));
    for node in [A, A, B, B] {
        let fits = bench.ask(node, blind());
        assert!(bench.is_written(fits));
    }
    let known = bench.node(A).replica().knowledge().clone();
    let refused = bench.ask(A, blind());
    let size = 60;
    let limit = 40;
    assert_eq!(
        bench.failure(refused),
        &RequestError::CellTooLarge { size, limit }
    );
    assert!(!bench.failure(refused).may_take_effect());
    assert_eq!(bench.node(A).replica().knowledge(), &known, "no event");
    let own = bench.node(A).replica().events_of_key(&K.into());

    bench.settle();
    assert_eq!(siblings_at(&bench, A), 4, "what both have taken is kept");
    let smaller = bench.ask(A, sibling(Some(own)));
    assert!(bench.is_written(smaller));
    assert_eq!(siblings_at(&bench, A), 3, "still beyond the limit");
    let resolved = bench.ask(A, sibling(None));
    assert!(bench.is_written(resolved));
    assert_eq!(siblings_at(&bench, A), 1);
}

#[test]
fn one_value_fits_a_key_whatever_the_limit_of_cells() {
    let mut bench = Bench::<MultiValue>::with_policy(3, |config| {
        config.max_cell_bytes = 1;
        config.max_value_bytes = 4;
    });
    let taken = bench.ask(A, sibling(None));
    assert!(bench.is_written(taken));
}
