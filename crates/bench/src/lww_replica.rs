//! One write to an `LwwReplica` among three members, in a large map against a small one.

use crdt::LwwReplica;
use std::time::Instant;

use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

const TIME: &str = "LWW replica, 1,000,000 keys: one write and its exchange";
const BYTES: &str = "LWW replica, 1,000,000 keys: bytes that three members save for one write";

const NOW_UNIX_MS: u64 = 1_800_000_000_000;
const WRITES: usize = 20_000;
const PAIRS: [(usize, usize); 6] = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];

type Members = [LwwReplica<String, String>; 3];

pub fn rows(report: &mut Report) {
    if !report.wants(TIME) && !report.wants(BYTES) {
        return;
    }
    let (small, _) = measure(1_000);
    let (large, bytes) = measure(1_000_000);
    let time = Row::new(TIME, Unit::Microseconds).with(Side::Floor("1,000 keys"), small);
    let time = time.target(Target::AtMostTimesFloor(5.0));
    report.add(&time.with(Side::Ours, large));
    let saved = Row::new(BYTES, Unit::Bytes).target(Target::AtMost(3_000.0));
    report.add(&saved.with(Side::Ours, bytes));
}

/// Returns the mean microseconds and saved bytes of a write.
fn measure(keys: usize) -> (f64, f64) {
    let mut members: Members =
        [0, 1, 2].map(|id| LwwReplica::in_group(1, id, 0..3).expect("a member"));
    let write = |members: &mut Members, index: usize| {
        let key = format!("{:016}", index.wrapping_mul(2_654_435_761) % keys);
        let result =
            members[index % 3].insert(key, format!("{index:064}"), NOW_UNIX_MS + index as u64);
        result.expect("the member serves");
    };
    (0..keys).for_each(|index| write(&mut members, index));
    exchange(&mut members);

    let start = Instant::now();
    let mut bytes = 0;
    for index in keys..keys + WRITES {
        write(&mut members, index);
        bytes += exchange(&mut members);
    }
    let micros = start.elapsed().as_secs_f64() * 1e6;
    (micros / WRITES as f64, bytes as f64 / WRITES as f64)
}

/// Sends messages until all members know that all have each write. Returns the bytes of their logs.
fn exchange(members: &mut Members) -> usize {
    let mut saved = 0;
    while members.iter().any(|it| !it.members_behind().is_empty()) {
        for (from, to) in PAIRS {
            members[from].purge();
            if let Some(changes) = members[from].take_changes() {
                saved += postcard::to_stdvec(&changes).expect("it encodes").len();
            }
            let message = members[from].message_for(to as u16).expect("a member");
            let bytes = postcard::to_stdvec(&message).expect("it encodes");
            let message = postcard::from_bytes(&bytes).expect("it decodes");
            members[to].receive(&message).expect("no state is lost");
        }
    }
    saved
}
