//! The sync protocol of the compatible format, and its negotiation with the compact protocol.
//!
//! # Invariant
//!
//! A *handle* is one `Document` value. It has a unique replica ID, and its state only grows. Any
//! lower bound on the state of a handle, such as an acknowledgement or a digest, therefore stays
//! true forever.
//!
//! **A delta is computed against a lower bound on the state of one handle, and only that handle
//! joins it.** Joining the delta thus equals joining the sender's whole state, whenever and however
//! often the delta arrives. Every state is a join of whole states, so no state has a causal gap.
//!
//! # Schedules
//!
//! | Schedule | Defence |
//! |---|---|
//! | a message is lost | a handle resends until its version is acknowledged |
//! | each reply with a digest is lost | a later message repeats it, at a changing distance |
//! | a message is duplicated or late | by the invariant; versions only count up |
//! | a message is reflected | a handle ignores its own ID |
//! | the receiver restarted, from any file | it ignores the delta, and replies with its digest |
//! | the sender restarted, from any file | its new ID resets the link |
//! | a late message of a closed handle resets the link | the open handle replies, which resets it again |
//! | a change only removes | versions count changes, not dots; digests list the live dots |
//! | a change comes from a third device | it is a new version like a local change |
//! | the needed deltas are no longer kept | the sender asks for a digest |
//! | the receiver's type refuses a delta | the rest of the message counts, but is owed no reply |
//!
//! # Silence means agreement
//!
//! A link is *settled* when the peer has acknowledged the current version and has sent a delta to
//! this handle. Even a version that came from the peer needs its acknowledgement, because the peer
//! may since have restarted from an older file.
//!
//! Suppose that both links between the open handles A and B are settled. They cannot both name
//! closed handles: each of A and B would have been opened before the other. So let B's link name A.
//! Then A has acknowledged B's state. A's state was acknowledged by B, or by a predecessor of B. In
//! the second case, A has not changed since B was opened, and B has joined a delta from A.
//!
//! # Negotiation
//!
//! A compatible handle speaks only this protocol. A compact handle can *fall back* to it, and then
//! [marks](mark) its messages. A change of protocol resets the link, which both protocols tolerate
//! at any time.
//!
//! **Every message shows its sender's format, and a link falls back only while the last message
//! came from a compatible handle.** One message each way thus brings two compact handles into the
//! compact protocol, whatever has happened before.
//!
//! | Schedule | Defence |
//! |---|---|
//! | a compatible handle gets a compact packet | it replies in its own protocol |
//! | a program without the compact format is settled, and refuses every packet | an invitation |
//! | the peer is upgraded, or one of its old messages is late | it answers a mark with a packet |
//! | a change needs the compact format | calls alternate between sending no change and failing |
//! | prompt replies never settle a refused compatible message | every second reply is skipped |
//!
//! An *invitation* is the first message of the compatible protocol, sent in place of a packet.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::mem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::compact::CompactLink;
use super::{Peer, scattered};
use crate::causal::{Causal, CausalReplica, Digest, DotStore, ObjectId, ReplicaId};
use crate::codec::EnvelopeError::{Invalid, InvalidValue};
use crate::codec::budget::Budget;
use crate::codec::compact::decode_postcard;
use crate::codec::envelope::{CHECKSUM, DOCUMENT_MESSAGE, PAYLOAD, checksum, decode_with};
use crate::codec::{Enveloped, Format, Shape};
use crate::document::DocumentError::{self, Envelope, OverMemoryLimit, UnknownField};
use crate::document::error::refused;
use crate::document::format::{MAX_DOCUMENT_BYTES, check_size, decode};
use crate::document::log::Log;
use crate::document::{Crdt, Document, Paths};

/// One in this many consecutive unanswered messages is an invitation.
const INVITATION_PERIOD: u64 = 16;

