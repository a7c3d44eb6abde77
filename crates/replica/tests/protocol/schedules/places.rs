//! The schedules of an enemy against writes of one key that wait at one node: which event answers which, what is
//! written again when one has lost, and what never is.

mod campaign;

use replica::api::OperationId;
use replica::{Level, Request};

use crate::schedules::{A, B, C, D, E};
use crate::support::{Bench, Flight, put};

const K: &str = "k";
const ONE: OperationId = OperationId::new(1);

fn is_question(flight: &Flight) -> bool {
    flight.kind().starts_with("read")
}

/// What is not answered is asked again after 100 ms.
fn bench(nodes: u32) -> Bench {
    Bench::new(nodes, |config| {
        config.resend_ms = 100;
        config.request_timeout_ms = 1 << 40;
    })
}

/// Everybody can talk, and what has no answer is sent again.
fn go_on(bench: &mut Bench, node: u32) {
    for _ in 0..5 {
        bench.pass(node, 2_000);
        bench.run(|f| !f.kind().starts_with("sync"));
    }
}

/// A write of somebody else waits at A while a session writes there at level `One`, and then through B.
#[test]
fn acknowledged_write_of_a_session_does_not_overwrite_its_next_write() {
    for waits in [Level::Quorum, Level::All] {
        let mut bench = bench(3);
        let other = bench.put_at(A, K, "of another", waits);
        let first = bench.put_at(A, K, "first", Level::One);
        bench.lose_all();
        let second = Request::new(put(K, "second"), Level::One).after(bench.seen(first));
        let second = bench.ask(B, second);
        assert!(bench.is_written(second));
        bench.run(|f| f.goes(B, C));
        bench.lose_all();
        // A sends again what it has, and hears at B and C that it has lost.
        go_on(&mut bench, A);
        assert!(bench.is_written(other), "at {waits:?}");
        assert_ne!(bench.settled(K), Some("first"), "at {waits:?}");
    }
}

/// A write with a name takes its place by questions. While it asks, z is acknowledged by B and C, and after that A is
/// asked for a write without a name: that one has to win over z, and what it waits behind never will.
#[test]
fn a_write_that_came_after_the_questions_of_another_is_answered_though_that_has_lost() {
    let mut bench = bench(3);
    bench.nudge(C, 50);
    let named = bench.ask(A, Request::new(put(K, "named"), Level::Quorum).named(ONE));
    bench.deliver(|f| f.goes(A, B) && is_question(f));
    let answer = bench.take(|f| f.goes(B, A));
    bench.lose_all();
    let z = bench.put(C, K, "z");
    bench.run(|f| f.among(&[B, C]));
    assert!(bench.is_written(z));
    let plain = bench.put(A, K, "plain");
    bench.lose_all();
    answer.into_iter().for_each(|f| bench.arrive(f));
    go_on(&mut bench, A);
    assert!(bench.is_written(named) && bench.is_written(plain));
    assert_eq!(bench.settled(K), Some("plain"));
}

/// The same, where an owner knows of the write with a name only that a later one of its writer has replaced it: that is
/// an answer to it, and none to the write that has to win.
#[test]
fn an_owner_that_holds_a_later_event_does_not_count_for_one_that_has_to_win() {
    let mut bench = Bench::new(5, |_| ());
    let named = bench.ask(A, Request::new(put(K, "named"), Level::Quorum).named(ONE));
    bench.deliver(|f| f.among(&[A, B, C]) && is_question(f));
    bench.deliver(|f| f.goes(B, A));
    let answer = bench.take(|f| f.goes(C, A));
    bench.lose_all();
    bench.nudge(D, 9);
    let z = bench.put(D, K, "z");
    bench.run(|f| f.among(&[C, D, E]));
    assert!(bench.is_written(z));
    // C holds z by now, and what A is asked for has to win over it.
    let plain = bench.put(A, K, "plain");
    bench.lose_all();
    answer.into_iter().for_each(|f| bench.arrive(f));
    let event = bench.live(A, K);
    let to_c = bench.take(|f| f.goes(A, C));
    bench.run(|f| f.among(&[A, B]) && !is_question(f));
    assert_eq!(bench.live(B, K), event, "A and B hold it");
    bench.lose_all();
    bench.nudge(A, 11);
    bench.put(A, K, "later");
    bench.run(|f| f.among(&[A, C]));
    assert_eq!(bench.shows(C, K), Some("later"));
    to_c.into_iter().for_each(|f| bench.arrive(f));
    bench.run(|f| f.goes(C, A));
    bench.lose_all();
    assert!(bench.is_written(named));
    let read = bench.get(B, K);
    bench.run(|f| f.among(&[B, D, E]));
    assert_eq!(
        bench.read(read),
        Some("z"),
        "written after all that was complete"
    );
    assert!(!bench.is_written(plain), "so this one is not");
}

/// What a quorum has held wins over all that was complete before, so what wins over it came later. A write that waits for
/// all owners, and came before it, need not be minted again.
#[test]
fn a_write_that_waits_for_all_is_answered_by_a_later_one_that_a_quorum_held_before_it_lost() {
    let mut bench = bench(3);
    let all = bench.put_at(A, K, "all", Level::All);
    let quorum = bench.put(A, K, "quorum");
    bench.run(|f| f.among(&[A, B]));
    bench.lose_all();
    assert!(bench.is_written(quorum));
    assert_eq!(bench.reply(all), None);
    bench.nudge(C, 50);
    let z = bench.put(C, K, "z");
    bench.run(|f| f.among(&[B, C]));
    bench.lose_all();
    assert!(bench.is_written(z));
    go_on(&mut bench, A);
    assert!(bench.is_written(all));
    assert_eq!(bench.node(A).counters().writes_minted_again, 0);
    assert_eq!(bench.settled(K), Some("z"));
}
