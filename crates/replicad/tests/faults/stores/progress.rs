//! Directed tests of progress under overload and beside slow nodes. Each prints its figures.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::checks::{converge, time_to_recover};
use super::cluster::Cluster;
use super::history::{Record, errors};
use super::load::{Writes, beside, lasting};
use super::messages::{Command, Store};
use super::shape::{KIB, MIB, Shape, TIMEOUT};
use super::slowness::Slowness;
use super::{report, run_cases};

const BURST: Duration = Duration::from_secs(5);

/// The time after the burst in which a lasting overload's rate is measured.
const STEADY: Duration = Duration::from_secs(15);

/// The stores in which a request can wait for another node.
const WAITING_STORES: [Store; 3] = [Store::Causal, Store::Majority, Store::Timestamped];

#[derive(Debug)]
struct Overload {
    nodes: u32,
    mbit: u32,
    bytes: usize,
}

/// All nodes take writes at five times the capacity of their links. The store completes 75 % of
/// the capacity, serves again within two timeouts, and sends at most 1.5 times the necessary bytes.
pub(crate) fn overload_completes_work_and_ends_with_its_cause() {
    let case = |store, nodes, mbit, bytes| (store, Overload { nodes, mbit, bytes });
    let cases = [
        case(Store::Timestamped, 5, 8, 16 * KIB),
        case(Store::Majority, 5, 8, 16 * KIB),
        case(Store::Majority, 3, 2, 16 * KIB),
        case(Store::Majority, 9, 2, 16 * KIB),
        case(Store::Timestamped, 9, 2, 16 * KIB),
        case(Store::Majority, 3, 50, MIB),
        case(Store::Timestamped, 5, 50, MIB),
        case(Store::Causal, 5, 2, 16 * KIB),
        case(Store::Sibling, 3, 2, 16 * KIB),
        case(Store::Gossip, 5, 2, 16 * KIB),
    ];
    run_cases(cases, |store, case| overload(store, &case));
}

fn overload(store: Store, &Overload { nodes, mbit, bytes }: &Overload) {
    let shape = Shape { store, nodes };
    let all: Vec<u32> = shape.ids().collect();
    let cluster = Cluster::start(shape, &[]);
    cluster.network.limit_all(Some(mbit));
    let idle_rate = idle_bytes_per_second(&cluster);

    let capacity = shape.usable_capacity(mbit, bytes);
    let offered = 5.0 * shape.capacity(mbit, bytes);
    // Writes that wait for no replica complete at once, and the links need long to carry them.
    let duration = match store {
        Store::Majority | Store::Timestamped => BURST + STEADY,
        _ => BURST,
    };
    let bytes_before = cluster.network.total_bytes();
    let start = Instant::now();
    let writes = Writes::through_all(&cluster, "burst", bytes);
    let pending = writes.at_rate(&cluster, offered, lasting(duration));
    let recovery = time_to_recover(&cluster, &all);
    let records = cluster.collect(pending);
    let ends: Vec<Instant> = records.iter().filter_map(Record::succeeded).collect();
    let measured = start + duration.saturating_sub(STEADY)..start + duration;
    let completed = ends.iter().filter(|end| measured.contains(*end)).count();
    let percent = 100.0 * completed as f64 / (capacity * duration.min(STEADY).as_secs_f64());
    report(&format!(
        "{} of {} writes completed, at {percent:.0} % of {capacity:.1} a second; recovered in \
         {recovery:.1?}",
        ends.len(),
        records.len(),
    ));

    let contents = converge(&cluster);
    let stored = contents
        .keys()
        .filter(|key| key.starts_with("burst"))
        .count();
    let idle = idle_rate * start.elapsed().as_secs_f64();
    let sent = (cluster.network.total_bytes() - bytes_before) as f64 - idle;
    let ratio = sent / (shape.transfers() * (stored * bytes) as f64);
    report(&format!(
        "{stored} values stored after {:.1?}, with {ratio:.2} times the necessary bytes",
        start.elapsed()
    ));
    assert!(
        percent >= 75.0 && recovery <= 2 * TIMEOUT && ratio <= 1.5,
        "the targets are 75 %, two timeouts and 1.5 times; errors: {:#?}",
        errors(&records)
    );
}

