//! Three clients race to delete each key at `LINEARIZABLE`, each through its own node.

use rand::SeedableRng as _;
use rand::rngs::ChaCha8Rng;
use std::sync::Barrier;
use std::thread;
use std::time::Instant;

use crate::cluster::{Cluster, Plan, until};
use crate::common::sample;
use crate::history::{Recorder, combined, linearizable_greeting};
use crate::porcupine::check;
use crate::talk::Talk;

/// Delays the messages between nodes, so that each `DEL` starts before another reaches its node.
const DELAY_MS: u64 = 20;

pub(crate) fn concurrent_dels_count_a_key_once() {
    let mut cluster = Cluster::begun(Plan {
        has_relays: true,
        ..Plan::default()
    });
    for node in cluster.nodes() {
        cluster.relay(node).set_delay(DELAY_MS);
    }
    // Nearly every race exposes a `DEL` that is not atomic.
    for number in 0..sample(4, 10) {
        let (history, counts) = combined(race(&format!("k{number}")));
        check(&history, &counts).unwrap_or_else(|failure| panic!("{failure}"));
        assert_eq!((counts.len(), counts.values().sum::<i64>()), (3, 1));
    }
    cluster.check_health();
}

/// Writes a key, then deletes it through all nodes at once.
fn race(key: &str) -> [Recorder; 3] {
    let origin = Instant::now();
    let mut clients = [1, 2, 3].map(|node: u32| {
        let rng = ChaCha8Rng::seed_from_u64(node.into());
        let mut talk = Talk::new(3, rng, linearizable_greeting());
        until("the client connects", || talk.connect_to(node));
        (Recorder::new(origin, String::new(), node.into()), talk)
    });
    let (recorder, talk) = &mut clients[0];
    recorder.write(talk, key, Some("v".into()));
    let start = &Barrier::new(clients.len());
    thread::scope(|scope| {
        for (recorder, talk) in &mut clients {
            scope.spawn(move || {
                start.wait();
                recorder.del(talk, key);
            });
        }
    });
    clients.map(|(recorder, _)| recorder)
}
