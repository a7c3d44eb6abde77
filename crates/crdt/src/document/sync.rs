//! The exchange of messages between a document and its peers.

mod compatible;

use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format::{Message, decode};
use super::{Crdt, Document, DocumentError, Path};
use crate::Shape;
pub(super) use compatible::Link;

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Returns the next message for `peer`, or `None` if the peer has confirmed that both copies
    /// agree.
    ///
    /// `peer` is your own name for the other device, such as its address. Use one name per device,
    /// and deliver the message to that device only. The channel may lose, duplicate, delay and
    /// reorder messages, and either device may restart.
    ///
    /// **Call this on a timer on both devices,** and also after a change for lower latency. Each
    /// call retransmits whatever is unconfirmed, so do not call it in a loop until it returns
    /// `None`, unless the loop also delivers the replies. Skip a tick while the previous message is
    /// still being written to the channel. Calling it after each [`receive`](Self::receive) is
    /// safe, but multiplies the traffic while edits continue.
    ///
    /// A message has up to about 60 bytes of overhead, plus the changes that the peer has not
    /// acknowledged. The devices exchange [`Digest`](crate::Digest)s first after a restart, or if
    /// the peer is far behind. That takes time linear in the size of the document, but sends no
    /// value that the peer's digest covers.
    ///
    /// # Errors
    /// The errors of [`save`](Self::save).
    pub fn sync_message(&mut self, peer: &str) -> Result<Option<Vec<u8>>, DocumentError> {
        let format = self.format();
        let link = self.links.entry(peer.into()).or_default();
        let message = link.message(&self.replica, &self.log);
        let encode = |message| format.encode::<Message<T>>(message);
        let bytes = message.as_ref().map(encode).transpose()?;
        link.note_sent();
        Ok(bytes)
    }

    /// Applies a message from `peer`, and returns the paths of the changed values in ascending
    /// order.
    ///
    /// A path names a value that was written or removed, such as `/cards/a/title`. Removing a
    /// container reports the values that were in it. A value can be reported and still read the
    /// same, for example if the new write lost a conflict. A duplicate reports nothing.
    ///
    /// The peer is told that its changes have arrived, not that they are saved. If this device
    /// restarts without saving, the peer sends them again.
    ///
    /// # Errors
    /// - [`DocumentError::Envelope`] or [`DocumentError::Invalid`] if `message` is not an intact
    ///   sync message for type `T`.
    /// - [`DocumentError::UnknownField`] or [`DocumentError::Incompatible`] if another version of
    ///   `T` wrote data that this version cannot hold.
    /// - [`DocumentError::WrongDocument`] if `message` belongs to another document.
    /// - [`DocumentError::ReplicaIdReused`] if `message` refers to changes under this handle's ID
    ///   that this handle did not make.
    ///
    /// A refused message counts as lost, and sync can continue.
    pub fn receive(&mut self, peer: &str, message: &[u8]) -> Result<Vec<Path>, DocumentError> {
        let message: Message<T> = decode(message)?;
        self.check_document(message.document)?;
        let replica = self.replica.id();
        if message.from == replica {
            return Ok(Vec::new());
        }
        let is_addressed = message.to == Some(replica);
        if is_addressed && message.acknowledged > Some(self.log.version()) {
            return Err(DocumentError::ReplicaIdReused { replica });
        }
        let paths = match &message.delta {
            Some(delta) if is_addressed => self.join(Some(message.from), delta)?,
            _ => Vec::new(),
        };
        let link = self.links.entry(peer.into()).or_default();
        link.note_received(replica, message);
        self.drop_acknowledged();
        Ok(paths)
    }

    /// Frees the memory that is kept for `peer`.
    ///
    /// The peer need not be told. If it syncs again, the devices compare digests.
    pub fn forget_peer(&mut self, peer: &str) {
        self.links.remove(peer);
        self.drop_acknowledged();
    }

    fn drop_acknowledged(&mut self) {
        let slowest = self.links.values().map(Link::acknowledged).min();
        if !self.log.is_followed() {
            self.log.drop_through(slowest.unwrap_or(u64::MAX));
        }
    }
}
