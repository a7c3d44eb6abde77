//! One gossip node without a number, for `tests/faults`: `member-node LISTEN SEED`.
//!
//! The program writes each line `KEY=VALUE` of its standard input, and shuts down when the input
//! ends. It prints `joined`, `left` or `failed` with a member's address, `has` with each key that it
//! gets, `synced` once, and `error` before it ends with one.

use replica_runtime::stores::Gossip;
use replica_runtime::{Bytes, MemberEvent, Node};
use std::collections::BTreeSet;
use std::error::Error;
use std::io::Write as _;
use tokio::sync::mpsc;

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let (sender, input) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        let mut lines = std::io::stdin().lines().map_while(Result::ok);
        lines.try_for_each(|line| sender.send(line))
    });
    let result = tokio::runtime::Runtime::new()?.block_on(serve(input));
    result.inspect_err(|error| print("error", &error.to_string()))
}

async fn serve(mut input: mpsc::UnboundedReceiver<String>) -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let listen = arguments.next().ok_or("an address to listen on")?;
    let node = Node::gossip(arguments)
        .listen(listen)
        .cluster_name("members")
        .insecure();
    let node = node.start::<Gossip>().await?;
    let mut members = node.member_events();
    let mut changes = node.subscribe("");
    let mut synced = std::pin::pin!(node.synced());
    let mut has_synced = false;
    let mut printed = BTreeSet::new();
    loop {
        tokio::select! {
            line = input.recv() => {
                let Some(line) = line else { break };
                let (key, value) = line.split_once('=').ok_or("a line KEY=VALUE")?;
                node.put(key, value.to_owned()).await?;
            }
            Some(event) = members.recv() => print_event(event),
            Some(_) = changes.recv() => print_keys(&node, &mut printed).await?,
            result = &mut synced, if !has_synced => {
                result?;
                has_synced = true;
                print_keys(&node, &mut printed).await?;
                print("synced", "");
            }
        }
    }
    Ok(node.shutdown().await?)
}

fn print_event(event: MemberEvent) {
    let (kind, member) = match event {
        MemberEvent::Joined(member) => ("joined", member),
        MemberEvent::Left(member) => ("left", member),
        MemberEvent::Failed(member) => ("failed", member),
        _ => return,
    };
    // A node on `0.0.0.0` joins again once it knows its address.
    if let Some(address) = &member.address {
        print(kind, address);
    }
}

async fn print_keys(
    node: &Node<Gossip>,
    printed: &mut BTreeSet<Bytes>,
) -> Result<(), Box<dyn Error>> {
    for key in node.local_keys("").await? {
        if printed.insert(key.clone()) {
            print("has", &String::from_utf8_lossy(&key));
        }
    }
    Ok(())
}

fn print(kind: &str, subject: &str) {
    let _test_has_ended = writeln!(std::io::stdout(), "{kind} {subject}");
}
