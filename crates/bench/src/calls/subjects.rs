//! The in-process stores and the maps beside them, loaded and ready to be called.

use bytes::Bytes;
use replica::api::Policy;
use replica::stores::ReadMode;
use replica::{CausalStore, Cluster, GossipStore, MajorityStore, NodeId, TimestampedStore};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use super::{Entries, entries};

const TIMEOUT: Duration = Duration::from_secs(300);

/// Makes one call with a key and its value, and returns whether the result is the expected one.
type Caller = Box<dyn FnMut(&str, &str) -> bool + Send>;

/// One call of one store or map.
pub struct Subject {
    pub entries: Entries,
    /// Returns the caller of one thread.
    pub caller: Box<dyn Fn() -> Caller>,
}

/// The name of a subject, and the function that builds it.
pub type Named = (&'static str, fn() -> Subject);

pub const MAP_GET: Named = ("map read", map_get);
pub const MAP_INSERT: Named = ("map insert", map_insert);
pub const PAPAYA_GET: Named = ("papaya", papaya_get);
pub const MAJORITY_GET: Named = ("majority get", majority_get);
pub const MAJORITY_INSERT: Named = ("majority insert", majority_insert);
pub const OPTIMISED_GET: Named = ("read-optimised get", optimised_get);
pub const TIMESTAMPED_PUT: Named = ("timestamped put", timestamped_put);
pub const CAUSAL_GET: Named = ("causal get", || causal_get(0));
pub const UNSTABLE_GET: Named = ("causal get with 128 unstable writes", || causal_get(128));
pub const CAUSAL_PUT: Named = ("causal put", causal_put);
pub const SIBLING_GET: Named = ("sibling get", sibling_get);
pub const GOSSIP_GET: Named = ("gossip get", gossip_get);
pub const GOSSIP_PUT: Named = ("gossip put", gossip_put);

impl Subject {
    fn new<C>(entries: Entries, caller: C) -> Self
    where
        C: FnMut(&str, &str) -> bool + Clone + Send + 'static,
    {
        let caller = Box::new(move || Box::new(caller.clone()) as Caller);
        Self { entries, caller }
    }
}

/// Calls `caller` for each entry, and returns the number of expected results.
pub fn pass(entries: &[(String, String)], caller: &mut Caller) -> usize {
    let expected = entries.iter().filter(|(key, value)| caller(key, value));
    expected.count()
}

fn map() -> (Entries, Arc<RwLock<HashMap<String, String>>>) {
    let mut map = HashMap::new();
    let entries = entries(
        |_| true,
        |key, value| _ = map.insert(key.into(), value.into()),
    );
    (entries, Arc::new(RwLock::new(map)))
}

fn map_get() -> Subject {
    let (entries, map) = map();
    Subject::new(entries, move |key, _| {
        let value = map.read().expect("no panic").get(key).cloned();
        std::hint::black_box(value).is_some()
    })
}

fn map_insert() -> Subject {
    let (entries, map) = map();
    Subject::new(entries, move |key, value| {
        let mut map = map.write().expect("no panic");
        map.insert(key.into(), value.into()).is_some()
    })
}

fn papaya_get() -> Subject {
    let map = Arc::new(papaya::HashMap::<String, Bytes>::new());
    let entries = entries(
        |_| true,
        |key, value| _ = map.pin().insert(key.into(), bytes(value)),
    );
    Subject::new(entries, move |key, _| map.pin().get(key).cloned().is_some())
}

fn majority() -> (Entries, replica::stores::MajorityNode) {
    let store = MajorityStore::new(3).expect("a valid store");
    let node = store.node(1);
    let entries = entries(
        |_| true,
        |key, value| node.insert(key, value).expect("a majority"),
    );
    settle(store.cluster());
    (entries, node)
}

fn majority_get() -> Subject {
    let (entries, node) = majority();
    Subject::new(entries, move |key, _| matches!(node.get(key), Ok(Some(_))))
}

fn majority_insert() -> Subject {
    let (entries, node) = majority();
    Subject::new(entries, move |key, value| node.insert(key, value).is_ok())
}

fn timestamped(mode: ReadMode) -> (Entries, replica::stores::TimestampedNode) {
    let store = TimestampedStore::with_mode(5, None, mode).expect("a valid store");
    let node = store.node(1);
    let entries = entries(is_owned(store.cluster()), |key, value| {
        assert!(node.put(key, value, 1))
    });
    settle(store.cluster());
    (entries, node)
}

fn optimised_get() -> Subject {
    let (entries, node) = timestamped(ReadMode::ReadOptimised);
    Subject::new(entries, move |key, _| matches!(node.get(key), Ok(Some(_))))
}

fn timestamped_put() -> Subject {
    let (entries, node) = timestamped(ReadMode::Quorum);
    let mut timestamp = 1;
    Subject::new(entries, move |key, value| {
        timestamp += 1;
        node.put(key, value, timestamp)
    })
}

fn causal() -> (Entries, CausalStore) {
    let store = CausalStore::new(5, 3).expect("a valid store");
    let node = store.node(1);
    let put = |key: &str, value: &str| store.session().put(&node, key, bytes(value));
    let entries = entries(is_owned(store.cluster()), |key, value| {
        put(key, value).expect("a replica")
    });
    settle(store.cluster());
    (entries, store)
}

/// The session first makes `unstable` writes, which stay unstable because all messages are lost.
fn causal_get(unstable: usize) -> Subject {
    let (entries, store) = causal();
    let node = store.node(1);
    let mut session = store.session();
    store.cluster().set_loss(1.0).expect("a valid rate");
    for (key, value) in &entries[..unstable] {
        session.put(&node, key, bytes(value)).expect("a replica");
    }
    Subject::new(entries, move |key, _| {
        matches!(session.get(&node, key), Ok(Some(_)))
    })
}

fn causal_put() -> Subject {
    let (entries, store) = causal();
    let node = store.node(1);
    let mut session = store.session();
    Subject::new(entries, move |key, value| {
        session.put(&node, key, bytes(value)).is_ok()
    })
}

fn sibling_get() -> Subject {
    let node = Arc::new(replica::siblings::Node::try_new(0, 3).expect("a valid node"));
    let put = |key: &str, value: &str| {
        node.put(key.into(), value.into())
            .expect("within the limits");
        node.take_messages();
    };
    let entries = entries(|_| true, put);
    Subject::new(entries, move |key, _| node.get(key).len() == 1)
}

fn gossip() -> (Entries, replica::stores::GossipNode) {
    let store = GossipStore::new(3, 5).expect("a valid store");
    let node = store.node(1);
    let entries = entries(
        |_| true,
        |key, value| node.put(key, bytes(value)).expect("a running node"),
    );
    store
        .cluster()
        .wait_until_settled(TIMEOUT)
        .expect("no faults");
    (entries, node)
}

fn gossip_get() -> Subject {
    let (entries, node) = gossip();
    Subject::new(entries, move |key, _| matches!(node.get(key), Ok(Some(_))))
}

fn gossip_put() -> Subject {
    let (entries, node) = gossip();
    Subject::new(entries, move |key, value| {
        node.put(key, bytes(value)).is_ok()
    })
}

pub fn bytes(value: &str) -> Bytes {
    Bytes::copy_from_slice(value.as_bytes())
}

/// Returns a test of whether node 1 is a replica of a key.
fn is_owned<P: Policy>(cluster: &Cluster<P>) -> impl Fn(&str) -> bool {
    let placement = cluster.placement();
    let is_owned = |partition: &_| placement.owners(*partition).contains(&NodeId(1));
    let owned: BTreeSet<_> = placement.partitions().filter(is_owned).collect();
    move |key| owned.contains(&placement.partition_of(key.as_bytes()))
}

/// Waits until node 1 knows that all replicas have all writes.
fn settle(cluster: &Cluster) {
    cluster.wait_until_settled(TIMEOUT).expect("no faults");
    let start = Instant::now();
    let statuses = || cluster.statuses(NodeId(1)).expect("a running node");
    while statuses().iter().any(|it| it.stable != it.context) {
        assert!(
            start.elapsed() < TIMEOUT,
            "the writes have not become stable"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}