/// A message of this protocol. The order and the types of the fields are frozen.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "T: DotStore + Deserialize<'de>"))]
pub(super) struct Message<T> {
    document: ObjectId,
    from: ReplicaId,
    /// The handle that `acknowledged` and `delta` are valid for, if the sender has heard of one.
    to: Option<ReplicaId>,
    /// The sender's version.
    version: u64,
    /// The sender's state includes the state that `to` had at this version.
    acknowledged: Option<u64>,
    wants_reply: bool,
    /// The digest of the sender's state, if the receiver asked for it.
    digest: Option<Digest>,
    /// Everything that `to` may lack of the sender's state. `None` asks for a digest.
    delta: Option<Causal<T>>,
}

impl<T: Shape> Shape for Message<T> {
    const SHAPE: u32 = Causal::<T>::SHAPE;
    const ALWAYS_DECODES: bool = T::ALWAYS_DECODES;
    const IS_PLAIN_DATA: bool = T::IS_PLAIN_DATA;
}

impl<T: Shape> Enveloped for Message<T> {
    const KIND: u16 = DOCUMENT_MESSAGE;
}

impl<T: DotStore + Shape + Serialize + DeserializeOwned> Message<T> {
    /// Encodes the message of a handle that has `format`.
    pub(super) fn encode(&self, format: Format) -> Result<Vec<u8>, DocumentError> {
        let bytes = Format::Compatible.encode::<Self>(self);
        match format {
            Format::Compatible => bytes,
            Format::Compact => mark(bytes?),
        }
    }
}

/// The state that one peer needs only for this protocol.
#[derive(Debug, Default)]
pub(super) struct Fallback {
    /// While this is set, the peer's compact link is in its initial state.
    pub(super) link: Option<CompatibleLink>,
    /// Whether the last message that needed the compact format was sent without its changes.
    has_withheld: bool,
    /// Whether the next message replies to a compatible message whose changes are refused.
    follows_refusal: bool,
    /// The local version at the last call for a message, unless that call was skipped.
    last_call: Option<u64>,
}

/// The knowledge of one handle about the handle that a peer last sent from.
#[derive(Debug, Default)]
pub(super) struct CompatibleLink {
    remote: Option<ReplicaId>,
    /// The latest local version that the remote state includes.
    our_included: Option<u64>,
    /// The latest remote version that the local state includes.
    their_included: Option<u64>,
    /// A digest of the remote state, until an acknowledgement replaces it.
    their_digest: Option<Digest>,
    owed: Reply,
    /// The requests for a digest since the last delta, and the messages until one repeats the
    /// reply.
    digest_requests: usize,
    until_repeat: usize,
}

/// The reply that the peer waits for. If it is lost, the peer asks again.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reply {
    #[default]
    None,
    Acknowledgement,
    Digest,
}

impl Fallback {
    /// Returns whether a call sends nothing. That never happens twice in a row, or after a change.
    pub(super) fn skips_call(&mut self, version: u64) -> bool {
        let skips = mem::take(&mut self.follows_refusal) && self.last_call == Some(version);
        self.last_call = (!skips).then_some(version);
        skips
    }

    /// Notes that the peer speaks the compact protocol.
    pub(super) fn end(&mut self) {
        self.link = None;
        self.follows_refusal = false;
    }
}

impl Peer {
    fn use_compatible(&mut self) -> &mut CompatibleLink {
        self.compact = CompactLink::default();
        self.fallback.link.get_or_insert_default()
    }

    /// Makes the link introduce the local handle in `format`.
    pub(super) fn prompt(&mut self, format: Format) {
        match format {
            Format::Compatible => self.use_compatible().prompt(),
            Format::Compact => {
                self.fallback.link = None;
                self.compact.remote.owed.hello = true;
            }
        }
    }

