//! A healthy cluster behaves like one server, through any node and with one node far away.

#[expect(dead_code, reason = "the test program `redis` runs the fixed scripts")]
#[path = "../redis/comparison.rs"]
mod comparison;
#[path = "../redis/generator.rs"]
mod generator;
#[path = "../redis/scripts.rs"]
mod scripts;

use redis::{Cmd, cmd};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use crate::cluster::{Cluster, Plan, connect, ip};
use crate::common::sample;
use crate::rounds::rounds_and_seed;
use comparison::{Redis, Resp, compare};

/// Starts three nodes. Messages to node 3 take `delay_ms` longer.
fn with_far_node(delay_ms: u64) -> Cluster {
    let cluster = Cluster::begun(Plan {
        has_relays: true,
        ..Plan::default()
    });
    cluster.relay(3).set_delay(delay_ms);
    cluster
}

fn command(line: &str) -> Cmd {
    let mut command = Cmd::new();
    command.arg(Vec::from_iter(line.split(' ')));
    command
}

pub(crate) fn far_node_follows_every_acknowledged_write() {
    let mut cluster = with_far_node(150);
    for (first, near, far, expected) in [
        ("INCRBY a 100", "DEL a", "INCR a", "1"),
        ("INCRBY b 100", "SET b 5", "INCR b", "6"),
        ("SADD c x", "SADD c y", "SADD c y", "0"),
        ("SADD d x", "SET d v", "SADD d y", "WRONGTYPE"),
        ("SADD e x", "SET e v", "SCARD e", "WRONGTYPE"),
    ] {
        cluster.ask::<()>(3, &command(first)).expect(first);
        cluster.ask::<()>(1, &command(near)).expect(near);
        let reply = cluster.ask::<String>(3, &command(far));
        let reply = reply
            .as_deref()
            .unwrap_or_else(|it| it.code().unwrap_or("no reply"));
        assert_eq!(reply, expected, "{far} after {near}");
    }
    cluster.check_health();
}

pub(crate) fn hash_that_replaces_a_string_survives_a_concurrent_expire() {
    let mut cluster = with_far_node(20);
    for pause_ms in (0..80).step_by(sample(12, 4)) {
        let key = format!("k{pause_ms}");
        let line = |text: &str| command(&text.replace('k', &key));
        cluster.ask::<()>(1, &line("SET k v")).expect("a string");
        let [mut near, mut far] = [1, 3].map(|node| connect(node).expect("the node listens"));
        thread::scope(|scope| {
            scope.spawn(|| {
                thread::sleep(std::time::Duration::from_millis(pause_ms));
                line("EXPIRE k 1000").exec(&mut near).expect("a reply");
            });
            let mut replace = redis::pipe();
            replace.atomic().del(&key).hset(&key, "f", "v");
            replace.exec(&mut far).expect("a hash");
        });
        let fields = cluster.ask::<u32>(2, &line("HLEN k"));
        assert_eq!(fields.expect("a reply"), 1, "{key}");
    }
    cluster.check_health();
}

/// Each round is one acquisition.
pub(crate) fn lock_has_one_holder_and_gives_no_error() {
    let (rounds, _) = rounds_and_seed("lock_has_one_holder_and_gives_no_error", sample(30, 200));
    // The short run must not depend on the speed of the machine.
    let plan = if rounds > 1_000 {
        Plan::default()
    } else {
        Plan::patient()
    };
    let mut cluster = Cluster::begun(plan);
    let acquired = AtomicU64::new(0);
    let is_held = AtomicBool::new(false);
    let compete = |client: u32| -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let mut connection = connect(client % 3 + 1)?;
        while acquired.load(SeqCst) < rounds {
            if !cmd("SET")
                .arg("lock")
                .arg(client)
                .arg("NX")
                .query::<bool>(&mut connection)?
            {
                continue;
            }
            let was_held = is_held.swap(true, SeqCst);
            let holder: Option<u32> = cmd("GET").arg("lock").query(&mut connection)?;
            is_held.store(false, SeqCst);
            let deleted: u32 = cmd("DEL").arg("lock").query(&mut connection)?;
            let number = acquired.fetch_add(1, SeqCst);
            if (was_held, holder, deleted) != (false, Some(client), 1) {
                return Err(format!("acquisition {number} overlaps with one of {holder:?}").into());
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        for client in 0..6 {
            let compete = &compete;
            let acquired = &acquired;
            scope.spawn(move || {
                let result = compete(client);
                // The others would wait for ever for a lock that this client holds.
                let count = acquired.fetch_max(rounds, SeqCst);
                result.unwrap_or_else(|error| panic!("client {client}, after {count}: {error}"));
            });
        }
    });
    cluster.check_health();
}

/// Each round is one command. Each pipeline goes through a random node.
pub(crate) fn random_commands_through_all_nodes_agree_with_redis() {
    let name = "random_commands_through_all_nodes_agree_with_redis";
    let (commands, seed) = rounds_and_seed(name, 5_000);
    let redis = Redis::start().unwrap_or_else(|error| panic!("{error}"));
    let mut cluster = with_far_node(20);
    let ours = [1, 2, 3].map(|node| format!("{}:7001", ip(node)).parse().expect("an address"));
    compare(&ours, redis.address, Resp::Two, seed, commands as usize);
    cluster.check_health();
}
