//! How `dump` handles stopped nodes, and keys that change while it reads them.

use super::*;
use bytes::BytesMut;
use redis_protocol::resp2::decode::decode_bytes_mut;
use replica::layout::Layout;
use replica::{Config, NodeId};
use std::sync::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Replies by the start of their command. The first match is used, and removed if another follows.
type Script = Vec<(&'static str, String)>;

const NO_STRING: &str = "*2\r\n+values\r\n*0";
const STRING: &str = "*2\r\n+values\r\n*1\r\n+v";

fn page(cursor: u32, items: &[impl AsRef<str>]) -> String {
    let words: String = items
        .iter()
        .map(|it| format!("\r\n+{}", it.as_ref()))
        .collect();
    format!("*2\r\n+{cursor}\r\n*{}{words}", items.len())
}

async fn reply_by_script(mut stream: TcpStream, script: Arc<Mutex<Script>>) {
    let mut input = BytesMut::new();
    while stream.read_buf(&mut input).await.is_ok_and(|read| read > 0) {
        while let Some((frame, ..)) = decode_bytes_mut(&mut input).expect("a command") {
            let line = format!("{:?}", Value::from(frame)).replace("b\"", "");
            let line = line.replace(['[', ']', '"', ','], "");
            let reply = {
                let mut script = script.lock().expect("no panic");
                let mut found = (0..script.len()).filter(|i| line.starts_with(script[*i].0));
                match (found.next(), found.next()) {
                    (Some(first), Some(_)) => script.remove(first).1,
                    (Some(only), None) => script[only].1.clone(),
                    (None, _) => format!("-ERR the script lacks {line}"),
                }
            };
            // The client may have given up.
            let _sent = stream.write_all((reply + "\r\n").as_bytes()).await;
        }
    }
}

/// Starts a server for node 1 that lists the key `k`, and returns its port.
async fn scripted(replies: &[(&'static str, &str)]) -> u16 {
    let listing = page(0, &["k"]);
    let common = [
        ("R.LEVEL", "+OK"),
        (
            "INFO",
            "$41\r\nconflict:hybrid\r\nnode:1\r\nlayout_version:0",
        ),
        ("SCAN", &listing),
    ];
    let script = replies.iter().chain(&common);
    let script = script.map(|(command, reply)| (*command, (*reply).to_owned()));
    let script = Arc::new(Mutex::new(script.collect()));
    let listener = bind(0).await.expect("some port is free");
    let port = listener.local_addr().expect("an address").port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(reply_by_script(stream, Arc::clone(&script)));
        }
    });
    port
}

/// Starts node 1 of a cluster of three nodes that reports `status`.
async fn cluster_with(status: &ClusterStatus, read_quorum: u32) -> Target {
    let layout = Layout::first(&Config {
        read_quorum,
        write_quorum: 4 - read_quorum,
        ..Config::new(NodeId(1), 3)
    });
    let status = format!("+{}", serde_json::to_string(status).expect("JSON"));
    let layout = format!("+{}", serde_json::to_string(&layout).expect("JSON"));
    let replies = [("REPLICAD STATUS", &*status), ("REPLICAD LAYOUT", &*layout)];
    Target::local(scripted(&replies).await)
}

