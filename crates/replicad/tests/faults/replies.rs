//! Writes whose replies depend on a key's value behave as on one Redis server, through any nodes.

use porcupine_rs::{CheckResult, Model, Operation};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use redis::{Cmd, Value, cmd};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, PATIENCE, Plan, connect, until};
use crate::common::sample;
use crate::faults::Fault;
use crate::rounds::rounds_and_seed;
use crate::talk::Talk;

const CLIENTS: u64 = 6;

/// The number of commands after which all clients turn to the next key.
const COMMANDS_PER_KEY: usize = 40;

const FAULTS: [Fault; 6] = [
    Fault::Kill,
    Fault::Pause,
    Fault::Isolate,
    Fault::Cut,
    Fault::WipeAll,
    Fault::Lose,
];

#[derive(Debug, Clone, Copy)]
enum Command {
    IncrBy(i64),
    GetSet(i64),
    GetDel,
    SetNx(i64),
    Del,
    SAdd(i64),
    SRem(i64),
    HSetNx(i64),
    HIncrBy(i64, i64),
    HDel(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reply {
    Null,
    Number(i64),
    WrongType,
}

/// One key of a Redis server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
enum Key {
    #[default]
    Absent,
    Number(i64),
    Set(BTreeSet<i64>),
    Hash(BTreeMap<i64, i64>),
}

impl Command {
    /// Draws a command for the key with this number, which decides the types that meet on it.
    fn draw(key: usize, rng: &mut ChaCha8Rng) -> Self {
        let item = rng.random_range(0..2);
        let by = rng.random_range(1..1_000);
        let all = [
            Self::IncrBy(by),
            Self::IncrBy(by),
            Self::GetSet(by * 1_000),
            Self::GetDel,
            Self::SetNx(by * 1_000),
            Self::Del,
            Self::SAdd(item),
            Self::SRem(item),
            Self::HSetNx(item),
            Self::HIncrBy(item, by),
            Self::HDel(item),
        ];
        all[rng.random_range([0..1, 0..6, 5..8, 8..11, 0..11][key % 5].clone())]
    }

    fn on(self, key: usize) -> Cmd {
        let (name, arguments) = match self {
            Self::IncrBy(by) => ("INCRBY", vec![by]),
            Self::GetSet(value) => ("GETSET", vec![value]),
            Self::GetDel => ("GETDEL", vec![]),
            Self::SetNx(value) => ("SETNX", vec![value]),
            Self::Del => ("DEL", vec![]),
            Self::SAdd(member) => ("SADD", vec![member]),
            Self::SRem(member) => ("SREM", vec![member]),
            Self::HSetNx(field) => ("HSETNX", vec![field, 0]),
            Self::HIncrBy(field, by) => ("HINCRBY", vec![field, by]),
            Self::HDel(field) => ("HDEL", vec![field]),
        };
        cmd(name).arg(key).arg(arguments).clone()
    }
}

impl Key {
    fn execute(&mut self, command: Command) -> Reply {
        use Command::{Del, GetDel, GetSet, HDel, HIncrBy, HSetNx, IncrBy, SAdd, SRem, SetNx};
        let flag = |is_set: bool| Reply::Number(is_set.into());
        let before = self.clone();
        if before == Self::Absent {
            match command {
                IncrBy(_) => *self = Self::Number(0),
                SAdd(_) | SRem(_) => *self = Self::Set(BTreeSet::new()),
                HSetNx(_) | HIncrBy(..) | HDel(_) => *self = Self::Hash(BTreeMap::new()),
                _ => {}
            }
        }
        let old = match before {
            Self::Number(number) => Reply::Number(number),
            _ => Reply::Null,
        };
        let (reply, next) = match (command, &mut *self) {
            (Del, _) => (flag(before != Self::Absent), Some(Self::Absent)),
            (SetNx(value), Self::Absent) => (flag(true), Some(Self::Number(value))),
            (SetNx(_), _) => (flag(false), None),
            (GetSet(value), Self::Absent | Self::Number(_)) => (old, Some(Self::Number(value))),
            (GetDel, Self::Absent | Self::Number(_)) => (old, Some(Self::Absent)),
            (IncrBy(by), Self::Number(sum)) => {
                *sum += by;
                (Reply::Number(*sum), None)
            }
            (SAdd(member), Self::Set(set)) => (flag(set.insert(member)), None),
            (SRem(member), Self::Set(set)) => {
                let reply = flag(set.remove(&member));
                (reply, set.is_empty().then_some(Self::Absent))
            }
            (HSetNx(field), Self::Hash(hash)) => {
                let reply = flag(!hash.contains_key(&field));
                hash.entry(field).or_insert(0);
                (reply, None)
            }
            (HIncrBy(field, by), Self::Hash(hash)) => {
                let sum = hash.entry(field).or_insert(0);
                *sum += by;
                (Reply::Number(*sum), None)
            }
            (HDel(field), Self::Hash(hash)) => {
                let reply = flag(hash.remove(&field).is_some());
                (reply, hash.is_empty().then_some(Self::Absent))
            }
            _ => (Reply::WrongType, None),
        };
        if let Some(next) = next {
            *self = next;
        }
        reply
    }
}

impl Model for Key {
    type State = Self;
    /// A command, and its reply unless the outcome is unknown.
    type Op = (Command, Option<Reply>);
    type Metadata = ();

    fn init() -> Self {
        Self::Absent
    }

    fn step(state: &Self, (command, reply): &Self::Op) -> (bool, Self) {
        let mut next = state.clone();
        let expected = next.execute(*command);
        (reply.is_none_or(|reply| reply == expected), next)
    }
}

/// What the clients share.
struct Race {
    origin: Instant,
    sent: AtomicUsize,
    succeeded: AtomicUsize,
    is_over: AtomicBool,
}

impl Race {
    fn now(&self) -> i64 {
        i64::try_from(self.origin.elapsed().as_micros()).expect("a time within the test")
    }

    fn await_replies(&self) {
        let goal = self.succeeded.load(Relaxed) + 5 * COMMANDS_PER_KEY;
        until("commands succeed", || self.succeeded.load(Relaxed) >= goal);
    }

    /// Sends commands until the race is over. Returns those that may have run, with their keys.
    fn compete(&self, mut talk: Talk) -> Vec<(usize, Operation<Key>)> {
        let mut operations = Vec::new();
        while !self.is_over.load(Relaxed) {
            if !talk.is_ready() {
                continue;
            }
            let key = self.sent.fetch_add(1, Relaxed) / COMMANDS_PER_KEY;
            let command = Command::draw(key, &mut talk.rng);
            let node = talk.node;
            let call_time = self.now();
            let reply = match talk.ask::<Option<i64>>(&command.on(key)) {
                Ok(number) => Some(number.map_or(Reply::Null, Reply::Number)),
                Err(error) => match error.code() {
                    Some("WRONGTYPE") => Some(Reply::WrongType),
                    None | Some("UNCERTAIN") => None,
                    Some(_) => continue,
                },
            };
            self.succeeded.fetch_add(reply.iter().len(), Relaxed);
            let operation = Operation {
                client_id: Some(node),
                call_time,
                return_time: reply.map_or(i64::MAX, |_| self.now()),
                op: (command, reply),
                metadata: None,
            };
            operations.push((key, operation));
        }
        operations
    }
}

/// Checks the commands on one key, and returns how many replies that covers.
///
/// A write with an unknown outcome may take effect later, and then merges with the writes that it
/// has missed. Only increments merge as if they came last. On a key with other commands, the check
/// therefore ends where such a write starts.
fn check(key: usize, mut operations: Vec<Operation<Key>>) -> usize {
    let only_increments = (operations.iter()).all(|it| matches!(it.op.0, Command::IncrBy(_)));
    let unknown = operations.iter().filter(|it| it.op.1.is_none());
    if let Some(end) = unknown.map(|it| it.call_time).min()
        && !only_increments
    {
        operations.retain(|it| it.call_time <= end);
        for operation in operations.iter_mut().filter(|it| it.return_time > end) {
            operation.op.1 = None;
            operation.return_time = i64::MAX;
        }
    }
    operations.sort_by_key(|it| it.call_time);
    let line = |it: &Operation<Key>| {
        let span = it.call_time..it.return_time;
        format!("\n{span:?} at {:?}: {:?}", it.client_id, it.op)
    };
    let verdict = porcupine_rs::check_operations_timeout(&operations, PATIENCE);
    let history: String = operations.iter().map(line).collect();
    assert!(verdict == CheckResult::Ok, "{verdict:?} on {key}:{history}");
    operations.iter().filter(|it| it.op.1.is_some()).count()
}

fn play(name: &str, plan: Plan, rounds: u64) {
    let (rounds, seed) = rounds_and_seed(name, rounds);
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let nodes = plan.nodes;
    let mut cluster = Cluster::begun(plan);
    let race = &Race {
        origin: Instant::now(),
        sent: AtomicUsize::new(0),
        succeeded: AtomicUsize::new(0),
        is_over: AtomicBool::new(false),
    };
    let mut keys = BTreeMap::<usize, Vec<_>>::new();
    thread::scope(|scope| {
        let spawn = |number| {
            let rng = ChaCha8Rng::seed_from_u64(seed ^ number);
            scope.spawn(move || race.compete(Talk::new(nodes, rng, Vec::new())))
        };
        let clients: Vec<_> = (1..=CLIENTS).map(spawn).collect();
        let faults = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            race.await_replies();
            for fault in FAULTS.into_iter().cycle().take(rounds as usize) {
                let node = rng.random_range(cluster.nodes());
                fault.strike(&mut cluster, node, &mut rng);
                thread::sleep(fault.duration(&mut rng));
                fault.mend(&mut cluster, node);
                cluster.until_up();
                race.await_replies();
            }
        }));
        race.is_over.store(true, Relaxed);
        faults.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        for client in clients {
            for (key, operation) in client.join().expect("no panic") {
                keys.entry(key).or_default().push(operation);
            }
        }
    });
    let checked: usize = keys.into_iter().map(|(key, all)| check(key, all)).sum();
    let succeeded = race.succeeded.load(Relaxed);
    println!(
        "{checked} of {succeeded} replies checked, of {:?} commands",
        race.sent
    );
    assert!(2 * checked > succeeded, "too few replies were checked");
    cluster.until_equal();
    cluster.check_health();
}