    pub(super) fn send_compatible<T: DotStore + Shape + Serialize + DeserializeOwned>(
        &mut self,
        local: &CausalReplica<T>,
        log: &Log<T>,
        format: Format,
    ) -> Result<Option<Vec<u8>>, DocumentError> {
        let Some(mut message) = self.use_compatible().message(local, log) else {
            return Ok(None);
        };
        let mut bytes = message.encode(format);
        self.fallback.has_withheld =
            !self.fallback.has_withheld && bytes == Err(DocumentError::NeedsCompactFormat);
        if self.fallback.has_withheld {
            self.use_compatible().withhold(&mut message);
            bytes = message.encode(format);
        }
        let bytes = bytes?;
        let link = self.use_compatible();
        link.owed = Reply::None;
        link.until_repeat = link.until_repeat.saturating_sub(1);
        Ok(Some(bytes))
    }
}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Document<T> {
    pub(super) fn receive_compatible(
        &mut self,
        peer: &str,
        message: &[u8],
        paths: Option<&mut Paths>,
    ) -> Result<(), DocumentError> {
        let decoded = decode(message, &mut self.budget());
        let is_marked = is_marked(message);
        if let Err(
            UnknownField { .. }
            | OverMemoryLimit { .. }
            | Envelope(Invalid { .. } | InvalidValue { .. }),
        ) = decoded
            && let Ok(rest) = without_delta(message, &mut self.budget())
        {
            // The refusal of the delta is the error to report.
            let _ = self.apply_compatible(peer, rest, is_marked, true, None);
        }
        self.apply_compatible(peer, decoded?, is_marked, false, paths)
    }

    fn apply_compatible(
        &mut self,
        peer: &str,
        message: Message<T>,
        is_marked: bool,
        is_refused: bool,
        paths: Option<&mut Paths>,
    ) -> Result<(), DocumentError> {
        self.check_document(message.document)?;
        let replica = self.replica.id();
        let format = self.format();
        if message.from == replica {
            return Ok(());
        }
        let is_addressed = message.to == Some(replica);
        if is_addressed && message.acknowledged > Some(self.log.version()) {
            return Err(DocumentError::ReplicaIdReused { replica });
        }
        if let Some(delta) = message.delta.as_ref().filter(|_| is_addressed) {
            self.join(Some(message.from), delta, paths)?;
        }
        let (link, _) = self.links.open(peer);
        if format == Format::Compact && is_marked {
            link.prompt(format);
        } else {
            link.use_compatible()
                .note_received(replica, message, is_refused);
        }
        link.fallback.follows_refusal = is_refused;
        self.drop_acknowledged();
        Ok(())
    }
}

impl CompatibleLink {
    /// Returns the local version up to which the peer needs no deltas.
    pub(super) fn acknowledged(&self) -> u64 {
        self.our_included.unwrap_or(0)
    }

    /// Builds the next message, or returns `None` if the link is settled and no reply is owed.
    fn message<T: DotStore + Serialize>(
        &self,
        local: &CausalReplica<T>,
        log: &Log<T>,
    ) -> Option<Message<T>> {
        let is_settled = self.our_included == Some(log.version()) && self.their_included.is_some();
        if is_settled && self.owed == Reply::None {
            return None;
        }
        Some(Message {
            document: local.object(),
            from: local.id(),
            to: self.remote,
            version: log.version(),
            acknowledged: self.their_included,
            wants_reply: !is_settled,
            digest: (self.until_repeat == 1 || self.owed == Reply::Digest)
                .then(|| local.state().digest()),
            delta: self.delta(local.state(), log),
        })
    }

    /// Takes the changes out of `message`. The rest lets the peer deliver its own changes.
    fn withhold<T: DotStore>(&self, message: &mut Message<T>) {
        // An empty delta for a version that the peer has does not draw a digest.
        message.version = self.acknowledged();
        message.delta = self.our_included.map(|_| Causal::default());
    }

    /// Makes the link send a message even if it is settled.
    fn prompt(&mut self) {
        self.owed = self.owed.max(Reply::Acknowledgement);
    }

