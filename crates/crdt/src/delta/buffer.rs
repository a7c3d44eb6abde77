//! Deltas on their way to peers: numbered, joined into intervals, and kept until they are
//! acknowledged.

use alloc::collections::{BTreeMap, VecDeque};

use crate::causal::ReplicaId;
use crate::delta::inbox::Inbox;
use crate::delta::{Gap, Packet, ReceiveError, Received};
use crate::lattice::Difference;
use crate::memory_use::{MemoryUse, tree_bytes};

/// One replica's state for delta replication over a network that loses, duplicates and reorders
/// messages.
///
/// The buffer keeps each delta until all peers have acknowledged it. It also records how many of
/// each peer's deltas this replica has joined.
///
/// A peer may join a delta only if its state already includes all earlier deltas from the same
/// sender. Otherwise the peer could expose a state that the sender never had. The buffer therefore
/// gives each delta a sequence number. A [`Packet`] carries the join of all deltas that the peer
/// has not acknowledged, and the receiver rejects a packet that would leave a gap.
///
/// | incoming packet | outcome |
/// |---|---|
/// | contains the next expected delta | accepted: join the payload |
/// | ends before the next expected delta | duplicate: acknowledge it again |
/// | starts after the next expected delta | rejected with [`Gap`]; the payload is not accessible |
///
/// The buffer avoids redundant traffic in two ways. It never sends a delta back to the peer that it
/// came from. It also forwards only the part of a received payload that changed the local state;
/// otherwise replicas connected in a ring would forward the same update forever. Enes et al. call
/// these two optimisations BP and RR.
///
/// **Order and join.** Joining an accepted packet has the same result as joining the full state
/// that the sender had when it created the packet.
///
/// **Invariants.** Sequence numbers are consecutive and start at 1. A non-empty initial state
/// counts as delta 1, but is not stored in the buffer. If a sender starts with such a state, a new
/// receiver therefore lacks delta 1, and rejects the sender's packets until the full state arrives.
/// A full state is sent as a packet that starts at 1.
///
/// **Restarts.** A buffer is valid for one run of one replica, so it is neither serialisable nor
/// `Clone`. After a restart, a sender must use a new [`ReplicaId`] and a new buffer. So must a
/// receiver that has lost its state. Otherwise peers can take new deltas for duplicates, and lose
/// them without an error. `Document` in the [`document`](crate::document) module handles restarts
/// itself.
///
/// **Purging.** A packet does not reveal which events its sender had seen. If replicas
/// [purge](crate::CausalReplica::purge) tombstones, a peer must therefore send its
/// [`Digest`](crate::causal::Digest) after each start, before its first packet. Accept its packets
/// only if the digest passes [`CausalReplica::check_peer`](crate::CausalReplica::check_peer). A
/// peer that fails the check must discard its state and copy the state of a writer that is
/// registered in [`Stability`](crate::causal::Stability).
///
/// **Cost.** The buffer stores at most `limit` deltas, three integers per peer that it sends to,
/// and one integer per peer that it receives from. Creating a packet costs the join of its deltas.
/// When the buffer exceeds the limit, it drops the oldest deltas, and peers that still need them
/// receive the full state instead.
///
/// ```
/// use crdt::delta::DeltaBuffer;
/// use crdt::{Causal, CausalReplica, MvCell, ObjectId, ReplicaId};
///
/// let id_a = ReplicaId(1);
/// let id_b = ReplicaId(2);
/// let mut a = CausalReplica::<MvCell<&str>>::new(ObjectId(1), id_a);
/// let mut b = CausalReplica::<MvCell<&str>>::new(ObjectId(1), id_b);
/// let mut from_a = DeltaBuffer::new(a.state(), 100);
/// let mut from_b = DeltaBuffer::new(b.state(), 100);
///
/// from_a.push(a.change(|title| title.set("draft")));
/// let lost = from_a.packet_for(id_b, a.state());
/// from_a.push(a.change(|title| title.set("final")));
/// let packet = from_a.packet_for(id_b, a.state()).expect("nothing is acknowledged yet");
/// let acknowledged = from_b.receive_news(id_a, packet, |news| b.join_news(news))?;
/// assert_eq!(b.values().collect::<Vec<_>>(), [&"final"], "never beside the draft");
///
/// from_a.acknowledge(id_b, acknowledged)?;
/// assert_eq!(from_a.packet_for(id_b, a.state()), None);
/// assert_eq!(from_b.packet_for(id_a, b.state()), None, "not sent back to where it came from");
/// # drop(lost);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **Not for** states that are too large to send in full. Exchange
/// [`Digest`](crate::causal::Digest)s instead, or use a [`MapReplica`](crate::store::MapReplica),
/// which can send its state in chunks.
///
/// Sources: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 5,
/// algorithm 2; Enes, Almeida, Baquero, Leitão, *Efficient Synchronization of State-based CRDTs*,
/// ICDE 2019 (BP, RR).
#[doc(alias("anti-entropy", "delta replication"))]
#[derive(Debug)]
pub struct DeltaBuffer<L> {
    /// Consecutive deltas, up to `last`.
    deltas: VecDeque<Buffered<L>>,
    last: u64,
    limit: usize,
    peers: BTreeMap<ReplicaId, Peer>,
    inbox: Inbox,
}

