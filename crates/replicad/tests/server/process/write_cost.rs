//! Measures what one `SADD` or `HSET` costs in a small and in a large collection. Needs Linux.
//! Run this test alone, because it counts the work of all child processes. The nodes restart before
//! the writes and stop after them, so the figures include the checkpoint of those writes only.
//!
//! ```sh
//! cargo build --release -p replicad
//! REPLICAD_TEST_PROGRAM=$PWD/target/release/replicad \
//!     cargo test -p replicad --test server -- --ignored --nocapture write_cost
//! ```

use crate::process::clients::connect_to;
use crate::process::dumps::load_commands;
use crate::process::operations::{total, watched};
use redis::cmd;
use std::fs;
use std::time::Duration;

/// The unit of the CPU times in `/proc`.
const TICK_MICROSECONDS: u64 = 10_000;

/// The costs in the order of [`NAMES`], each for the three nodes together.
type Cost = [u64; 4];

/// The bytes to disk are those of the write calls. Linux also counts the page cache that they
/// dirty, in whole folios. A folio can be far larger than a write after a bulk load.
const NAMES: [&str; 4] = [
    "bytes to peers",
    "bytes to disk",
    "CPU microseconds",
    "page cache bytes dirtied",
];

/// Returns the number of writes over which a cost is averaged.
fn writes() -> usize {
    let text = std::env::var("REPLICAD_COST_WRITES");
    text.map_or(10_000, |text| text.parse().expect("a number of writes"))
}

fn bytes_to_peers(metrics: u16) -> u64 {
    let sent = |node| total(metrics + node, "replicad_peer_sent_bytes_total");
    (0..3).map(sent).sum()
}

/// Returns the cost of the `running` processes and of all child processes that have ended.
fn cost_so_far(running: &[u32], to_peers: u64) -> Cost {
    let number = |text: &str| text.trim().parse::<u64>().expect("a number");
    let mut cost = [to_peers, 0, 0, 0];
    // Linux adds the counters of an ended process to its parent's, but keeps the CPU times apart.
    let own_times = 11;
    let times_of_children = 13;
    let running = running.iter().map(|pid| (*pid, own_times));
    for (pid, times) in running.chain([(std::process::id(), times_of_children)]) {
        let read = |file| fs::read_to_string(format!("/proc/{pid}/{file}"));
        let io = read("io").expect("Linux");
        let stat = read("stat").expect("Linux");
        let count = |name| {
            let line = io.lines().find_map(|line| line.strip_prefix(name));
            number(line.expect("a count of written bytes"))
        };
        let (_, after_name) = stat.rsplit_once(") ").expect("a process name");
        let user_and_system = after_name.split(' ').skip(times).take(2);
        cost[1] += count("wchar:");
        cost[3] += count("write_bytes:");
        cost[2] += TICK_MICROSECONDS * user_and_system.map(number).sum::<u64>();
    }
    cost
}

/// Returns the average cost of adding one new member to a collection of about `size` members.
fn measure(command: &str, size: usize) -> Cost {
    let (cluster, metrics) = watched("[timeouts]\nrequest_ms = 60000\ndead_ms = 60000\n");
    let mut cluster = cluster.begin();
    let item = |n: usize| match command {
        "SADD" => format!(" member:{n:09}"),
        _ => format!(" field:{n:010} value:{n:010}"),
    };
    // The writes are spread over enough keys that no collection grows by more than a tenth.
    let keys = (10 * writes()).div_ceil(size);
    let mut script = String::new();
    for key in 0..keys {
        for first in (0..size).step_by(100) {
            let items: String = (first..first + 100).map(item).collect();
            script += &format!("{command} key{key}{items}\n");
        }
    }
    load_commands(&cluster, 0, &script);
    // A node makes a checkpoint when it stops. The load's checkpoint would otherwise be counted.
    cluster.until_equal();
    (0..3).for_each(|i| cluster.stop(i));
    (0..3).for_each(|i| cluster.start(i));
    cluster.until_up();
    cluster.until_equal();
    // Lets the nodes finish the work that they do in the background.
    std::thread::sleep(Duration::from_secs(3));

    let mut client = connect_to(&cluster, 0);
    let before = cost_so_far(&[0, 1, 2].map(|i| cluster.pid(i)), bytes_to_peers(metrics));
    for n in 0..writes() {
        let mut write = cmd(command);
        write.arg(format!("key{}", n % keys));
        write.arg(Vec::from_iter(item(size + n).split_whitespace()));
        assert_eq!(write.query::<i64>(&mut client).expect("written"), 1);
    }
    cluster.until_equal();
    std::thread::sleep(Duration::from_secs(3));
    let to_peers = bytes_to_peers(metrics);
    // The writes' own checkpoint counts.
    (0..3).for_each(|i| cluster.stop(i));
    let after = cost_so_far(&[], to_peers);
    [0, 1, 2, 3].map(|i| (after[i] - before[i]) / writes() as u64)
}

#[test]
#[ignore = "takes minutes, and needs Linux and a release build in REPLICAD_TEST_PROGRAM"]
fn a_write_into_100_000_members_costs_at_most_twice_a_write_into_100() {
    let measured = ["SADD", "HSET"].map(|it| (it, measure(it, 100), measure(it, 100_000)));
    println!("| Per write, all nodes | 100 members | 100,000 members | Ratio |\n|---|---|---|---|");
    for (command, small, large) in measured {
        for ((name, small), large) in NAMES.into_iter().zip(small).zip(large) {
            let ratio = large as f64 / small as f64;
            println!("| `{command}`, {name} | {small} | {large} | {ratio:.2} |");
        }
    }
    // CPU time depends on the machine's other work, so the test only reports it.
    for (command, small, large) in measured {
        assert!(
            small[3] > 0,
            "no disk writes were counted; set TMPDIR to a directory on a disk"
        );
        assert!(large[0] <= 2 * small[0], "{command} sends too much");
        assert!(large[1] <= 2 * small[1], "{command} writes too much");
    }
}
