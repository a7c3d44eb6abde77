//! The handshake: the first frame in each direction, which identifies the node, its versions and
//! its cluster.
//!
//! The dialling node sends a [`Hello`], and the other node sends an [`Answer`]. Both use postcard.
//! In every version they begin with eight magic bytes and the version range, so that two nodes
//! without a common version can report that. A later version may append fields to either message,
//! and a reader ignores trailing fields that it does not know.

use replica::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

use super::error::{LinkError, Refusal};
use super::protocol::{Lane, Versions};
use crate::cluster::{ClusterId, StoreTerms};

/// The maximum size of a handshake frame.
pub(super) const MAX_BYTES: usize = 1024;

/// The maximum size in bytes of a rejection reason, whether sent or received.
const MAX_REASON_BYTES: usize = 512;

const MAGIC: [u8; 8] = *b"replicad";

/// Precedes the optional address at the end of a [`Hello`].
const ADDRESS_TAG: [u8; 4] = *b"addr";

/// Precedes the optional idle delay, which follows the address of a [`Hello`] or ends a [`Welcome`].
const IDLE_TAG: [u8; 4] = *b"idle";

/// Precedes the optional purpose, which is the last field of a [`Hello`].
const PURPOSE_TAG: [u8; 4] = *b"goal";

/// The start of every handshake frame, in all versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Prefix {
    magic: [u8; 8],
    versions: Versions,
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
    /// Where the receiver can dial this node. It is appended after [`ADDRESS_TAG`].
    #[serde(skip)]
    pub(super) address: Option<String>,
    /// How long the sender asks to postpone each heartbeat while the lane is idle. Unless it is
    /// zero, it is appended after [`IDLE_TAG`].
    #[serde(skip)]
    pub(super) idle_delay_ms: u32,
    /// Unless it is the default, it is appended after [`PURPOSE_TAG`].
    #[serde(skip)]
    pub(super) purpose: Purpose,
}

/// Why a node dials. Only gossip nodes name a purpose, and release 0.1.4 and earlier ignore it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Purpose {
    /// The sender wants a link, or an invitation.
    #[default]
    Own,
    /// The sender only dials back. Otherwise each end would keep the link for the other's sake.
    Return,
    /// The sender asks who the receiver is.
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
    /// The accepted [`Hello::idle_delay_ms`], in the same encoding. Release 0.1.4 and earlier omit
    /// it, and so accept no delay.
    #[serde(skip)]
    pub(super) idle_delay_ms: u32,
}

/// Returns the versions that the sender of a handshake frame offers.
pub(super) fn offered_versions(frame: &[u8]) -> Result<Versions, LinkError> {
    Ok(decode_prefix(frame)?.0)
}

impl Hello {
    pub(super) fn encode(&self, versions: Versions) -> Vec<u8> {
        let bytes = match &self.address {
            Some(address) => encode(versions, &(self, ADDRESS_TAG, address)),
            None => encode(versions, self),
        };
        let bytes = with_idle_delay(bytes, self.idle_delay_ms);
        match self.purpose {
            Purpose::Own => bytes,
            other => postcard::to_extend(&(PURPOSE_TAG, other), bytes).expect("it has an encoding"),
        }
    }

    /// Returns the sender's address, with `source` in place of an unspecified IP address.
    pub(super) fn address_from(&self, source: IpAddr) -> Option<String> {
        Some(with_host(self.address.as_ref()?, source))
    }

