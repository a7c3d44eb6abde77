//! The handshake: the first frame in each direction, which identifies the node, its wire version
//! and its cluster.
//!
//! The dialling node sends a [`Hello`], and the other node sends an [`Answer`]. Both use postcard.
//! In every version they begin with a [`Prefix`], and a rejection has the same form, so that nodes
//! of different versions can both report the cause.

use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

use super::error::{LinkError, Refusal};
use super::protocol::Lane;
use crate::cluster::{ClusterId, StoreTerms, WIRE_VERSION, WireMismatch};

/// The maximum size of a handshake frame.
pub(super) const MAX_BYTES: usize = 1024;

/// The maximum size in bytes of a rejection reason, whether sent or received.
const MAX_REASON_BYTES: usize = 512;

const MAGIC: [u8; 8] = *b"replicad";

/// The start of every handshake frame, in all versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Prefix {
    magic: [u8; 8],
    /// The oldest and the newest wire version that the sender speaks.
    versions: (u16, u16),
}

/// The dialling node's handshake message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hello {
    /// The sender's node ID.
    pub(super) node: NodeId,
    /// The node that the sender intended to dial, or [`ANY_MEMBER`](super::joining::ANY_MEMBER).
    pub(super) to: NodeId,
    pub(super) lane: Lane,
    pub(super) cluster_name: String,
    pub(super) cluster: Option<ClusterId>,
    /// A random number for this connection, which the reply repeats.
    pub(super) nonce: u64,
    /// The sender's random boot ID.
    pub(super) process: u64,
    /// The sender's cluster-wide settings.
    pub(super) terms: Option<StoreTerms>,
    /// Where the receiver can dial this node.
    pub(super) address: Option<String>,
    /// How long the sender postpones each heartbeat while the lane is idle.
    pub(super) idle_delay_ms: u32,
    pub(super) purpose: Purpose,
}

/// Why a node dials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Purpose {
    /// The sender wants a link, or an invitation.
    Own,
    /// The sender only dials back a node that has dialled it. Without this distinction, each node
    /// would keep the link open because the other does.
    Return,
    /// The sender contacts the receiver as a seed, and asks for its ID and address.
    Seed,
}

/// The accepting node's handshake message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Answer {
    Welcome(Welcome),
    /// A rejection, with a human-readable reason.
    Refused(String),
}

/// The reply that accepts a connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Welcome {
    pub(super) node: NodeId,
    pub(super) cluster: Option<ClusterId>,
    pub(super) nonce: u64,
}

impl Hello {
    /// Returns the sender's address, with `source` in place of an unspecified IP address.
    pub(super) fn address_from(&self, source: IpAddr) -> Option<String> {
        Some(with_host(self.address.as_ref()?, source))
    }

    /// Decodes a frame, and rejects it if it has another wire version.
    pub(super) fn decode(frame: &[u8]) -> Result<Self, LinkError> {
        let mut hello: Self = postcard::from_bytes(strip_prefix(frame)?)
            .map_err(|_| LinkError::Malformed("its handshake request cannot be decoded"))?;
        // The address appears in log lines.
        let is_printable = |address: &String| address.bytes().all(|byte| byte.is_ascii_graphic());
        hello.address = hello.address.filter(is_printable);
        Ok(hello)
    }

    pub(super) fn check_name(&self, ours: &str) -> Result<(), Refusal> {
        if self.cluster_name == ours {
            return Ok(());
        }
        Err(Refusal::ClusterName {
            ours: ours.to_owned(),
            theirs: self.cluster_name.clone(),
        })
    }
}

impl Answer {
    pub(super) fn refused(refusal: &Refusal) -> Self {
        let reason = match refusal {
            Refusal::Version(mismatch) => mismatch.reversed().to_string(),
            other => other.to_string(),
        };
        Self::Refused(shortened(&reason))
    }

    /// Decodes a frame, and fails unless it is a welcome of this wire version.
    pub(super) fn decode(frame: &[u8]) -> Result<Welcome, LinkError> {
        match postcard::from_bytes(strip_prefix(frame)?) {
            Ok(Self::Welcome(welcome)) => Ok(welcome),
            Ok(Self::Refused(reason)) => Err(LinkError::RefusedByPeer(printable(&reason))),
            Err(_) => Err(LinkError::Malformed(
                "its handshake reply cannot be decoded",
            )),
        }
    }
}

impl Welcome {
    /// Checks that the reply comes from `to` and belongs to `hello`.
    pub(super) fn check(&self, to: NodeId, hello: &Hello) -> Result<(), LinkError> {
        if self.nonce != hello.nonce {
            return Err(LinkError::Malformed(
                "its handshake reply belongs to a different request",
            ));
        }
        if self.node != to {
            return Err(Refusal::WrongNode {
                is: self.node,
                wanted: to,
            }
            .into());
        }
        Ok(same_cluster(hello.cluster, self.cluster)?)
    }
}

/// Returns `address`, with `host` in place of an unspecified IP address.
pub(super) fn with_host(address: &str, host: IpAddr) -> String {
    match address.parse::<SocketAddr>() {
        Ok(given) if given.ip().is_unspecified() => {
            SocketAddr::new(host.to_canonical(), given.port()).to_string()
        }
        _ => address.to_owned(),
    }
}

