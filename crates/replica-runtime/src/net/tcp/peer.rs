//! The transport's state for one peer.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

use super::addresses::Addresses;
use super::control::WayBack;
use super::counters::PeerCounters;
use super::options::TransportLimits;
use super::protocol::Lane;
use super::queue::Queue;
use crate::system::lock;

/// The minimum interval between reports that two processes use one node ID. Such processes displace
/// each other constantly.
const TWINS_INTERVAL: Duration = Duration::from_secs(60);

/// The queues, counters and reachability of a peer.
#[derive(Debug)]
pub(super) struct Peer {
    addresses: Mutex<Addresses>,
    /// Whether the node is in the list of peers.
    is_listed: AtomicBool,
    pub(super) counters: PeerCounters,
    lanes: [LaneOfPeer; 2],
    pub(super) way_back: WayBack,
    /// Tells the lanes that are closed while unused (*resting*) to reconnect, so that they notice a
    /// failure.
    pub(super) rouse: watch::Sender<()>,
    link: Mutex<Link>,
    greetings: Mutex<Greetings>,
}

#[derive(Debug)]
struct LaneOfPeer {
    queue: Queue,
    /// Signals that the peer has just connected to this node, so that dialling it is likely to
    /// succeed.
    heard_of: Notify,
}

#[derive(Debug, Default)]
struct Link {
    /// Whether each outgoing lane is connected, or is closed only because it is unused.
    up: [bool; 2],
    /// The number of incoming connections on each lane. A new one may arrive before the old one
    /// ends.
    incoming: [usize; 2],
    /// Whether the peer may close each incoming lane while it is unused. The end of such a
    /// connection is no sign of a failure.
    ///
    /// The flags are cleared if the small lane that must stay open breaks. The peer then sees that
    /// lane end or reconnect, and reconnects its unused lanes.
    may_rest: [bool; 2],
    /// Whether the peer has ever connected a small lane that must stay open.
    has_stayed: bool,
    /// The number of connections that the peer has opened because it wants a link, and not only to
    /// dial back.
    wanted: usize,
    /// Whether the peer has left the table. A new entry may then have the same ID.
    is_retired: bool,
    /// Whether each outgoing lane is idle and postpones its heartbeats.
    idle: [bool; 2],
    trouble: Option<String>,
}

/// The last two processes that have identified themselves as this peer, with their addresses.
#[derive(Debug, Default)]
struct Greetings {
    latest: Option<(u64, SocketAddr)>,
    earlier: Option<(u64, SocketAddr)>,
    told: Option<Instant>,
}

impl Peer {
    /// Creates a peer, which is listed if it has a configured address.
    pub(super) fn new(address: Option<String>, limits: &TransportLimits) -> Self {
        let lane = || LaneOfPeer {
            queue: Queue::new(limits.queue_frames, limits.queue_bytes),
            heard_of: Notify::new(),
        };
        Self {
            is_listed: AtomicBool::new(address.is_some()),
            addresses: Mutex::new(Addresses::new(address)),
            counters: PeerCounters::default(),
            lanes: [lane(), lane()],
            way_back: WayBack::default(),
            rouse: watch::Sender::new(()),
            link: Mutex::default(),
            greetings: Mutex::default(),
        }
    }

