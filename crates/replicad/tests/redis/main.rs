//! Sends the same fixed and random commands to a cluster and to `redis-server`, and compares the replies.
//! Also imports from `redis-server`.

#[expect(dead_code, reason = "the process tests use the other helpers")]
#[path = "../common/mod.rs"]
mod common;
mod comparison;
mod generator;
mod import;
#[path = "../common/needs.rs"]
mod needs;
mod scripts;

use common::Process;
use comparison::{Redis, Resp, compare, compare_scripts, seeds};
use libtest_mimic::Arguments;
use std::net::{Ipv4Addr, SocketAddr};

fn main() {
    let test = needs::trial(
        "cluster_replies_as_redis_does",
        cluster_replies_as_redis_does,
    );
    let imports = import::TESTS.map(|(name, body)| needs::trial(name, body));
    let tests = [test].into_iter().chain(imports).collect();
    libtest_mimic::run(&Arguments::from_args(), tests).exit()
}

/// Returns the number of commands per seed and protocol version.
fn commands() -> usize {
    let text = std::env::var("REPLICAD_DIFFERENTIAL_COMMANDS");
    text.map_or(2_000, |text| text.parse().expect("a number of commands"))
}

fn cluster_replies_as_redis_does() -> Result<(), String> {
    let redis = Redis::start()?;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let process = Process::start(directory.path());
    let ours = SocketAddr::from((Ipv4Addr::LOCALHOST, process.port));
    for resp in [Resp::Two, Resp::Three] {
        compare_scripts(ours, redis.address, resp);
    }
    for seed in seeds(&[1]) {
        for resp in [Resp::Two, Resp::Three] {
            compare(&[ours], redis.address, resp, seed, commands());
        }
    }
    Ok(())
}
