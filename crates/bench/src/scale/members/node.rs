//! One member's process. It prints the number of members whenever that may have changed, and shuts
//! down when its standard input ends.

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, spawn_chitchat};
use replica_runtime::Node;
use replica_runtime::stores::Gossip;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::sync::oneshot::{self, Receiver};

use crate::Fallible;
use crate::scale::chitchat::config;

/// The interval of chitchat's own default configuration, which only its tests can use.
const CHITCHAT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Library {
    Ours,
    Chitchat,
}

/// Runs the member with this index. Member 0 is the seed.
#[tokio::main(worker_threads = 2)]
pub async fn serve(library: Library, index: u16) -> Fallible<()> {
    let (end, input) = oneshot::channel();
    std::thread::spawn(move || end.send(std::io::stdin().lines().count()));
    match library {
        Library::Ours => serve_ours(index, input).await,
        Library::Chitchat => serve_chitchat(index, input).await,
    }
}

async fn serve_ours(index: u16, mut input: Receiver<usize>) -> Fallible<()> {
    let node = Node::gossip([address(0).to_string()]).listen(address(index).to_string());
    let node = node.start::<Gossip>().await?;
    let mut events = node.member_events();
    loop {
        tokio::select! {
            _ = events.recv() => println!("{}", node.members().len()),
            _ = &mut input => break,
        }
    }
    let _may_be_the_last = node.shutdown().await;
    Ok(())
}

async fn serve_chitchat(index: u16, mut input: Receiver<usize>) -> Fallible<()> {
    let config = ChitchatConfig {
        gossip_interval: CHITCHAT_INTERVAL,
        ..config(address(index), address(0))
    };
    let node = spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let mut live = node.with_chitchat(|it| it.live_nodes_watcher()).await;
    loop {
        tokio::select! {
            _ = live.changed() => println!("{}", live.borrow().len()),
            _ = &mut input => break,
        }
    }
    Ok(node.shutdown().await?)
}

fn address(index: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 7_000 + index))
}
