//! What counts towards an answer, how often, and what the answer says of it.

use bytes::Bytes;
use replica::api::OperationId;
use replica::{CausalValue, Command, Level, Outcome, Request, RequestError};

use crate::schedules::deltas::Change;
use crate::schedules::{A, B, C, D, E};
use crate::support::{Bench, put};

const K: &str = "k";

/// Stores of which each key is on every node, by each way to choose the quorums that are offered.
fn stores() -> Vec<Bench> {
    let stores = (3..=7).flat_map(|nodes| {
        let by_owners = Bench::new(nodes, |config| *config = config.clone().with_owners(nodes));
        [Bench::new(nodes, |_| ()), by_owners]
    });
    stores.collect()
}

/// Lets the first of `nodes` hear one more of the others after the other, until the request is answered.
fn hears_until_answered(bench: &mut Bench, nodes: &[u32], request: u64) {
    for heard in 1..=nodes.len() {
        bench.run(|f| f.among(&nodes[..heard]));
        if bench.reply(request).is_some() {
            break;
        }
    }
    bench.lose_all();
}

/// The fewest owners that acknowledge a write, and the fewest that answer a read, from the other end.
#[test]
fn a_read_by_the_fewest_owners_meets_a_write_by_the_fewest() {
    for mut bench in stores() {
        let mut nodes = bench.owners();
        let write = bench.put(nodes[0], K, "v");
        hears_until_answered(&mut bench, &nodes, write);
        assert!(bench.is_written(write));
        nodes.reverse();
        let read = bench.get(nodes[0], K);
        hears_until_answered(&mut bench, &nodes, read);
        assert_eq!(bench.read(read), Some("v"), "{nodes:?}");
    }
}

/// The same for two writes, the second of which is made by a clock that lags.
#[test]
fn a_write_by_the_fewest_owners_wins_over_an_earlier_one_by_the_fewest() {
    for mut bench in stores() {
        let mut nodes = bench.owners();
        bench.nudge(nodes[0], 9);
        let first = bench.put(nodes[0], K, "first");
        hears_until_answered(&mut bench, &nodes, first);
        assert!(bench.is_written(first));
        nodes.reverse();
        let second = bench.put(nodes[0], K, "second");
        hears_until_answered(&mut bench, &nodes, second);
        assert!(bench.is_written(second));
        assert_eq!(bench.settled(K), Some("second"), "{nodes:?}");
    }
}

#[test]
fn a_copy_of_an_acknowledgement_counts_once() {
    for level in [Level::Quorum, Level::Linearizable] {
        let mut bench = Bench::new(5, |config| config.read_quorum = 3);
        let write = bench.put_at(A, K, "v", level);
        bench.run(|f| f.among(&[A, D, E]) && f.kind().starts_with("read"));
        bench.deliver(|f| f.goes(A, B));
        let answers = bench.take(|f| f.goes(B, A) && f.kind() == "acknowledged");
        assert_eq!(answers.len(), 1);
        for copy in answers.iter().chain(&answers) {
            bench.arrive(copy.clone());
            assert_eq!(bench.reply(write), None, "A and B hold it");
        }
        bench.run(|f| f.among(&[A, C]));
        assert!(bench.is_written(write));
    }
}

#[test]
fn a_copy_of_a_confirmation_counts_once() {
    let mut bench = Bench::new(5, |_| ());
    bench.write_one(A, K, Some("v"));
    bench.lose_all();
    let read = bench.get_at(A, K, Level::Linearizable);
    bench.run(|f| f.among(&[A, D, E]) && f.kind().starts_with("read"));
    bench.deliver(|f| f.goes(A, B));
    let answers = bench.take(|f| f.goes(B, A) && f.kind() == "written back");
    assert_eq!(answers.len(), 1);
    for copy in answers.iter().chain(&answers) {
        bench.arrive(copy.clone());
        assert_eq!(bench.reply(read), None, "A and B hold it");
    }
}