/// Two nodes that know which cluster they belong to must agree.
pub(super) const fn same_cluster(
    ours: Option<ClusterId>,
    theirs: Option<ClusterId>,
) -> Result<(), Refusal> {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) if ours.0 != theirs.0 => Err(Refusal::Cluster { ours, theirs }),
        _ => Ok(()),
    }
}

/// Returns the handshake frame that carries `message`.
pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    let prefix = Prefix {
        magic: MAGIC,
        versions: (WIRE_VERSION, WIRE_VERSION),
    };
    postcard::to_stdvec(&(prefix, message)).expect("a message of numbers and text has an encoding")
}

/// Returns the message in a handshake frame, if the sender speaks this node's wire version.
pub(super) fn strip_prefix(frame: &[u8]) -> Result<&[u8], LinkError> {
    let Ok((
        Prefix {
            magic: MAGIC,
            versions,
        },
        message,
    )) = postcard::take_from_bytes(frame)
    else {
        return Err(LinkError::Malformed("it does not begin with `replicad`"));
    };
    let (oldest, newest) = versions;
    if !(oldest..=newest).contains(&WIRE_VERSION) {
        return Err(Refusal::from(WireMismatch::new(newest)).into());
    }
    Ok(message)
}

/// Truncates a text to [`MAX_REASON_BYTES`].
fn shortened(text: &str) -> String {
    let fits = |(start, c): &(usize, char)| start + c.len_utf8() <= MAX_REASON_BYTES;
    let kept = text.char_indices().take_while(fits);
    kept.map(|(_, c)| c).collect()
}

/// Makes a peer's text safe for a log line.
pub(super) fn printable(text: &str) -> String {
    let shown = |c: char| if c.is_control() { '?' } else { c };
    shortened(text).chars().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::ConflictPolicy;

    fn hello() -> Hello {
        Hello {
            node: NodeId(3),
            to: NodeId(1),
            lane: Lane::Large,
            cluster_name: "demo".into(),
            cluster: Some(ClusterId(0x1234)),
            nonce: 5,
            process: 300,
            address: None,
            idle_delay_ms: 0,
            purpose: Purpose::Own,
            terms: Some(StoreTerms {
                conflict: ConflictPolicy::Caller,
                nodes: 3,
                replication_factor: 3,
                partitions: 16,
                write_quorum: 2,
                read_quorum: 200,
            }),
        }
    }

    #[test]
    fn unspecified_address_is_replaced_with_the_source_of_the_connection() {
        let received = |address: &str| {
            let sent = encode(&Hello {
                address: Some(address.into()),
                ..hello()
            });
            Hello::decode(&sent)
                .expect("a hello")
                .address_from([192, 0, 2, 1].into())
        };
        assert_eq!(received("0.0.0.0:7").as_deref(), Some("192.0.2.1:7"));
        assert_eq!(
            received("node.example:7").as_deref(),
            Some("node.example:7")
        );
        assert_eq!(received("node\n:7"), None);
    }

    #[test]
    fn the_bytes_of_a_handshake_are_frozen() {
        let greeting: &[u8] = b"replicad\x08\x08\x03\x01\x01\x04demo\x01\xb4\x24\x05\xac\x02";
        let terms: &[u8] = b"\x01\x02\x03\x03\x10\x02\xc8\x01";
        assert_eq!(encode(&hello()), [greeting, terms, b"\0\0\0"].concat());
        let welcome = Answer::Welcome(Welcome {
            node: NodeId(1),
            cluster: None,
            nonce: 5,
        });
        assert_eq!(encode(&welcome), b"replicad\x08\x08\x00\x01\x00\x05");
        let refused = Answer::Refused("no".into());
        assert_eq!(encode(&refused), b"replicad\x08\x08\x01\x02no");
    }

    #[test]
    fn another_version_is_refused_whatever_follows_it() {
        let cases = [
            (
                b"\x04\x07",
                "an older wire version (7) than this node (8); stop all nodes",
            ),
            (
                b"\x09\x09",
                "a newer wire version (9) than this node (8); stop all nodes",
            ),
        ];
        for (versions, text) in cases {
            let frame = [&MAGIC[..], versions, &[0xff; 40]].concat();
            for error in [Hello::decode(&frame).err(), Answer::decode(&frame).err()] {
                let error = error.expect("the version is refused").to_string();
                assert!(error.contains(text), "{error}");
            }
        }
    }

    #[test]
    fn bytes_that_are_no_handshake_are_errors() {
        let good = encode(&hello());
        for end in 0..good.len() {
            assert!(Hello::decode(&good[..end]).is_err());
        }
        assert!(Hello::decode(b"*1\r\n$4\r\nPING\r\n").is_err());
        let evil = encode(&Answer::Refused("a\nb\u{1b}[2J".repeat(200)));
        let error = Answer::decode(&evil).expect_err("refused").to_string();
        assert!(
            !error.contains('\n') && !error.contains('\u{1b}'),
            "{error}"
        );
        assert!(error.len() < 4 * MAX_REASON_BYTES);
    }
}