    /// Records a message whose delta, if it is addressed to `local`, has been joined or refused.
    fn note_received<T>(&mut self, local: ReplicaId, message: Message<T>, is_refused: bool) {
        if self.remote != Some(message.from) {
            *self = Self::default();
            self.remote = Some(message.from);
        }
        let is_addressed = message.to == Some(local);
        let is_joined = is_addressed && message.delta.is_some();
        if is_joined {
            self.their_included = self.their_included.max(Some(message.version));
        }
        if is_addressed && message.acknowledged > self.our_included {
            self.our_included = message.acknowledged;
            self.their_digest = None;
        }
        if is_joined || is_refused {
            self.digest_requests = 0;
            self.until_repeat = 0;
        }
        if message.digest.is_some() {
            self.their_digest = message.digest;
        }
        // A reply to a refused delta would only draw the same delta again.
        if is_refused && is_addressed {
            return;
        }
        if !is_joined {
            self.owed = Reply::Digest;
            if self.until_repeat == 0 {
                self.digest_requests = self.digest_requests.saturating_add(1);
                self.until_repeat = 1 + scattered(self.digest_requests);
            }
        } else if message.wants_reply {
            self.prompt();
        }
    }

    fn delta<T: DotStore + Serialize>(&self, state: &Causal<T>, log: &Log<T>) -> Option<Causal<T>> {
        let remote = self.remote?;
        let logged = self.our_included.and_then(|base| log.since(base, remote));
        logged
            .map(Cow::into_owned)
            .or_else(|| Some(state.delta_since(self.their_digest.as_ref()?)))
    }
}

/// Returns the invitation that replaces the next packet of `link`, if one is due.
pub(super) fn invitation<T: DotStore + Serialize>(
    link: &CompactLink,
    local: &CausalReplica<T>,
    log: &Log<T>,
) -> Option<Message<T>> {
    let is_due = link.unanswered % INVITATION_PERIOD == INVITATION_PERIOD - 1;
    if !is_due || link.is_quiet(log.version()) {
        return None;
    }
    CompatibleLink::default().message(local, log)
}

/// Marks an encoded message as that of a compact handle, by padding the varint of its version with
/// a zero byte. Postcard never writes such padding, and reads the same number.
fn mark(mut bytes: Vec<u8>) -> Result<Vec<u8>, DocumentError> {
    let end = end_of_version(&bytes)?;
    bytes[end - 1] |= 0x80;
    bytes.insert(end, 0);
    bytes.truncate(bytes.len() - CHECKSUM);
    bytes.extend(checksum(&bytes));
    check_size(&bytes)?;
    Ok(bytes)
}

fn is_marked(bytes: &[u8]) -> bool {
    end_of_version(bytes).is_ok_and(|end| matches!(bytes[..end], [.., 0x80..=0xff, 0]))
}

fn end_of_version(bytes: &[u8]) -> Result<usize, DocumentError> {
    let payload = bytes.get(PAYLOAD..).unwrap_or_default();
    let fields = decode_postcard::<(ObjectId, ReplicaId, Option<ReplicaId>, u64)>(
        payload,
        &mut Budget::unlimited(),
    );
    Ok(bytes.len() - fields.map_err(refused)?.1)
}

/// Decodes an intact message as if it had no delta.
fn without_delta<T: Shape>(bytes: &[u8], budget: &mut Budget) -> Result<Message<T>, DocumentError> {
    decode_with(bytes, MAX_DOCUMENT_BYTES, |payload| {
        let (fields, _) = decode_postcard(payload, budget).map_err(refused)?;
        let (document, from, to, version, acknowledged, wants_reply, digest) = fields;
        let message = Message {
            document,
            from,
            to,
            version,
            acknowledged,
            wants_reply,
            digest,
            delta: None,
        };
        // Only the checksum counts as unread.
        Ok((message, CHECKSUM))
    })
}