#[test]
fn a_failed_write_says_who_holds_it_and_who_has_something_later() {
    let mut bench = Bench::new(5, |config| {
        config.write_quorum = 5;
        config.read_quorum = 1;
    });
    bench.nudge(E, 9);
    bench.write_one(E, K, Some("newer"));
    bench.lose_all();
    let linearizable = Request::new(put(K, "v"), Level::Linearizable).within(100);
    let linearizable = bench.ask(A, linearizable);
    bench.run(|f| f.among(&[A, B]) || f.among(&[A, E]));
    bench.lose_all();
    assert_eq!(bench.node(E).counters().superseded_answers, 1);
    assert_eq!(bench.node(B).counters().superseded_answers, 0);
    bench.pass(A, 100);
    let answered = 3;
    let needed = 5;
    let may_take_effect = true;
    let error = RequestError::Deadline {
        answered,
        needed,
        may_take_effect,
    };
    assert_eq!(bench.failure(linearizable), &error, "A, B and E");
    assert_eq!(bench.node(A).status().pending, 0);
}

fn add(letter: char) -> Change {
    Change::Add(letter.into()..u32::from(letter) + 1)
}

fn remove(letter: char) -> Change {
    Change::Remove(letter.into()..u32::from(letter) + 1)
}

type Letters = Bench<CausalValue<Change>>;

fn edit(change: Change, level: Level) -> Request<Change> {
    Request::new(
        Command::write(Bytes::from_static(K.as_bytes()), change),
        level,
    )
}

/// The event that a write is answered with, and whether it took effect.
fn answer(bench: &Letters, write: u64) -> (Option<u64>, bool) {
    match bench.reply(write) {
        Some(Ok(Outcome::Written {
            event, took_effect, ..
        })) => (event.map(|dot| dot.counter), *took_effect),
        other => panic!("the write returned {other:?}"),
    }
}

fn letters(bench: &Letters, node: u32) -> String {
    let cell = bench.node(node).replica().map().get(K.as_bytes());
    let letter = |member: &u32| char::from_u32(*member).expect("a letter");
    cell.map_or(String::new(), |set| set.iter().map(letter).collect())
}

#[test]
fn an_answer_names_its_event_if_there_is_one() {
    let mut bench = Letters::with_policy(3, |_| ());
    let steps = [
        (remove('x'), Level::One, (None, false)),
        (remove('x'), Level::Quorum, (Some(1), false)),
        (add('x'), Level::Quorum, (Some(2), true)),
        (remove('y'), Level::Quorum, (Some(3), false)),
        (add('y'), Level::Quorum, (Some(4), true)),
    ];
    for (change, level, expected) in steps {
        let write = bench.ask(A, edit(change.clone(), level));
        bench.run(|_| true);
        assert_eq!(answer(&bench, write), expected, "{change:?}");
    }
}

/// That a letter is not there may be known to the coordinator alone.
#[test]
fn that_there_is_nothing_to_remove_is_known_to_as_many_owners_as_a_removal() {
    let mut bench = Letters::with_policy(3, |_| ());
    bench.ask(A, edit(add('x'), Level::Quorum));
    bench.run(|_| true);
    bench.ask(A, edit(remove('x'), Level::One));
    bench.lose_all();
    let again = bench.ask(A, edit(remove('x'), Level::Quorum));
    assert_eq!(bench.reply(again), None, "A alone knows");
    bench.run(|f| f.among(&[A, B]));
    assert!(bench.is_written(again));
    bench.lose_all();
    bench.lose_data(A);
    bench.settle();
    assert_eq!([A, B, C].map(|node| letters(&bench, node)), [""; 3]);
}

/// Doing nothing is something that happens once, too: later there may be something to do.
#[test]
fn a_removal_with_a_name_that_did_nothing_is_not_carried_out_by_its_retry() {
    for there in [None, Some('y')] {
        let mut bench = Letters::with_policy(3, |_| ());
        if let Some(letter) = there {
            bench.ask(A, edit(add(letter), Level::Quorum));
        }
        bench.run(|_| true);
        for (name, level) in [(1, Level::One), (2, Level::Quorum)] {
            let name = OperationId::new(name);
            let removal = edit(remove('x'), level);
            let first = bench.ask(A, removal.clone().named(name));
            bench.run(|_| true);
            assert!(!answer(&bench, first).1);
            bench.ask(C, edit(add('x'), Level::Quorum));
            bench.run(|_| true);
            let again = bench.ask(B, removal.retry_of(name));
            bench.run(|_| true);
            assert!(bench.is_written(again));
            assert!(letters(&bench, B).contains('x'), "at {level:?}");
            bench.ask(C, edit(remove('x'), Level::Quorum));
            bench.run(|_| true);
        }
    }
}
