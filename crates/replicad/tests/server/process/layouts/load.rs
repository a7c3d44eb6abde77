//! Clients that write and read continuously, and check each read against what they wrote.
//!
//! Each client has its own keys and sends each batch to another node. A read must therefore return
//! the client's last acknowledged write, or a write whose outcome the client never learned.

use crate::common::{runtime, until};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use replicad::client::{Client, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The number of commands in a batch, for each client.
const PIPELINES: [usize; 3] = [1, 1, 12];

/// The keys of each client.
const STRINGS: u32 = 120;
const COUNTERS: u32 = 12;
const SETS: u32 = 8;
const MEMBERS: u32 = 4;

/// Makes the data large enough that copying it takes time at a low rate.
const VALUE_BYTES: usize = 300;

/// Leaves CPU time to the nodes.
const PAUSE: Duration = Duration::from_millis(15);

/// A string, or a member of a set.
type Item = (String, Option<String>);

#[derive(Debug, Clone)]
enum Operation {
    /// Sets or deletes a string, or adds or removes a member. A member's value is `1`.
    Write(Item, Option<String>),
    Read(Item),
    DeleteSet(String),
    Increment(String, u64),
    Count(String),
}

/// What a read of one item may return.
#[derive(Debug, Default)]
struct Expected {
    acknowledged: Option<String>,
    /// The writes that failed. Each may take effect at any later time.
    uncertain: BTreeSet<Option<String>>,
}

/// What the clients have written.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    items: BTreeMap<Item, Expected>,
    /// The sums of the acknowledged increments and of all increments.
    counters: BTreeMap<String, (u64, u64)>,
    /// The requests that failed, with their errors.
    pub(super) failures: Vec<String>,
}

/// The running clients.
pub(super) struct Load {
    /// The client ports to use. The clients stop when there is none.
    ports: Arc<Mutex<Vec<u16>>>,
    /// Each client with its number of completed batches.
    clients: Vec<(JoinHandle<Ledger>, Arc<AtomicU64>)>,
}

impl Load {
    /// Writes every key once, and starts the clients.
    pub(super) fn start(port: u16) -> Self {
        let seed = getrandom::u64().expect("randomness");
        println!("the clients use seed {seed}");
        let ports = Arc::new(Mutex::new(vec![port]));
        let start = |(client, pipeline)| {
            let ports = Arc::clone(&ports);
            let batches = Arc::new(AtomicU64::new(0));
            let counted = Arc::clone(&batches);
            let random = ChaCha8Rng::seed_from_u64(seed ^ client as u64);
            let mut writer = Writer { client, random };
            let run = move || runtime().block_on(writer.run(pipeline, &ports, &counted));
            (thread::spawn(run), batches)
        };
        let clients = PIPELINES.into_iter().enumerate().map(start).collect();
        let load = Self { ports, clients };
        load.advance(1);
        load
    }

    /// Directs the clients to these ports, and waits until no other port is in use.
    pub(super) fn use_ports(&self, ports: impl IntoIterator<Item = u16>) {
        *self.ports.lock().expect("not poisoned") = ports.into_iter().collect();
        self.advance(2);
    }

    /// Waits until every client has completed this many more batches.
    pub(super) fn advance(&self, more: u64) {
        for (thread, batches) in &self.clients {
            let goal = batches.load(Ordering::SeqCst) + more;
            until(|| {
                assert!(!thread.is_finished(), "a client has failed");
                batches.load(Ordering::SeqCst) >= goal
            });
        }
    }

    pub(super) fn stop(mut self) -> Ledger {
        self.ports.lock().expect("not poisoned").clear();
        let mut all = Ledger::default();
        for (thread, _) in self.clients.drain(..) {
            let ledger = thread.join().expect("the client has not failed");
            all.items.extend(ledger.items);
            all.counters.extend(ledger.counters);
            all.failures.extend(ledger.failures);
        }
        all
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.ports.lock().expect("not poisoned").clear();
    }
}

struct Writer {
    client: usize,
    random: ChaCha8Rng,
}

