//! Random runs: clients write one key at all levels, with names and without, in sessions and without, while messages are
//! lost, copied and reordered and clocks run ahead.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{Config as Cases, TestRunner, contextualize_config};
use replica::api::OperationId;
use replica::{Command, Level, Outcome, Request};

use super::{K, bench};
use crate::support::Bench;

const NODES: u32 = 3;

#[derive(Debug, Clone)]
enum Step {
    Write {
        node: u32,
        level: Level,
        is_named: bool,
        /// Which of the answered writes its session has seen.
        follows: Option<usize>,
    },
    /// Some of the messages in flight arrive, each chosen by its number.
    Deliver(Vec<usize>),
    Copy(usize),
    Lose(usize),
    Pass(u32),
    /// A clock has come as far, if it was behind.
    Ahead(u32, u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let node = || 1..=NODES;
    let level = prop::sample::select(vec![
        Level::One,
        Level::Quorum,
        Level::Quorum,
        Level::All,
        Level::Linearizable,
    ]);
    let follows = prop::option::of(any::<usize>());
    let write = (node(), level, prop::bool::weighted(0.3), follows);
    let step = prop_oneof![
        4 => write.prop_map(|(node, level, is_named, follows)| {
            Step::Write { node, level, is_named, follows }
        }),
        12 => prop::collection::vec(any::<usize>(), 1..6).prop_map(Step::Deliver),
        1 => any::<usize>().prop_map(Step::Copy),
        4 => any::<usize>().prop_map(Step::Lose),
        2 => node().prop_map(Step::Pass),
        1 => (node(), 1..100_u64).prop_map(|(node, time)| Step::Ahead(node, time)),
    ];
    prop::collection::vec(step, 5..60)
}

/// A write, when it was asked for and answered, and which one its session has seen.
struct Write {
    request: u64,
    level: Level,
    asked: usize,
    answered: Option<usize>,
    follows: Option<usize>,
}

fn ask(bench: &mut Bench, writes: &[Write], step: &Step, asked: usize) -> Option<Write> {
    let Step::Write {
        node,
        level,
        is_named,
        follows,
    } = step
    else {
        return None;
    };
    let answered = writes.iter().enumerate();
    let answered = answered.filter(|(_, w)| w.answered.is_some());
    let answered: Vec<usize> = answered.map(|(n, _)| n).collect();
    let follows = follows.filter(|_| !answered.is_empty());
    let follows = follows.map(|n| answered[n % answered.len()]);
    let value = Bytes::from(writes.len().to_string());
    let put = Command::put(Bytes::from_static(K.as_bytes()), value);
    let mut request = Request::new(put, *level);
    if let Some(before) = follows {
        request = request.after(bench.seen(writes[before].request));
    }
    if *is_named {
        request = request.named(OperationId::new(writes.len() as u128));
    }
    Some(Write {
        request: bench.ask(*node, request),
        level: *level,
        asked,
        answered: None,
        follows,
    })
}

fn disturb(bench: &mut Bench, step: &Step) {
    let at = |which: &usize, bench: &Bench| which.checked_rem(bench.bag.len());
    match step {
        Step::Write { .. } => {}
        Step::Deliver(which) => {
            for which in which {
                if let Some(at) = at(which, bench) {
                    let flight = bench.bag.remove(at);
                    bench.arrive(flight);
                }
            }
        }
        Step::Copy(which) => {
            if let Some(at) = at(which, bench) {
                let flight = bench.bag[at].clone();
                bench.arrive(flight);
            }
        }
        Step::Lose(which) => {
            if let Some(at) = at(which, bench) {
                bench.bag.remove(at);
            }
        }
        Step::Pass(node) => bench.pass(*node, 200),
        Step::Ahead(node, time) => bench.nudge(*node, *time),
    }
}

fn run(steps: &[Step]) -> Result<(), TestCaseError> {
    let mut bench = bench(NODES);
    let mut writes: Vec<Write> = Vec::new();
    for (moment, step) in steps.iter().enumerate() {
        let write = ask(&mut bench, &writes, step, moment);
        writes.extend(write);
        disturb(&mut bench, step);
        let answered = writes.iter_mut().filter(|w| w.answered.is_none());
        for write in answered.filter(|w| bench.reply(w.request).is_some()) {
            write.answered = Some(moment);
        }
    }
    for _ in 0..10 {
        (1..=NODES).for_each(|node| bench.pass(node, 20_000));
        bench.run(|_| true);
    }
    for (n, write) in writes.iter().enumerate() {
        let reply = bench.reply(write.request);
        let is_written = matches!(reply, Some(Ok(Outcome::Written { .. })));
        prop_assert!(is_written, "{n} was answered {reply:?}");
    }
    let last = bench
        .settled(K)
        .and_then(|value| value.parse::<usize>().ok());
    let Some(last) = last else {
        prop_assert!(writes.is_empty());
        return Ok(());
    };
    for (n, write) in writes.iter().enumerate() {
        let is_later = writes[last].answered.is_some_and(|end| end < write.asked);
        let survive = [write.level, writes[last].level]
            .iter()
            .all(|l| *l != Level::One);
        prop_assert!(!(is_later && survive), "{last} is back over {n}");
        prop_assert!(
            write.follows != Some(last),
            "{last} is back over {n}, of its session"
        );
    }
    Ok(())
}

#[test]
fn the_last_value_is_none_that_was_replaced_after_it_was_answered() {
    let mut runner = TestRunner::new(contextualize_config(Cases::with_cases(16)));
    let result = runner.run(&steps(), |steps| run(&steps));
    result.unwrap_or_else(|failure| panic!("{failure}"));
}
