//! Serialises and validates causal contexts.

use super::CausalContext;
use crate::causal::ReplicaId;
use crate::causal::ranges::Ranges;
use crate::causal::ranges::text::Readable;
use crate::codec::InvalidBytes;
use crate::codec::wire::{Few, MaybeCompact, Number, compact, has_tables};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl Serialize for CausalContext {
    /// Serialises the context as a list of (replica, ranges) pairs.
    ///
    /// Binary formats store each replica ID and each range as an offset from the previous one.
    /// JSON looks like `[[1, ["1-17", 19]]]`.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let replicas = self.replicas.iter();
        if serializer.is_human_readable() {
            return serializer.collect_seq(replicas.map(|(id, r)| (id, r.as_slice())));
        }
        let mut before = 0;
        serializer.collect_seq(replicas.map(|(id, ranges)| {
            let gap = id.0 - core::mem::replace(&mut before, id.0);
            let stored = if has_tables::<S::Error>() { id.0 } else { gap };
            compact(stored, ranges.to_wire())
        }))
    }
}

impl<'de> Deserialize<'de> for CausalContext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let context = if deserializer.is_human_readable() {
            checked::<Readable, D::Error>(&Few::deserialize(deserializer)?, Ranges::from_readable)
        } else {
            checked::<_, D::Error>(&Few::deserialize(deserializer)?, Ranges::from_wire)
        };
        context.map_err(D::Error::custom)
    }
}

const UNSORTED: InvalidBytes = InvalidBytes::Unsorted("replicas of a context");

fn checked<R, E>(
    replicas: &Few<MaybeCompact<Number, Few<R, 1>>, 1>,
    to_ranges: fn(&[R]) -> Result<Ranges, InvalidBytes>,
) -> Result<CausalContext, InvalidBytes> {
    let mut context = CausalContext::default();
    let mut previous = None;
    for MaybeCompact { pair, is_compact } in &replicas.0 {
        let is_gap = *is_compact && !has_tables::<E>();
        let base = previous.filter(|_| is_gap).unwrap_or(0_u64);
        let id = base.checked_add(pair.0.0).ok_or(UNSORTED)?;
        let ranges = to_ranges(&pair.1.0)?;
        if previous.replace(id).is_some_and(|previous| previous >= id) {
            return Err(UNSORTED);
        }
        if ranges.is_empty() {
            return Err(InvalidBytes::Empty("a replica's events"));
        }
        context.replicas.insert(ReplicaId(id), ranges);
    }
    Ok(context)
}