pub(crate) fn replies_are_linearizable() {
    play("replies_are_linearizable", Plan::default(), 3);
}

/// Two of the five nodes forward the commands on each key.
pub(crate) fn replies_are_linearizable_among_five() {
    let plan = Plan {
        nodes: 5,
        owners: Some(3),
        ..Plan::default()
    };
    play("replies_are_linearizable_among_five", plan, 6);
}

/// Each node writes its own value to the same keys in its own order, by `MSET` or in a transaction.
pub(crate) fn concurrent_writes_of_several_keys_leave_no_mix() {
    let mut cluster = Cluster::begun(Plan::patient());
    let mut connections = [1, 2, 3].map(|node| (node, connect(node).expect("the node serves")));
    let sizes = [2, 2, 2, 3, 10].into_iter().cycle().take(sample(60, 300));
    for (round, size) in sizes.chain([1_500, 1_500]).enumerate() {
        let keys: &Vec<_> = &(0..size).map(|key| format!("{round}-{key}")).collect();
        let start = &Barrier::new(connections.len());
        thread::scope(|scope| {
            for (node, connection) in &mut connections {
                scope.spawn(move || {
                    let mut pairs: Vec<_> = keys.iter().map(|key| (key, *node)).collect();
                    pairs.rotate_left(*node as usize * size / 3);
                    let mut commands = redis::pipe();
                    if round % 2 == 0 {
                        commands.mset(&pairs);
                    } else {
                        for (key, value) in pairs {
                            commands.atomic().set(key, value);
                        }
                    }
                    start.wait();
                    thread::sleep(Duration::from_micros(
                        round as u64 % 7 * u64::from(*node) * 50,
                    ));
                    commands.query::<Value>(connection).expect("a write")
                });
            }
        });
        let values: BTreeSet<u32> = cluster.ask(1, cmd("MGET").arg(keys)).expect("a read");
        assert_eq!(values.len(), 1, "round {round} leaves {values:?}");
    }
    cluster.check_health();
}

pub(crate) fn transaction_of_two_types_is_atomic_beside_a_client_of_its_node() {
    let mut cluster = Cluster::begun(Plan::patient());
    let [mut first, mut second] = [(); 2].map(|()| connect(1).expect("the node serves"));
    for round in 0..sample(30, 300) {
        let key = format!("key-{round}");
        let mut transaction = redis::pipe();
        transaction.atomic().get_del(&key).sadd(&key, "member");
        let (replies, added) = thread::scope(|scope| {
            let added = scope.spawn(|| {
                thread::sleep(Duration::from_micros(round as u64 % 10 * 300));
                cmd("SADD").arg(&key).arg("member").query::<u8>(&mut second)
            });
            let replies = transaction.query::<(Option<String>, u8)>(&mut first);
            (replies, added.join().expect("no panic").expect("a write"))
        });
        match replies {
            Ok(replies) => assert_eq!((replies, added), ((None, 1), 0), "round {round}"),
            Err(error) => assert!(
                added == 1 && error.to_string().contains("wrong kind"),
                "{error}"
            ),
        }
    }
    cluster.check_health();
}
