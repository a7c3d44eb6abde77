//! The results and statistics of a run.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::feature::Feature;
use super::probes::DOCUMENT_PATHS;
use super::simulation::{Lag, Round};
use super::system::System;
use replica_proto::protocol::Counters;

/// The results and statistics of one simulation run.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// A one-line description of the run's cluster and fault settings.
    pub setting: String,
    /// A description of each failed check. Empty if the run passed.
    pub violations: Vec<String>,
    /// The protocol counters, summed over all nodes.
    pub counters: Counters,
    /// Counts of the injected disk faults and of their detection.
    pub disk_faults: DiskFaults,
    /// Statistics on the writes that had an idempotency key.
    pub named: NamedWrites,
    /// Counts of miscellaneous events in the run, such as node pauses and frozen clocks.
    pub course: Course,
    /// The staleness of each read at level `One`, in order of completion.
    pub lags: Vec<Lag>,
    /// The number of client operations that succeeded, and the total number of client operations.
    pub succeeded: (usize, usize),
    /// Number of nodes in the cluster.
    pub nodes: u32,
    /// Whether the cluster converged after all faults had ended.
    pub converged: bool,
    /// The statistics of each anti-entropy interval (`Config::sync_interval_ms`) from the end of
    /// all faults until convergence.
    pub rounds: Vec<Round>,
    /// The time from the end of all faults until convergence, in virtual milliseconds. It is a
    /// whole number of anti-entropy intervals (`Config::sync_interval_ms`).
    pub converge_ms: u64,
    /// Number of anti-entropy intervals that the cluster needed to converge again after the final
    /// liveness check. That check issues new writes once all faults have ended.
    pub live_rounds: usize,
    /// Number of messages sent.
    pub messages: u64,
    /// Total size of the messages sent, in bytes.
    pub bytes: u64,
    /// Number of client operations that did not succeed.
    pub refused: usize,
    /// Number of keys that the linearizability checker could not decide because their histories
    /// have too many possible orders. These keys neither pass nor fail.
    pub unjudged: usize,
    /// The store that was simulated.
    pub system: System,
    /// A hash of all messages and replies in the run. Replaying the run must give the same hash.
    pub trace_hash: u128,
}

impl Report {
    /// Calls `run`. If it panics, returns a report whose only violation is the panic.
    pub(super) fn of_run(
        seed: u64,
        system: System,
        setting: &str,
        run: impl FnOnce() -> Self,
    ) -> Self {
        catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref().copied());
            Self {
                seed,
                system,
                setting: setting.to_owned(),
                violations: vec![format!("a panic: {}", text.unwrap_or("without a message"))],
                ..Self::default()
            }
        })
    }
}

