//! The five stores of `replica-runtime` as processes, with default settings.
//!
//! Each node is the program in `tests/node`, in a network namespace of its own. The test sends it
//! requests through a pipe and records them all in one history, which the [`model`] judges.

mod addresses;
mod catch_up;
mod checks;
mod cluster;
mod departures;
mod fairness;
mod fleet;
mod history;
mod load;
mod members;
#[path = "../../../../tests/node/src/messages.rs"]
mod messages;
pub(crate) mod model;
mod network;
mod process;
mod progress;
mod random;
mod service;
mod shape;
mod slowness;
mod timestamps;
mod upgrade;

use std::fmt::Debug;
use std::sync::Mutex;
use std::thread;

use crate::world::lock;
use messages::Store;

pub(crate) use addresses::{
    host_with_a_bridge_publishes_the_address_that_remote_nodes_reach,
    node_behind_a_firewall_learns_why_it_cannot_sync,
    seed_behind_nat_is_reached_where_it_has_replied,
};
pub(crate) use catch_up::{
    distant_node_refills_at_the_rate_of_its_link, empty_node_catches_up_under_writes,
};
pub(crate) use departures::{
    writes_survive_a_shutdown_behind_a_slow_link,
    writes_survive_the_shutdown_of_all_but_a_few_nodes,
};
pub(crate) use fairness::{
    crowd_is_not_refused_and_hides_no_confirmed_write,
    slow_writer_of_a_busy_key_completes_its_writes,
    small_requests_succeed_soon_after_the_links_narrow,
    small_writes_succeed_beside_an_overload_with_larger_ones,
};
pub(crate) use members::gossip_cluster_forms_heals_and_outlasts_all_its_nodes;
pub(crate) use progress::{
    overload_completes_work_and_ends_with_its_cause, pipelining_client_outlasts_a_stall,
    slow_node_fails_no_request_through_the_others,
};
pub(crate) use random::stores;
pub(crate) use service::service_keeps_its_state_through_deploys_kills_partitions_and_a_wrong_clock;
pub(crate) use timestamps::wrong_clock_stops_timestamps_that_would_hide_later_writes;
pub(crate) use upgrade::upgrade_of_stores_loses_nothing;

/// How many clusters run at once.
const JOBS: &str = "REPLICAD_FAULTS_JOBS";

/// The only store to test, in lower case.
const STORE: &str = "REPLICAD_FAULTS_STORE";

const FIVE_STORES: [Store; 5] = [
    Store::Majority,
    Store::Timestamped,
    Store::Causal,
    Store::Sibling,
    Store::Gossip,
];

/// Returns the name of a store for the option `--store`.
fn name_of(store: Store) -> String {
    format!("{store:?}").to_lowercase()
}

/// Runs `test` on each case of the selected store, and continues after a case has panicked.
///
/// # Panics
/// If a case has failed, or if no case is selected.
fn run_cases<C: Debug + Send>(
    cases: impl IntoIterator<Item = (Store, C)>,
    test: impl Fn(Store, C) + Sync,
) {
    let selected = std::env::var(STORE).ok();
    let is_selected = |store| selected.as_ref().is_none_or(|name| *name == name_of(store));
    let mut cases: Vec<_> = cases.into_iter().collect();
    cases.retain(|(store, _)| is_selected(*store));
    let count = cases.len();
    assert!(count > 0, "this test has no case for {selected:?}");

    let jobs = std::env::var(JOBS).map_or(1, |jobs| jobs.parse().expect("a number of jobs"));
    let waiting = Mutex::new(cases.into_iter());
    let next = || lock(&waiting).next();
    let passed = Mutex::new(0);
    let failed = Mutex::new(String::new());
    let work = || {
        while let Some((store, case)) = next() {
            let name = format!("{} {case:?}", name_of(store));
            let builder = thread::Builder::new().name(name.clone());
            let result = thread::scope(|scope| {
                let running = builder.spawn_scoped(scope, || test(store, case));
                running.expect("a thread").join()
            });
            match result {
                Ok(()) => *lock(&passed) += 1,
                Err(_) => lock(&failed).push_str(&format!("\n  {name}")),
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(work);
        }
    });
    let passed = *lock(&passed);
    let summary = format!("{passed} of {count} cases passed");
    assert!(passed == count, "{summary}; failed:{}", lock(&failed));
    println!("{summary}");
}

/// Prints a line with the name of the running case.
fn report(line: &str) {
    println!("{}: {line}", thread::current().name().unwrap_or_default());
}
