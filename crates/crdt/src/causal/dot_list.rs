//! Lists of sorted dots. Compact formats store small numbers: the gap from the previous replica,
//! and the gap from the previous counter of the same replica.

use core::fmt;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serializer};
use smallvec::SmallVec;

use crate::causal::{Dot, ReplicaId};
use crate::codec::InvalidBytes;
use crate::codec::wire::{MaybeCompact, Number, compact};

/// The previous dot of a sorted list, from which the next dot's offsets are measured.
#[derive(Debug, Default)]
pub(crate) struct DeltaDots {
    replica: u64,
    counter: u64,
}

/// A dot as it was read from a list.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ListedDot {
    Whole(Dot),
    Gaps(u64, u64),
}

impl DeltaDots {
    /// Returns the compact form of the next dot, which is greater than the previous one.
    pub(crate) fn encode(&mut self, dot: Dot) -> (u64, u64, ()) {
        let replica = dot.replica.0.wrapping_sub(self.replica);
        let before = if replica == 0 { self.counter } else { 0 };
        *self = Self {
            replica: dot.replica.0,
            counter: dot.counter,
        };
        compact(replica, dot.counter.wrapping_sub(before))
    }

    /// Returns the next dot of a list.
    pub(crate) fn decode(&mut self, listed: ListedDot) -> Result<Dot, InvalidBytes> {
        let (replica, counter) = match listed {
            ListedDot::Whole(dot) => return Ok(dot),
            ListedDot::Gaps(replica, counter) => (replica, counter),
        };
        let before = if replica == 0 { self.counter } else { 0 };
        let unsorted = InvalidBytes::Unsorted("replicas of dots");
        let replica = self.replica.checked_add(replica).ok_or(unsorted)?;
        let counter = before.checked_add(counter);
        let counter = counter.ok_or(InvalidBytes::CounterOverflow)?;
        *self = Self { replica, counter };
        Ok(Dot::new(ReplicaId(replica), counter))
    }
}

impl<'de> Deserialize<'de> for ListedDot {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_readable = deserializer.is_human_readable();
        let visitor = EitherForm { is_readable };
        if is_readable {
            deserializer.deserialize_struct("Dot", &["replica", "counter"], visitor)
        } else {
            deserializer.deserialize_tuple(3, visitor)
        }
    }
}

struct EitherForm {
    is_readable: bool,
}

impl<'de> Visitor<'de> for EitherForm {
    type Value = ListedDot;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a dot")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<ListedDot, A::Error> {
        Dot::deserialize(MapAccessDeserializer::new(fields)).map(ListedDot::Whole)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<ListedDot, A::Error> {
        let read = MaybeCompact::from_seq(items, self.is_readable)?;
        let (Number(replica), Number(counter)) = read.pair;
        Ok(if read.is_compact {
            ListedDot::Gaps(replica, counter)
        } else {
            ListedDot::Whole(Dot::new(ReplicaId(replica), counter))
        })
    }
}

/// Serialises sorted dots as a list. Binary formats use delta encoding.
pub(crate) fn serialize<S: Serializer>(dots: &[Dot], serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        return serializer.collect_seq(dots);
    }
    let mut code = DeltaDots::default();
    serializer.collect_seq(dots.iter().map(|dot| code.encode(*dot)))
}

/// Deserialises a list of dots. The caller must check that they are sorted.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<SmallVec<[Dot; 1]>, D::Error> {
    deserializer.deserialize_seq(Dots)
}

struct Dots;

impl<'de> Visitor<'de> for Dots {
    type Value = SmallVec<[Dot; 1]>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut listed: A) -> Result<Self::Value, A::Error> {
        let mut dots = SmallVec::new();
        let mut code = DeltaDots::default();
        while let Some(dot) = listed.next_element()? {
            dots.push(code.decode(dot).map_err(A::Error::custom)?);
        }
        Ok(dots)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorted_dots_are_small_numbers_and_come_back() {
        let dots = [(5, 100), (5, 101), (7, 3), (u64::MAX, u64::MAX)];
        let dots = dots.map(|(r, c)| Dot::new(ReplicaId(r), c));
        let mut code = DeltaDots::default();
        let coded = dots.map(|d| code.encode(d));
        assert_eq!(coded[..3], [(5, 100, ()), (0, 1, ()), (2, 3, ())]);
        let mut code = DeltaDots::default();
        let decoded = coded.map(|(r, c, ())| code.decode(ListedDot::Gaps(r, c)));
        assert_eq!(decoded, dots.map(Ok));
    }

    #[test]
    fn numbers_beyond_the_largest_are_refused() {
        let mut code = DeltaDots::default();
        assert!(code.decode(ListedDot::Gaps(1, u64::MAX)).is_ok());
        let beyond = code.decode(ListedDot::Gaps(0, 1));
        assert_eq!(beyond, Err(InvalidBytes::CounterOverflow));
    }
}
