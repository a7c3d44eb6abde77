//! The traffic of a cluster with a long history, compared with that of a new cluster.
//!
//! The tests count the bytes between three replicas and a forwarding node, but not CPU time. Every
//! past incarnation has written. This command prints the figures for the longest histories:
//!
//! ```sh
//! cargo test -p replica --test protocol history_cost:: -- --ignored --nocapture
//! ```

#![expect(clippy::disallowed_macros, reason = "the test prints its figures")]

mod cluster;

use bytes::Bytes;
use cluster::{Cluster, FORWARDER};
use replica::api::{LwwWrite, SiblingWrite};
use replica::{Command, Level, Lww, MultiValue, NodeId, Policy, Request};

use crate::is_full;

/// The most traffic that a history may cause, as a multiple of a new cluster's.
const MAX_RATIO: f64 = 1.5;

/// Enough keys for each partition to get some.
const KEYS: usize = 6;

trait Writes: Policy {
    const NAME: &str;

    /// Returns a write of `value`, or a delete.
    fn write(value: Option<Bytes>) -> Self::Write;
}

impl Writes for Lww {
    const NAME: &str = "last-writer-wins";

    fn write(value: Option<Bytes>) -> LwwWrite {
        let timestamp = None;
        LwwWrite { value, timestamp }
    }
}

impl Writes for MultiValue {
    const NAME: &str = "multi-value";

    fn write(value: Option<Bytes>) -> SiblingWrite {
        value.map_or(SiblingWrite::Delete, SiblingWrite::Put)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Past {
    Nothing,
    LostDisks,
    LayoutChanges,
}

fn key(group: &str, number: usize) -> Bytes {
    format!("{group}:{number:04}").into()
}

fn set<P: Writes>(key: Bytes) -> Request<P::Write> {
    let write = P::write(Some(Bytes::from_static(b"12345678")));
    Request::new(Command::write(key, write), Level::Quorum)
}

fn delete<P: Writes>(key: Bytes) -> Request<P::Write> {
    Request::new(Command::write(key, P::write(None)), Level::Quorum)
}

fn get<W>(key: Bytes, level: Level) -> Request<W> {
    Request::new(Command::get(key), level)
}

/// Returns a cluster after `rounds` events. Each incarnation has written to each partition, and a
/// cluster without a past gets the same writes.
fn aged<P: Writes>(past: Past, rounds: usize, has_layout: bool) -> Cluster<P> {
    let mut cluster = Cluster::new(has_layout);
    let write = |cluster: &mut Cluster<P>, node| {
        for number in 0..KEYS {
            cluster.request(node, set::<P>(key("old", number)));
        }
    };
    for node in cluster.replicas() {
        write(&mut cluster, node);
    }
    for round in 0..rounds {
        let mut node = cluster.replicas()[round % 3];
        match past {
            Past::Nothing => {}
            Past::LostDisks => cluster.lose_disk(node),
            Past::LayoutChanges => node = cluster.replace_oldest(),
        }
        write(&mut cluster, node);
    }
    cluster.idle(20);
    assert!(past == Past::Nothing || cluster.sealed() >= rounds);
    cluster
}

/// Returns the bytes per idle interval, and per request of each kind.
fn costs<P: Writes>(cluster: &mut Cluster<P>, nodes: &[NodeId]) -> Vec<(String, usize)> {
    let before = cluster.bytes;
    cluster.idle(20);
    let mut costs = vec![("idle interval".to_owned(), (cluster.bytes - before) / 20)];
    for &node in nodes {
        // The first requests bring the forwarding node the history.
        requests(cluster, node, "first");
        let prefix = if node == FORWARDER { "forwarded " } else { "" };
        let measured = requests(cluster, node, &prefix.len().to_string()).into_iter();
        costs.extend(measured.map(|(name, bytes)| (format!("{prefix}{name}"), bytes)));
    }
    costs
}

fn requests<P: Writes>(
    cluster: &mut Cluster<P>,
    node: NodeId,
    group: &str,
) -> Vec<(String, usize)> {
    let mut totals: Vec<(String, usize)> = Vec::new();
    for number in 0..KEYS {
        let mut run = |name: &str, request| {
            let before = cluster.bytes;
            let outcome = cluster.request(node, request);
            let bytes = cluster.bytes - before;
            match totals.iter_mut().find(|(known, _)| known == name) {
                Some((_, total)) => *total += bytes,
                None => totals.push((name.to_owned(), bytes)),
            }
            outcome.seen().clone()
        };
        let absent = key("absent", number);
        let key = key(group, number);
        run("SET", set::<P>(key.clone()));
        let seen = run("GET", get(key.clone(), Level::Quorum));
        run("GET at level One", get(key.clone(), Level::One));
        run("GET of an absent key", get(absent, Level::Quorum));
        let in_session = get(key.clone(), Level::Quorum).after(seen.clone());
        run("GET in a session", in_session);
        let mut informed = set::<P>(key.clone());
        if let (Command::Write { context, .. }, false) = (&mut informed.command, P::BY_TIME) {
            *context = Some(seen.context);
            run("SET with a context", informed);
        }
        run("DEL", delete::<P>(key));
    }
    totals.retain(|(_, total)| *total > 0);
    totals.iter_mut().for_each(|(_, total)| *total /= KEYS);
    totals
}

/// Prints the costs of a new and an old cluster, and returns the highest ratio.
fn highest_ratio<P: Writes>(past: Past, rounds: usize, has_layout: bool) -> f64 {
    let [new, old] = [Past::Nothing, past].map(|past| {
        let mut cluster = aged::<P>(past, rounds, has_layout);
        let mut nodes = vec![cluster.replicas()[0]];
        nodes.extend(has_layout.then_some(FORWARDER));
        costs(&mut cluster, &nodes)
    });
    assert_eq!(new.len(), old.len());
    let mut table = format!("{}, {past:?}: {rounds}, layout: {has_layout}\n", P::NAME);
    let mut highest = 0.0_f64;
    for ((name, new), (_, old)) in new.into_iter().zip(old) {
        let ratio = old as f64 / new as f64;
        table += &format!("{name:>32} {new:>6} {old:>6} bytes {ratio:>5.2}\n");
        highest = highest.max(ratio);
    }
    println!("{table}");
    highest
}

fn check(past: Past, rounds: usize, with_multi_value: bool) {
    let mut ratios = vec![highest_ratio::<Lww>(past, rounds, true)];
    if with_multi_value {
        ratios.push(highest_ratio::<MultiValue>(past, rounds, true));
    }
    assert!(ratios.iter().all(|ratio| *ratio <= MAX_RATIO), "{ratios:?}");
}

#[test]
fn lost_disks_add_at_most_half_to_the_traffic() {
    check(Past::LostDisks, 20, is_full());
}

#[test]
fn layout_changes_add_at_most_half_to_the_traffic() {
    check(Past::LayoutChanges, 20, is_full());
}

#[test]
fn cluster_without_a_layout_sends_its_whole_history() {
    assert!(highest_ratio::<Lww>(Past::LostDisks, 20, false) > 2.0 * MAX_RATIO);
}

#[test]
#[ignore = "slow without optimisation; `.ci/full histories` runs it"]
fn two_hundred_losses_or_changes_add_at_most_half_to_the_traffic() {
    check(Past::LostDisks, 200, true);
    check(Past::LayoutChanges, 200, true);
    assert!(highest_ratio::<Lww>(Past::LostDisks, 200, false) > 2.0 * MAX_RATIO);
}