/// Dumps a server that lists the key `k`, and returns the commands between the markers.
async fn dump_of(replies: &[(&'static str, &str)]) -> Result<Vec<String>, String> {
    let target = Target::local(scripted(replies).await);
    let keys = Keys::of_node(target.connect().await.expect("connected")).await;
    let mut output = Vec::new();
    let dumped = dump::dump_rows(&target, keys.expect("keys"), Format::Commands, &mut output).await;
    dumped.map_err(|error| error.to_string())?;
    let text = String::from_utf8(output).expect("the data is ASCII");
    let commands = text.split('*').map(|command| {
        let words: Vec<&str> = command.split("\r\n").skip(2).step_by(2).collect();
        words.join(" ")
    });
    let is_data = |line: &String| !line.is_empty() && !line.starts_with("ECHO");
    Ok(commands.filter(is_data).collect())
}

#[tokio::test]
async fn stopped_node_without_an_address_is_skipped_unless_the_quorum_needs_it() {
    let list = async |read_quorum| {
        let target = cluster_with(&status_with_stopped_peers().await, read_quorum).await;
        Keys::of_cluster(&target).await?.next(10).await
    };
    assert_eq!(list(1).await.expect("node 1 is a quorum"), ["k"]);
    let error = list(2).await.expect_err("no quorum").to_string();
    for node in [2, 3] {
        let advice = format!("node {node} did not respond; start that node");
        assert!(error.contains(&advice), "{error}");
    }
}

#[tokio::test]
async fn node_behind_two_addresses_counts_once_towards_the_quorum() {
    let mut status = status_with_stopped_peers().await;
    let port = scripted(&[]).await;
    status.nodes[1].address = format!("127.0.0.1:{port}");
    let target = cluster_with(&status, 2).await;
    let listed = Keys::of_cluster(&target).await;
    let error = listed.err().expect("no quorum").to_string();
    assert!(error.contains("address leads to node 1"), "{error}");
}

#[tokio::test]
async fn failure_to_read_a_deadline_fails_the_dump() {
    let dumped = dump_of(&[("R.GET", STRING), ("PEXPIRETIME", "-DEADLINE too slow")]);
    assert_eq!(dumped.await, Err("DEADLINE too slow".into()));
}

#[tokio::test]
async fn key_that_expires_while_it_is_read_is_skipped() {
    let members = page(0, &["a"]);
    for replies in [
        &[("R.GET", STRING)][..],
        &[("R.GET", NO_STRING), ("TYPE", "+none")],
        &[("R.GET", NO_STRING), ("TYPE", "+string"), ("GET", "+5")],
        &[("R.GET", NO_STRING), ("TYPE", "+set"), ("SSCAN", &members)],
    ] {
        let replies = [replies, &[("PEXPIRETIME", ":-2")]].concat();
        assert_eq!(dump_of(&replies).await, Ok(Vec::new()), "{replies:?}");
    }
}

#[tokio::test]
async fn key_that_becomes_a_string_is_read_again_a_bounded_number_of_times() {
    for change in [
        [("TYPE", "+string"), ("GET", "+v")],
        [("TYPE", "+hash"), ("HSCAN", "-WRONGTYPE a string")],
    ] {
        let mut replies = [&change[..], &[("PEXPIRETIME", ":7"), ("R.GET", NO_STRING)]].concat();
        let error = dump_of(&replies).await.expect_err("it never settles");
        assert!(error.contains("'k' changed its type"), "{error}");
        replies.push(("R.GET", STRING));
        assert_eq!(dump_of(&replies).await.expect("dumped"), ["SET k v PXAT 7"]);
    }
}

#[tokio::test]
async fn pages_are_joined_up_to_the_size_of_a_piece_and_each_piece_has_the_deadline() {
    let members = ["a", "b", "c"].map(|letter| letter.repeat(512 * 1024 - 16));
    let pages = [
        page(1, &members[..1]),
        page(2, &members[..0]),
        page(0, &members[1..]),
    ];
    let dumped = dump_of(&[
        ("R.GET", NO_STRING),
        ("TYPE", "+set"),
        ("PEXPIRETIME", ":7"),
        ("SSCAN k 0", &pages[0]),
        ("SSCAN k 1", &pages[1]),
        ("SSCAN k 2", &pages[2]),
    ])
    .await;
    let [a, b, c] = &members;
    let first = format!("SADD k {a} {b}");
    let second = format!("SADD k {c}");
    let expected = [&first, "PEXPIREAT k 7", &second, "PEXPIREAT k 7"];
    assert!(dumped.expect("dumped") == expected);
}
