//! The sync protocol of the compatible format: one handle's side of the exchange with one peer.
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

use alloc::borrow::Cow;
use alloc::vec::Vec;
use serde::Serialize;

use crate::causal::{Causal, CausalReplica, Digest, DotStore, ObjectId, ReplicaId};
use crate::codec::Shape;
use crate::codec::budget::Budget;
use crate::codec::compact::decode_postcard;
use crate::codec::envelope::{CHECKSUM, PAYLOAD, checksum, decode_with};
use crate::document::DocumentError;
use crate::document::error::refused;
use crate::document::format::{MAX_DOCUMENT_BYTES, Message, check_size};
use crate::document::log::Log;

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
}

/// The reply that the peer waits for. If it is lost, the peer asks again.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reply {
    #[default]
    None,
    Acknowledgement,
    Digest,
}

impl CompatibleLink {
    /// Returns the local version up to which the peer needs no deltas.
    pub(super) fn acknowledged(&self) -> u64 {
        self.our_included.unwrap_or(0)
    }

    /// Builds the next message, or returns `None` if the link is settled and no reply is owed.
    pub(super) fn message<T: DotStore + Serialize>(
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
            digest: (self.owed == Reply::Digest).then(|| local.state().digest()),
            delta: self.delta(local.state(), log),
        })
    }

    /// Takes the changes out of `message`. The rest lets the peer deliver its own changes.
    pub(super) fn withhold<T: DotStore>(&self, message: &mut Message<T>) {
        // An empty delta for a version that the peer has does not draw a digest.
        message.version = self.acknowledged();
        message.delta = self.our_included.map(|_| Causal::default());
    }

    /// Records that the result of [`message`](Self::message) was handed to the caller.
    pub(super) const fn note_sent(&mut self) {
        self.owed = Reply::None;
    }

    /// Makes the link send a message even if it is settled.
    pub(super) fn prompt(&mut self) {
        self.owed = self.owed.max(Reply::Acknowledgement);
    }

    /// Records a message whose delta, if it is addressed to `local`, has been joined or refused.
    pub(super) fn note_received<T>(
        &mut self,
        local: ReplicaId,
        message: Message<T>,
        is_refused: bool,
    ) {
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
        if message.digest.is_some() {
            self.their_digest = message.digest;
        }
        // A reply to a refused delta would only draw the same delta again.
        if is_refused && is_addressed {
            return;
        }
        if !is_joined {
            self.owed = Reply::Digest;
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

/// Marks an encoded message as that of a compact handle, by padding the varint of its version with
/// a zero byte. Postcard never writes such padding, and reads the same number.
pub(super) fn mark(mut bytes: Vec<u8>) -> Result<Vec<u8>, DocumentError> {
    let end = end_of_version(&bytes)?;
    bytes[end - 1] |= 0x80;
    bytes.insert(end, 0);
    bytes.truncate(bytes.len() - CHECKSUM);
    bytes.extend(checksum(&bytes));
    check_size(&bytes)?;
    Ok(bytes)
}

pub(super) fn is_marked(bytes: &[u8]) -> bool {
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
pub(super) fn without_delta<T: Shape>(
    bytes: &[u8],
    budget: &mut Budget,
) -> Result<Message<T>, DocumentError> {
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