/// Declares a struct of counts, each with the name of its path in [`Probes`](super::Probes).
macro_rules! counts {
    (
        $(#[$attribute:meta])*
        pub struct $name:ident {
            $($(#[$doc:meta])* pub $field:ident: u64 => $path:literal,)*
        }
    ) => {
        $(#[$attribute])*
        pub struct $name {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl $name {
            /// Returns the field-by-field sum of `self` and `other`.
            #[must_use]
            pub const fn plus(self, other: Self) -> Self {
                Self { $($field: self.$field + other.$field,)* }
            }

            pub(super) fn paths(self) -> Vec<(&'static str, u64)> {
                vec![$(($path, self.$field),)*]
            }
        }
    };
}

counts! {
    /// Counts of the disk faults that a simulation run injected.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    #[non_exhaustive]
    pub struct DiskFaults {
        /// Number of commits that failed. After each, the node stopped and restarted from its disk.
        pub failed_commits: u64 => "failed commits",
        /// Number of restarts at which a node rejected its disk because of a partly written commit.
        /// The node then recovered without its data.
        pub torn_stores_refused: u64 => "torn stores refused",
        /// Number of restarts at which a node had lost its latest commits.
        pub lost_tails: u64 => "lost tails",
        /// Number of restarts from an older image of the node's disk.
        pub rollbacks: u64 => "disks rolled back",
        /// Number of restarts from an older disk image that happened while the cluster was active,
        /// with requests pending, messages in flight and faults enabled.
        pub rollbacks_under_way: u64 => "disks rolled back under way",
        /// Number of times that the simulator checked that a node had detected its restart from an
        /// older disk image. It checks each partition in which peers knew of writes or incarnations
        /// that the image lacked.
        pub rollbacks_noticed: u64 => "disks rolled back and noticed",
    }
}

counts! {
    /// Statistics on the writes with an idempotency key in a simulation run.
    #[doc(alias = "idempotency key")]
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    #[non_exhaustive]
    pub struct NamedWrites {
        /// Number of distinct writes that clients submitted with an idempotency key.
        pub begun: u64 => "named writes",
        /// Number of times that a client retried a write with the same idempotency key.
        pub retries: u64 => "named writes asked for again",
        /// Number of retries that were completed by a different replica from the one that had
        /// executed the write.
        pub answered_elsewhere: u64 => "retries answered elsewhere",
        /// Number of replies that reported the outcome of a write as unknown.
        pub unknown: u64 => "retries of unknown outcome",
        /// Number of writes that were executed twice because the replicas had forgotten their
        /// idempotency keys.
        pub forgotten: u64 => "names forgotten",
        /// Number of writes whose outcome was still unknown at the end of the run.
        pub undecided: u64 => "named writes undecided",
    }
}

/// Counts of miscellaneous events in a simulation run: pauses, clock faults, watermark changes and
/// liveness checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Course {
    /// Number of times that a node was paused.
    pub pauses: u64,
    /// Number of messages and requests that were queued for a paused node.
    pub held: u64,
    /// Number of times that a node's physical clock was frozen.
    pub frozen_clocks: u64,
    /// Number of times that a restarted node resumed serving while some network link was blocked.
    pub recoveries_while_cut: u64,
    /// Number of times that a node's garbage-collection watermark was raised.
    pub horizons_raised: u64,
    /// Number of requests in the final liveness check. These requests must succeed, because all
    /// faults have ended.
    pub live_requests: u64,
    /// Number of times that a request in the final liveness check was retried.
    pub live_retries: u64,
    /// Counts of the events of layout changes.
    pub layouts: LayoutChanges,
    /// Number of writes and acknowledgements that were added to an earlier message instead of being
    /// sent on their own. Nodes batch in all [`Shipped`](super::Shipped) runs. In other runs they
    /// batch only if the seed is at least 1,000,000.
    pub batched: u64,
    /// The count of each of the `DOCUMENT_PATHS`.
    pub(super) documents: [u64; DOCUMENT_PATHS.len()],
}

impl Course {
    /// Returns the field-by-field sum of `self` and `other`.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        let mut documents = self.documents;
        let mut path = 0;
        while path < documents.len() {
            documents[path] += other.documents[path];
            path += 1;
        }
        Self {
            documents,
            pauses: self.pauses + other.pauses,
            held: self.held + other.held,
            frozen_clocks: self.frozen_clocks + other.frozen_clocks,
            recoveries_while_cut: self.recoveries_while_cut + other.recoveries_while_cut,
            horizons_raised: self.horizons_raised + other.horizons_raised,
            live_requests: self.live_requests + other.live_requests,
            live_retries: self.live_retries + other.live_retries,
            layouts: self.layouts.plus(other.layouts),
            batched: self.batched + other.batched,
        }
    }
}

counts! {
    /// Counts of the layout changes that operators proposed in a simulation run (*plans*), and of
    /// the events during those changes.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    #[non_exhaustive]
    pub struct LayoutChanges {
        /// Number of plans that the nodes agreed on.
        pub plans_agreed: u64 => "plans agreed",
        /// Number of proposed layout changes (*plans*) that the cluster refused, for example
        /// because they were based on an outdated layout.
        pub plans_refused: u64 => "plans refused",
        /// Number of plans whose outcome the operator did not learn.
        pub plans_unknown: u64 => "plans of unknown outcome",
        /// Number of *switches*: times that a partition of keys got new replicas or quorums.
        pub switches: u64 => "switches",
        /// Number of times that the partition that stores the layout got new replicas.
        pub layout_partition_switches: u64 => "switches of the layout partition",
        /// Number of times that a partition got new replicas or quorums while a request for it was
        /// in flight.
        pub switches_with_requests: u64 => "switches with requests in flight",
        /// Number of times that a partition got new replicas or quorums while a node was down or a
        /// link was blocked.
        pub switches_with_faults: u64 => "switches during faults",
        /// Number of times that the replication factor or a quorum of a partition changed.
        pub quorum_changes: u64 => "switches to other quorums",
        /// Number of partitions whose layout change was cancelled while their new replicas were
        /// still copying the data.
        pub copies_cancelled: u64 => "copies cancelled",
        /// Number of partitions that finished a layout change although a leaving replica had been
        /// declared dead and had not handed its writes over to the new replicas.
        pub settled_without_dead: u64 => "settled without a dead replica",
        /// Number of nodes that were removed from the layout.
        pub nodes_removed: u64 => "nodes removed",
        /// Number of cluster members whose machine stopped permanently.
        pub members_destroyed: u64 => "members destroyed",
        /// Number of times that a node lost data while a layout change was in progress.
        pub losses_during_changes: u64 => "losses of data during changes",
        /// Number of times that a running node adopted a layout more than one version newer than
        /// the layout that it had.
        pub versions_skipped: u64 => "layout versions skipped",
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "seed {} ({}): {} violations",
            self.seed,
            self.setting,
            self.violations.len()
        )?;
        for violation in self.violations.iter().take(5) {
            writeln!(f, "  {violation}")?;
        }
        let workload = match self.setting.split(',').next().and_then(Feature::of_name) {
            Some(feature) => format!("--feature {feature}"),
            None => format!("--system {}", self.system.letter()),
        };
        let has = |option| self.setting.split(", ").any(|part| part == option);
        let layouts = if has("layouts") { " --layouts" } else { "" };
        let limited = if has("limited") { " --limited" } else { "" };
        let mode = if has("shipped") { "" } else { "--plain " };
        write!(
            f,
            "  replay with: cargo run --release -p replica --example simulate -- \
             {mode}{workload}{layouts}{limited} --seeds {}..{} (--shrink prints it as a small test)",
            self.seed,
            self.seed + 1
        )
    }
}