#[derive(Debug)]
struct Buffered<L> {
    sequence: u64,
    /// The peer that sent the delta, or `None` for a local change.
    origin: Option<ReplicaId>,
    delta: L,
}

#[derive(Debug, Clone, Copy)]
struct Peer {
    /// The peer has joined all deltas up to this one.
    acknowledged: u64,
    /// The highest sequence number in any packet built for the peer.
    sent: u64,
    /// The last dropped delta that the peer may lack. The peer needs the full state until it has
    /// acknowledged this sequence number.
    dropped: u64,
}

/// The error returned for an acknowledgement from an unknown peer, or for deltas that were never
/// sent.
///
/// The peer is at fault. The buffer is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AcknowledgeError {
    /// The buffer has never sent anything to this peer, or the peer has been removed.
    #[error("replica {peer} sent an acknowledgement, but it is not a registered peer")]
    UnknownPeer {
        /// The peer that sent the acknowledgement.
        peer: ReplicaId,
    },
    /// The peer acknowledged a delta that has not been sent to it. The usual cause is that this
    /// replica restarted with a new buffer under its old replica ID.
    #[error(
        "replica {peer} acknowledged delta {acknowledged}, but the last delta sent to it was \
         {sent}"
    )]
    AheadOfSent {
        /// The peer that sent the acknowledgement.
        peer: ReplicaId,
        /// The sequence number of the last delta sent to the peer.
        sent: u64,
        /// The sequence number that the peer acknowledged.
        acknowledged: u64,
    },
}

impl Peer {
    const fn needs_state(&self) -> bool {
        self.acknowledged < self.dropped
    }
}

impl<L: Difference> DeltaBuffer<L> {
    /// Creates a buffer for a replica whose current state is `state`. The buffer keeps at most
    /// `limit` deltas.
    pub fn new(state: &L, limit: usize) -> Self {
        Self {
            deltas: VecDeque::new(),
            last: u64::from(*state != L::default()),
            limit,
            peers: BTreeMap::new(),
            inbox: Inbox::default(),
        }
    }

    /// Returns the sequence number of the latest delta, or 0 if there has been none.
    pub const fn last(&self) -> u64 {
        self.last
    }

    /// Returns the number of buffered deltas.
    pub fn len(&self) -> usize {
        self.deltas.len()
    }

    /// Returns `true` if no deltas are buffered.
    pub fn is_empty(&self) -> bool {
        self.deltas.is_empty()
    }

    /// Estimates the memory that the buffer uses. Takes time linear in the number of deltas.
    ///
    /// `heap` must return the number of heap bytes owned by a delta. The number of deltas is
    /// reported in [`MemoryUse::log`].
    pub fn memory_use(&self, heap: impl Fn(&L) -> usize) -> MemoryUse {
        let parts = [
            self.deltas.capacity() * size_of::<Buffered<L>>(),
            tree_bytes::<(ReplicaId, Peer)>(self.peers.len()),
            self.inbox.heap_bytes(),
        ];
        let deltas = self.deltas.iter().map(|buffered| heap(&buffered.delta));
        MemoryUse {
            log: self.deltas.len(),
            bytes: parts
                .into_iter()
                .chain(deltas)
                .fold(0, usize::saturating_add),
            ..MemoryUse::default()
        }
    }

