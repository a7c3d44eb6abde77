//! The gossip workload on chitchat.
//!
//! Three choices keep costs out of chitchat's time that our side does not have:
//!
//! - The nodes discover each other before the measurement starts.
//! - The clock is virtual, so overdue rounds never crowd out messages on a slow machine.
//! - The transport moves messages as they are. chitchat's `ChannelTransport` would encode, decode
//!   and compare each one.
//!
//! chitchat's time still includes detecting failures, compressing each delta to fit a datagram, and
//! copying its state for watchers.

use async_trait::async_trait;
use chitchat::transport::{RecvOutcome, SendOutcome, Socket, Transport};
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, FailureDetectorConfig,
    NodeState, ProtocolVersion, spawn_chitchat,
};
use cpu_time::ProcessTime;
use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};

use super::gossip::{LOSS, Size};
use crate::Fallible;
use crate::data::mix;

/// The fanout of chitchat, which is not configurable.
pub const FANOUT: u32 = 3;
/// The CPU time after which a run is aborted.
pub const MAX_CPU: Duration = Duration::from_secs(120);
/// The gossip interval of `GossipStore`.
const INTERVAL: Duration = Duration::from_millis(50);

/// Returns the CPU seconds from the first write until convergence, or `None` after [`MAX_CPU`].
#[tokio::main(flavor = "current_thread", start_paused = true)]
pub async fn converge(size: Size) -> Fallible<Option<f64>> {
    let network = Network::default();
    let address = |index: u32| SocketAddr::from((Ipv4Addr::LOCALHOST, 1 + index as u16));
    let mut nodes = Vec::new();
    for index in 0..size.nodes {
        let config = config(address(index), address(0));
        nodes.push(spawn_chitchat(config, Vec::new(), &network).await?);
        // Nodes that gossip at the same instant would send each other more duplicates.
        tokio::time::advance(INTERVAL / size.nodes).await;
    }
    if !until_all(&nodes, |node| node.live_nodes().count() == nodes.len()).await {
        return Ok(None);
    }

    let cpu = ProcessTime::now();
    for (writer, key, value) in size.writes() {
        let node = nodes[writer as usize].chitchat();
        node.lock().await.self_node_state().set(key, value);
    }
    // Each write raises its node's version by one. Counting the keys would scan them.
    let has_all_writes = |node: &Chitchat| {
        let states = node.node_states().values();
        states.map(NodeState::max_version).sum::<u64>() == size.keys
    };
    if !until_all(&nodes, has_all_writes).await {
        return Ok(None);
    }
    let seconds = cpu.elapsed().as_secs_f64();

    for node in &nodes {
        let node = node.chitchat().lock_owned().await;
        let states = node.node_states().values();
        let keys: usize = states.map(NodeState::num_key_values).sum();
        assert_eq!(keys as u64, size.keys, "the keys of a chitchat node");
    }
    Ok(Some(seconds))
}

/// Waits until every node has met `condition`. Returns `false` after [`MAX_CPU`].
async fn until_all(nodes: &[ChitchatHandle], condition: impl Fn(&Chitchat) -> bool) -> bool {
    let cpu = ProcessTime::now();
    for node in nodes {
        while !node.with_chitchat(|node| condition(node)).await {
            if cpu.elapsed() > MAX_CPU {
                return false;
            }
            tokio::time::sleep(INTERVAL / 10).await;
        }
    }
    true
}

pub fn config(address: SocketAddr, seed: SocketAddr) -> ChitchatConfig {
    ChitchatConfig {
        chitchat_id: ChitchatId::new(address.port().to_string(), 0, address),
        cluster_id: "bench".into(),
        gossip_interval: INTERVAL,
        listen_addr: address,
        seed_nodes: vec![seed.to_string()],
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(900),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V0,
    }
}

/// An in-memory network that drops messages with probability [`LOSS`].
#[derive(Clone, Default)]
struct Network {
    inboxes: Arc<Mutex<HashMap<SocketAddr, mpsc::UnboundedSender<RecvOutcome>>>>,
}

struct Endpoint {
    network: Network,
    address: SocketAddr,
    inbox: mpsc::UnboundedReceiver<RecvOutcome>,
    random: u64,
}

#[async_trait]
impl Transport for Network {
    async fn open(&self, address: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let (sender, inbox) = mpsc::unbounded_channel();
        self.inboxes.lock().await.insert(address, sender);
        Ok(Box::new(Endpoint {
            network: self.clone(),
            address,
            inbox,
            random: address.port().into(),
        }))
    }
}

#[async_trait]
impl Socket for Endpoint {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.address)
    }

    async fn send(
        &mut self,
        to: SocketAddr,
        envelope: ChitchatEnvelope,
    ) -> anyhow::Result<SendOutcome> {
        self.random = mix(self.random);
        if self.random as f64 >= LOSS * u64::MAX as f64 {
            let message = RecvOutcome {
                from_addr: self.address,
                envelope,
                num_bytes_received: 0,
            };
            self.network.inboxes.lock().await[&to].send(message)?;
        }
        Ok(SendOutcome { num_bytes_sent: 0 })
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        let message = self.inbox.recv().await;
        message.ok_or_else(|| anyhow::anyhow!("the network has shut down"))
    }
}
