//! Learns from a request for a string that the key has no record either.

use crdt::causal::CausalContext;
use replica::api::Floor;
use std::sync::{Arc, OnceLock};

use crate::backpressure::Aside;

/// A check that is attached to a read or write of a string, and finds out whether the same key also
/// has a *record*: a counter, set or hash.
///
/// Strings and records are in separate keyspaces, so a command that finds no string would need a
/// second read to rule out a record. The probe saves that read: a replica that has no record
/// reports this in its reply to the request for the string. Keep a clone of the probe, and call
/// [`absence`](Self::absence) once the request has succeeded.
///
/// | Request | An absence means |
/// |---|---|
/// | a read | a read of the record at the same level would have found nothing |
/// | a write | the coordinator's own copy has no record |
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordProbe(Aside<Arc<Probe>>);

#[derive(Debug, Default)]
struct Probe {
    floor: Floor,
    absence: OnceLock<Absence>,
}

/// The result of a [`RecordProbe`] which found that a key has no counter, set or hash. A client
/// session must add it to its dependencies, as it would the result of a read in the keyspace
/// [`Space::Types`](super::Space::Types).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Absence {
    /// The writes that the session's later requests must observe.
    pub seen: Floor,
    /// The writes that every replica has.
    pub stable: Arc<CausalContext>,
}

impl RecordProbe {
    /// Creates a probe for a client session. `floor` holds the writes that the session's reads of
    /// counters, sets and hashes ([`Space::Types`](super::Space::Types)) must observe. Without a
    /// session, use [`default`](Self::default).
    pub fn after(floor: Floor) -> Self {
        let absence = OnceLock::new();
        Self(Aside(Arc::new(Probe { floor, absence })))
    }

    /// Returns `Some` if the probe established that the key has no counter, set or hash.
    ///
    /// `None` is inconclusive: such a value may exist, or too few replicas have reported on it. The
    /// caller must then read the key in [`Space::Types`](super::Space::Types).
    pub fn absence(&self) -> Option<&Absence> {
        self.0.0.absence.get()
    }

    pub(crate) fn floor(&self) -> &Floor {
        &self.0.0.floor
    }

    pub(crate) fn report(&self, absence: Absence) {
        let _first = self.0.0.absence.set(absence);
    }
}
