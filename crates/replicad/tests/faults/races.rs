//! Fifty clients race to create each key with `SET NX`, through all nodes, while faults strike.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use redis::{Cmd, Connection, RedisResult, cmd};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::cluster::{Cluster, Plan, connect_briefly, until};
use crate::faults::Fault;
use crate::rounds::rounds_and_seed;
use crate::world::lock;

const CLIENTS: usize = 50;

/// The next race starts when this many clients are done: no more than any two nodes have.
const FINISHERS: usize = 2 * (CLIENTS / 3);

/// Races that are run while a fault lasts, and again after it.
const RACES_PER_PHASE: usize = 4;

const FAULTS: [Fault; 4] = [Fault::Kill, Fault::WipeAll, Fault::Pause, Fault::Wipe];

/// What a client learned from its attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Won,
    Lost,
    /// The command was not sent, or its error promises that it changed nothing.
    Refused,
    Unknown,
}

/// The state that the clients share.
#[derive(Default)]
struct Track {
    /// The key of the current race, from 1. `usize::MAX` stops the clients.
    key: AtomicUsize,
    /// For each key, the outcome of each client that tried it.
    outcomes: Mutex<BTreeMap<usize, BTreeMap<usize, Outcome>>>,
}

impl Track {
    fn start_race(&self) -> usize {
        self.key.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn await_race(&self, key: usize) {
        until("most clients have tried the key", || {
            (lock(&self.outcomes).get(&key)).is_some_and(|tried| tried.len() >= FINISHERS)
        });
    }

    fn run_phase(&self) {
        (0..RACES_PER_PHASE).for_each(|_| self.await_race(self.start_race()));
    }
}

pub(crate) fn set_nx_never_has_two_winners() {
    let (rounds, seed) = rounds_and_seed("set_nx_never_has_two_winners", FAULTS.len() as u64);
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut cluster = Cluster::begun(Plan::default());
    let track = Arc::new(Track::default());
    let spawn = |number| {
        let track = Arc::clone(&track);
        thread::spawn(move || compete(number, &track))
    };
    let clients: Vec<JoinHandle<()>> = (0..CLIENTS).map(spawn).collect();
    track.run_phase();
    for fault in FAULTS.into_iter().cycle().take(rounds as usize) {
        let node = rng.random_range(cluster.nodes());
        // The fault strikes during a race, and ends during another.
        let key = track.start_race();
        thread::sleep(Duration::from_micros(rng.random_range(0..20_000)));
        fault.strike(&mut cluster, node, &mut rng);
        track.await_race(key);
        track.run_phase();
        let key = track.start_race();
        fault.mend(&mut cluster, node);
        track.await_race(key);
        track.run_phase();
        cluster.until_up();
    }
    track.key.store(usize::MAX, Ordering::Relaxed);
    (clients.into_iter()).for_each(|client| client.join().expect("no panic"));

    let outcomes = lock(&track.outcomes);
    let has_winner = |(key, tried): &(&usize, &BTreeMap<_, _>)| judge(&cluster, **key, tried);
    let won = outcomes.iter().filter(has_winner).count();
    let races = outcomes.len();
    println!("{won} of {races} races had a winner");
    assert!(
        4 * won >= 3 * races,
        "only {won} of {races} races had a winner"
    );
    cluster.until_equal();
    cluster.check_health();
}

fn set_nx(key: usize, value: usize) -> Cmd {
    let mut command = cmd("SET");
    command.arg(key).arg(value).arg("NX");
    command
}

/// Tries the current key once, always through the same node, until the test ends.
fn compete(number: usize, track: &Track) {
    let node = number as u32 % 3 + 1;
    let mut connection = None::<Connection>;
    let mut last = 0;
    loop {
        let key = match track.key.load(Ordering::Relaxed) {
            usize::MAX => return,
            key if key == last => {
                thread::sleep(Duration::from_millis(2));
                continue;
            }
            key => key,
        };
        // A client without a node is not done, or the race could end before any real attempt.
        let Some(mut open) = connection.take().or_else(|| connect_briefly(node).ok()) else {
            thread::sleep(Duration::from_millis(20));
            continue;
        };
        let reply: RedisResult<Option<String>> = set_nx(key, number).query(&mut open);
        let outcome = match reply.as_ref().map_err(|error| error.code()) {
            Ok(Some(_)) => Outcome::Won,
            Ok(None) => Outcome::Lost,
            Err(None | Some("UNCERTAIN")) => Outcome::Unknown,
            Err(Some(_)) => Outcome::Refused,
        };
        connection = (outcome != Outcome::Unknown).then_some(open);
        last = key;
        (lock(&track.outcomes).entry(key).or_default()).insert(number, outcome);
    }
}

/// Checks one race against the value that its key has in the end. Returns whether a client won.
fn judge(cluster: &Cluster, key: usize, tried: &BTreeMap<usize, Outcome>) -> bool {
    let count = |outcome| tried.values().filter(|other| **other == outcome).count();
    assert!(
        count(Outcome::Won) <= 1,
        "key {key} has two winners: {tried:?}"
    );

    // One more attempt decides any write that is still undecided.
    let mut late = set_nx(key, CLIENTS);
    let mut previous = Ok(None::<usize>);
    late.arg("GET");
    until("a late attempt gets a reply", || {
        previous = cluster.ask(key as u32 % 3 + 1, &late);
        previous.is_ok()
    });
    let holder = previous.expect("it was checked").unwrap_or(CLIENTS);
    let is_consistent = match tried.get(&holder) {
        Some(Outcome::Won) => true,
        Some(Outcome::Unknown) => count(Outcome::Won) == 0,
        Some(Outcome::Lost | Outcome::Refused) => false,
        None => holder == CLIENTS && count(Outcome::Won) + count(Outcome::Lost) == 0,
    };
    assert!(is_consistent, "key {key} holds {holder}: {tried:?}");
    for node in cluster.nodes() {
        let value = cluster.ask::<usize>(node, cmd("GET").arg(key));
        assert_eq!(value.expect("a value"), holder, "key {key} at node {node}");
    }
    count(Outcome::Won) == 1
}
