//! What is kept of one peer.

use std::net::SocketAddr;
use std::sync::atomic::AtomicU16;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

use super::counters::PeerCounters;
use super::handshake::Lane;
use super::options::TransportLimits;
use super::queue::Queue;

/// How often it is said that two processes are one peer: each throws the other out all the time.
const TWINS_INTERVAL: Duration = Duration::from_secs(60);

/// A peer: its queues, what was counted, and whether it can be reached.
#[derive(Debug)]
pub(super) struct Peer {
    address: Mutex<String>,
    pub(super) counters: PeerCounters,
    lanes: [LaneOfPeer; 2],
    link: Mutex<Link>,
    greetings: Mutex<Greetings>,
}

#[derive(Debug)]
struct LaneOfPeer {
    queue: Queue,
    /// The peer has just connected to this node: it is worth dialling it.
    heard_of: Notify,
    /// What was last agreed on.
    version: AtomicU16,
}

#[derive(Debug, Default)]
struct Link {
    /// Whether this node has connected each lane.
    up: [bool; 2],
    /// Connections that the peer has made for each lane. A later one may come before the earlier has ended.
    incoming: [usize; 2],
    trouble: Option<String>,
}

/// The last two processes that have greeted as the peer, with where they did so from.
#[derive(Debug, Default)]
struct Greetings {
    latest: Option<(u64, SocketAddr)>,
    earlier: Option<(u64, SocketAddr)>,
    told: Option<Instant>,
}

impl Peer {
    /// A peer to which `version` is spoken until another is agreed on.
    pub(super) fn new(address: String, limits: &TransportLimits, version: u16) -> Self {
        let lane = || LaneOfPeer {
            queue: Queue::new(limits.queue_frames, limits.queue_bytes),
            heard_of: Notify::new(),
            version: AtomicU16::new(version),
        };
        Self {
            address: Mutex::new(address),
            counters: PeerCounters::default(),
            lanes: [lane(), lane()],
            link: Mutex::default(),
            greetings: Mutex::default(),
        }
    }

    pub(super) fn address(&self) -> String {
        crate::lock(&self.address).clone()
    }

    pub(super) fn set_address(&self, address: String) {
        *crate::lock(&self.address) = address;
    }

    pub(super) const fn queue(&self, lane: Lane) -> &Queue {
        &self.lanes[lane as usize].queue
    }

    /// A version was agreed on for a lane.
    pub(super) fn note_version(&self, lane: Lane, version: u16) {
        self.lanes[lane as usize].version.store(version, Relaxed);
    }

    /// The version that was agreed on for both lanes: the earlier, if the peer was replaced between the two.
    pub(super) fn version(&self) -> u16 {
        let [small, large] = &self.lanes;
        let versions = [small, large].map(|lane| lane.version.load(Relaxed));
        versions[0].min(versions[1])
    }

    /// A process has greeted as the peer. If another has done so since it did, two of them run: tells where the other is, now
    /// and then. One that was started again never comes back after its successor.
    pub(super) fn greeted_by(&self, process: u64, address: SocketAddr) -> Option<SocketAddr> {
        let greetings = self.greetings.lock();
        let mut greetings = greetings.unwrap_or_else(PoisonError::into_inner);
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

    /// The peer has connected to this node.
    pub(super) fn was_heard_of(&self) {
        for lane in &self.lanes {
            lane.heard_of.notify_one();
        }
    }

    /// Completes when the peer has connected to this node.
    pub(super) async fn heard_of(&self, lane: Lane) {
        self.lanes[lane as usize].heard_of.notified().await;
    }

    /// A lane was connected. `changed` is told if the peer can be reached only since now.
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

    /// A lane is not connected. `changed` is told if the peer could be reached until now. True if this trouble is
    /// another than the last.
    pub(super) fn lane_is_down(
        &self,
        lane: Lane,
        trouble: String,
        changed: impl FnOnce(bool),
    ) -> bool {
        let set = |link: &mut Link| {
            link.up[lane as usize] = false;
            link.trouble.replace(trouble.clone()) != Some(trouble)
        };
        let is_new = self.change(set, changed);
        self.queue(lane).close(self.counters.lane(lane));
        is_new
    }

    /// The peer has connected a lane to this node. `changed` is told if the peer can be reached only since now.
    pub(super) fn lane_came(&self, lane: Lane, changed: impl FnOnce(bool)) {
        self.change(|link| link.incoming[lane as usize] += 1, changed);
    }

    /// A connection that [came](Self::lane_came) has ended. `changed` is told if the peer could be reached until now.
    pub(super) fn lane_went(&self, lane: Lane, changed: impl FnOnce(bool)) {
        self.change(|link| link.incoming[lane as usize] -= 1, changed);
    }

    /// `changed` is told whether the peer can be reached, if that is new. It is called under the lock: what it hears is in
    /// order.
    fn change<T>(&self, change: impl FnOnce(&mut Link) -> T, changed: impl FnOnce(bool)) -> T {
        let mut link = self.link();
        let before = link.is_reachable();
        let result = change(&mut link);
        let after = link.is_reachable();
        if after != before {
            changed(after);
        }
        result
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.link().is_reachable()
    }

    pub(super) fn trouble(&self) -> Option<String> {
        let link = self.link();
        let is_one_way = link.up == [true; 2] && !link.is_reachable();
        let one_way = || "the peer has not connected to this node".to_owned();
        link.trouble.clone().or_else(|| is_one_way.then(one_way))
    }

    fn link(&self) -> MutexGuard<'_, Link> {
        self.link.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Link {
    /// Whether messages go both ways: a peer answers on the lanes that it has connected itself.
    fn is_reachable(&self) -> bool {
        self.up == [true; 2] && !self.incoming.contains(&0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_processes_that_are_one_peer_are_told_from_one_that_is_started_again() {
        let peer = Peer::new(String::new(), &TransportLimits::default(), 1);
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        for (process, port) in [(1, 11), (1, 12), (2, 21), (2, 22), (3, 31), (4, 41)] {
            assert_eq!(peer.greeted_by(process, at(port)), None, "{process}");
        }
        assert_eq!(peer.greeted_by(3, at(32)), Some(at(41)));
        assert_eq!(peer.greeted_by(4, at(42)), None, "it was just told");
    }
}
