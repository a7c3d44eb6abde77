//! One member's process. It prints the number of members whenever that may have changed. A
//! line on its standard input starts its writes, and the end of the input shuts it down.

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, KeyChangeEvent, spawn_chitchat};
use replica_runtime::Node;
use replica_runtime::stores::Gossip;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::sync::mpsc::{self, UnboundedReceiver};

use super::writes::{self, Arrivals, WATCHED};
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
    let (lines, input) = mpsc::unbounded_channel();
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|_| lines.send(())));
    match library {
        Library::Ours => serve_ours(index, input).await,
        Library::Chitchat => serve_chitchat(index, input).await,
    }
}

async fn serve_ours(index: u16, mut input: UnboundedReceiver<()>) -> Fallible<()> {
    let node = Node::gossip([address(0).to_string()]).listen(address(index).to_string());
    let node = node.start::<Gossip>().await?;
    let mut events = node.member_events();
    let mut watched = node.subscribe_local(WATCHED);
    tokio::spawn(async move {
        let arrivals = Arrivals::default();
        while let Some(Ok(key)) = watched.recv().await {
            arrivals.note(&String::from_utf8_lossy(&key[WATCHED.len()..]));
        }
    });
    let put = async |key, value| Ok(node.put(key, value).await?);
    loop {
        tokio::select! {
            _ = events.recv() => println!("{}", node.members().len()),
            line = input.recv() => match line {
                Some(()) => writes::write(index, put).await?,
                None => break,
            },
        }
    }
    let _may_be_the_last = node.shutdown().await;
    Ok(())
}

async fn serve_chitchat(index: u16, mut input: UnboundedReceiver<()>) -> Fallible<()> {
    let config = ChitchatConfig {
        gossip_interval: CHITCHAT_INTERVAL,
        ..config(address(index), address(0))
    };
    let node = spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let mut live = node.with_chitchat(|it| it.live_nodes_watcher()).await;
    let state = node.chitchat();
    let arrivals = Arrivals::default();
    let note = move |event: KeyChangeEvent| arrivals.note(event.key);
    state.lock().await.subscribe_event(WATCHED, note).forever();
    let put = async |key, value| {
        state.lock().await.self_node_state().set(key, value);
        Ok(())
    };
    loop {
        tokio::select! {
            _ = live.changed() => println!("{}", live.borrow().len()),
            line = input.recv() => match line {
                Some(()) => writes::write(index, put).await?,
                None => break,
            },
        }
    }
    Ok(node.shutdown().await?)
}

fn address(index: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 7_000 + index))
}
