//! Asking which gossip node runs at a seed's address.
//!
//! The request is a [`Hello`] to [`ANY_MEMBER`] with [`Purpose::Seed`]. The seed checks the
//! certificate and the cluster name, sends one reply, and closes the connection.

use replica::NodeId;
use replica_proto::members::is_address;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::time;

use super::error::LinkError;
use super::handshake::{self, Hello, Purpose, printable};
use super::joining::{self, ANY_MEMBER, Reply};
use super::protocol::Lane;
use super::shared::Shared;
use super::stream::connect_to_one;
use crate::cluster::Seed;

/// The functions of the TCP transport with which a gossip node contacts seeds and changes its ID.
#[derive(Clone)]
pub(crate) struct Finder(pub(super) Arc<Shared>);

/// The reason why a request to a seed has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SeedError {
    /// The seed may not have started yet, or may be gone.
    Unreachable(String),
    /// The seed is running, but it and this node do not accept each other.
    Refused(String),
}

impl Finder {
    /// Looks up the addresses of a seed.
    pub(crate) async fn resolve(&self, seed: &str) -> Result<Vec<SocketAddr>, SeedError> {
        Ok(self.0.resolver.resolve(seed).await?)
    }

    pub(crate) async fn ask(&self, address: SocketAddr) -> Result<Seed, SeedError> {
        let Self(shared) = self;
        let options = &shared.options;
        let hello = Hello {
            node: shared.node(),
            to: ANY_MEMBER,
            lane: Lane::Small,
            cluster_name: options.cluster_name.clone(),
            cluster: None,
            nonce: 0,
            process: shared.process,
            terms: None,
            address: shared.own_address.clone(),
            idle_delay_ms: 0,
            purpose: Purpose::Seed,
        };
        let times = &options.timeouts;
        let tcp = connect_to_one(&address.to_string(), times.connect, [address]).await?;
        let reply = time::timeout(times.handshake, joining::exchange(tcp, options, &hello)).await;
        let reply = reply.unwrap_or(Err(LinkError::HandshakeTimeout(times.handshake)))?;
        let seed = decode_reply(&reply)?;
        // Remember the dialled address, because a seed behind NAT advertises an address that this
        // node cannot reach.
        if seed.node != shared.node()
            && seed.twin.is_none()
            && let Some(peer) = shared.peer_or_new(seed.node)
        {
            peer.addresses().asked = Some(address.to_string());
        }
        Ok(seed)
    }

    /// Reconnects to all peers under another node ID.
    pub(crate) fn rename(&self, node: NodeId) {
        self.0.node.send_replace(node);
    }
}

/// Returns the reply to a request that has come from `source` to the IP address `local`.
pub(super) fn reply(shared: &Shared, hello: &Hello, (source, local): (IpAddr, IpAddr)) -> Vec<u8> {
    let Some(own) = shared.own_address.as_ref().filter(|_| shared.is_gossip) else {
        let reason = "the seed belongs to a cluster without gossip".into();
        return handshake::encode(&Reply::Refused(reason));
    };
    let node = shared.node();
    let has_rival = || {
        let peer = shared
            .peers
            .get(hello.node)
            .filter(|it| it.has_incoming())?;
        let address = hello.address_from(source)?;
        peer.addresses().rival_of(&address, hello.process)
    };
    let has_twin = hello.process != shared.process && (hello.node == node || has_rival().is_some());
    let seed = Seed {
        node,
        address: handshake::with_host(own, local),
        twin: has_twin.then_some(hello.node),
    };
    handshake::encode(&Reply::Seed(seed))
}

fn decode_reply(frame: &[u8]) -> Result<Seed, LinkError> {
    match postcard::from_bytes(handshake::strip_prefix(frame)?) {
        Ok(Reply::Seed(seed)) if is_address(&seed.address) => Ok(seed),
        Ok(Reply::Refused(reason)) => Err(LinkError::RefusedByPeer(printable(&reason))),
        _ => Err(LinkError::Malformed("its reply does not name a node")),
    }
}

impl From<LinkError> for SeedError {
    fn from(error: LinkError) -> Self {
        if error.is_refusal() {
            Self::Refused(error.to_string())
        } else {
            Self::Unreachable(error.to_string())
        }
    }
}
