//! The exchange of messages between a document and its peers.
//!
//! [`compact`] is the protocol, and [`packet`] has its messages.

mod compact;
mod packet;

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Crdt, Document, DocumentError, Path, Paths};
use crate::causal::Causal;
use crate::codec::Shape;
use compact::{CompactLink, Outcome};
use packet::{Content, Packet, Route};

/// The links of one handle, by the name of the peer.
#[derive(Debug, Default)]
pub(super) struct Links {
    peers: BTreeMap<String, CompactLink>,
    /// The last probe. It outlives the links, so that a late echo never matches a new probe.
    probes: u64,
}

impl Links {
    pub(super) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Returns the link to `peer`, which is created if necessary, and the last probe.
    fn open(&mut self, peer: &str) -> (&mut CompactLink, &mut u64) {
        if !self.peers.contains_key(peer) {
            self.peers
                .insert(peer.into(), CompactLink::new(self.probes));
        }
        let link = self.peers.get_mut(peer).expect("the link exists");
        (link, &mut self.probes)
    }
}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Returns the next message for `peer`, or `None` if the peer has confirmed that both copies
    /// agree.
    ///
    /// `peer` is your own name for the other device, such as its address. Use one name per device,
    /// and deliver the message to that device only. The channel may lose, duplicate, delay and
    /// reorder messages, and either device may restart.
    ///
    /// **Call this on a timer on both devices,** and also after a change for lower latency. Each
    /// call returns a message while anything is unconfirmed, so do not call it in a loop until it
    /// returns `None`, unless the loop also delivers the replies. Skip a tick while the previous
    /// message is still being written to the channel. Calling this method after each
    /// [`receive`](Self::receive) is safe, but multiplies the traffic while edits continue.
    ///
    /// If `receive` is returning errors for the peer's changes, this method can return `None`
    /// although the copies differ.
    ///
    /// A message has about 12 bytes of overhead, or 70 while connecting. A change is sent again
    /// only when a reply shows its loss. Equal copies reconnect by comparing hashes, and the bytes
    /// of other reconnections follow the size of the difference.
    ///
    /// After a restart, or if the peer is far behind, copies that differ exchange
    /// [`Digest`](crate::causal::Digest)s, which summarise the writes that each copy has seen. The exchange
    /// takes time linear in the size of the document, but sends only the values that the peer's
    /// digest lacks. A large change that is lost or refused is sent again only after 4 more calls
    /// of this method, or after up to 320 calls if it keeps failing. Later changes wait with it,
    /// however small they are.
    ///
    /// # Refused changes
    ///
    /// If a peer refuses a change, this handle stops sending changes to that peer, but still
    /// receives the peer's changes. `sync_message` then returns
    /// [`DocumentError::RefusedByPeer`] in place of `None`. Keep calling: the handle sends its
    /// changes again after any change that did not come from that peer, such as a local edit, and
    /// when either device restarts or calls [`forget_peer`](Self::forget_peer).
    ///
    /// # Over HTTP
    ///
    /// A server needs to keep only the saved document between requests. The server must handle the
    /// requests for one file one at a time, and must reply even if `receive` fails. An edit usually
    /// takes one request, which includes a digest. To poll for changes, a client with nothing to
    /// send calls [`forget_peer`](Self::forget_peer), so that `sync_message` returns a request
    /// instead of `None`.
    ///
    /// ```
    /// use crdt::{Document, Text};
    ///
    /// let mut client = Document::<Text>::new()?;
    /// let mut file = client.save()?;
    /// client.change(|text| text.push_str("Hello"));
    /// while let Some(request) = client.sync_message("server")? {
    ///     let mut server = Document::<Text>::open(&file)?;
    ///     let status = server.receive("client", &request);
    ///     file = server.save()?;
    ///     if let Some(response) = server.sync_message("client")? {
    ///         client.receive("server", &response)?;
    ///     }
    ///     status?;
    /// }
    /// assert_eq!(file, client.save()?);
    /// # Ok::<(), crdt::document::DocumentError>(())
    /// ```
    ///
    /// # Errors
    /// The errors of [`save`](Self::save), and [`DocumentError::RefusedByPeer`].
    pub fn sync_message(&mut self, peer: &str) -> Result<Option<Vec<u8>>, DocumentError> {
        let (link, probes) = self.links.open(peer);
        link.send(&self.replica, &self.log, probes)
    }

    /// Applies a message from `peer`, and returns the paths of the changed values in ascending
    /// order.
    ///
    /// A path names a value that was written or removed, such as `/cards/a/title`. Removing a
    /// container reports the values that were in it. A value can be reported and still read the
    /// same, for example if the new write lost a conflict. A duplicate message reports no paths.
    ///
    /// The peer is told that its changes have arrived, not that they are saved. If this device
    /// restarts without saving, the peer sends them again.
    ///
    /// # Errors
    /// - [`DocumentError::Envelope`] or [`DocumentError::Invalid`] if `message` is not an intact
    ///   sync message for type `T`.
    /// - [`DocumentError::UnknownField`] or [`DocumentError::Incompatible`] if another version of
    ///   `T` wrote data that this version cannot hold.
    /// - [`DocumentError::NeedsCompactFormat`] if the peer speaks only the compatible format.
    /// - [`DocumentError::OverMemoryLimit`] if `message` exceeds the handle's memory limit. If the
    ///   peer's digest alone exceeds it, sync stops in both directions.
    /// - [`DocumentError::WrongDocument`] if `message` belongs to another document.
    /// - [`DocumentError::ReplicaIdReused`] if `message` refers to changes under this handle's ID
    ///   that this handle did not make.
    ///
    /// A refused message changes no data, and sync can continue. If the peer has a newer version of
    /// `T` and this device refuses its changes, this device's own changes still reach the peer.
    ///
    /// After two handles have completed their handshake, their messages omit the document ID. If
    /// such a message reaches a third handle, that handle ignores it and starts a new handshake.
    /// If the third handle holds a different document, the original sender's `receive` then returns
    /// [`DocumentError::WrongDocument`].
    pub fn receive(&mut self, peer: &str, message: &[u8]) -> Result<Vec<Path>, DocumentError> {
        let mut paths = Paths::in_whole_state();
        self.receive_one(peer, message, Some(&mut paths))?;
        Ok(paths.into_vec())
    }

    /// Applies messages from `peer` in order, like [`receive`](Self::receive), without finding the
    /// changed paths.
    ///
    /// This is faster, even for one message. Use it unless you need the paths; patches do not
    /// depend on them.
    ///
    /// # Errors
    /// The error of the first refused message. The later messages are still applied.
    #[doc(alias = "batch")]
    pub fn receive_all(
        &mut self,
        peer: &str,
        messages: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), DocumentError> {
        let mut result = Ok(());
        for message in messages {
            let received = self.receive_one(peer, message.as_ref(), None);
            result = result.and(received);
        }
        result
    }

    /// Frees the memory that is kept for `peer`.
    ///
    /// The peer need not be told. If it syncs again, the devices compare their copies.
    pub fn forget_peer(&mut self, peer: &str) {
        self.links.peers.remove(peer);
        self.drop_acknowledged();
    }

    fn receive_one(
        &mut self,
        peer: &str,
        bytes: &[u8],
        paths: Option<&mut Paths>,
    ) -> Result<(), DocumentError> {
        let document = self.id();
        let replica = self.replica.id();
        let to = Some(replica);
        let before = self.log.version();
        let remote = self.links.peers.get(peer).map(|link| &link.remote);
        let chain = remote.and_then(|remote| remote.their_chain.as_ref());
        let received = remote.and_then(|remote| remote.their_included);
        let remote = remote.and_then(|remote| remote.id);
        let route = remote.map(|from| Route { document, from, to });
        let decoded = Packet::decode::<T>(bytes, route, chain, self.budget())?;
        let Some((packet, mut body)) = decoded else {
            let (link, _) = self.links.open(peer);
            link.remote.owed.hello = true;
            return Ok(());
        };
        self.check_document(packet.route.document)?;
        if packet.route.from == replica {
            return Ok(());
        }
        let header = &packet.header;
        let from = Some(packet.route.from);
        let is_addressed = packet.route.to == to;
        let probes = self.links.probes;
        if is_addressed && (header.acknowledged > Some(before) || header.echo > probes) {
            return Err(DocumentError::ReplicaIdReused { replica });
        }
        let known = self.replica.state().context();
        let digest = match &header.content {
            Content::CatchUp(digest) => Some(Cow::Borrowed(&**digest)),
            Content::Sketch(sketch) => {
                let own = self.replica.state().digest();
                let difference = sketch.difference(&own);
                difference.and_then(|it| it.apply(&own)).map(Cow::Owned)
            }
            _ => None,
        };
        let digest = digest.as_deref();
        let delta = match &header.content {
            Content::Pending => body.finish().map(|()| None),
            Content::Included => body.finish().map(|()| is_addressed.then(Causal::default)),
            Content::Delta { after } => {
                let fits = is_addressed && *after <= received.filter(|_| remote == from);
                body.finish().map(|delta| fits.then_some(delta))
            }
            Content::CatchUp(_) | Content::Sketch(_) => {
                body.finish().map(|events| digest?.complete(events, known))
            }
        };
        // A digest adds removals that neither the message nor the decoder has counted.
        let estimate = body.budget.spent.saturating_add(bytes.len());
        let estimate = digest.is_none().then_some(estimate);
        let joined = match delta {
            Ok(Some(delta)) => self
                .join_message(packet.route.from, delta, estimate, paths)
                .map(|()| Outcome::Joined { before }),
            Ok(None) => Ok(Outcome::Skipped),
            Err(error) => Err(error),
        };
        let outcome = joined.as_ref().copied().unwrap_or_else(Outcome::Refused);
        let (link, _) = self.links.open(peer);
        let version = self.log.version();
        link.note_received(&packet, digest, outcome, &self.replica, version, probes);
        let is_latest = joined.is_ok() && Some(header.version) >= received;
        if is_latest && let Some(chain) = packet.chain(bytes, body.tables) {
            link.remote.their_chain = Some(chain);
        }
        self.drop_acknowledged();
        joined.map(drop)
    }

    fn drop_acknowledged(&mut self) {
        let acknowledged = |link: &CompactLink| link.remote.our_included.unwrap_or(0);
        let slowest = self.links.peers.values().map(acknowledged).min();
        if !self.log.is_followed() {
            self.log.drop_through(slowest.unwrap_or(u64::MAX));
        }
    }
}
