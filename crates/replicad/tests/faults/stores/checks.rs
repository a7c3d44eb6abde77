//! What must hold after the faults: requests succeed, replicas converge, and the history is valid.

use bytes::Bytes;
use replica::check::{self, Call, SessionId};
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::history::{History, Record, errors};
use super::messages::{Action, Command, Consistency, Contents, Id, Reply};
use super::model;
use crate::cluster::PATIENCE;
use crate::history::DelCounts;
use crate::porcupine;

/// The time between two waves of probes, and between two comparisons of the replicas.
const INTERVAL: Duration = Duration::from_millis(500);

/// Requests count as succeeding again once this many consecutive waves of probes have succeeded.
const GOOD_WAVES: usize = 4;

/// Probes `nodes` with small writes and reads, and returns the time until they succeed again.
///
/// # Panics
/// If probes still fail after twice [`PATIENCE`].
pub(super) fn time_to_recover(cluster: &Cluster, nodes: &[u32]) -> Duration {
    let start = Instant::now();
    let mut waves: Vec<Vec<Id>> = Vec::new();
    loop {
        let probe = |node: &u32| {
            let key = format!("probe-{}-{node}", waves.len() / 2);
            let action = [Action::Put { bytes: 1 }, Action::Get][waves.len() % 2];
            let pending = cluster.submit(*node, cluster.request(key, action));
            pending.expect("the node runs").id
        };
        waves.push(nodes.iter().map(probe).collect());
        sleep(INTERVAL);

        let history = cluster.history();
        let end_of = |wave: &Vec<Id>| {
            let mut ends = wave.iter().map(|id| history.records[id].succeeded());
            ends.try_fold(start, |latest, end| Some(latest.max(end?)))
        };
        let ends: Vec<Option<Instant>> = waves.iter().map(end_of).collect();
        let mut streaks = ends.windows(GOOD_WAVES);
        if let Some(streak) = streaks.find(|streak| streak.iter().all(Option::is_some)) {
            return streak
                .iter()
                .flatten()
                .min()
                .expect("a wave")
                .duration_since(start);
        }
        if start.elapsed() > 2 * PATIENCE {
            let probes = waves.iter().flatten().map(|id| history.records[id].clone());
            let probes: Vec<Record> = probes.collect();
            panic!("requests never succeed again: {:#?}", errors(&probes));
        }
    }
}

/// Waits until all replicas are equal and fit the model, checks the history, and returns the
/// contents of the store.
pub(super) fn converge(cluster: &Cluster) -> Contents {
    let start = Instant::now();
    // Equal replicas can still lack a write that a stand-in holds, so the model is tried again too.
    let attempt = || {
        let contents = common_contents(cluster)?;
        model::check(cluster.shape, &cluster.history(), &contents).map(|()| contents)
    };
    let contents = loop {
        cluster.check_health();
        match attempt() {
            Ok(contents) => break contents,
            Err(cause) => assert!(start.elapsed() < PATIENCE, "after {PATIENCE:?}: {cause}"),
        }
        sleep(INTERVAL);
    };
    let linearizable = linearizable_part(&cluster.history());
    if let Err(failure) = porcupine::check(&linearizable, &DelCounts::new()) {
        panic!("{failure}");
    }
    contents
}

pub(super) fn count_keys(cluster: &Cluster, node: u32) -> usize {
    match cluster.ask(node, Command::CountKeys) {
        Reply::Keys(count) => count,
        reply => panic!("node {node} does not count its keys: {reply:?}"),
    }
}

/// Returns the contents of the store, if exactly the replicas of each key hold the same values.
fn common_contents(cluster: &Cluster) -> Result<Contents, String> {
    let shape = cluster.shape;
    // Counting is much cheaper than reading.
    let counts: Vec<usize> = shape.ids().map(|node| count_keys(cluster, node)).collect();
    if !shape.is_sharded() && counts.iter().any(|count| *count != counts[0]) {
        return Err(format!("the nodes have {counts:?} keys"));
    }

    let mut copies: BTreeMap<String, BTreeMap<u32, Vec<Id>>> = BTreeMap::new();
    for node in shape.ids() {
        let contents = match cluster.ask(node, Command::Dump) {
            Reply::Contents(contents) => contents,
            reply => return Err(format!("node {node} does not serve: {reply:?}")),
        };
        for (key, values) in contents {
            copies.entry(key).or_default().insert(node, values);
        }
    }
    let mut contents = Contents::new();
    for (key, copies) in copies {
        let values = copies.values().next().expect("a copy").clone();
        let replicas = shape.replicas(&key);
        if copies
            != replicas
                .iter()
                .map(|node| (*node, values.clone()))
                .collect()
        {
            return Err(format!("{key} belongs on {replicas:?}, and is {copies:?}"));
        }
        contents.insert(key, values);
    }
    Ok(contents)
}

/// Translates the linearizable requests for Porcupine.
pub(super) fn linearizable_part(history: &History) -> check::History {
    let mut part = check::History::default();
    let Some(origin) = history.records.values().map(|it| it.invoked).min() else {
        return part;
    };
    let ns = |time: Instant| (time - origin).as_nanos() as u64;
    let text = |id: &Id| Bytes::from(id.to_string());
    for record in history.records.values() {
        if record.request.consistency != Consistency::Linearizable {
            continue;
        }
        let version = None;
        let call = if let Some(found) = record.found() {
            let value = found.first().map(text);
            Call::Read { value, version }
        } else if record.may_write() {
            let value = (record.request.action != Action::Delete).then(|| text(&record.id));
            Call::Write { value, version }
        } else {
            continue;
        };
        let session = SessionId(record.id as u64);
        let key = record.request.key.clone();
        let id = part.invoke(session, None, key, call.clone(), ns(record.invoked));
        if let Some(end) = record.succeeded() {
            part.complete(id, ns(end), call);
        }
    }
    part
}