    /// Iterates over the peers for which the buffer keeps deltas, in order of replica ID.
    pub fn peers(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.peers.keys().copied()
    }

    /// Queues the delta of a local change for all peers. An empty (bottom) delta is ignored.
    ///
    /// # Panics
    /// If the sequence number would exceed `u64::MAX`.
    pub fn push(&mut self, delta: L) {
        self.add(None, delta);
    }

    /// Queues a delta received from `peer` for all other peers.
    ///
    /// `news` should be the effective delta: the part of the received payload that changed the
    /// local state.
    ///
    /// # Panics
    /// If the sequence number would exceed `u64::MAX`.
    pub fn push_from(&mut self, peer: ReplicaId, news: L) {
        self.add(Some(peer), news);
    }

    /// Registers `peer`, so that the buffer keeps deltas until that peer acknowledges them.
    ///
    /// [`packet_for`](Self::packet_for) also registers the peer. If the buffer was created with an
    /// empty state and the peer is registered before the first delta is queued, the peer can start
    /// from deltas instead of a full state.
    pub fn add_peer(&mut self, peer: ReplicaId) {
        let dropped = self.dropped();
        self.peers.entry(peer).or_insert(Peer {
            acknowledged: 0,
            sent: 0,
            dropped,
        });
    }

    /// Builds a packet with everything that `peer` has not acknowledged, or returns `None` if the
    /// peer is up to date.
    ///
    /// The packet contains the join of the unacknowledged deltas, except those that came from
    /// `peer`. If the peer needs deltas that are no longer buffered, the packet contains the full
    /// state instead.
    ///
    /// `state` must be this replica's current state, including every pushed delta. To retransmit,
    /// call this method again; the caller decides how often. Takes time linear in the number of
    /// buffered deltas.
    pub fn packet_for(&mut self, peer: ReplicaId, state: &L) -> Option<Packet<L>> {
        self.add_peer(peer);
        let known = self.peers.get_mut(&peer)?;
        let (first, payload) = if known.needs_state() {
            (1, state.clone())
        } else {
            let mut payload = L::default();
            for buffered in &self.deltas {
                if buffered.is_needed_by(peer, known) {
                    payload.join(&buffered.delta);
                }
            }
            // A non-empty payload has an unacknowledged delta, so its start is at most `last`.
            (known.acknowledged.saturating_add(1), payload)
        };
        if payload == L::default() {
            return None;
        }
        known.sent = self.last;
        Some(Packet::new(first, self.last, payload))
    }

    /// Records that `peer` has joined all deltas up to `sequence`, and drops the deltas that no
    /// peer still needs.
    ///
    /// An acknowledgement that is older than a previous one has no effect.
    ///
    /// # Errors
    /// [`AcknowledgeError`] if the peer is unknown or `sequence` has not been sent to it. The
    /// buffer is unchanged.
    pub fn acknowledge(&mut self, peer: ReplicaId, sequence: u64) -> Result<(), AcknowledgeError> {
        let known = Self::sent_to(&mut self.peers, peer, sequence)?;
        known.acknowledged = known.acknowledged.max(sequence);
        self.drop_acknowledged();
        Ok(())
    }

    /// Records that `peer` rejected a packet with `gap`, so that the next packet includes the
    /// missing deltas.
    ///
    /// # Errors
    /// [`AcknowledgeError`] if the peer is unknown or claims to have joined deltas that were not
    /// sent to it. The buffer is unchanged.
    pub fn refused(&mut self, peer: ReplicaId, gap: Gap) -> Result<(), AcknowledgeError> {
        let joined = gap.expected.saturating_sub(1);
        let dropped = self.dropped();
        let known = Self::sent_to(&mut self.peers, peer, joined)?;
        if joined < known.acknowledged {
            known.acknowledged = joined;
            known.dropped = dropped;
        }
        Ok(())
    }

    /// Removes a peer that has left.
    ///
    /// The buffer stops keeping deltas for the peer and forgets which deltas it has received from
    /// the peer. The peer must also call this method for this replica, so that both sides start
    /// again by sending their full state if they reconnect.
    pub fn forget_peer(&mut self, peer: ReplicaId) {
        self.peers.remove(&peer);
        self.inbox.forget(peer);
        self.drop_acknowledged();
    }

