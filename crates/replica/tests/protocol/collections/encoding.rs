//! Cells, operations and replies as bytes, including damaged and forged ones.

use bytes::Bytes;
use crdt::causal::{Cell as _, DotFun, DotStore as _};
use replica::Policy;
use replica::api::Execution;
use replica::policies::expiring::{self, Condition, Expiry, KeyStep, Lifetime};
use replica::policies::table::{self, KeyRange, Scan, Table};

use crate::collections::RecordWrite::{Add, Increment};
use crate::collections::table::put;
use crate::collections::{Records, Site, settle};

const EXPIRE: KeyStep = KeyStep::Expire(Expiry::AtUnixMs(100), Condition::Always);

/// Returns each prefix of `bytes`, and `bytes` with each byte replaced by extreme values.
fn damaged(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let largest = [[0xff; 9].as_slice(), &[1]].concat();
    (0..bytes.len()).flat_map(move |i| {
        let parts = [&[0][..], &[1], &[2], &[0x7f], &[0xff], &largest];
        let replaced = parts.map(|part| [&bytes[..i], part, &bytes[i + 1..]].concat());
        replaced.into_iter().chain([bytes[..i].to_vec()])
    })
}

/// Damages a cell that three sites have written, and uses whatever still decodes.
fn check_damaged<P: Policy>(write: &P::Write, expire: &P::Write) {
    let mut sites = Site::<P>::three();
    for (site, now) in sites.iter_mut().zip([1, 50, 150]) {
        site.execute(write, now);
    }
    sites[0].execute(expire, 2);
    let cell = settle(&mut sites);
    let bytes = postcard::to_stdvec(&cell).expect("a cell encodes");
    assert_eq!(postcard::from_bytes(&bytes), Ok(cell));
    let mut accepted = 0;
    let mut refused = 0;
    for bytes in damaged(&bytes) {
        let forged = postcard::from_bytes::<P::Cell>(&bytes).ok();
        let Some(forged) = forged.filter(|cell| cell.validate().is_ok()) else {
            refused += 1;
            continue;
        };
        accepted += 1;
        P::query(&forged, write, 200);
        assert!(P::weight(&P::as_of(&forged, 200)) < 10_000);
        let known = std::sync::Arc::new(forged.dots().collect());
        let Ok(listing) =
            crdt::store::KeyListing::new(0, forged, crdt::store::Claim::Context(known), [])
        else {
            continue;
        };
        let mut site = Site::<P>(crdt::store::MapReplica::new(crdt::ReplicaId(77)));
        let _joined = site.0.join(&crdt::store::Listing::Key(listing));
        site.execute(write, 60);
        site.expire(200);
    }
    assert!(accepted > 50 && refused > 50, "{accepted} and {refused}");

    let bytes = postcard::to_stdvec(write).expect("a write encodes");
    for forged in damaged(&bytes).filter_map(|bytes| postcard::from_bytes(&bytes).ok()) {
        assert!(P::size(&forged) < 10_000);
        let mut execution = Execution::new(crdt::Timestamp(u64::MAX), u64::MAX);
        sites[1].change(|cell| _ = P::execute(cell, &forged, &mut execution));
        assert!(!execution.reply.is_empty());
    }
}

#[test]
fn damaged_records_are_refused_or_usable() {
    let write = [Add(1), Increment(3)].map(expiring::Step::Apply);
    check_damaged::<Records>(
        &write.into_iter().collect(),
        &expiring::Step::Key(EXPIRE).into(),
    );
}

#[test]
fn damaged_tables_are_refused_or_usable() {
    let write = [
        put("a", "1"),
        table::Step::Increment("b".into(), 2),
        table::Step::DeleteRange(KeyRange::prefix("c")),
        table::Step::Scan(Scan::new(KeyRange::new(..))),
    ];
    check_damaged::<Table>(
        &write.into_iter().collect(),
        &table::Step::Key(EXPIRE).into(),
    );
}

#[test]
fn reply_that_is_cut_short_or_too_long_is_refused() {
    let [mut a, ..] = Site::<Table>::three();
    let reply = a.execute(
        &[put("a", "1"), table::Step::Get("a".into())]
            .into_iter()
            .collect(),
        1,
    );
    assert!((0..reply.len()).all(|end| table::Reply::decode(&reply[..end]).is_err()));
    let error = table::Reply::decode(&[&reply[..], b"xy"].concat()).expect_err("too long");
    assert!(error.to_string().contains("2 bytes follow"), "{error}");
    assert!(expiring::Reply::decode(&[0xff, 0xff, 0xff, 0xff, 0x0f]).is_err());
}

/// Stores keep these bytes, so they must not change.
#[test]
fn table_cell_has_a_fixed_encoding() {
    let [mut a, ..] = Site::<Table>::three();
    let increment = table::Step::Increment(Bytes::from("n"), 3);
    a.run([put("k", "v"), increment, table::Step::Key(EXPIRE)], 7);
    let bytes = postcard::to_stdvec(&a.cell()).expect("a cell encodes");
    let put = [1, b'k', 1, 1, 1, 0, 7, 1, b'v'];
    let total = [1, b'n', 1, 1, 2, 1, 6];
    let stamp = [1, 3, 0, 7, 1];
    let mark = [0, 1, 1, 100, 1, 1, 3];
    assert_eq!(
        bytes,
        [&[2][..], &put, &total, &[2], &stamp, &mark].concat()
    );
    assert_eq!(postcard::to_stdvec(&Lifetime::default()), Ok(vec![0]));
}

#[test]
fn restarted_count_is_an_ordinary_count_with_one_cancelled_total() {
    let [mut a, ..] = Site::<Records>::three();
    a.execute(&expiring::Step::Apply(Increment(3)).into(), 1);
    let counter: DotFun<_> = a.cell().store.0;
    let json = serde_json::to_value(counter.values().next()).expect("a count encodes");
    let expected = serde_json::json!({
        "reached": {"number": 2, "sum": 3},
        "removed": {"1": {"number": 1, "sum": 0}},
    });
    assert_eq!(json, expected);
}