fn idle_bytes_per_second(cluster: &Cluster) -> f64 {
    // The nodes may still be connecting.
    sleep(Duration::from_secs(1));
    let start = Instant::now();
    let before = cluster.network.total_bytes();
    sleep(Duration::from_secs(1));
    (cluster.network.total_bytes() - before) as f64 / start.elapsed().as_secs_f64()
}

/// One of five nodes is slow. No write through the others fails if it starts a timeout later.
pub(crate) fn slow_node_fails_no_request_through_the_others() {
    const SLOW: u32 = 5;
    let kinds = [Slowness::Disk, Slowness::Link, Slowness::Pause];
    let cases = WAITING_STORES.map(|store| kinds.map(|slowness| (store, (slowness, 4, 16, 40.0))));
    // A replica that stays slow must not seem to have recovered.
    let long = (Store::Causal, (Slowness::Link, 12, 8, 200.0));
    let cases = cases.into_iter().flatten().chain([long]);
    run_cases(cases, |store, (slowness, timeouts, kib, rate)| {
        let adjustable = (slowness == Slowness::Disk).then_some(SLOW);
        let cluster = Cluster::start(Shape { store, nodes: 5 }, adjustable.as_slice());
        // The slow node's share is at least three times what a slow link carries.
        let writes = Writes {
            prefix: "key",
            nodes: (1..SLOW).collect(),
            bytes: kib * KIB,
        };
        let write = |goes_on: &(dyn Fn() -> bool + Sync)| writes.at_rate(&cluster, rate, goes_on);
        let (pending, judged) = beside(write, || {
            sleep(Duration::from_secs(1));
            slowness.during(&cluster, SLOW, None, || {
                let start = Instant::now();
                // The node stays slow until the last of the judged writes has timed out.
                sleep(timeouts * TIMEOUT);
                start + TIMEOUT..start + (timeouts - 1) * TIMEOUT
            })
        });
        let records = cluster.collect(pending).into_iter();
        let (records, others): (Vec<_>, Vec<_>) =
            records.partition(|record| judged.contains(&record.invoked));
        let failed = |records: &[Record]| records.iter().filter_map(Record::error).count();
        report(&format!(
            "{} of {} writes failed from one timeout on, and {} of the {} other writes",
            failed(&records),
            records.len(),
            failed(&others),
            others.len(),
        ));
        converge(&cluster);
        assert!(failed(&records) == 0, "{:#?}", errors(&records));
    });
}

/// The nodes whose disks stall.
#[derive(Debug)]
struct Stalled(&'static [u32]);

/// One client keeps 400 writes in flight through node 1, while disks stall for half of the
/// timeout. No write fails.
pub(crate) fn pipelining_client_outlasts_a_stall() {
    let stalls = |store| [(store, Stalled(&[1])), (store, Stalled(&[2, 3]))];
    run_cases(
        WAITING_STORES.into_iter().flat_map(stalls),
        |store, Stalled(stalled)| {
            let cluster = Cluster::start(Shape { store, nodes: 3 }, stalled);
            let delay_commits = |ms| {
                for node in stalled {
                    cluster.ask(*node, Command::DelayCommits { ms });
                }
            };
            let writes = Writes {
                prefix: "key",
                nodes: vec![1],
                bytes: 4 * KIB,
            };
            let write =
                |goes_on: &(dyn Fn() -> bool + Sync)| writes.pipeline(&cluster, 400, |_| goes_on());
            let (records, ()) = beside(write, || {
                sleep(Duration::from_secs(1));
                delay_commits(u64::MAX);
                sleep(TIMEOUT / 2);
                delay_commits(0);
                sleep(Duration::from_secs(1));
            });
            let latencies = records
                .iter()
                .filter_map(|it| Some(it.succeeded()? - it.invoked));
            let failed = records.iter().filter_map(Record::error).count();
            report(&format!(
                "{failed} of {} writes failed; the slowest took {:.1?}",
                records.len(),
                latencies.max().unwrap_or_default()
            ));
            converge(&cluster);
            assert!(failed == 0, "{:#?}", errors(&records));
        },
    );
}
