//! Deciding whether a request may start, and which links and window it then counts against.

use smallvec::SmallVec;

use super::{Charge, Flow, Size, Ticket};
use crate::api::{Level, NodeId};

/// A request does not wait for a replica that is this many times slower than its quorum.
const SLOWER: u64 = 4;

pub(crate) type Peers = SmallVec<[NodeId; 8]>;

/// What a request needs from other nodes if this node coordinates it.
#[derive(Debug, Default)]
pub(crate) struct Needs {
    /// The reachable other replicas, and the number that must reply.
    pub(crate) peers: Peers,
    pub(crate) replies: usize,
    /// The size of the value that the replicas send back, or that a write-back carries.
    pub(crate) fetched_bytes: usize,
    /// The node that has forwarded a read, and the size of the reply that it gets.
    pub(crate) reply: Option<(NodeId, usize)>,
}

/// The room that a request takes when it starts.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// The peers that get its messages, and the bytes that each gets.
    links: SmallVec<[(NodeId, usize); 8]>,
    /// The request's share of a window, if this node coordinates it and waits for other replicas.
    charge: Option<Charge>,
}

impl Flow {
    /// Returns the room for a request that this node coordinates, or `None` if it has to wait.
    pub(crate) fn coordinate(
        &mut self,
        ticket: &Ticket,
        needs: Needs,
        now_ms: u64,
    ) -> Option<Demand> {
        let mut demand = Demand::default();
        if let Some((reader, bytes)) = needs.reply {
            self.links
                .has_room(reader, Size::of(bytes), now_ms)
                .then_some(())?;
            demand.links.push((reader, bytes));
        }
        let mut peers = needs.peers;
        let is_sloppy = ticket.level == Level::Sloppy;
        // Without enough peers, the request fails at once.
        if needs.replies == 0 || (peers.len() < needs.replies && !is_sloppy) {
            return Some(demand);
        }
        // Stand-ins replace the replicas that lag.
        peers.retain(|peer| !(is_sloppy && self.links.is_lagging(*peer, now_ms)));
        let charge = Charge::new(self.own, ticket.level, ticket.bytes + needs.fetched_bytes);
        if self.must_yield(&peers, ticket.level, charge.size) {
            return None;
        }
        let span_ms = self.links.span_ms(&peers);
        if !self.windows.has_room(charge, ticket, span_ms, now_ms)
            || !self.has_room_at(&peers, needs.replies, ticket, now_ms)
        {
            self.keep_turn(&peers, ticket.level, charge.size, now_ms);
            return None;
        }
        demand
            .links
            .extend(peers.iter().map(|it| (*it, ticket.bytes)));
        demand.charge = Some(charge);
        Some(demand)
    }

    /// Returns the room for a request that goes to one `replica` of `owners`, or `None` if it has to wait.
    pub(crate) fn forward(
        &mut self,
        ticket: &Ticket,
        (replica, owners): (NodeId, &[NodeId]),
        now_ms: u64,
    ) -> Option<Demand> {
        // A write cannot move on from a replica that turns out to hang, so it first waits for a
        // recent acknowledgement.
        if let Some(link) = self.links.get(replica).filter(|_| ticket.is_write)
            && let Some(age_ms) = link.age_ms(now_ms)
        {
            let rule = link.rule;
            if age_ms > rule.span_ms && !link.awaits_acknowledgement() {
                self.links.probe(replica, now_ms);
            }
            if age_ms > rule.fresh_ms() && !ticket.is_urgent(now_ms) {
                return None;
            }
        }
        let charge = Charge::new(replica, ticket.level, ticket.bytes);
        // The replica passes a write on to the others, over the links that they share with this node.
        let involved = if ticket.is_write { owners } else { &[replica] };
        if self.must_yield(involved, ticket.level, charge.size) {
            return None;
        }
        let span_ms = self.links.span_ms(&[replica]);
        let has_room = self.windows.has_room(charge, ticket, span_ms, now_ms)
            && self.links.has_room(replica, charge.size, now_ms);
        if !has_room && ticket.is_urgent(now_ms) {
            self.keep_turn(involved, ticket.level, charge.size, now_ms);
        }
        has_room.then(|| Demand {
            links: [(replica, ticket.bytes)].into_iter().collect(),
            charge: None,
        })
    }

    /// Keeps the links' room for a request until its messages are among the outputs. Returns its place
    /// in a window.
    pub(crate) fn reserve(&mut self, demand: &Demand) -> Option<Charge> {
        for &(peer, bytes) in &demand.links {
            self.links.touch(peer).lane(Size::of(bytes)).reserved += bytes;
        }
        demand.charge
    }

    /// Drops the reservations of all waiting requests, which then make new ones.
    pub(crate) fn forget_turns(&mut self) {
        self.turns.clear();
    }

    /// Reserves the next free room at `peers` for a waiting request, unless one of them has
    /// stalled.
    ///
    /// Later requests would otherwise take each link's room as soon as it opens, and one that needs
    /// two full links would never find room at both.
    fn keep_turn(&mut self, peers: &[NodeId], level: Level, size: Size, now_ms: u64) {
        let mut links = peers.iter().filter_map(|peer| self.links.get(*peer));
        if !links.any(|link| link.is_stalled(now_ms)) {
            self.turns.extend(peers.iter().map(|it| (*it, level, size)));
        }
    }

    fn must_yield(&self, peers: &[NodeId], level: Level, size: Size) -> bool {
        peers
            .iter()
            .any(|it| self.turns.contains(&(*it, level, size)))
    }

    /// Returns whether a request may start that goes to all `peers`, and waits for `replies` of them.
    ///
    /// If room at a quorum were enough, equal replicas would fall far behind under overload. If all
    /// needed room, one slow replica would stop the cluster. So the request waits for every replica
    /// that is not much slower than the quorum, until it is urgent.
    fn has_room_at(
        &mut self,
        peers: &[NodeId],
        replies: usize,
        ticket: &Ticket,
        now_ms: u64,
    ) -> bool {
        let size = Size::of(ticket.bytes);
        if peers
            .iter()
            .all(|it| self.links.has_room(*it, size, now_ms))
        {
            return true;
        }
        let mut open = SmallVec::<[u64; 8]>::new();
        let mut fastest_full_ms = u64::MAX;
        for &peer in peers {
            let delay_ms = self
                .links
                .get(peer)
                .map_or(0, |it| it.delay_ms(size, now_ms));
            if self.links.has_room(peer, size, now_ms) {
                open.push(delay_ms);
            } else {
                fastest_full_ms = fastest_full_ms.min(delay_ms);
            }
        }
        open.sort_unstable();
        open.get(replies - 1).is_some_and(|quorum_ms| {
            ticket.is_urgent(now_ms) || fastest_full_ms > SLOWER * quorum_ms
        })
    }
}