    /// Checks whether a packet from `peer` is a duplicate, can be joined, or would leave a gap.
    ///
    /// If the packet is accepted, join its payload and then call
    /// [`Accepted::joined`](crate::delta::Accepted::joined) to get the sequence number to
    /// acknowledge.
    ///
    /// This method compares only sequence numbers. If the sender restarted under its old replica
    /// ID, its numbers start at 1 again, so this method reports its new deltas as duplicates and
    /// they are lost. Prefer [`receive_news`](Self::receive_news).
    ///
    /// # Errors
    /// [`Gap`] if this replica has not joined all deltas that precede the packet. The buffer is
    /// unchanged. Send the error to the peer, which passes it to [`refused`](Self::refused) and
    /// then resends the missing deltas.
    pub fn receive(&mut self, peer: ReplicaId, packet: Packet<L>) -> Result<Received<'_, L>, Gap> {
        self.inbox.receive(peer, packet)
    }

    /// Receives a packet, joins its payload, and queues the effective delta for the other peers.
    ///
    /// `join_news` must join the payload into the local state and return the effective delta: the
    /// part that changed the state. This method returns the sequence number to acknowledge, even if
    /// the packet is a duplicate.
    ///
    /// A packet that starts at delta 1 is joined even if its numbers mark it as a duplicate. Such a
    /// packet leaves no gap, and it has new data if the sender restarted under its old replica ID.
    ///
    /// # Errors
    /// [`ReceiveError::Gap`] as described for [`receive`](Self::receive), or [`ReceiveError::Join`]
    /// if `join_news` fails. The buffer is unchanged, so the packet can be delivered again.
    pub fn receive_news<E>(
        &mut self,
        peer: ReplicaId,
        packet: Packet<L>,
        join_news: impl FnOnce(&L) -> Result<L, E>,
    ) -> Result<u64, ReceiveError<E>> {
        if packet.first() == 1 && self.inbox.is_duplicate(peer, &packet) {
            // A true duplicate changes nothing, and is acknowledged even if the join fails.
            if let Ok(news) = join_news(&packet.into_payload()) {
                self.push_from(peer, news);
            }
            return Ok(self.inbox.joined(peer));
        }
        let accepted = match self.receive(peer, packet)? {
            Received::Duplicate { acknowledge } => return Ok(acknowledge),
            Received::News(accepted) => accepted,
        };
        let news = join_news(accepted.payload()).map_err(ReceiveError::Join)?;
        let acknowledge = accepted.joined();
        self.push_from(peer, news);
        Ok(acknowledge)
    }

    fn add(&mut self, origin: Option<ReplicaId>, delta: L) {
        if delta == L::default() {
            return;
        }
        let sequence = self.last.checked_add(1);
        self.last = sequence.expect("the delta sequence number overflowed u64");
        self.deltas.push_back(Buffered {
            sequence: self.last,
            origin,
            delta,
        });
        while self.deltas.len() > self.limit {
            self.drop_oldest();
        }
        self.drop_acknowledged();
    }

    /// Returns the highest assigned sequence number whose delta is not in the buffer, or 0.
    fn dropped(&self) -> u64 {
        self.deltas
            .front()
            .map_or(self.last, |oldest| oldest.sequence - 1)
    }

    fn drop_oldest(&mut self) {
        let Some(oldest) = self.deltas.pop_front() else {
            return;
        };
        for (id, peer) in &mut self.peers {
            if oldest.is_needed_by(*id, peer) {
                peer.dropped = oldest.sequence;
            }
        }
    }

    /// Drops the oldest deltas while no peer needs them. Without peers all are kept, up to the
    /// limit.
    fn drop_acknowledged(&mut self) {
        if self.peers.is_empty() {
            return;
        }
        while let Some(oldest) = self.deltas.front() {
            let mut peers = self.peers.iter();
            if peers.any(|(id, peer)| oldest.is_needed_by(*id, peer)) {
                break;
            }
            self.deltas.pop_front();
        }
    }

    /// Returns the record of `peer` after checking that delta `sequence` has been sent to it.
    fn sent_to(
        peers: &mut BTreeMap<ReplicaId, Peer>,
        peer: ReplicaId,
        sequence: u64,
    ) -> Result<&mut Peer, AcknowledgeError> {
        let known = peers.get_mut(&peer);
        let known = known.ok_or(AcknowledgeError::UnknownPeer { peer })?;
        if sequence > known.sent {
            return Err(AcknowledgeError::AheadOfSent {
                peer,
                sent: known.sent,
                acknowledged: sequence,
            });
        }
        Ok(known)
    }
}

