//! Registers in an in-process cluster.

use replica::policies::register::{Expiry, Register, RegisterWrite, Step, StepResult};
use replica::{ClockKind, Cluster, Command, Level, NodeId, Outcome, Request, RequestError};

use crate::support::in_process::{cluster, eventually, is_empty};

const HOUR_MS: u64 = 3_600_000;

fn try_run(
    cluster: &Cluster<Register>,
    node: u32,
    write: impl Into<RegisterWrite>,
) -> Result<StepResult, RequestError> {
    let request = Request::new(write.into().into_command("k"), Level::Quorum);
    let outcome = cluster.node(NodeId(node)).execute(request)?;
    Ok(outcome.results().unwrap().pop().unwrap_or_default())
}

/// Returns the result of the last step.
fn run(cluster: &Cluster<Register>, node: u32, write: impl Into<RegisterWrite>) -> StepResult {
    try_run(cluster, node, write).unwrap()
}

#[test]
fn compare_and_set_sees_a_put_that_its_coordinator_missed() {
    let cluster = cluster::<Register>();
    cluster.partition(&[NodeId(1), NodeId(2)], &[NodeId(3)]);
    run(&cluster, 1, RegisterWrite::put_with_ttl("a", HOUR_MS));
    let deadline_ms = run(&cluster, 2, Step::Exists).deadline_ms;
    assert!(deadline_ms.is_some());
    assert!(
        try_run(
            &cluster,
            3,
            RegisterWrite::put_if_absent("x", Expiry::Never)
        )
        .is_err()
    );
    cluster.heal();
    let failed = run(&cluster, 3, RegisterWrite::compare_and_set("x", "y"));
    assert_eq!((failed.applied, failed.value), (false, Some("a".into())));
    assert!(run(&cluster, 3, RegisterWrite::compare_and_set("a", "b")).applied);
    let read = run(&cluster, 1, Step::Get);
    assert_eq!(
        (read.value, read.deadline_ms),
        (Some("b".into()), deadline_ms)
    );
}

#[test]
fn deadline_changes_through_different_nodes_apply_in_order() {
    let cluster = cluster::<Register>();
    run(&cluster, 1, RegisterWrite::put("a"));
    let far = u64::MAX / 2;
    for (node, deadline_ms) in [
        (2, Some(far)),
        (3, Some(far - 1)),
        (1, None),
        (2, Some(far)),
    ] {
        let expiry = deadline_ms.map_or(Expiry::Never, Expiry::At);
        assert!(run(&cluster, node, Step::expire(expiry)).applied);
        assert_eq!(
            run(&cluster, node % 3 + 1, Step::Get).deadline_ms,
            deadline_ms
        );
    }
    run(&cluster, 3, RegisterWrite::put("b"));
    assert!(!run(&cluster, 1, Step::persist()).applied);
    assert!(run(&cluster, 2, Step::expire(Expiry::At(1))).applied);
    assert!(!run(&cluster, 3, Step::delete()).applied);
}

#[test]
fn concurrent_increments_return_distinct_numbers() {
    let cluster = &cluster::<Register>();
    let increments = |node| {
        let results = (0..20).filter_map(|_| try_run(cluster, node, Step::increment(1)).ok());
        results
            .map(|result| result.integer.unwrap())
            .collect::<Vec<_>>()
    };
    let mut numbers = std::thread::scope(|scope| {
        let clients = [1, 2, 3].map(|node| scope.spawn(move || increments(node)));
        clients.map(|client| client.join().unwrap()).concat()
    });
    numbers.sort_unstable();
    assert!(numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
    // An increment whose outcome is unknown may have been counted.
    let total = run(cluster, 1, Step::increment(0)).integer.unwrap();
    assert!((*numbers.last().unwrap()..=60).contains(&total), "{total}");
}

#[test]
fn expired_key_is_removed_from_every_node_without_a_client() {
    let cluster = cluster::<Register>();
    let put = RegisterWrite::put_with_ttl("a", 20).into_command("k");
    let node = cluster.node(NodeId(1));
    node.execute(Request::new(put, Level::All)).unwrap();
    assert!(eventually(|| is_empty(&cluster)));
    let read = node.execute(Request::new(Command::get("k".into()), Level::All));
    assert!(matches!(read, Ok(Outcome::Read { cell, .. }) if cell.value().is_none()));
}

#[test]
fn store_with_caller_timestamps_rejects_steps() {
    let builder = Cluster::builder(3).configure(|config| config.clock = ClockKind::Caller);
    let cluster = builder.build_for().unwrap();
    let rejected = try_run(&cluster, 1, RegisterWrite::put_with_ttl("a", HOUR_MS));
    assert_eq!(rejected, Err(RequestError::TimestampNeeded));
}
