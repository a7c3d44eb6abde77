//! Failure detectors, which estimate which peers are up so that requests can avoid the others.
//!
//! Safety never depends on a detector, because quorums count only actual replies. Wrongly
//! suspecting a peer sends requests to another replica. Wrongly trusting a peer makes requests
//! wait.
//!
//! A driver reports every message that it receives to the detector. When the detector changes its
//! verdict on a peer, the driver calls
//! [`handle_suspected`](crate::protocol::Node::handle_suspected) on the
//! [`Node`](crate::protocol::Node). The node then routes around the suspected peer but fails no
//! requests. The driver reports definite information, such as a closed connection, immediately with
//! [`handle_reachable`](crate::protocol::Node::handle_reachable).
//!
//! `replicad` feeds all traffic on its peer connections to a [`PhiAccrual`] detector. The
//! in-process [`Cluster`](crate::Cluster) needs no detector, because it knows which nodes are up.
//! The simulator gives random hints, which are less accurate than those of any detector.
//!
//! Detectors do not read a clock. The caller passes the time, in milliseconds since any fixed
//! instant. The time should not decrease. If it does, the only effect is that a verdict may be
//! delayed by the size of the backward step.

#![doc(alias = "failure detector")]

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use replica_proto::api::{MAX_NODES, NodeId};

/// Estimates which nodes are up from the arrival times of their messages.
pub trait FailureDetector: fmt::Debug + Send {
    /// Records a heartbeat from `node`. Any message that the node itself sent counts as a
    /// heartbeat.
    #[doc(alias = "heartbeat")]
    fn heard_from(&mut self, node: NodeId, now_ms: u64);

    /// Returns `true` if `node` appears to be up, so that requests should be sent to it.
    ///
    /// A node that has never sent a heartbeat counts as available. Otherwise the detector could
    /// prevent a cluster from starting.
    fn is_available(&self, node: NodeId, now_ms: u64) -> bool;

    /// Discards the heartbeat history of `node`.
    ///
    /// A driver calls this when it knows that the node has restarted, or when it wants to retry a
    /// node that has been silent for a long time.
    fn forget(&mut self, node: NodeId);
}

/// A failure detector that reports every node as available.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AlwaysReachable;

impl FailureDetector for AlwaysReachable {
    fn heard_from(&mut self, _: NodeId, _: u64) {}

    fn is_available(&self, _: NodeId, _: u64) -> bool {
        true
    }

    fn forget(&mut self, _: NodeId) {}
}

/// A failure detector that follows a fixed schedule and ignores heartbeats. It is meant for tests
/// and for manual control by operators.
///
/// ```
/// use replica::NodeId;
/// use replica::driver::liveness::{FailureDetector as _, Scripted};
///
/// let detector = Scripted::default().down(NodeId(2), 100).up(NodeId(2), 300);
/// let at = |now_ms| detector.is_available(NodeId(2), now_ms);
/// assert_eq!([at(99), at(100), at(299), at(300)], [true, false, false, true]);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Scripted {
    /// What holds from each moment on.
    changes: BTreeMap<(NodeId, u64), bool>,
}

impl Scripted {
    /// Marks `node` as unavailable from the time `from_ms` onwards.
    #[must_use]
    pub fn down(mut self, node: NodeId, from_ms: u64) -> Self {
        self.changes.insert((node, from_ms), false);
        self
    }

    /// Marks `node` as available from the time `from_ms` onwards.
    #[must_use]
    pub fn up(mut self, node: NodeId, from_ms: u64) -> Self {
        self.changes.insert((node, from_ms), true);
        self
    }
}

impl FailureDetector for Scripted {
    fn heard_from(&mut self, _: NodeId, _: u64) {}

    fn is_available(&self, node: NodeId, now_ms: u64) -> bool {
        let mut past = self.changes.range((node, 0)..=(node, now_ms));
        past.next_back().is_none_or(|(_, is_up)| *is_up)
    }

    fn forget(&mut self, _: NodeId) {}
}

