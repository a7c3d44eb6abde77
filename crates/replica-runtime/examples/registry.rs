//! A service registry without a server. Run the same command in several terminals:
//!
//! ```sh
//! cargo run -p replica-runtime --example registry
//! ```
//!
//! Each copy registers one service, and prints the services as they come and go. An argument names
//! the service. End a copy with Enter, or kill it.

use replica_runtime::{Node, stores::Gossip};
use std::collections::BTreeSet;
use std::error::Error;
use std::net::TcpListener;

/// Where a copy looks for the others. On several machines, use a DNS name of all copies.
const SEED: &str = "127.0.0.1:7946";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // One copy gets the seed's port. The members stay in touch without it.
    let listener = TcpListener::bind(SEED).or_else(|_| TcpListener::bind("127.0.0.1:0"))?;
    let node = Node::gossip([SEED])
        .listener(listener)
        .start::<Gossip>()
        .await?;
    let mut services = node.member_state::<String>("service").await?;
    let name = std::env::args().nth(1);
    services
        .set(&name.unwrap_or_else(|| format!("worker-{}", std::process::id())))
        .await?;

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
            changed = services.changed() => changed?,
            Some(()) = enter.recv() => return Ok(node.shutdown().await?),
        }
        let entries = services.entries().values.into_iter();
        let current: BTreeSet<_> = entries
            .map(|(member, name)| format!("{name} at {}", member.address.unwrap_or_default()))
            .collect();
        known.difference(&current).for_each(|it| println!("- {it}"));
        current.difference(&known).for_each(|it| println!("+ {it}"));
        known = current;
    }
}