    pub(super) fn addresses(&self) -> MutexGuard<'_, Addresses> {
        lock(&self.addresses)
    }

    pub(super) fn is_listed(&self) -> bool {
        self.is_listed.load(Relaxed)
    }

    /// Adds the peer to the list and wakes its lanes, or removes it from the list.
    pub(super) fn set_listed(&self, is_listed: bool) {
        match (self.is_listed.swap(is_listed, Relaxed), is_listed) {
            (false, true) => self.was_heard_of(),
            (true, false) => self.rouse.send_replace(()),
            _ => {}
        }
    }

    /// Returns whether the peer has a connection to this node.
    pub(super) fn has_incoming(&self) -> bool {
        let link = lock(&self.link);
        link.incoming != [0; 2] || link.is_resting()
    }

    #[cfg(test)]
    pub(super) fn incoming(&self) -> [usize; 2] {
        lock(&self.link).incoming
    }

    pub(super) fn wants_link(&self) -> bool {
        let link = lock(&self.link);
        (link.wanted > 0 || link.is_resting()) && !link.is_retired
    }

    pub(super) fn is_retired(&self) -> bool {
        lock(&self.link).is_retired
    }

    /// Retires a peer that is neither listed nor connected, which ends its lanes. Returns whether
    /// the peer is retired.
    pub(super) fn retire_if_unused(&self) -> bool {
        let mut link = lock(&self.link);
        link.is_retired = !self.is_listed() && link.up == [false; 2] && link.incoming == [0; 2];
        if link.is_retired {
            self.was_heard_of();
        }
        link.is_retired
    }

    pub(super) const fn queue(&self, lane: Lane) -> &Queue {
        &self.lanes[lane as usize].queue
    }

    /// Records a handshake from `process`. If two processes run as this peer, returns the other's
    /// address, at a limited rate.
    ///
    /// Two are running if a process reappears after another one has connected. A restarted process
    /// never reappears after its successor.
    pub(super) fn greeted_by(&self, process: u64, address: SocketAddr) -> Option<SocketAddr> {
        let mut greetings = lock(&self.greetings);
        let is = |greeting: Option<(u64, _)>| greeting.is_some_and(|(of, _)| of == process);
        if is(greetings.latest) {
            return None;
        }
        let other = greetings.latest.replace((process, address));
        let comes_back = is(std::mem::replace(&mut greetings.earlier, other));
        let was_told = (greetings.told).is_some_and(|told| told.elapsed() < TWINS_INTERVAL);
        if !comes_back || was_told {
            return None;
        }
        greetings.told = Some(Instant::now());
        other.map(|(_, address)| address)
    }

    /// Signals that the peer has connected to this node.
    pub(super) fn was_heard_of(&self) {
        for lane in &self.lanes {
            lane.heard_of.notify_one();
        }
    }

    /// Completes when the peer has connected to this node.
    pub(super) async fn heard_of(&self, lane: Lane) {
        self.lanes[lane as usize].heard_of.notified().await;
    }

    /// Records that an outgoing lane is connected. Calls `changed` if the peer has become
    /// reachable.
    pub(super) fn lane_is_up(&self, lane: Lane, changed: impl FnOnce(bool)) {
        self.queue(lane).open();
        let set = |link: &mut Link| {
            link.up[lane as usize] = true;
            if link.up == [true; 2] {
                link.trouble = None;
            }
        };
        self.change(set, changed);
    }

    /// Records that an outgoing lane is down. `stays` is whether that lane must stay open while
    /// unused. Calls `changed` if the peer has become unreachable. Returns whether the error
    /// differs from the previous one.
    pub(super) fn lane_is_down(
        &self,
        (lane, stays): (Lane, bool),
        trouble: String,
        changed: impl FnOnce(bool),
    ) -> bool {
        let set = |link: &mut Link| {
            if std::mem::take(&mut link.up[lane as usize]) {
                self.rouse.send_replace(());
                if stays {
                    link.may_rest = [false; 2];
                }
            }
            link.trouble.replace(trouble.clone()) != Some(trouble)
        };
        let is_new = self.change(set, changed);
        self.queue(lane).close(self.counters.lane(lane));
        is_new
    }

    /// Records whether an outgoing lane is idle. The peer is idle while both lanes are. If that has
    /// changed, calls `changed` under the lock, so notifications are in order.
    pub(super) fn set_idle(&self, lane: Lane, is_idle: bool, changed: impl FnOnce(bool)) {
        let mut link = lock(&self.link);
        let before = link.idle == [true; 2];
        link.idle[lane as usize] = is_idle;
        let after = link.idle == [true; 2];
        if after != before {
            changed(after);
        }
    }

    /// Records a new incoming lane. Calls `changed` if the peer has become reachable.
    pub(super) fn lane_came(
        &self,
        lane: Lane,
        (is_wanted, may_rest): (bool, bool),
        changed: impl FnOnce(bool),
    ) {
        let add = |link: &mut Link| {
            link.incoming[lane as usize] += 1;
            link.may_rest[lane as usize] = may_rest;
            if lane == Lane::Small && !may_rest && std::mem::replace(&mut link.has_stayed, true) {
                self.rouse.send_replace(());
            }
            link.wanted += usize::from(is_wanted);
        };
        self.change(add, changed);
    }

    /// Records the end of an [incoming lane](Self::lane_came). Calls `changed` if the peer has
    /// become unreachable.
    pub(super) fn lane_went(&self, lane: Lane, was_wanted: bool, changed: impl FnOnce(bool)) {
        let remove = |link: &mut Link| {
            link.incoming[lane as usize] -= 1;
            link.wanted -= usize::from(was_wanted);
            if lane == Lane::Small && link.incoming[0] == 0 && !link.may_rest[0] {
                link.may_rest = [false; 2];
                self.rouse.send_replace(());
            }
        };
        self.change(remove, changed);
    }

    /// Applies `change`, and calls `changed` if the reachability has changed. The call happens
    /// under the lock, so notifications are in order.
    fn change<T>(&self, change: impl FnOnce(&mut Link) -> T, changed: impl FnOnce(bool)) -> T {
        let mut link = lock(&self.link);
        let before = link.is_reachable();
        let result = change(&mut link);
        let after = link.is_reachable();
        if after != before {
            changed(after);
        }
        result
    }

    pub(super) fn is_reachable(&self) -> bool {
        lock(&self.link).is_reachable()
    }

    /// Returns why the peer is unreachable, if that is known. `own_address` is the address at which
    /// the peer dials this node, unless the user has chosen that address.
    pub(super) fn trouble(&self, own_address: Option<String>) -> Option<String> {
        let at = own_address.map_or_else(String::new, |it| format!(" at {it}"));
        let link = lock(&self.link);
        let is_one_way = link.up == [true; 2] && !link.is_reachable();
        let one_way = || format!("the peer has not connected to this node{at}");
        link.trouble.clone().or_else(|| is_one_way.then(one_way))
    }
}

impl Link {
    /// Returns whether messages flow in both directions. A peer replies on the lanes that it
    /// dialled.
    fn is_reachable(&self) -> bool {
        let has_come = |lane: usize| self.incoming[lane] > 0 || self.may_rest[lane];
        self.up == [true; 2] && has_come(0) && has_come(1) && !self.is_retired
    }

    /// Returns whether the peer may close its unused small lane, while this node's small lane is up
    /// and shows that the peer runs.
    const fn is_resting(&self) -> bool {
        self.may_rest[Lane::Small as usize] && self.up[Lane::Small as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_processes_with_one_node_id_are_reported_and_a_restart_is_not() {
        let peer = Peer::new(None, &TransportLimits::default());
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        for (process, port) in [(1, 11), (1, 12), (2, 21), (2, 22), (3, 31), (4, 41)] {
            assert_eq!(peer.greeted_by(process, at(port)), None, "{process}");
        }
        assert_eq!(peer.greeted_by(3, at(32)), Some(at(41)));
        assert_eq!(peer.greeted_by(4, at(42)), None, "it was just told");
    }
}
