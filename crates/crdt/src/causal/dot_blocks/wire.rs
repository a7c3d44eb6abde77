//! Serialises a dot table as a list of writers, each with its `(counter, value)` pairs.
//!
//! Binary formats store each replica ID and counter as an offset from the previous one. They store
//! a run of consecutive counters as the single entry `(0, values)`.

use super::DotBlocks;
use crate::causal::{Dot, ReplicaId};
use crate::codec::InvalidBytes;
use crate::codec::wire::{MaybeCompact, Number, compact};
use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The fewest values that are encoded as a run. A run has two bytes of overhead, and a single value
/// has one.
const MIN_RUN: usize = 3;

/// One or more encoded events of a writer.
enum Entry<V> {
    /// One event's counter and value. In binary formats, the counter is an offset from the previous
    /// one.
    One(u64, V),
    /// The values of events whose counters directly follow the previous counter.
    Run(Vec<V>),
}

impl<V: Serialize> Serialize for Entry<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::One(gap, value) => (Number(*gap), value).serialize(serializer),
            Self::Run(values) => (0_u64, values).serialize(serializer),
        }
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Entry<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Pair<V> {
            readable: bool,
            of: PhantomData<V>,
        }

        impl<'de, V: Deserialize<'de>> Visitor<'de> for Pair<V> {
            type Value = Entry<V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a counter and a value")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<Entry<V>, A::Error> {
                let lacks = |at| A::Error::invalid_length(at, &"a counter and a value");
                let Number(gap): Number = pair.next_element()?.ok_or_else(|| lacks(0))?;
                match gap {
                    // A short input could declare a huge run of zero-sized values.
                    0 if size_of::<V>() == 0 => Err(A::Error::custom(InvalidBytes::ZeroCounter)),
                    0 => match pair.next_element() {
                        // A buffered run also claims to be readable; its marker comes later.
                        Err(cause) if self.readable => Err(A::Error::custom(format_args!(
                            "{}, and no valid run of values follows: {cause}",
                            InvalidBytes::ZeroCounter
                        ))),
                        run => Ok(Entry::Run(run?.ok_or_else(|| lacks(1))?)),
                    },
                    gap => Ok(Entry::One(
                        gap,
                        pair.next_element()?.ok_or_else(|| lacks(1))?,
                    )),
                }
            }
        }

        let readable = deserializer.is_human_readable();
        let of = PhantomData;
        deserializer.deserialize_tuple(2, Pair { readable, of })
    }
}

/// A builder for the entries of one writer.
struct Entries<'a, V> {
    readable: bool,
    entries: Vec<Entry<&'a V>>,
    /// The pending values, whose consecutive counters directly follow those in `entries`.
    run: Vec<&'a V>,
    last: u64,
}

impl<'a, V> Entries<'a, V> {
    fn push(&mut self, counter: u64, value: &'a V) {
        if self.readable {
            return self.entries.push(Entry::One(counter, value));
        }
        if counter == self.last + 1 {
            self.run.push(value);
        } else {
            self.end_run();
            self.entries.push(Entry::One(counter - self.last, value));
        }
        self.last = counter;
    }

    fn end_run(&mut self) {
        let run = core::mem::take(&mut self.run);
        if run.len() < MIN_RUN || size_of::<V>() == 0 {
            self.entries
                .extend(run.into_iter().map(|value| Entry::One(1, value)));
        } else {
            self.entries.push(Entry::Run(run));
        }
    }
}

impl<V: Serialize> Serialize for DotBlocks<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let readable = serializer.is_human_readable();
        let mut writers: Vec<(u64, Vec<Entry<&V>>)> = Vec::new();
        let mut before = 0;
        let mut events = self.iter().peekable();
        while let Some((first, _)) = events.peek() {
            let replica = first.replica;
            let mut of_writer = Entries {
                readable,
                entries: Vec::new(),
                run: Vec::new(),
                last: 0,
            };
            while let Some((dot, value)) = events.next_if(|(dot, _)| dot.replica == replica) {
                of_writer.push(dot.counter, value);
            }
            of_writer.end_run();
            writers.push((replica.0 - before, of_writer.entries));
            before = if readable { 0 } else { replica.0 };
        }
        let writers = writers.iter();
        if readable {
            serializer.collect_seq(writers.map(|(id, entries)| (Number(*id), entries)))
        } else {
            serializer.collect_seq(writers.map(|(gap, entries)| compact(gap, entries)))
        }
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for DotBlocks<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        decode(Vec::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

fn decode<V>(
    writers: Vec<MaybeCompact<Number, Vec<Entry<V>>>>,
) -> Result<DotBlocks<V>, InvalidBytes> {
    let unsorted = InvalidBytes::Unsorted("dots of a store");
    let mut blocks = DotBlocks::default();
    let mut last_replica = None;
    for MaybeCompact { pair, is_compact } in writers {
        let (Number(replica), entries) = pair;
        let base = last_replica.filter(|_| is_compact).unwrap_or(0_u64);
        let replica = base.checked_add(replica).ok_or(unsorted.clone())?;
        if last_replica.is_some_and(|last| last >= replica) {
            return Err(unsorted);
        }
        if entries.is_empty() {
            return Err(InvalidBytes::Empty("a writer's events"));
        }
        last_replica = Some(replica);
        let mut last = 0_u64;
        let mut insert = |counter: u64, value| {
            let base = if is_compact { last } else { 0 };
            let counter = base.checked_add(counter);
            let counter = counter.ok_or(InvalidBytes::CounterOverflow)?;
            if counter <= last {
                return Err(unsorted.clone());
            }
            last = counter;
            blocks.insert(Dot::new(ReplicaId(replica), counter), value);
            Ok(())
        };
        for entry in entries {
            match entry {
                Entry::One(counter, value) => insert(counter, value)?,
                Entry::Run(_) if !is_compact => return Err(InvalidBytes::ZeroCounter),
                Entry::Run(values) if values.is_empty() => {
                    return Err(InvalidBytes::Empty("a run of events"));
                }
                Entry::Run(values) => values.into_iter().try_for_each(|value| insert(1, value))?,
            }
        }
    }
    Ok(blocks)
}