/// The parameters of the [`PhiAccrual`] failure detector.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PhiConfig {
    /// The suspicion level φ at which a node is reported as unavailable. The default is 8.
    ///
    /// A threshold of 1 wrongly suspects a healthy node one time in ten, a threshold of 2 one time
    /// in a hundred, and so on. These rates assume that heartbeat intervals keep their past
    /// distribution.
    pub threshold: f64,
    /// The number of recent heartbeat intervals kept for each node. The default is 100.
    pub window: usize,
    /// The lower bound on the standard deviation of heartbeat intervals, in milliseconds. The
    /// default is 50.
    ///
    /// The bound prevents a small delay after very regular heartbeats from looking like a failure.
    pub min_deviation_ms: u64,
    /// The extra silence that is always tolerated, in milliseconds. The default is 500.
    ///
    /// The detector adds this value to the mean interval, to allow for pauses that are longer than
    /// any it has sampled.
    pub acceptable_pause_ms: u64,
    /// The heartbeat interval to assume until the first one has been measured, in milliseconds. The
    /// default is 500, like that of the anti-entropy interval,
    /// [`Config::sync_interval_ms`](crate::Config::sync_interval_ms).
    pub expected_interval_ms: u64,
    /// The shortest heartbeat interval that is sampled, in milliseconds. The default is 20.
    ///
    /// A heartbeat that arrives sooner after the last sampled one adds no sample. Otherwise a burst
    /// of messages would make the next quiet period look like a failure.
    pub min_interval_ms: u64,
}

impl Default for PhiConfig {
    fn default() -> Self {
        Self {
            threshold: 8.0,
            window: 100,
            min_deviation_ms: 50,
            acceptable_pause_ms: 500,
            expected_interval_ms: 500,
            min_interval_ms: 20,
        }
    }
}

