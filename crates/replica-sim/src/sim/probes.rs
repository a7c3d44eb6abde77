//! Counts the rare code paths that runs take, and knows which ones each store can take.

use super::feature::Feature;
use super::report::{Course, DiskFaults, LayoutChanges, NamedWrites, Report};
use super::system::System;
use replica_proto::protocol::Counters;

/// Coverage counts for the rare code paths and faults in a set of simulation runs.
///
/// If a path has a count of zero, the runs provide no evidence that the path works.
#[doc(alias = "coverage")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Probes {
    counters: Counters,
    disks: DiskFaults,
    named: NamedWrites,
    course: Course,
}

impl Probes {
    /// Adds the counts from the report of one run.
    pub fn note(&mut self, report: &Report) {
        self.counters = self.counters.plus(report.counters);
        self.disks = self.disks.plus(report.disk_faults);
        self.named = self.named.plus(report.named);
        self.course = self.course.plus(report.course);
    }

    /// Returns the name of each counted code path or fault, with the number of times that it
    /// occurred in the simulation runs.
    pub fn all(&self) -> Vec<(&'static str, u64)> {
        let mut all = of_nodes(self.counters);
        all.extend(self.disks.paths());
        all.extend(self.named.paths());
        all.extend(of_course(self.course));
        all.extend(self.course.layouts.paths());
        all.extend(DOCUMENT_PATHS.into_iter().zip(self.course.documents));
        all
    }

    /// Returns the names of the code paths and faults that are possible in the store `system` but
    /// occurred in no simulation run.
    pub fn missing(&self, system: System) -> Vec<&'static str> {
        self.missing_among(|path| applies(system, path))
    }

    /// Returns the names of the code paths and faults that simulation runs of `feature` should
    /// cover but that occurred in no run.
    pub fn missing_of(&self, feature: Feature) -> Vec<&'static str> {
        self.missing_among(|path| FAULT_PATHS.contains(&path) || paths_of(feature).contains(&path))
    }

    /// Returns the names of the code paths and faults that simulation runs with layout changes
    /// should cover but that occurred in no run.
    pub fn missing_of_layouts(&self) -> Vec<&'static str> {
        self.missing_among(|path| FAULT_PATHS.contains(&path) || is_of_layouts(path))
    }

    fn missing_among(&self, matters: impl Fn(&str) -> bool) -> Vec<&'static str> {
        let missing = self.all().into_iter();
        let missing = missing.filter(|(path, times)| *times == 0 && matters(path));
        missing.map(|(path, _)| path).collect()
    }
}

fn of_nodes(counters: Counters) -> Vec<(&'static str, u64)> {
    let Counters {
        writes_minted_again,
        superseded_answers,
        read_repairs,
        fenced_messages,
        truncated_answers,
        cut_answers,
        transfer_chunks,
        tombstones_purged,
        incarnations,
        names_given_up,
        exceptions_left,
        write_backs,
        probes_differed,
        incarnations_retired,
        incarnations_closed,
        audits_passed,
        audits_failed,
        damages_given_up,
        old_disks_given_up,
        acknowledgements_dropped,
        operations_found,
        operations_asked_about,
        operations_begun,
        returns_confirmed,
        returns_unconfirmed,
        session_waits,
        messages_sent_again,
        times_ahead,
        refused_by_clock,
        atomic_rounds,
        ballots_refused,
        fenced_writes,
        deltas_sent,
        deltas_refused,
        keys_expired,
        remains_forgotten,
        ..
    } = counters;
    vec![
        ("writes minted again", writes_minted_again),
        ("superseded answers", superseded_answers),
        ("read repairs", read_repairs),
        ("fenced messages", fenced_messages),
        ("truncated answers", truncated_answers),
        ("cut answers", cut_answers),
        ("transfer chunks", transfer_chunks),
        ("tombstones purged", tombstones_purged),
        ("incarnations", incarnations),
        ("names given up", names_given_up),
        ("exceptions left", exceptions_left),
        ("write backs", write_backs),
        ("gossip that differed", probes_differed),
        ("incarnations retired", incarnations_retired),
        ("incarnations closed", incarnations_closed),
        ("audits passed", audits_passed),
        ("audits failed", audits_failed),
        ("damages given up", damages_given_up),
        ("old disks given up", old_disks_given_up),
        ("acknowledgements dropped", acknowledgements_dropped),
        ("retries that find the write", operations_found),
        ("retries that ask for the write", operations_asked_about),
        ("retries that begin the write", operations_begun),
        ("returns confirmed", returns_confirmed),
        ("returns unconfirmed", returns_unconfirmed),
        ("session waits", session_waits),
        ("messages sent again", messages_sent_again),
        ("times ahead", times_ahead),
        ("writes refused by clocks", refused_by_clock),
        ("atomic rounds", atomic_rounds),
        ("ballots refused", ballots_refused),
        ("writes below a fence", fenced_writes),
        ("deltas sent", deltas_sent),
        ("deltas refused", deltas_refused),
        ("keys expired", keys_expired),
        ("remains forgotten", remains_forgotten),
    ]
}

