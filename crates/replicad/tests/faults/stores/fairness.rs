//! Directed tests in which each client must make progress beside others. Each prints its figures.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;

use super::checks::{converge, time_to_recover};
use super::cluster::Cluster;
use super::history::{Record, errors};
use super::load::{Writes, beside, lasting};
use super::messages::{Action, Command, Store};
use super::shape::{KIB, Shape, TIMEOUT, bytes_per_second};
use super::{report, run_cases};

const SMALL_PUT: Action = Action::Put { bytes: 50 };

type GoesOn<'a> = &'a (dyn Fn() -> bool + Sync);

/// Sends one request, and waits for its reply.
fn call(cluster: &Cluster, node: u32, key: &str, action: Action) -> Record {
    let pending = cluster.submit(node, cluster.request(key.into(), action));
    cluster.collect(pending).pop().expect("the node runs")
}

fn assert_none_failed(what: &str, records: &[Record]) {
    let failed = records.iter().filter_map(Record::error).count();
    report(&format!("{failed} of {} {what} failed", records.len()));
    assert!(failed == 0 && !records.is_empty(), "{:#?}", errors(records));
}

/// Two clients keep writing one key, one of them through a node that is distant or has a slow disk.
pub(crate) fn slow_writer_of_a_busy_key_completes_its_writes() {
    let cases = [(10, 0), (100, 0), (1, 80)].map(|times| (Store::Majority, times));
    run_cases(cases, |store, (ms, round_trip_ms)| {
        let cluster = Cluster::start(Shape { store, nodes: 3 }, &[1, 2, 3]);
        cluster.ask(3, Command::DelayCommits { ms });
        if round_trip_ms > 0 {
            cluster.network.move_away(3, round_trip_ms);
        }
        let write = |node, goes_on: GoesOn<'_>| {
            let calls =
                std::iter::from_fn(|| goes_on().then(|| call(&cluster, node, "key", SMALL_PUT)));
            calls.collect::<Vec<_>>()
        };
        let (fast, slow) = beside(|goes_on| write(1, goes_on), || write(3, &lasting(TIMEOUT)));
        assert_none_failed("fast writes", &fast);
        assert_none_failed("slow writes", &slow);
    });
}

#[derive(Debug)]
struct Crowd {
    nodes: u32,
    clients: usize,
}

/// The clients of one node fill the links. None is refused, and another client's small write is
/// visible through the next node.
pub(crate) fn crowd_is_not_refused_and_hides_no_confirmed_write() {
    let case = |store, nodes, clients| (store, Crowd { nodes, clients });
    let cases = [
        case(Store::Timestamped, 3, 8),
        case(Store::Timestamped, 3, 64),
        case(Store::Timestamped, 5, 64),
        case(Store::Causal, 5, 64),
        case(Store::Majority, 3, 64),
    ];
    run_cases(cases, |store, Crowd { nodes, clients }| {
        let shape = Shape { store, nodes };
        let cluster = Cluster::start(shape, &[]);
        cluster.network.limit_all(Some(8));
        let writes = Writes {
            prefix: "crowd",
            nodes: vec![1],
            bytes: 16 * KIB,
        };
        let crowd = |goes_on: GoesOn<'_>| writes.pipeline(&cluster, clients, |_| goes_on());
        let (records, small) = beside(crowd, || {
            let goes_on = lasting(3 * TIMEOUT);
            let mut small = Vec::new();
            for writer in shape.ids().cycle().take_while(|_| goes_on()) {
                let key = format!("small-{}", small.len());
                let put = call(&cluster, writer, &key, SMALL_PUT);
                let get = call(&cluster, writer % nodes + 1, &key, Action::Get);
                let is_promised = put.succeeded().is_some() && !shape.needs_one_replica();
                let is_missed = get.found().is_some_and(<[_]>::is_empty);
                assert!(!(is_promised && is_missed), "a read misses {key}");
                small.extend([put, get]);
            }
            small
        });
        assert_none_failed("writes of the crowd", &records);
        assert_none_failed("small requests", &small);
    });
}

/// One node takes twice the writes that the links carry, and 20 small ones a second.
pub(crate) fn small_writes_succeed_beside_an_overload_with_larger_ones() {
    const MBIT: u32 = 10;
    let cases = [4 * KIB, 50 * KIB, 200 * KIB].map(|bytes| (Store::Majority, bytes));
    run_cases(cases, |store, bytes| {
        let cluster = Cluster::start(Shape { store, nodes: 3 }, &[]);
        cluster.network.limit_all(Some(MBIT));
        let through_first = |prefix, bytes| Writes {
            prefix,
            nodes: vec![1],
            bytes,
        };
        let rate = 2.0 * bytes_per_second(MBIT) / bytes as f64;
        let (large, small) = beside(
            |goes_on| through_first("large", bytes).at_rate(&cluster, rate, goes_on),
            || through_first("small", 50).at_rate(&cluster, 20.0, lasting(3 * TIMEOUT)),
        );
        assert_none_failed("small writes", &cluster.collect(small));
        let large = cluster.collect(large);
        let successes = large.iter().filter_map(Record::succeeded).count();
        assert!(
            successes > large.len() / 4,
            "{successes} large writes succeeded"
        );
    });
}

/// The links narrow fiftyfold under 200 clients, which then stop. Small requests succeed again after
/// two timeouts, plus up to one for the bytes that the kernels hold.
pub(crate) fn small_requests_succeed_soon_after_the_links_narrow() {
    let cases = [(Store::Majority, 3), (Store::Timestamped, 5)];
    run_cases(cases, |store, nodes| {
        let shape = Shape { store, nodes };
        let cluster = Cluster::start(shape, &[]);
        cluster.network.limit_all(Some(200));
        let writes = Writes {
            prefix: "crowd",
            nodes: vec![1],
            bytes: 50 * KIB,
        };
        let is_wide = AtomicBool::new(true);
        let crowd = |_: GoesOn<'_>| writes.pipeline(&cluster, 200, |_| is_wide.load(Relaxed));
        let (records, recovery) = beside(crowd, || {
            sleep(TIMEOUT);
            for node in shape.ids() {
                // This empties the queue, in which a packet larger than the new bucket would stay.
                cluster.network.limit(node, None);
                cluster.network.limit(node, Some(4));
            }
            is_wide.store(false, Relaxed);
            time_to_recover(&cluster, &shape.ids().collect::<Vec<_>>())
        });
        assert!(!errors(&records).is_empty(), "the links had no backlog");
        report(&format!("recovered in {recovery:.1?}"));
        assert!(recovery <= 3 * TIMEOUT, "the limit is three timeouts");
        cluster.network.limit_all(None);
        converge(&cluster);
    });
}
