//! A service registry without a server. Run the same command in several terminals:
//!
//! ```sh
//! cargo run -p replica-runtime --example registry
//! ```
//!
//! Each copy registers one service, and prints the services as they come and go. An argument names
//! the service. End a copy with Enter, or kill it.

use replica_runtime::{LastWriterWins, Node};
use std::collections::BTreeSet;
use std::error::Error;
use std::net::TcpListener;

/// Where a copy looks for the others. On several machines, use a DNS name of all copies.
const SEED: &str = "127.0.0.1:7946";

type Registry = Node<LastWriterWins<String>>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // One copy gets the seed's port. The members stay in touch without it.
    let listener = TcpListener::bind(SEED).or_else(|_| TcpListener::bind("127.0.0.1:0"))?;
    let node: Registry = Node::gossip([SEED]).listener(listener).start().await?;
    let mut members = node.member_events();
    let mut changes = node.subscribe("");

    let name = std::env::args().nth(1);
    let name = name.unwrap_or_else(|| format!("worker-{}", std::process::id()));
    node.put(node.id().to_string(), &name).await?;

    let (pressed, mut enter) = tokio::sync::mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin()
            .lines()
            .next()
            .map(|_| pressed.try_send(()))
    });
    let mut known = BTreeSet::new();
    loop {
        tokio::select! {
            Some(_) = members.recv() => {}
            Some(_) = changes.recv() => {}
            Some(()) = enter.recv() => break,
            else => return Err("the node has stopped".into()),
        }
        let current = services(&node).await?;
        known.difference(&current).for_each(|it| println!("- {it}"));
        current.difference(&known).for_each(|it| println!("+ {it}"));
        known = current;
    }
    if let Err(error) = node.shutdown().await {
        println!("{error}"); // the last node takes the registry with it
    }
    Ok(())
}

/// Returns the services of the current members. The entry of a former member is never read again.
async fn services(node: &Registry) -> Result<BTreeSet<String>, Box<dyn Error>> {
    let mut services = BTreeSet::new();
    for member in node.members() {
        if let Some(name) = node.get(member.id.to_string()).await? {
            services.insert(format!("{name} at {}", member.address.unwrap_or_default()));
        }
    }
    Ok(services)
}
