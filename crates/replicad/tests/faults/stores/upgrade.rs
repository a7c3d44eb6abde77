//! Rolling upgrades of the stores under load.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use super::checks::{converge, time_to_recover};
use super::cluster::{Cluster, current_program};
use super::history::{Record, errors};
use super::load::under_load;
use super::messages::Store;
use super::shape::{KIB, Shape};
use super::{FIVE_STORES, report, run_cases};

/// The node program of a release. Without it, the test restarts the current program.
const RELEASED: &str = "REPLICAD_FAULTS_RELEASED";

/// The links are unlimited, because releases up to 0.1.4 do not recover from an overload in time.
const WRITES_PER_SECOND: f64 = 20.0;
const VALUE_BYTES: usize = 16 * KIB;

/// How long each mix of versions runs, with and without the node that is being replaced.
const STEP: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Nodes(u32);

/// The nodes are replaced one at a time, and one is rolled back. No acknowledged write is lost,
/// requests keep succeeding, no node logs an invalid frame, and all replicas converge.
pub(crate) fn rolling_upgrade_of_stores_loses_nothing() {
    let case = |store| match store {
        // Only a larger cluster of these stores forwards requests and has stand-ins.
        Store::Timestamped | Store::Causal => (store, Nodes(5)),
        _ => (store, Nodes(3)),
    };
    let stores = FIVE_STORES.into_iter().chain([Store::GossipSibling]);
    run_cases(stores.map(case), |store, Nodes(nodes)| {
        upgrade(Shape { store, nodes });
    });
}

fn upgrade(shape: Shape) {
    let new = current_program();
    let old = std::env::var_os(RELEASED).map_or_else(current_program, PathBuf::from);
    let mut steps = vec![(1, &new), (2, &new), (1, &old), (1, &new)];
    steps.extend((3..=shape.nodes).map(|node| (node, &new)));

    let cluster = Cluster::start_with(shape, &[], &old);
    under_load(&cluster, 0, (VALUE_BYTES, WRITES_PER_SECOND), || {
        sleep(STEP);
        for (node, program) in steps {
            cluster.shut_down(node);
            sleep(STEP);
            cluster.launch(node, program);
            cluster.await_ready(node);
            time_to_recover(&cluster, &[node]);
        }
    });
    let contents = converge(&cluster);

    let records: Vec<Record> = cluster.history().records.values().cloned().collect();
    let failed = errors(&records);
    report(&format!(
        "{} requests, {} keys, errors: {failed:?}",
        records.len(),
        contents.len()
    ));
    assert!(failed.is_empty(), "{failed:#?}");
}
