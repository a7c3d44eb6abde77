//! Upgrades of the stores from a release, under load.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use super::checks::{converge, time_to_recover};
use super::cluster::{Cluster, current_program};
use super::history::errors;
use super::load::{Writes, under_load};
use super::messages::Store;
use super::shape::{KIB, Shape};
use super::{FIVE_STORES, report, run_cases};
use crate::cluster::until;

/// The node program of a release. Without it, the test restarts the current program.
const RELEASED: &str = "REPLICAD_FAULTS_RELEASED";

/// A node logs this about a peer that runs the release.
const REFUSAL: &str = "speaks an older wire version";

const WRITES_PER_SECOND: f64 = 40.0;
const VALUE_BYTES: usize = 16 * KIB;

/// The requests that must succeed before the upgrade, and the writes that must succeed after it.
const REQUESTS: usize = 200;

/// How long the released node runs beside the upgraded ones.
const MIXED_TIME: Duration = Duration::from_secs(2);

/// How the released nodes end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Stopped,
    Killed,
    /// The last node stops only after the others were upgraded and have refused it.
    OneNodeStaysUp,
}

/// All nodes end under load, and start again as the current program. No acknowledged write is lost,
/// new writes succeed, no node logs an invalid frame, and all replicas converge.
pub(crate) fn upgrade_of_stores_loses_nothing() {
    let released = std::env::var_os(RELEASED).map(PathBuf::from);
    let stores = FIVE_STORES.into_iter().chain([Store::GossipSibling]);
    let endings = |store| [(store, Ending::Stopped), (store, Ending::Killed)];
    let mut cases: Vec<_> = stores.flat_map(endings).collect();
    if released.is_some() {
        // A refused gossip node still acknowledges writes. A refused majority node cannot.
        cases.extend([Store::Majority, Store::Gossip].map(|it| (it, Ending::OneNodeStaysUp)));
    }
    let old = released.unwrap_or_else(current_program);
    run_cases(cases, |store, ending| {
        let nodes = match store {
            // Only a larger cluster of these stores forwards requests and has stand-ins.
            Store::Timestamped | Store::Causal => 5,
            _ => 3,
        };
        let cluster = Cluster::start_with(Shape { store, nodes }, &[], &old);
        upgrade(&cluster, ending);
    });
}

fn upgrade(cluster: &Cluster, ending: Ending) {
    let nodes: Vec<u32> = cluster.shape.ids().collect();
    under_load(cluster, 0, (VALUE_BYTES, WRITES_PER_SECOND), || {
        until("the released nodes have served requests", || {
            successes(cluster) >= REQUESTS
        });
        if ending == Ending::OneNodeStaysUp {
            let (others, last) = nodes.split_at(nodes.len() - 1);
            replace(cluster, others, ending);
            until("an upgraded node logs the refusal", || {
                others.iter().any(|node| cluster.has_logged(*node, REFUSAL))
            });
            time_to_recover(cluster, others);
            sleep(MIXED_TIME);
            replace(cluster, last, ending);
        } else {
            replace(cluster, &nodes, ending);
        }
        time_to_recover(cluster, &nodes);
    });

    let writes = Writes::through_all(cluster, "upgraded", KIB);
    let failed = errors(&writes.pipeline(cluster, nodes.len(), |count| count < REQUESTS));
    assert!(failed.is_empty(), "{failed:#?}");
    let keys = converge(cluster).len();
    let successes = successes(cluster);
    report(&format!("{successes} successful requests, {keys} keys"));
}

/// Ends all of `nodes`, and then starts them as the current program.
fn replace(cluster: &Cluster, nodes: &[u32], ending: Ending) {
    for &node in nodes {
        match ending {
            Ending::Killed => cluster.kill(node),
            Ending::Stopped | Ending::OneNodeStaysUp => cluster.shut_down(node),
        }
    }
    cluster.history().has_restart = true;
    for &node in nodes {
        cluster.launch(node, &current_program());
    }
    for &node in nodes {
        cluster.await_ready(node);
    }
}

fn successes(cluster: &Cluster) -> usize {
    let history = cluster.history();
    let records = history.records.values();
    records.filter(|it| it.succeeded().is_some()).count()
}