    /// Decodes a frame, and rejects it if there is no common version.
    pub(super) fn decode(bytes: &[u8], ours: Versions) -> Result<Self, LinkError> {
        let (theirs, rest) = decode_prefix(bytes)?;
        if ours.common(theirs).is_none() {
            return Err(Refusal::of_versions(ours, theirs).into());
        }
        let (hello, mut later) = postcard::take_from_bytes(rest)
            .map_err(|_| LinkError::Malformed("its handshake request cannot be decoded"))?;
        let address = take_tagged::<String>(&mut later, ADDRESS_TAG);
        let idle_delay_ms = take_tagged(&mut later, IDLE_TAG).unwrap_or(0);
        let purpose = take_tagged(&mut later, PURPOSE_TAG).unwrap_or_default();
        // The address appears in log lines.
        let address = address.filter(|address| address.bytes().all(|byte| byte.is_ascii_graphic()));
        Ok(Self {
            address,
            idle_delay_ms,
            purpose,
            ..hello
        })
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
    pub(super) fn encode(&self, versions: Versions) -> Vec<u8> {
        let bytes = encode(versions, self);
        match self {
            Self::Welcome(welcome) => with_idle_delay(bytes, welcome.idle_delay_ms),
            Self::Refused(_) => bytes,
        }
    }

    pub(super) fn refused(refusal: &Refusal) -> Self {
        Self::Refused(shortened(&refusal.to_string()))
    }

    /// Decodes a frame into the welcome and the negotiated version. A rejection reason is readable
    /// in every version.
    pub(super) fn decode(bytes: &[u8], ours: Versions) -> Result<(Welcome, u16), LinkError> {
        let (theirs, rest) = decode_prefix(bytes)?;
        let (answer, mut later): (Self, _) = postcard::take_from_bytes(rest)
            .map_err(|_| LinkError::Malformed("its handshake reply cannot be decoded"))?;
        match (answer, ours.common(theirs)) {
            (Self::Refused(reason), _) => Err(LinkError::RefusedByPeer(printable(&reason))),
            (Self::Welcome(_), None) => Err(Refusal::of_versions(ours, theirs).into()),
            (Self::Welcome(mut welcome), Some(version)) => {
                welcome.idle_delay_ms = take_tagged(&mut later, IDLE_TAG).unwrap_or(0);
                Ok((welcome, version))
            }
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

pub(super) fn encode(versions: Versions, message: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(&(
        Prefix {
            magic: MAGIC,
            versions,
        },
        message,
    ))
    .expect("a message of numbers and text has an encoding")
}

pub(super) fn decode_prefix(bytes: &[u8]) -> Result<(Versions, &[u8]), LinkError> {
    match postcard::take_from_bytes::<Prefix>(bytes) {
        Ok((prefix, rest)) if prefix.magic == MAGIC => Ok((prefix.versions, rest)),
        _ => Err(LinkError::Malformed("it does not begin with `replicad`")),
    }
}

/// Appends an idle delay to a handshake frame, unless the delay is zero.
fn with_idle_delay(frame: Vec<u8>, delay_ms: u32) -> Vec<u8> {
    if delay_ms == 0 {
        return frame;
    }
    postcard::to_extend(&(IDLE_TAG, delay_ms), frame).expect("numbers have an encoding")
}

/// Takes an optional field from the start of `bytes`, if they start with its `tag`.
fn take_tagged<T: DeserializeOwned>(bytes: &mut &[u8], tag: [u8; 4]) -> Option<T> {
    let (field, rest) = postcard::take_from_bytes(bytes.strip_prefix(&tag)?).ok()?;
    *bytes = rest;
    Some(field)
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
    use crate::net::tcp::VERSIONS;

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

    const FOURTH: Versions = Versions { min: 4, max: 4 };

    #[test]
    fn unspecified_address_is_replaced_with_the_source_of_the_connection() {
        let received = |address: &str| {
            let sent = Hello {
                address: Some(address.into()),
                ..hello()
            }
            .encode(VERSIONS);
            Hello::decode(&sent, VERSIONS)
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
        let greeting: &[u8] = b"replicad\x04\x04\x03\x01\x01\x04demo\x01\xb4\x24\x05\xac\x02";
        let terms: &[u8] = b"\x01\x02\x03\x03\x10\x02\xc8\x01";
        assert_eq!(hello().encode(FOURTH), [greeting, terms].concat());
        let welcome = Answer::Welcome(Welcome {
            node: NodeId(1),
            cluster: None,
            nonce: 5,
            idle_delay_ms: 0,
        });
        assert_eq!(welcome.encode(FOURTH), b"replicad\x04\x04\x00\x01\x00\x05");
        let refused = Answer::Refused("no".into());
        assert_eq!(refused.encode(FOURTH), b"replicad\x04\x04\x01\x02no");
    }

    #[test]
    fn idle_delay_follows_all_released_fields() {
        for address in [None, Some("node:7".to_owned())] {
            let released = Hello { address, ..hello() };
            let asking = Hello {
                idle_delay_ms: 300,
                ..released.clone()
            };
            let bytes = asking.encode(FOURTH);
            assert_eq!(
                bytes,
                [&released.encode(FOURTH), &b"idle\xac\x02"[..]].concat()
            );
            assert_eq!(Hello::decode(&bytes, FOURTH).ok(), Some(asking));
        }
        let bytes = b"replicad\x04\x04\x00\x01\x00\x05idle\xac\x02";
        let (welcome, _) = Answer::decode(bytes, FOURTH).expect("a welcome");
        assert_eq!(welcome.idle_delay_ms, 300);
        assert_eq!(Answer::Welcome(welcome).encode(FOURTH), bytes);
    }

    #[test]
    fn fields_of_a_later_version_are_ignored() {
        let later = Versions { min: 4, max: 5 };
        let mut bytes = hello().encode(later);
        bytes.extend_from_slice(b"more");
        assert_eq!(Hello::decode(&bytes, FOURTH).ok(), Some(hello()));
    }

    #[test]
    fn another_version_is_refused_whatever_follows_it() {
        let theirs = Versions { min: 5, max: 6 };
        let prefix = Prefix {
            magic: MAGIC,
            versions: theirs,
        };
        let mut bytes = postcard::to_stdvec(&prefix).expect("numbers");
        bytes.extend_from_slice(&[0xff; 40]);
        let error = Hello::decode(&bytes, FOURTH).expect_err("no common version");
        let text = "no common protocol version: the refusing node supports versions 4 to 4, the refused \
             node supports 5 to 6";
        assert_eq!(error.to_string(), format!("refused: {text}"));
        let answer = Answer::Refused(text.into()).encode(FOURTH);
        let error = Answer::decode(&answer, theirs).expect_err("refused");
        assert_eq!(error.to_string(), format!("the peer refused: {text}"));
    }

    #[test]
    fn bytes_that_are_no_handshake_are_errors() {
        let good = hello().encode(VERSIONS);
        for end in 0..good.len() {
            assert!(Hello::decode(&good[..end], VERSIONS).is_err());
        }
        assert!(Hello::decode(b"*1\r\n$4\r\nPING\r\n", VERSIONS).is_err());
        let evil = Answer::Refused("a\nb\u{1b}[2J".repeat(200)).encode(VERSIONS);
        let error = Answer::decode(&evil, VERSIONS)
            .expect_err("refused")
            .to_string();
        assert!(
            !error.contains('\n') && !error.contains('\u{1b}'),
            "{error}"
        );
        assert!(error.len() < 4 * MAX_REASON_BYTES);
    }

    #[test]
    fn the_latest_common_version_is_spoken() {
        let versions = |min, max| Versions { min, max };
        assert_eq!(versions(1, 3).common(versions(2, 5)), Some(3));
        assert_eq!(versions(2, 5).common(versions(1, 3)), Some(3));
        assert_eq!(versions(1, 1).common(versions(2, 3)), None);
        assert_eq!(versions(4, 4).common(versions(2, 3)), None);
    }
}
