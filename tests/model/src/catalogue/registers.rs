//! Bugs in last-writer-wins registers.

use std::cmp::max_by_key;

use crdt::laws::{Event, Harness, Sample};
use serde::{Deserialize, Serialize};

/// The value of a write. `None` is a tombstone.
type Value = Option<u8>;

#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Register {
    time: u64,
    writer: u64,
    value: Value,
}

impl Register {
    fn written(time: u64, event: &Event<Value>) -> Self {
        Self {
            time,
            writer: event.replica().0,
            value: event.op,
        }
    }

    fn loses_to(&self, other: &Self) -> bool {
        (self.time, self.writer) < (other.time, other.writer)
    }

    fn merge(&mut self, other: &Self) {
        if self.loses_to(other) {
            *self = *other;
        }
    }

    fn write(&mut self, event: &Event<Value>) {
        *self = Self::written(event.time().0, event);
    }

    fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("a register encodes")
    }
}

/// Each replica keeps its own value if the timestamps are equal. The twin compares the writers.
///
/// Report: <https://github.com/CBaquero/delta-enabled-crdts/issues/7>
pub(super) fn tie_keeps_local_value(is_faulty: bool) -> Harness<Register, Value> {
    let merge = move |register: &mut Register, other: &Register| {
        if !is_faulty || register.time != other.time {
            register.merge(other);
        }
    };
    Harness::new(|_| Register::default(), merge, Register::write)
}

#[derive(Debug, Clone, Copy, PartialEq, Default, Sample)]
pub(super) struct Expiring {
    value: u8,
    expiry: u32,
}

fn merge_expiring(cell: &mut (u64, Expiring), other: &(u64, Expiring)) {
    *cell = max_by_key(*cell, *other, |&(time, it)| (time, it.expiry, it.value));
}

/// The larger value wins a tie even if it expires first. The merge still obeys all lattice laws.
///
/// Report: <https://github.com/scylladb/scylladb/issues/14182>
pub(super) fn tie_ignores_expiry(is_faulty: bool) -> Harness<(u64, Expiring), Expiring> {
    let merge = move |cell: &mut (u64, Expiring), other: &(u64, Expiring)| {
        if is_faulty {
            *cell = max_by_key(*cell, *other, |&(time, it)| (time, it.value, it.expiry));
        } else {
            merge_expiring(cell, other);
        }
    };
    Harness::new(
        |_| (0, Expiring::default()),
        merge,
        |cell, event| *cell = (event.time().0, event.op),
    )
    .specification(
        |(time, cell)| (*time, cell.expiry),
        |history| {
            let writes = history.events().map(|it| (it.time().0, it.op.expiry));
            writes.max().unwrap_or_default()
        },
    )
}

/// One replica writes twice at one clock reading, so the writer cannot break the tie.
///
/// Report: <https://github.com/pathosDev/actor-ts/issues/950>
pub(super) fn two_writes_share_a_timestamp(is_faulty: bool) -> Harness<Register, Value> {
    let write = move |register: &mut Register, event: &Event<Value>| {
        let mut written = Register::written(event.time().0, event);
        let needs_later_time = if is_faulty {
            written.loses_to(register)
        } else {
            !register.loses_to(&written)
        };
        if needs_later_time {
            written.time = register.time + 1;
        }
        *register = written;
    };
    Harness::new(|_| Register::default(), Register::merge, write).hostile_clocks()
}

fn merge_greatest<T: Copy + Ord>(register: &mut T, other: &T) {
    *register = *other.max(register);
}

/// The wall clock steps back, so a write loses to an earlier write of the same replica.
///
/// Report: <https://github.com/NOFireAI/ravel/issues/1307>
pub(super) fn clock_steps_back(is_faulty: bool) -> Harness<(u64, u64, Value), Value> {
    // The register has one writer. A sequence number orders its writes at one clock reading.
    Harness::new(
        |_| (0, 0, None),
        merge_greatest,
        move |register, event| {
            let (previous, sequence, _) = *register;
            let time = if is_faulty {
                event.time().0
            } else {
                event.time().0.max(previous)
            };
            if event.replica().0 == 1 {
                *register = (time, sequence + 1, event.op);
            }
        },
    )
    .hostile_clocks()
}

/// A register with a Lamport clock, which is local to its replica.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Clocked {
    register: Register,
    clock: u64,
}

impl Clocked {
    fn merge(&mut self, other: &Self) {
        self.register.merge(&other.register);
        self.clock = self.clock.max(other.register.time);
    }

    fn write(&mut self, event: &Event<Value>) {
        self.clock += 1;
        self.register = Register::written(self.clock, event);
    }

    fn harness(merge: impl Fn(&mut Self, &Self) + 'static) -> Harness<Self, Value> {
        Harness::new(|_| Self::default(), merge, Self::write)
            .equality(|a, b| a.register == b.register)
    }
}

/// The merge does not advance the clock, so the next write loses to the value that it replaces.
///
/// Report: <https://github.com/vlcn-io/cr-sqlite/pull/76>
pub(super) fn merge_leaves_clock_behind(is_faulty: bool) -> Harness<Clocked, Value> {
    Clocked::harness(move |ours, theirs| {
        if is_faulty {
            ours.register.merge(&theirs.register);
        } else {
            ours.merge(theirs);
        }
    })
}

/// The merge raises the winner's timestamp to the next local time, so an old write looks new.
///
/// Report: <https://github.com/vlcn-io/cr-sqlite/pull/114>
pub(super) fn merge_assigns_new_timestamp(is_faulty: bool) -> Harness<Clocked, Value> {
    Clocked::harness(move |ours, theirs| {
        let mut received = theirs.clone();
        if is_faulty && ours.register.loses_to(&theirs.register) {
            received.register.time = theirs.register.time.max(ours.clock + 1);
        }
        ours.merge(&received);
    })
}

/// The clock of a reopened replica is behind the stored write, so the next write loses.
///
/// Report: <https://github.com/theinterfold/interfold/issues/1669>
pub(super) fn reopening_resets_clock(is_faulty: bool) -> Harness<Clocked, Value> {
    Clocked::harness(Clocked::merge).encoding(
        |clocked| clocked.register.encode(),
        move |bytes, _| {
            postcard::from_bytes(bytes).map(|register: Register| Clocked {
                register,
                clock: if is_faulty { 0 } else { register.time },
            })
        },
    )
}

/// The encoding of a tombstone omits its timestamp.
///
/// Report: <https://github.com/rethinkdb/rethinkdb/issues/2579>
pub(super) fn encoding_omits_tombstone_time(is_faulty: bool) -> Harness<Register, Value> {
    Harness::new(|_| Register::default(), Register::merge, Register::write).encoding(
        move |register| {
            let mut sent = *register;
            if is_faulty && sent.value.is_none() {
                sent.time = 0;
            }
            sent.encode()
        },
        |bytes, _| postcard::from_bytes(bytes),
    )
}