impl Writer {
    async fn run(&mut self, pipeline: usize, ports: &Mutex<Vec<u16>>, done: &AtomicU64) -> Ledger {
        let mut ledger = Ledger::default();
        let mut connections = BTreeMap::new();
        let mut batch: Vec<_> = (0..STRINGS).map(|key| self.set(key)).collect();
        loop {
            let ports = ports.lock().expect("not poisoned").clone();
            if ports.is_empty() {
                return ledger;
            }
            let port = ports[self.random.random_range(0..ports.len())];
            let client = match connections.remove(&port) {
                Some(client) => Ok(client),
                None => Client::connect(port).await,
            };
            match client {
                Ok(mut client) => {
                    if ledger.exchange(&mut client, &batch).await {
                        connections.insert(port, client);
                    }
                    done.fetch_add(1, Ordering::SeqCst);
                }
                Err(error) => ledger.failures.push(error.to_string()),
            }
            // A batch uses few keys, so that pipelined commands often share one.
            let keys = [(); 3].map(|()| self.random.random_range(0..STRINGS));
            batch = (0..pipeline).map(|n| self.next(keys[n % 3])).collect();
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn set(&mut self, key: u32) -> Operation {
        let value = format!("{:0VALUE_BYTES$}", self.random.random::<u64>());
        Operation::Write((format!("string:{}:{key}", self.client), None), Some(value))
    }

    fn next(&mut self, key: u32) -> Operation {
        let client = self.client;
        let string = (format!("string:{client}:{key}"), None);
        let counter = format!("counter:{client}:{}", key % COUNTERS);
        let set = format!("set:{client}:{}", key % SETS);
        let member = self.random.random_range(0..MEMBERS).to_string();
        match self.random.random_range(0..20) {
            0..3 => self.set(key),
            3..6 => Operation::Write(string, None),
            6..9 => Operation::Read(string),
            9..12 => Operation::Increment(counter, self.random.random_range(1..100)),
            12 => Operation::Count(counter),
            13..16 => Operation::Write((set, Some(member)), Some("1".into())),
            16 => Operation::Write((set, Some(member)), None),
            17 => Operation::DeleteSet(set),
            _ => Operation::Read((set, Some(member))),
        }
    }
}

impl Operation {
    fn line(&self) -> String {
        match self {
            Self::Write((key, None), Some(value)) => format!("SET {key} {value}"),
            Self::Write((key, None), None) | Self::DeleteSet(key) => format!("DEL {key}"),
            Self::Write((key, Some(member)), Some(_)) => format!("SADD {key} {member}"),
            Self::Write((key, Some(member)), None) => format!("SREM {key} {member}"),
            Self::Read((key, None)) | Self::Count(key) => format!("GET {key}"),
            Self::Read((key, Some(member))) => format!("SISMEMBER {key} {member}"),
            Self::Increment(key, amount) => format!("INCRBY {key} {amount}"),
        }
    }
}

impl Ledger {
    /// Reads everything through one node, and checks it.
    pub(super) fn check(&mut self, port: u16) {
        let items = self.items.keys().cloned().map(Operation::Read);
        let counters = self.counters.keys().cloned().map(Operation::Count);
        let reads = Vec::from_iter(items.chain(counters));
        let failed = self.failures.len();
        runtime().block_on(async {
            let mut client = Client::connect(port).await.expect("the node listens");
            self.exchange(&mut client, &reads).await;
        });
        assert_eq!(self.failures[failed..], [""; 0]);
    }

    /// Returns the strings that certainly exist if `exist` is true, or else those that certainly
    /// were deleted.
    pub(super) fn strings(&self, exist: bool) -> BTreeSet<Vec<u8>> {
        let is_certain = |it: &Expected| {
            let mut values = it.uncertain.iter().chain([&it.acknowledged]);
            values.all(|value| value.is_some() == exist)
        };
        let items = self.items.iter();
        let found = items.filter(|((_, member), it)| member.is_none() && is_certain(it));
        found.map(|((key, _), _)| key.clone().into()).collect()
    }

    /// Sends a batch, and records and checks the replies. Returns whether the connection is intact.
    async fn exchange(&mut self, client: &mut Client, batch: &[Operation]) -> bool {
        for line in batch.iter().map(Operation::line) {
            client.queue(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        }
        let mut is_intact = true;
        for operation in batch {
            let reply = client.receive().await;
            is_intact &= reply.is_ok();
            match reply.and_then(Value::accepted) {
                Ok(reply) => self.record(operation, Some(reply)),
                Err(error) => {
                    let line = operation.line();
                    self.failures.push(format!("{line:.30}: {error}"));
                    self.record(operation, None);
                }
            }
        }
        is_intact
    }

    /// Records a write or checks a read. `reply` is `None` if the request failed.
    fn record(&mut self, operation: &Operation, reply: Option<Value>) {
        let found = reply.map(|reply| match reply {
            Value::Null | Value::Integer(0) => None,
            Value::Integer(number) => Some(number.to_string()),
            Value::Bytes(text) => Some(String::from_utf8_lossy(&text).into_owned()),
            other => panic!("{operation:?} returned {other:?}"),
        });
        match (operation, found) {
            (Operation::Write(item, value), found) => self.write(item, value, found.is_some()),
            (Operation::DeleteSet(set), found) => {
                for member in 0..MEMBERS {
                    let item = (set.clone(), Some(member.to_string()));
                    self.write(&item, &None, found.is_some());
                }
            }
            (Operation::Increment(key, amount), found) => {
                let (acknowledged, all) = self.counters.entry(key.clone()).or_default();
                *acknowledged += found.map_or(0, |_| *amount);
                *all += amount;
            }
            (Operation::Read(item), Some(found)) => {
                let expected = self.items.entry(item.clone()).or_default();
                assert!(
                    found == expected.acknowledged || expected.uncertain.contains(&found),
                    "{item:?} is {found:?}, but should be {expected:?}"
                );
            }
            (Operation::Count(key), Some(found)) => {
                let count = found.map_or(0, |text| text.parse().expect("a count"));
                let (least, most) = self.counters.get(key).copied().unwrap_or_default();
                assert!(
                    (least..=most).contains(&count),
                    "{key} is {count}, but should be {least} to {most}"
                );
            }
            (Operation::Read(_) | Operation::Count(_), None) => {}
        }
    }

    fn write(&mut self, item: &Item, value: &Option<String>, is_acknowledged: bool) {
        let expected = self.items.entry(item.clone()).or_default();
        if is_acknowledged {
            expected.acknowledged.clone_from(value);
        } else {
            expected.uncertain.insert(value.clone());
        }
    }
}