fn of_course(course: Course) -> Vec<(&'static str, u64)> {
    let Course {
        pauses,
        held,
        frozen_clocks,
        recoveries_while_cut,
        horizons_raised,
        live_requests,
        live_retries,
        layouts: _,
        batched: _,
        documents: _,
    } = course;
    vec![
        ("pauses", pauses),
        ("inputs held by a pause", held),
        ("frozen clocks", frozen_clocks),
        ("recoveries while cut", recoveries_while_cut),
        ("horizons raised", horizons_raised),
        ("requests that had to succeed", live_requests),
        ("the same, made again", live_retries),
    ]
}

fn is_of_layouts(path: &str) -> bool {
    let paths = LayoutChanges::default().paths();
    paths.iter().any(|(other, _)| *other == path)
}

/// The paths that show that the runs of a feature had faults.
const FAULT_PATHS: [&str; 6] = [
    "incarnations closed",
    "transfer chunks",
    "messages sent again",
    "failed commits",
    "disks rolled back",
    "pauses",
];

/// The paths of devices and caches.
pub(super) const DOCUMENT_PATHS: [&str; 16] = [
    "stored edits of devices",
    "stored edits of servers",
    "read-only edits refused",
    "fail-overs of devices",
    "devices restarted",
    "stalled sync servers",
    "restores noticed by devices",
    "withheld edits of new writers",
    "devices gone once stored",
    "uploads of saved copies",
    "sketches read",
    "sketches that were too small",
    "failed caches",
    "compactions",
    "concurrent compactions",
    "documents deleted",
];

const fn paths_of(feature: Feature) -> &'static [&'static str] {
    match feature {
        Feature::Atomic => &["atomic rounds", "ballots refused", "writes below a fence"],
        Feature::Expiry => &["keys expired", "remains forgotten", "atomic rounds"],
        Feature::Deltas | Feature::Tables | Feature::Siblings => &["deltas sent", "deltas refused"],
        #[cfg(feature = "documents")]
        Feature::Documents => &DOCUMENT_PATHS,
    }
}

/// Whether runs of a system can take a path.
fn applies(system: System, path: &str) -> bool {
    match path {
        // The clients of a store use no feature.
        _ if Feature::ALL.iter().any(|f| paths_of(*f).contains(&path)) => false,
        _ if is_of_layouts(path) || DOCUMENT_PATHS.contains(&path) => false,
        // Only the causal store has sessions. Sibling clients also wait for the writes that they
        // have read.
        "session waits" => matches!(system, System::Causal | System::Siblings),
        // Only level `Linearizable` writes back. The majority store uses it in its liveness check.
        "write backs" => matches!(system, System::Majority | System::Linearizable),
        // Only the timestamped store has a watermark that operators raise.
        "horizons raised" => system == System::Timestamped,
        // A write is reissued only if its node chose the timestamp and it may take effect twice.
        // Siblings never lose to each other, and a linearizable write takes effect once.
        "writes minted again" => matches!(system, System::Majority | System::Causal),
        "superseded answers" => !matches!(system, System::Siblings | System::Gossip),
        // Only gossip nodes compare digests with random peers.
        "gossip that differed" => system == System::Gossip,
        // The timestamped and sibling stores use no node clocks.
        "times ahead" => !matches!(system, System::Timestamped | System::Siblings),
        "writes refused by clocks" => {
            matches!(
                system,
                System::Majority | System::Causal | System::Linearizable
            )
        }
        // Nodes that gossip serve as soon as they come back.
        "recoveries while cut" => system != System::Gossip,
        "fenced messages"
        | "incarnations retired"
        | "incarnations closed"
        | "audits passed"
        | "audits failed"
        | "damages given up"
        | "names given up"
        | "old disks given up"
        | "acknowledgements dropped"
        | "read repairs"
        | "returns confirmed"
        | "returns unconfirmed"
        | "disks rolled back"
        | "disks rolled back under way"
        | "disks rolled back and noticed"
        | "messages sent again"
        | "named writes"
        | "named writes asked for again"
        | "retries answered elsewhere"
        | "retries of unknown outcome"
        | "names forgotten"
        | "named writes undecided"
        | "retries that find the write"
        | "retries that ask for the write"
        | "retries that begin the write" => match system {
            System::Gossip => false,
            // A forgotten idempotency key repeats a value, which makes the checker's search too
            // slow.
            System::Linearizable => path != "names forgotten",
            _ => true,
        },
        // The sibling store cannot detect every torn commit, and its deletes leave no tombstones.
        "torn stores refused" | "tombstones purged" => {
            !matches!(system, System::Siblings | System::Gossip)
        }
        // In these stores, no node forwards a request and no clock rejects a write.
        "the same, made again" => !matches!(system, System::Siblings | System::Gossip),
        _ => true,
    }
}
