//! Detects peers that are connected but silent, because they are paused or unreachable.
//!
//! The transport closes and reports a connection only after a long silence. Until then, a failure
//! detector from `replica` estimates from all received traffic, including heartbeats, how likely
//! the silence is. Suspicion only routes requests around a peer, so a false suspicion costs a
//! detour.
//!
//! The detector (phi accrual) misses a peer that sends heartbeats but makes no progress. Only flow
//! control notices such a peer.
//!
//! The detector sees a separate clock for each peer. The clock stands still while this node is
//! paused, and while the transport postpones its heartbeats to an idle peer.

use replica::NodeId;
use replica::driver::liveness::{FailureDetector, PhiAccrual};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The interval between checks for silent peers.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum time that counts between two checks, in milliseconds. A longer gap means that this
/// node was paused or starved of CPU, which must not make a peer suspect.
const MAX_STEP_MS: u64 = 200;

/// The time that counts for a whole idle period, in milliseconds. The detector then has intervals
/// to learn from, which resemble those of a peer that is never idle.
const IDLE_PERIOD_MS: u64 = 100;

/// The connected peers, and those among them whose silence is improbably long.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    /// The failure detector. Without one, no peer is suspected.
    detector: Option<PhiAccrual>,
    /// The connected peers, each with its clock in milliseconds.
    connected: BTreeMap<NodeId, u64>,
    /// The peers that the transport has reported as idle, whether or not they are connected.
    idle: BTreeSet<NodeId>,
    suspected: BTreeSet<NodeId>,
    /// The time of the last check, on a clock that also advances while this node is paused.
    looked_ms: Option<u64>,
}

impl Suspects {
    pub(super) fn new(detector: Option<PhiAccrual>) -> Self {
        Self {
            detector,
            ..Self::default()
        }
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.suspected.contains(&node)
    }

    /// Records that a peer has connected or disconnected, and returns whether it was suspected.
    /// Both events end the suspicion: a new connection starts afresh, and the transport itself
    /// reports a lost one.
    pub(super) fn note_connected(&mut self, node: NodeId, is_connected: bool) -> bool {
        if let Some(detector) = &mut self.detector {
            detector.forget(node);
            if is_connected {
                detector.heard_from(node, 0);
            }
        }
        if is_connected {
            self.connected.insert(node, 0);
        } else {
            self.connected.remove(&node);
        }
        self.suspected.remove(&node)
    }

    /// Records traffic from a peer, and returns whether the peer was suspected.
    pub(super) fn note_heard(&mut self, node: NodeId) -> bool {
        if let Some(detector) = &mut self.detector
            && let Some(clock_ms) = self.connected.get(&node)
        {
            detector.heard_from(node, *clock_ms);
        }
        self.suspected.remove(&node)
    }

    /// Records that the transport has started or stopped postponing its heartbeats to a peer.
    pub(super) fn note_idle(&mut self, node: NodeId, is_idle: bool) {
        if is_idle {
            self.idle.insert(node);
        } else if self.idle.remove(&node)
            && let Some(clock_ms) = self.connected.get_mut(&node)
        {
            *clock_ms += IDLE_PERIOD_MS;
        }
    }

    /// Checks for silent peers at `now_ms`, and returns the newly suspected ones.
    pub(super) fn look(&mut self, now_ms: u64) -> Vec<NodeId> {
        let looked_ms = self.looked_ms.replace(now_ms).unwrap_or(now_ms);
        let step_ms = now_ms.saturating_sub(looked_ms).min(MAX_STEP_MS);
        let Some(detector) = &self.detector else {
            return Vec::new();
        };
        let mut new = Vec::new();
        for (&node, clock_ms) in &mut self.connected {
            if self.idle.contains(&node) {
                continue;
            }
            *clock_ms += step_ms;
            if !detector.is_available(node, *clock_ms) && self.suspected.insert(node) {
                new.push(node);
            }
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::driver::liveness::PhiConfig;

    const PEER: NodeId = NodeId(2);

    fn suspects() -> Suspects {
        let detector = PhiAccrual::new(PhiConfig::default()).expect("the defaults work");
        Suspects::new(Some(detector))
    }

    /// Looks in each interval until `until_ms`, hearing of the peer each time or not; who came under suspicion.
    fn pass(suspects: &mut Suspects, from_ms: u64, until_ms: u64, is_heard: bool) -> Vec<NodeId> {
        let mut new = Vec::new();
        for now_ms in (from_ms..until_ms).step_by(100) {
            new.extend(suspects.look(now_ms));
            if is_heard {
                assert!(!suspects.note_heard(PEER));
            }
        }
        new
    }

    #[test]
    fn connected_peer_that_is_silent_is_suspected_until_it_is_heard_from() {
        let mut suspects = suspects();
        assert!(!suspects.note_connected(PEER, true));
        assert_eq!(pass(&mut suspects, 0, 5_000, true), []);
        assert_eq!(
            pass(&mut suspects, 5_000, 10_000, false),
            [PEER],
            "and said once"
        );
        assert!(suspects.contains(PEER));
        assert!(suspects.note_heard(PEER), "at the first sign of life");
        assert!(!suspects.contains(PEER) && !suspects.note_heard(PEER));
    }

    #[test]
    fn peer_that_is_silent_since_it_connected_is_suspected() {
        let mut suspects = suspects();
        suspects.note_connected(PEER, true);
        assert_eq!(pass(&mut suspects, 0, 10_000, false), [PEER]);
    }

    #[test]
    fn idle_peer_is_suspected_only_once_it_leaves_new_traffic_without_a_reply() {
        let mut suspects = suspects();
        suspects.note_idle(PEER, true);
        suspects.note_connected(PEER, true);
        for from_ms in (0..60_000).step_by(6_000) {
            assert_eq!(pass(&mut suspects, from_ms, from_ms + 6_000, false), []);
            suspects.note_idle(PEER, false);
            suspects.note_heard(PEER);
            suspects.note_idle(PEER, true);
        }
        assert_eq!(pass(&mut suspects, 60_000, 65_000, false), []);
        suspects.note_idle(PEER, false);
        assert_eq!(pass(&mut suspects, 65_000, 65_500, false), []);
        assert_eq!(pass(&mut suspects, 65_500, 66_000, false), [PEER]);
    }

    #[test]
    fn disconnected_peer_is_not_suspected() {
        let mut suspects = suspects();
        assert_eq!(pass(&mut suspects, 0, 1_000, true), []);
        assert_eq!(pass(&mut suspects, 1_000, 10_000, false), []);
        suspects.note_connected(PEER, true);
        assert_eq!(pass(&mut suspects, 10_000, 20_000, false), [PEER]);
        assert!(
            suspects.note_connected(PEER, false),
            "the transport knows better"
        );
        assert_eq!(pass(&mut suspects, 20_000, 30_000, false), []);
    }

    #[test]
    fn the_time_in_which_this_node_was_stopped_is_nobodys_silence() {
        let mut suspects = suspects();
        suspects.note_connected(PEER, true);
        pass(&mut suspects, 0, 5_000, true);
        assert_eq!(suspects.look(600_000), [], "ten minutes later");
        assert_eq!(suspects.look(600_100), []);
        // A clock that steps back says nothing either.
        assert_eq!(suspects.look(0), []);
        assert_eq!(pass(&mut suspects, 100, 10_000, false), [PEER]);
    }

    #[test]
    fn without_a_detector_nobody_is_suspected() {
        let mut suspects = Suspects::new(None);
        suspects.note_connected(PEER, true);
        assert_eq!(pass(&mut suspects, 0, 60_000, false), []);
    }
}