/// The error returned when a [`PhiConfig`] parameter is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid failure detector configuration: {0}")]
pub struct PhiConfigError(&'static str);

/// Longest window, in intervals.
const MAX_WINDOW: usize = 10_000;

/// Longest interval that is remembered, in milliseconds: an hour. Sums of squares stay within 64 bits.
const MAX_INTERVAL_MS: u64 = 3_600_000;

/// The φ accrual failure detector, which suspects a node when its current silence becomes
/// improbably long.
///
/// The detector keeps each node's recent heartbeat intervals and assumes that they are normally
/// distributed. If `p` is the probability that an interval is longer than `t`, the suspicion level
/// after a silence of `t` is `φ(t) = -log10(p)`. The level rises continuously, and the caller
/// chooses the threshold. An interval that was long enough to cross the threshold is not sampled,
/// because it would delay the detection of the next failure.
///
/// **Cost.** Each call takes constant time, apart from looking up the node. The detector stores up
/// to `window` intervals for each node that has sent a heartbeat.
///
/// **Do not use it for** membership or leader election: two nodes may disagree about a third.
///
/// Source: Hayashibara, Défago, Yared and Katayama, *The φ accrual failure detector* (2004, section
/// 4). A logistic function approximates the tail of the normal distribution (Bowling et al., *A
/// logistic approximation to the cumulative normal distribution*, 2009). Far into the tail, the
/// approximation suspects a node slightly early: it reaches level 8 at 5.24 standard deviations
/// instead of 5.61.
///
/// ```
/// use replica::NodeId;
/// use replica::driver::liveness::{FailureDetector as _, PhiAccrual, PhiConfig};
///
/// let mut detector = PhiAccrual::new(PhiConfig::default())?;
/// for beat in 0..20 {
///     detector.heard_from(NodeId(2), 500 * beat);
/// }
/// assert!(detector.is_available(NodeId(2), 10_000));
/// assert!(!detector.is_available(NodeId(2), 20_000));
/// # Ok::<(), replica::driver::liveness::PhiConfigError>(())
/// ```
#[doc(alias = "phi accrual failure detector")]
#[derive(Debug, Clone)]
pub struct PhiAccrual {
    config: PhiConfig,
    nodes: BTreeMap<NodeId, Beats>,
}

impl PhiAccrual {
    /// Creates a detector that has recorded no heartbeats.
    ///
    /// # Errors
    /// Fails if `threshold` is not a finite positive number, if `window` is not between 1 and
    /// 10,000, or if `min_deviation_ms` is zero.
    pub fn new(config: PhiConfig) -> Result<Self, PhiConfigError> {
        if !(config.threshold.is_finite() && config.threshold > 0.0) {
            return Err(PhiConfigError(
                "`threshold` must be a finite number greater than zero",
            ));
        }
        if !(1..=MAX_WINDOW).contains(&config.window) {
            return Err(PhiConfigError(
                "`window` must be between 1 and 10000 intervals",
            ));
        }
        if config.min_deviation_ms == 0 {
            return Err(PhiConfigError("`min_deviation_ms` must be at least 1"));
        }
        let nodes = BTreeMap::new();
        Ok(Self { config, nodes })
    }

    /// Returns the suspicion level φ of `node`, which is 0 or greater. Returns `None` if the node
    /// has never sent a heartbeat.
    pub fn phi(&self, node: NodeId, now_ms: u64) -> Option<f64> {
        let beats = self.nodes.get(&node)?;
        Some(beats.phi(&self.config, now_ms))
    }
}

impl FailureDetector for PhiAccrual {
    fn heard_from(&mut self, node: NodeId, now_ms: u64) {
        if node.0 > MAX_NODES {
            return;
        }
        let config = self.config;
        self.nodes
            .entry(node)
            .and_modify(|beats| beats.beat(&config, now_ms))
            .or_insert_with(|| Beats::new(now_ms));
    }

    fn is_available(&self, node: NodeId, now_ms: u64) -> bool {
        let phi = self.phi(node, now_ms);
        phi.is_none_or(|phi| phi < self.config.threshold)
    }

    fn forget(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }
}

/// What was heard of one node.
#[derive(Debug, Clone)]
struct Beats {
    last_ms: u64,
    /// When the last interval ended.
    counted_ms: u64,
    intervals: VecDeque<u64>,
    sum: u64,
    sum_of_squares: u64,
}

impl Beats {
    const fn new(now_ms: u64) -> Self {
        Self {
            last_ms: now_ms,
            counted_ms: now_ms,
            intervals: VecDeque::new(),
            sum: 0,
            sum_of_squares: 0,
        }
    }

    fn beat(&mut self, config: &PhiConfig, now_ms: u64) {
        let interval = now_ms.checked_sub(self.counted_ms);
        if interval.is_some_and(|interval| interval < config.min_interval_ms) {
            self.last_ms = now_ms;
            return;
        }
        // After an outage, or a step of the clock, the next interval starts here.
        let was_available = self.phi(config, now_ms) < config.threshold;
        if let Some(interval) = interval.filter(|_| was_available) {
            self.count(config, interval);
        }
        self.last_ms = now_ms;
        self.counted_ms = now_ms;
    }

    fn count(&mut self, config: &PhiConfig, interval: u64) {
        let interval = interval.min(MAX_INTERVAL_MS);
        self.intervals.push_back(interval);
        self.sum += interval;
        self.sum_of_squares += interval * interval;
        if self.intervals.len() > config.window {
            let oldest = self.intervals.pop_front().unwrap_or_default();
            self.sum -= oldest;
            self.sum_of_squares -= oldest * oldest;
        }
    }

    fn phi(&self, config: &PhiConfig, now_ms: u64) -> f64 {
        let (mean, deviation) = self.distribution(config);
        let silence = now_ms.saturating_sub(self.last_ms) as f64;
        let y = (silence - mean - config.acceptable_pause_ms as f64) / deviation;
        // The probability of a longer silence is e / (1 + e); far out, 1 + e is 1.
        let exponent = -y * (1.5976 + 0.070566 * y * y);
        if exponent > 0.0 {
            // The same, without an overflow where e is large.
            (1.0 + (-exponent).exp()).log10()
        } else {
            (exponent.exp().ln_1p() - exponent) / std::f64::consts::LN_10
        }
    }

    /// Mean and standard deviation of the intervals.
    fn distribution(&self, config: &PhiConfig) -> (f64, f64) {
        let least = config.min_deviation_ms as f64;
        if self.intervals.is_empty() {
            let expected = config.expected_interval_ms as f64;
            return (expected, least.max(expected / 4.0));
        }
        let count = self.intervals.len() as f64;
        let mean = self.sum as f64 / count;
        let variance = (self.sum_of_squares as f64 / count - mean * mean).max(0.0);
        (mean, variance.sqrt().max(least))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt as _, SeedableRng as _};

    const NODE: NodeId = NodeId(2);

    fn detector() -> PhiAccrual {
        PhiAccrual::new(PhiConfig::default()).expect("the defaults work")
    }

    /// A detector that has heard a beat at the end of each interval, and the moment of the last one.
    fn after(intervals: impl IntoIterator<Item = u64>) -> (PhiAccrual, u64) {
        let mut detector = detector();
        let mut now_ms = 1_000;
        detector.heard_from(NODE, now_ms);
        for interval in intervals {
            now_ms += interval;
            detector.heard_from(NODE, now_ms);
        }
        (detector, now_ms)
    }

    /// How long after its last beat a node is thought to be gone, in milliseconds.
    fn patience(detector: &PhiAccrual, last_ms: u64) -> u64 {
        let is_gone = |silence: &u64| !detector.is_available(NODE, last_ms + silence);
        (0..1_000_000).find(is_gone).expect("silence is noticed")
    }

    fn jitter(seed: u64, beats: usize, range: std::ops::Range<u64>) -> Vec<u64> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        (0..beats)
            .map(|_| rng.random_range(range.clone()))
            .collect()
    }

    #[test]
    fn regular_heartbeats_are_available_and_their_end_is_noticed_soon() {
        let (detector, last_ms) = after([500; 200]);
        assert!(detector.is_available(NODE, last_ms + 500));
        // Mean and forgiven pause are 1000; level 8 is 5.24 deviations of 50 away.
        assert_eq!(patience(&detector, last_ms), 1_262);
    }

    #[test]
    fn jitter_makes_it_patient() {
        let regular = after([500; 100]);
        let jittery = after(jitter(1, 100, 10..990));
        let regular = patience(&regular.0, regular.1);
        let jittery = patience(&jittery.0, jittery.1);
        assert!(jittery > regular + 500, "{jittery} against {regular}");
    }

    #[test]
    fn jittery_heartbeats_are_never_suspected() {
        for seed in 0..20 {
            let (mut detector, mut now_ms) = after(jitter(seed, 50, 100..900));
            for interval in jitter(100 + seed, 500, 100..900) {
                now_ms += interval;
                assert!(
                    detector.is_available(NODE, now_ms),
                    "seed {seed} at {now_ms}"
                );
                detector.heard_from(NODE, now_ms);
            }
        }
    }

    #[test]
    fn suspicion_rises_with_silence_and_falls_at_a_sign_of_life() {
        let (mut detector, last_ms) = after(jitter(3, 100, 400..600));
        let at = |detector: &PhiAccrual, silence| {
            detector.phi(NODE, last_ms + silence).expect("heard from")
        };
        let levels: Vec<f64> = (0..200).map(|n| at(&detector, 50 * n)).collect();
        assert!(
            levels.windows(2).all(|pair| pair[0] <= pair[1]),
            "{levels:?}"
        );
        assert!(levels[0] < 0.001 && levels[199] > 1_000.0, "{levels:?}");
        assert!(levels.iter().all(|level| level.is_finite()));
        detector.heard_from(NODE, last_ms + 10_000);
        assert!(detector.is_available(NODE, last_ms + 10_500));
    }

    #[test]
    fn levels_are_those_of_the_normal_distribution() {
        let config = PhiConfig {
            acceptable_pause_ms: 0,
            min_deviation_ms: 100,
            ..PhiConfig::default()
        };
        let mut detector = PhiAccrual::new(config).expect("it works");
        (0..50).for_each(|n| detector.heard_from(NODE, 1_000 * n));
        // One-sided tails of the normal distribution at 0, 1, 2, 3 and 4 deviations.
        let tails = [0.5, 0.158_655, 0.022_750, 0.001_350, 0.000_031_7];
        for (deviations, tail) in (0..).zip(tails) {
            let phi = detector.phi(NODE, 49_000 + 1_000 + 100 * deviations);
            let phi = phi.expect("heard from");
            let exact = -f64::log10(tail);
            assert!(
                (phi / exact - 1.0).abs() < 0.06,
                "{deviations}: {phi} instead of {exact}"
            );
        }
    }

    #[test]
    fn an_outage_does_not_blunt_it() {
        let (mut detector, mut now_ms) = after([500; 50]);
        let before = patience(&detector, now_ms);
        now_ms += 600_000;
        for _ in 0..10 {
            detector.heard_from(NODE, now_ms);
            now_ms += 500;
        }
        assert_eq!(patience(&detector, now_ms - 500), before);
    }

    #[test]
    fn the_window_is_bounded_and_old_intervals_leave_it() {
        let slow_then_fast = [vec![900; 100], vec![300; 100]].concat();
        let (detector, last_ms) = after(slow_then_fast);
        let (fresh, fresh_ms) = after([300; 100]);
        assert_eq!(detector.nodes[&NODE].intervals.len(), 100);
        assert_eq!(patience(&detector, last_ms), patience(&fresh, fresh_ms));
    }

    #[test]
    fn bursts_are_no_intervals() {
        let burst = [vec![480], vec![1; 19]].concat();
        let (detector, last_ms) = after(burst.repeat(50));
        let (regular, regular_ms) = after([500; 50]);
        let burst = patience(&detector, last_ms);
        let regular = patience(&regular, regular_ms);
        assert!(burst.abs_diff(regular) < 50, "{burst} against {regular}");
    }

    #[test]
    fn unknown_or_forgotten_node_is_available() {
        let (mut detector, last_ms) = after([500; 10]);
        assert!(detector.is_available(NodeId(3), u64::MAX));
        assert_eq!(detector.phi(NodeId(3), 0), None);
        assert!(!detector.is_available(NODE, last_ms + 60_000));
        detector.forget(NODE);
        assert!(detector.is_available(NODE, last_ms + 60_000));
        detector.heard_from(NodeId(u32::MAX), 1);
        assert_eq!(detector.nodes.len(), 0, "no such node");
        let (once, at_ms) = after([]);
        assert!(once.is_available(NODE, at_ms + 1_000) && !once.is_available(NODE, at_ms + 10_000));
    }

    #[test]
    fn a_clock_that_steps_back_does_no_harm() {
        let (mut detector, last_ms) = after([500; 50]);
        let before = patience(&detector, last_ms);
        assert!(detector.is_available(NODE, 0));
        detector.heard_from(NODE, 10);
        assert!(detector.is_available(NODE, 10) && !detector.is_available(NODE, last_ms));
        (1..50).for_each(|n| detector.heard_from(NODE, 10 + 500 * n));
        assert_eq!(patience(&detector, 10 + 500 * 49), before);
        for now_ms in [u64::MAX, 0, u64::MAX, 1] {
            detector.heard_from(NODE, now_ms);
            assert!(
                detector
                    .phi(NODE, u64::MAX)
                    .is_some_and(|phi| !phi.is_nan())
            );
            assert!(detector.phi(NODE, 0).is_some_and(|phi| !phi.is_nan()));
        }
    }

    #[test]
    fn the_others_say_what_they_are_told() {
        let mut detectors: [Box<dyn FailureDetector>; 2] = [
            Box::new(AlwaysReachable),
            Box::new(Scripted::default().down(NodeId(1), 5).up(NodeId(1), 9)),
        ];
        let seen = detectors.each_mut().map(|detector| {
            detector.heard_from(NodeId(1), 6);
            detector.forget(NodeId(1));
            [4, 5, 8, 9].map(|now_ms| detector.is_available(NodeId(1), now_ms))
        });
        assert_eq!(seen, [[true; 4], [true, false, false, true]]);
        assert!(
            detectors[1].is_available(NodeId(2), 7),
            "of another node nothing was said"
        );
    }

    #[test]
    fn parameters_that_cannot_work_are_refused() {
        let with = |change: fn(&mut PhiConfig)| {
            let mut config = PhiConfig::default();
            change(&mut config);
            PhiAccrual::new(config).is_err()
        };
        assert!(with(|c| c.threshold = 0.0) && with(|c| c.threshold = f64::NAN));
        assert!(with(|c| c.window = 0) && with(|c| c.window = MAX_WINDOW + 1));
        assert!(with(|c| c.min_deviation_ms = 0));
        assert!(!with(|c| c.acceptable_pause_ms = u64::MAX));
    }
}
