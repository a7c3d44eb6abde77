//! Consecutive pipelined writes to one key.

use super::removals::{converse, repeated, rounds};
use super::*;
use crate::backend::Impairment;
use proptest::prelude::*;
use proptest::sample::select;

#[tokio::test]
async fn writes_to_one_key_share_one_read_and_one_write() {
    for template in [
        "HSET k# f v\nEXPIRE k# 100",
        "INCR k#\nPEXPIRE k# 100000",
        "SET k# v NX\nEXPIRE k# 100",
        "SADD k# a\nSADD k# b\nEXPIRE k# 100",
    ] {
        let rounds = rounds(Limits::default(), "", &repeated(template)).await;
        assert_eq!(rounds, [100, 100], "{template}");
    }
}

#[tokio::test]
async fn writes_that_run_together_keep_their_order_with_other_keys() {
    let fake = Arc::new(Fake::default());
    let pipeline = "SET a v NX\nSET b v\nEXPIRE b 100\nHSET c f v\nEXPIRE c 100\nSET d v\n";
    converse(&fake, pipeline).await;
    assert_eq!(fake.state().written_keys.concat(), b"abbcd");
}

#[tokio::test]
async fn compare_and_set_of_an_existing_string_needs_no_read() {
    for command in ["INCR k\n", "SETNX k v\n"] {
        assert_eq!(rounds(Limits::default(), "SET k 1\n", command).await, [1]);
    }
}

#[tokio::test]
async fn pipelined_hset_and_expire_on_a_full_disk_reply_like_one_at_a_time() {
    let commands = ["HSET k g w\n", "EXPIRE k 100\n", "TTL k\n", "HLEN k\n"];
    let [pipelined, serial] = [(); 2].map(|()| Arc::new(Fake::default()));
    for fake in [&pipelined, &serial] {
        converse(fake, "HSET k f v\n").await;
        fake.state().impairments.push(Impairment::DiskFull);
    }
    let mut replies = Vec::new();
    for command in commands {
        replies.push(converse(&serial, command).await);
    }
    assert!(replies[0].starts_with("-NOROOM "), "{replies:?}");
    assert_eq!(replies[1..], [":1\r\n", ":100\r\n", ":1\r\n"]);
    assert_eq!(
        converse(&pipelined, &commands.concat()).await,
        replies.concat()
    );
}

const COMMANDS: &[&str] = &[
    "DEL #",
    "SADD # x",
    "SREM # x",
    "HSET # f v",
    "HDEL # f",
    "SET # 1",
    "SET # v NX",
    "SET # 2 XX",
    "SET # 3 KEEPTTL",
    "INCR #",
    "EXPIRE # 1000",
    "EXPIRE # 1000 NX",
    "EXPIRE # 0",
    "EXPIRE # never",
    "PERSIST #",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn writes_that_run_together_reply_like_one_at_a_time(
        commands in prop::collection::vec((select(COMMANDS), select(&["a", "a", "a", "b"][..])), 1..40),
        forwards: bool,
    ) {
        let reads = ["TYPE #", "GET #", "SMEMBERS #", "HGETALL #", "PERSIST #"].map(|it| (it, "a"));
        let lines = commands.iter().chain(&reads).map(|(line, key)| line.replace('#', key) + "\n");
        let lines: String = lines.collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let runtime = runtime.expect("a runtime");
        let [pipelined, bounded, serial] = [4096, 3, 1].map(|max_pipeline| {
            let fake = Arc::new(Fake::new(Limits { max_pipeline, ..Limits::default() }));
            fake.state().forwards = forwards;
            runtime.block_on(converse(&fake, &lines))
        });
        prop_assert_eq!([&pipelined, &bounded], [&serial; 2]);
    }
}
