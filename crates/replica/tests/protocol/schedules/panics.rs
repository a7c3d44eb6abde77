//! A policy that panics.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::store::LwwCell;
use crdt::{Edit, Timestamp};
use replica::api::{Mode, Verdict};
use replica::{Command, Level, Lww, Policy, Request, RequestError};

use crate::schedules::{A, B, C};
use crate::support::Bench;

/// Stores each write as the value. Panics in every query, and after it has stored an empty value.
#[derive(Debug)]
struct Faulty;

impl Policy for Faulty {
    type Cell = LwwCell<Bytes>;
    type Write = Bytes;
    const BY_TIME: bool = true;
    const OFFERS_ATOMIC: bool = true;

    fn apply(edit: &mut Edit<'_, Self::Cell>, value: &Bytes, timestamp: Timestamp) -> bool {
        let took_effect = edit.write(timestamp, Some(value.clone()));
        assert!(!value.is_empty(), "a bug");
        took_effect
    }

    fn query(_: &Self::Cell, _: &Bytes, _: u64) -> Bytes {
        panic!("a bug")
    }

    fn time_of(cell: &Self::Cell) -> Option<Timestamp> {
        Lww::time_of(cell)
    }

    fn verdict(cell: Option<&Self::Cell>, dot: Dot) -> Verdict {
        Lww::verdict(cell, dot)
    }

    fn weight(cell: &Self::Cell) -> usize {
        Lww::weight(cell)
    }

    fn size(value: &Bytes) -> usize {
        value.len()
    }
}

#[test]
fn panic_in_any_mode_fails_the_request_and_leaves_the_key_usable() {
    let mut bench = Bench::<Faulty>::durable(3, |_| ());
    for mode in [Mode::Read, Mode::Blind, Mode::AfterRead, Mode::Atomic] {
        for level in [Level::One, Level::Quorum, Level::Linearizable] {
            let mut execute = |node, value: &'static str, mode| {
                let command = Command::execute("k".into(), Bytes::from(value), mode);
                let request = bench.ask(node, Request::new(command, level));
                bench.run(|_| true);
                bench.reply(request).cloned().expect("a reply").map(drop)
            };
            assert_eq!(execute(B, "v", Mode::Atomic), Ok(()));
            let message = "a bug".into();
            assert_eq!(
                execute(A, "", mode),
                Err(RequestError::Panicked { message })
            );
            for node in [A, B, C] {
                let cell = bench.node(node).replica().map().get(&b"k"[..]);
                assert_eq!(cell.and_then(LwwCell::value), Some(&"v".into()));
            }
        }
    }
}
