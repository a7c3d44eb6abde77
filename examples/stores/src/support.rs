//! Sizes, sample data, checks and output that all five runs share.

use replica::{Cluster, NodeId};
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::time::{Duration, Instant};

pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The plain map that a store must agree with.
pub(crate) type Model = BTreeMap<String, String>;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1_800);

/// Prints a line. Unlike `println!`, it returns an error if the output is closed.
macro_rules! say {
    ($($argument:tt)*) => {{
        use std::io::Write as _;
        let printed: $crate::support::Result = writeln!(std::io::stdout(), $($argument)*).map_err(Into::into);
        printed
    }};
}
pub(crate) use say;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Size {
    Small,
    Full,
}

impl Size {
    pub(crate) fn choose<T>(self, small: T, full: T) -> T {
        if self == Self::Small { small } else { full }
    }
}

/// Returns a key of 16 bytes.
pub(crate) fn key(number: u32) -> String {
    format!("key-{number:012}")
}

/// Returns a value of 64 bytes.
pub(crate) fn value(number: u32) -> String {
    format!("value-{number:058}")
}

/// Counts from 0 to `total`, and reports the progress if that takes long.
pub(crate) fn counting(what: &str, total: u32) -> impl Iterator<Item = u32> {
    let mut numbers = 0..total;
    let mut reported = Instant::now();
    std::iter::from_fn(move || {
        let number = numbers.next()?;
        if reported.elapsed() >= PROGRESS_INTERVAL {
            reported = Instant::now();
            eprintln!("            ... {number} of {total} {what}");
        }
        Some(number)
    })
}

/// Waits until the running replicas agree, and reports the progress if that takes long.
pub(crate) fn settle(cluster: &Cluster) -> Result {
    let start = Instant::now();
    while cluster.wait_until_settled(PROGRESS_INTERVAL).is_err() {
        if start.elapsed() > SETTLE_TIMEOUT {
            return Err(format!("the replicas still differ after {SETTLE_TIMEOUT:?}").into());
        }
        let statuses = cluster
            .nodes()
            .filter_map(|node| cluster.statuses(node.id()));
        let entries: usize = statuses.flatten().map(|status| status.entries).sum();
        eprintln!("            ... syncing; the nodes hold {entries} entries in total");
    }
    Ok(())
}

/// Describes what `node` has fetched from its peers.
pub(crate) fn fetched(cluster: &Cluster, node: NodeId) -> String {
    let mut new_bytes = 0;
    let mut duplicate_bytes = 0;
    for status in cluster.statuses(node).unwrap_or_default() {
        new_bytes += status.counters.fetched_new_bytes;
        duplicate_bytes += status.counters.fetched_duplicate_bytes;
    }
    format!(
        "{} KB, and {} KB of duplicates",
        new_bytes / 1_000,
        duplicate_bytes / 1_000
    )
}

pub(crate) fn check<T: PartialEq + Debug + ?Sized>(key: &str, found: &T, expected: &T) -> Result {
    if found == expected {
        return Ok(());
    }
    let [found, expected] = [found, expected].map(|value| format!("{value:?}"));
    Err(format!("{key} is {found:.200}, but should be {expected:.200}").into())
}

/// Checks that each node stores exactly those entries of `model` of which it is a replica.
pub(crate) fn check_replicas(cluster: &Cluster, model: &Model) -> Result {
    let placement = cluster.placement();
    let mut partitions: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, value) in model {
        let partition = placement.partition_of(key.as_bytes());
        partitions.entry(partition).or_default().push((key, value));
    }

    let layout = cluster.layout();
    for index in counting("nodes checked", cluster.node_count() as u32) {
        let node = cluster.node(NodeId(index + 1));
        let own = partitions
            .iter()
            .filter(|(id, _)| layout.owners(**id).contains(&node.id()));
        let mut count = 0;
        for (key, value) in own.flat_map(|(_, entries)| entries) {
            let found = node.read_local(key.as_bytes())?;
            check(key, &found.as_deref(), &Some(value.as_bytes()))?;
            count += 1;
        }
        check("the number of keys", &node.local_keys("")?.len(), &count)?;
    }
    say!("  checked   all {} keys on every replica", model.len())
}