impl<L> Buffered<L> {
    fn is_needed_by(&self, id: ReplicaId, peer: &Peer) -> bool {
        peer.acknowledged < self.sequence && self.origin != Some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::VersionVector;

    const PEERS: [ReplicaId; 2] = [ReplicaId(7), ReplicaId(8)];

    /// A state in which each of these has counted once.
    fn counted(by: impl IntoIterator<Item = u64>) -> VersionVector {
        by.into_iter().map(|id| (ReplicaId(id), 1)).collect()
    }

    fn empty() -> DeltaBuffer<VersionVector> {
        DeltaBuffer::new(&VersionVector::default(), 10)
    }

    #[test]
    fn a_buffer_tells_what_it_keeps_and_for_whom() {
        let mut buffer = empty();
        assert_eq!((buffer.last(), buffer.is_empty()), (0, true));
        (1..=2).for_each(|id| buffer.push(counted([id])));
        assert_eq!((buffer.last(), buffer.len()), (2, 2));
        assert!(!buffer.is_empty());
        PEERS.iter().rev().for_each(|peer| buffer.add_peer(*peer));
        assert_eq!(buffer.peers().collect::<Vec<_>>(), PEERS);
    }

    #[test]
    fn peer_that_refuses_a_packet_gets_the_buffered_deltas_or_the_state() {
        let mut buffer = empty();
        let state = counted(1..=4);
        let [fast, slow] = PEERS;
        PEERS.iter().for_each(|peer| buffer.add_peer(*peer));
        (1..=4).for_each(|id| buffer.push(counted([id])));
        for (peer, joined) in [(fast, 4), (slow, 2)] {
            assert!(buffer.packet_for(peer, &state).is_some());
            assert_eq!(buffer.acknowledge(peer, joined), Ok(()));
        }
        assert_eq!(buffer.len(), 2, "kept for the slow one");
        for (expected, first, payload) in [(3, 3, counted(3..=4)), (2, 1, state.clone())] {
            let gap = Gap { expected, first: 5 };
            assert_eq!(buffer.refused(fast, gap), Ok(()));
            let packet = buffer.packet_for(fast, &state).expect("some are missing");
            assert_eq!((packet.first(), packet.last()), (first, 4));
            assert_eq!(packet.into_payload(), payload);
        }
    }

    #[test]
    fn a_refusal_that_tells_nothing_new_asks_for_no_full_state() {
        let mut buffer = empty();
        let [peer, _] = PEERS;
        buffer.add_peer(peer);
        buffer.push_from(peer, counted([1]));
        assert!(
            buffer.is_empty(),
            "nobody needs what came from the only peer"
        );
        buffer.push(counted([2]));
        for _ in 0..2 {
            let packet = buffer.packet_for(peer, &counted(1..=2)).expect("a delta");
            assert_eq!(packet.into_payload(), counted([2]));
            let expected = 1;
            let first = 2;
            assert_eq!(buffer.refused(peer, Gap { expected, first }), Ok(()));
        }
    }

    #[test]
    fn a_sender_that_was_forgotten_starts_anew() {
        let mut buffer = empty();
        let [peer, _] = PEERS;
        let packet = Packet::new(1, 1, counted([1]));
        for forgets in [true, false] {
            match buffer.receive(peer, packet.clone()) {
                Ok(Received::News(accepted)) => assert_eq!(accepted.joined(), 1),
                other => panic!("{other:?}"),
            }
            if forgets {
                buffer.forget_peer(peer);
            }
        }
        let again = buffer.receive(peer, packet);
        assert!(matches!(again, Ok(Received::Duplicate { acknowledge: 1 })));
    }
}
