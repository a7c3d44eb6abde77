//! A node without data catches up while its peers take writes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::checks::{converge, count_keys};
use super::cluster::{Cluster, current_program};
use super::history::errors;
use super::load::{Writes, beside};
use super::messages::Store;
use super::shape::{KIB, Shape, TIMEOUT, bytes_per_second};
use super::{report, run_cases};
use crate::cluster::{PATIENCE, until};

const EMPTY: u32 = 3;

#[derive(Debug)]
struct CatchUp {
    /// The number of stored values, of 1 KiB each.
    values: usize,
    mbit: u32,
    /// With their overhead, the writes take a third of the link.
    writes_per_second: f64,
}

/// The node catches up, and receives at most 1.5 times the data and the writes.
pub(crate) fn empty_node_catches_up_under_writes() {
    let case = |store, values, mbit| {
        let writes_per_second = 30.0 * f64::from(mbit);
        (
            store,
            CatchUp {
                values,
                mbit,
                writes_per_second,
            },
        )
    };
    let cases = [
        case(Store::Gossip, 4_000, 2),
        case(Store::Majority, 4_000, 2),
        case(Store::GossipSibling, 4_000, 2),
        case(Store::Sibling, 4_000, 2),
        // Without optimisation, these two need a core to themselves.
        case(Store::GossipSibling, 20_000, 10),
        case(Store::Sibling, 20_000, 10),
    ];
    run_cases(cases, |store, case| catch_up(store, &case));
}

/// Once its connections are warm, an empty node that is 150 ms away fills 70 % of its link.
pub(crate) fn distant_node_refills_at_the_rate_of_its_link() {
    const MBIT: u32 = 60;
    const VALUES: usize = 2_000;
    const BYTES: usize = 64 * KIB;
    run_cases([(Store::Sibling, ()), (Store::Gossip, ())], |store, ()| {
        let cluster = Cluster::start(Shape { store, nodes: 3 }, &[]);
        cluster.kill(EMPTY);
        cluster.erase_disk(EMPTY);
        let writes = Writes {
            prefix: "old",
            nodes: vec![1, 2],
            bytes: BYTES,
        };
        writes.pipeline(&cluster, 8, |sent| sent < VALUES);
        until("both peers have the data", || {
            [1, 2].map(|node| count_keys(&cluster, node)) == [VALUES; 2]
        });
        cluster.network.limit(EMPTY, Some(MBIT));
        cluster.network.move_away(EMPTY, 150);
        cluster.launch(EMPTY, &current_program());
        let [first, last] = [1, 4].map(|fifths| {
            let bytes = (fifths * VALUES * BYTES / 5) as u64;
            until("more has arrived", || {
                cluster.network.received_bytes(EMPTY) >= bytes
            });
            Instant::now()
        });
        let rate = (3 * VALUES * BYTES / 5) as f64 / (last - first).as_secs_f64();
        let percent = 100.0 * rate / bytes_per_second(MBIT);
        until("the node has the data", || {
            count_keys(&cluster, EMPTY) == VALUES
        });
        let ratio = cluster.network.received_bytes(EMPTY) as f64 / (VALUES * BYTES) as f64;
        report(&format!(
            "{percent:.0} % of the link, {ratio:.2} times the data"
        ));
        assert!(percent >= 70.0 && ratio <= 1.5);
    });
}

fn catch_up(store: Store, case: &CatchUp) {
    let cluster = Cluster::start(Shape { store, nodes: 3 }, &[]);
    let through_peers = |prefix| Writes {
        prefix,
        nodes: vec![1, 2],
        bytes: KIB,
    };
    cluster.kill(EMPTY);
    cluster.erase_disk(EMPTY);
    let loaded = through_peers("old").pipeline(&cluster, 32, |sent| sent < case.values);
    assert!(errors(&loaded).is_empty(), "{:#?}", errors(&loaded));
    until("both peers have the data", || {
        [1, 2].map(|node| count_keys(&cluster, node)) == [case.values; 2]
    });

    cluster.network.limit(EMPTY, Some(case.mbit));
    cluster.launch(EMPTY, &current_program());
    let writes = through_peers("new");
    let rate = case.writes_per_second;
    let write = |goes_on: &(dyn Fn() -> bool + Sync)| writes.at_rate(&cluster, rate, goes_on);
    let (pending, caught_up) = beside(write, || {
        let caught_up = time_to_catch_up(&cluster, rate as usize);
        // A node that starts another transfer has not caught up, and its bytes show that.
        sleep(TIMEOUT);
        caught_up
    });
    let records = cluster.collect(pending);
    let needed = ((case.values + records.len()) * KIB) as f64;
    let ratio = cluster.network.received_bytes(EMPTY) as f64 / needed;
    let failed = errors(&records);
    report(&format!(
        "caught up in {caught_up:.1?}, where the data alone takes {:.1} s; received {ratio:.2} \
         times the data and the {} writes, of which {} failed",
        (case.values * KIB) as f64 / bytes_per_second(case.mbit),
        records.len(),
        failed.values().sum::<usize>(),
    ));
    assert!(caught_up.is_some(), "still behind after {PATIENCE:?}");
    converge(&cluster);
    assert!(ratio <= 1.5, "the target is 1.5 times");
    assert!(failed.is_empty(), "{failed:#?}");
}

/// Returns the time until the empty node lacks at most `lag` of a peer's keys.
fn time_to_catch_up(cluster: &Cluster, lag: usize) -> Option<Duration> {
    let start = Instant::now();
    while start.elapsed() < PATIENCE {
        if count_keys(cluster, 1) <= count_keys(cluster, EMPTY) + lag {
            return Some(start.elapsed());
        }
        sleep(Duration::from_millis(250));
    }
    None
}
