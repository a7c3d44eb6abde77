//! The last-writer-wins map beside those of garage, lattices and datacake.
//!
//! `join` clones each new key, whereas `join_owned` moves it, as lattices does. Only the time of
//! `join_owned` includes freeing the second map's remaining keys. datacake stores no values.

use crdt::Lattice;
use garage_util::crdt::Crdt;
use lattices::Merge;

use super::OURS;
use crate::data::{Element, LwwDifference, N, Written, fingerprint_pairs, lww_pair};
use crate::measure::Contest;
use crate::peers::floors::{Sorted, pairs};
use crate::peers::{lww, ours};
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

pub fn rows(report: &mut Report) {
    merges::<u64>(report, "u64", 5.0, with_datacake);
    // datacake takes only `u64` keys.
    merges::<String>(report, "strings", 2.0, |contest, _, _| contest);
}

type AddPeer = for<'a> fn(Contest<'a>, &[Written], &[Written]) -> Contest<'a>;

fn merges<K: Element>(report: &mut Report, keys: &str, target: f64, add_peer: AddPeer) {
    use LwwDifference::{Disjoint, HalfNewer, HalfOverlap, Identical};
    let differences = [Identical, HalfNewer, HalfOverlap, Disjoint].into_iter();
    for (difference, consumes) in differences.flat_map(|it| [(it, false), (it, true)]) {
        let merge = if consumes { "consuming merge" } else { "merge" };
        let name = format!("LWW map, {keys}: {merge}, {}", difference.name());
        if !report.wants(&name) {
            continue;
        }
        let (left, right) = lww_pair(difference, N);
        let row = Row::new(name, Unit::Milliseconds).target(Target::TimesLessThanBest(target));
        // Clones of our map share their chunks, so each repetition builds both sides.
        let contest = report.contest(row).time(
            OURS,
            1,
            || (ours::lww_map::<K>(&left), ours::lww_map::<K>(&right)),
            |(mut a, mut b)| {
                if consumes {
                    a.join_owned(std::mem::take(&mut b))
                } else {
                    a.join(&b)
                };
                (a, b)
            },
            |(a, _)| ours::lww_fingerprint(a),
        );
        let contest = with_others::<K>(contest, &left, &right);
        report.add(&add_peer(contest, &left, &right).finish());
    }
}

fn with_others<'a, K: Element>(
    contest: Contest<'a>,
    left: &[Written],
    right: &[Written],
) -> Contest<'a> {
    let a = lww::garage::<K>(left);
    let b = lww::garage::<K>(right);
    let contest = contest.time(
        Side::Peer("garage_util", "LwwMap"),
        1,
        move || a.clone(),
        move |mut a| {
            a.merge(&b);
            a
        },
        |a| fingerprint_pairs(lww::garage_pairs(a)),
    );
    let hashed = |entries| {
        lww::LatticesHash::<K>::new(
            lww::registers::<K>(entries).collect::<std::collections::HashMap<_, _>>(),
        )
    };
    let a = hashed(left);
    let b = hashed(right);
    let contest = contest.time(
        Side::Peer("lattices", "MapUnion of HashMap"),
        1,
        move || (a.clone(), b.clone()),
        |(mut a, b)| {
            a.merge(b);
            a
        },
        |a| fingerprint_pairs(a.as_reveal_ref().iter().map(lww::register_pair)),
    );
    let ordered = |entries| {
        lww::LatticesBTree::<K>::new(
            lww::registers::<K>(entries).collect::<std::collections::BTreeMap<_, _>>(),
        )
    };
    let a = ordered(left);
    let b = ordered(right);
    let contest = contest.time(
        Side::Peer("lattices", "MapUnion of BTreeMap"),
        1,
        move || (a.clone(), b.clone()),
        |(mut a, b)| {
            a.merge(b);
            a
        },
        |a| fingerprint_pairs(a.as_reveal_ref().iter().map(lww::register_pair)),
    );
    let a = Sorted::<K>::of(pairs(left));
    let b = Sorted::<K>::of(pairs(right));
    contest.time(
        Side::Floor("sorted vector"),
        1,
        move || a.clone(),
        move |mut a| {
            a.join(&b);
            a
        },
        |a| fingerprint_pairs(a.iter().map(|(key, value)| (key.number(), value))),
    )
}

fn with_datacake<'a>(contest: Contest<'a>, left: &[Written], right: &[Written]) -> Contest<'a> {
    let mut keys: Vec<u64> = left.iter().chain(right).map(|e| e.key).collect();
    keys.sort_unstable();
    keys.dedup();
    let a = lww::datacake(left);
    let b = lww::datacake(right);
    contest.time(
        Side::Peer("datacake-crdt", "OrSWotSet, no values"),
        1,
        move || (a.clone(), b.clone()),
        |(mut a, b)| {
            a.merge(b);
            a
        },
        move |a| fingerprint_pairs(keys.iter().filter_map(|key| lww::datacake_pair(a, *key))),
    )
}
