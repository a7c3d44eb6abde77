//! Steps on records, their concurrent outcomes, and their stored form.

use crdt::causal::DotStore as _;
use crdt::{Causal, CausalReplica, ObjectId, ReplicaId};
use proptest::prelude::*;
use replica::api::Mode;
use replica::policies::register::{DeadlineCondition, Expiry};
use std::collections::BTreeSet;

use super::RecordReply::{Count, Counter, Flag, Flags, Integer, Items, Page, Values};
use super::RecordStep as Step;
use super::*;
use crate::model::policies::{StoredRecord, TypedWrite};

/// One replica of one key, with its clock and its limit on replies.
struct Key {
    replica: CausalReplica<RecordCell>,
    unix_ms: u64,
    limit: usize,
}

impl Key {
    fn new(id: u64) -> Self {
        Self {
            replica: CausalReplica::new(ObjectId(1), ReplicaId(id)),
            unix_ms: 1_000,
            limit: usize::MAX,
        }
    }

    fn cell(&self) -> &RecordCell {
        self.replica.state().store()
    }

    /// Executes a write, and checks that it reports any change to the cell.
    fn write(&mut self, write: &RecordWrite) -> (Bytes, Causal<RecordCell>) {
        let before = self.cell().clone();
        let mut changed = false;
        let mut execution = Execution::new(Timestamp(1), self.unix_ms);
        let delta =
            (self.replica).change(|it| changed = Records::execute(it, write, &mut execution));
        assert!(changed || before == *self.cell(), "{write:?}");
        (execution.reply, delta)
    }

    fn steps(&mut self, steps: Vec<Step>) -> Vec<RecordResult> {
        let reply = match RecordWrite::command(Bytes::new(), steps, self.limit) {
            replica::Command::Execute { write, mode, .. } => match mode {
                Mode::Read => Records::query(self.cell(), &write, self.unix_ms),
                _ => self.write(&write).0,
            },
            other => panic!("not an execution: {other:?}"),
        };
        postcard::from_bytes(&reply).expect("results")
    }

    fn run(&mut self, step: Step) -> RecordResult {
        self.steps(vec![step]).remove(0)
    }

    fn expect(&mut self, cases: impl IntoIterator<Item = (Step, RecordReply)>) {
        for (step, reply) in cases {
            assert_eq!(self.run(step.clone()), Ok(reply), "{step:?}");
        }
    }

    fn summary(&mut self) -> RecordSummary {
        match self.run(Step::Describe) {
            Ok(RecordReply::Summary(summary)) => summary,
            other => panic!("not a summary: {other:?}"),
        }
    }

    fn exchange(&mut self, other: &mut Self) {
        self.replica
            .join(other.replica.state())
            .expect("another ID");
        other
            .replica
            .join(self.replica.state())
            .expect("another ID");
        assert_eq!(self.cell(), other.cell());
    }
}

fn list(text: &str) -> Vec<Bytes> {
    text.split_whitespace()
        .map(|it| it.to_owned().into())
        .collect()
}

fn hset(text: &str) -> Step {
    Step::HashSet(
        list(text)
            .as_chunks()
            .0
            .iter()
            .cloned()
            .map(Into::into)
            .collect(),
    )
}

fn hincr(field: &'static str, by: i64) -> Step {
    let field = field.into();
    Step::HashAdd { field, by }
}

const fn expire(expiry: Expiry, condition: DeadlineCondition) -> Step {
    Step::SetDeadline { expiry, condition }
}

fn scan(after: Option<&'static str>, count: usize) -> ScanRange {
    ScanRange::new(after.map(Bytes::from), count)
}

fn page(items: &str, next: Option<&'static str>) -> RecordReply {
    let items = list(items);
    let next = next.map(Bytes::from);
    Page { items, next }
}

#[test]
fn set_steps_count_each_member_once_and_read_in_order() {
    Key::new(1).expect([
        (Step::SetLen, Count(0)),
        (Step::SetAdd(list("c a c b")), Count(3)),
        (Step::SetAdd(list("a d")), Count(1)),
        (Step::SetRemove(list("b b x")), Count(1)),
        (Step::SetRemove(list("x")), Count(0)),
        (Step::SetContains(list("a b")), Flags(vec![true, false])),
        (Step::SetMembers, Items(list("a c d"))),
        (Step::SetScan(scan(None, 2)), page("a c", Some("c"))),
        (Step::SetScan(scan(Some("b"), 0)), page("c", Some("c"))),
        (Step::SetScan(scan(Some("c"), 1)), page("d", None)),
        (Step::Delete, Flag(true)),
        (Step::Delete, Flag(false)),
    ]);
}

#[test]
fn hash_steps_write_increment_and_read_fields_in_order() {
    let set_new = |field: &'static str| Step::HashSetIfAbsent {
        field: field.into(),
        value: "new".into(),
    };
    Key::new(1).expect([
        (hset("b 1 a x b 10"), Count(2)),
        (set_new("a"), Flag(false)),
        (set_new("c"), Flag(true)),
        (hincr("b", 5), Integer(15)),
        (hincr("b", -20), Integer(-5)),
        (hincr("d", 0), Integer(0)),
        (
            Step::HashGet(list("b z")),
            Values(vec![Some("-5".into()), None]),
        ),
        (Step::HashEntries, Items(list("a x b -5 c new d 0"))),
        (
            Step::HashScan(scan(Some("a"), 2)),
            page("b -5 c new", Some("c")),
        ),
        (Step::HashDelete(list("a a z")), Count(1)),
        (Step::HashExists("a".into()), Flag(false)),
        (hset("b 7"), Count(0)),
        (Step::HashFields, Items(list("b c d"))),
        (Step::HashValues, Items(list("7 new 0"))),
        (Step::HashLen, Count(3)),
    ]);
}

#[test]
fn counter_exists_after_adding_zero_and_restarts_after_a_delete() {
    Key::new(1).expect([
        (Step::CounterGet, Counter(None)),
        (Step::CounterAdd(0), Integer(0)),
        (Step::CounterGet, Counter(Some(0))),
        (Step::CounterAdd(5), Integer(5)),
        (Step::CounterAdd(0), Integer(5)),
        (Step::Delete, Flag(true)),
        (Step::SetLen, Count(0)),
        (Step::CounterAdd(2), Integer(2)),
    ]);
}

#[test]
fn failed_step_changes_nothing_and_later_steps_run() {
    let mut hash = Key::new(1);
    let mut counter = Key::new(1);
    hash.expect([(hset("text 01 max 9223372036854775807"), Count(2))]);
    counter.expect([(Step::CounterAdd(i64::MIN), Integer(i64::MIN))]);
    let [of_hash, of_counter] = [&mut hash, &mut counter].map(|it| it.summary().kinds);
    let before = hash.cell().clone();
    let results = hash.steps(vec![
        hincr("text", 1),
        hincr("max", 1),
        Step::SetAdd(list("a")),
        Step::CounterGet,
        Step::HashLen,
    ]);
    let wrong = Err(RecordError::WrongKind(of_hash));
    let errors = [RecordError::NotAnInteger, RecordError::Overflow].map(Err);
    assert_eq!(
        results,
        [&errors[..], &[wrong.clone(), wrong, Ok(Count(2))]].concat()
    );
    assert_eq!(*hash.cell(), before);
    assert_eq!(
        counter.run(Step::CounterAdd(-1)),
        Err(RecordError::Overflow)
    );
    assert_eq!(
        counter.run(hset("a b")),
        Err(RecordError::WrongKind(of_counter))
    );
}

#[test]
fn steps_share_one_reply_limit_and_a_page_ends_at_it() {
    let mut key = Key::new(1);
    key.expect([(Step::SetAdd(list("aaa bbb ccc")), Count(3))]);
    key.limit = 11;
    let too_large = Err(RecordError::ReplyTooLarge { limit: 11 });
    let rest = Step::SetScan(scan(None, 100));
    let results = key.steps(vec![Step::SetMembers, rest.clone(), rest, Step::SetLen]);
    let first_page = Ok(page("aaa bbb", Some("bbb")));
    assert_eq!(
        results,
        [too_large.clone(), first_page, too_large, Ok(Count(3))]
    );
}

#[test]
fn deadline_changes_only_if_its_condition_holds() {
    use DeadlineCondition::{Absent, Always, Earlier, Later, Present, PresentAndEarlier};
    let mut key = Key::new(1);
    key.expect([
        (expire(Expiry::After(5), Always), Flag(false)),
        (hset("a 1"), Count(1)),
    ]);
    for (expiry, condition, applies, deadline) in [
        (Expiry::Never, Present, false, None),
        (Expiry::At(5_000), Later, false, None),
        (Expiry::At(5_000), PresentAndEarlier, false, None),
        (Expiry::At(5_000), Earlier, true, Some(5_000)),
        (Expiry::At(6_000), Absent, false, Some(5_000)),
        (Expiry::At(5_000), Later, false, Some(5_000)),
        (Expiry::After(5_000), Later, true, Some(6_000)),
        (Expiry::At(4_000), PresentAndEarlier, true, Some(4_000)),
        (Expiry::Never, Present, true, None),
    ] {
        key.expect([(expire(expiry, condition), Flag(applies))]);
        assert_eq!(
            key.summary().deadline_ms,
            deadline,
            "{expiry:?} {condition:?}"
        );
    }
    key.expect([(expire(Expiry::At(1_000), Always), Flag(true))]);
    assert!(key.cell().is_bottom());
}

#[test]
fn expired_record_is_absent_and_a_later_write_starts_without_a_deadline() {
    for write in [Step::CounterAdd(3), Step::SetAdd(list("a")), hset("a 1")] {
        let mut key = Key::new(1);
        key.steps(vec![
            write,
            expire(Expiry::After(10), DeadlineCondition::Always),
        ]);
        key.unix_ms += 9;
        assert_eq!(key.summary().ttl_ms, Some(1));
        key.unix_ms += 1;
        assert_eq!(key.summary(), RecordSummary::default());
        key.expect([(Step::Delete, Flag(false)), (hincr("a", 1), Integer(1))]);
        assert_eq!(key.summary().deadline_ms, None);
    }
}

#[test]
fn concurrent_changes_to_a_field_merge_as_documented() {
    for (at_a, at_b, merged) in [
        (hincr("f", 2), hincr("f", 3), "f 16"),
        (hincr("g", 2), hincr("g", 3), "f 11 g 5"),
        (hincr("f", 2), hset("f 50"), "f 50"),
        (hset("f z"), hset("f a"), "f a"),
        (hset("f z"), Step::Delete, "f z"),
        (hincr("f", 2), Step::HashDelete(list("f")), "f 2"),
        (Step::Delete, hincr("f", 2), "f 2"),
    ] {
        let [mut a, mut b] = [1, 2].map(Key::new);
        a.steps(vec![hset("f 10"), hincr("f", 1)]);
        a.exchange(&mut b);
        a.unix_ms = 2_000;
        b.unix_ms = 3_000;
        a.run(at_a).expect("a hash");
        b.run(at_b).expect("a hash");
        a.exchange(&mut b);
        a.expect([(Step::HashEntries, Items(list(merged)))]);
    }
}

#[test]
fn increment_that_races_with_a_delete_never_restores_earlier_ones() {
    for start in [hincr("f", 100), hset("f 100")] {
        let [mut a, mut b] = [1, 2].map(Key::new);
        a.steps(vec![start]);
        for increments in [0, 0, 1, 5] {
            a.steps(vec![hincr("f", 10); increments]);
            a.exchange(&mut b);
            a.steps(vec![hincr("f", 1)]);
            b.steps(vec![Step::Delete]);
            a.exchange(&mut b);
            b.expect([(Step::HashEntries, Items(list("f 1")))]);
        }
        a.expect((2..9).map(|sum| (hincr("f", 1), Integer(sum))));
        assert_eq!(a.cell().0.store.1.dots().count(), 3);
    }
}

#[test]
fn member_that_is_added_while_the_last_one_is_removed_has_no_deadline() {
    let [mut a, mut b] = [1, 2].map(Key::new);
    a.steps(vec![
        Step::SetAdd(list("m")),
        expire(Expiry::After(10), DeadlineCondition::Always),
    ]);
    a.exchange(&mut b);
    a.steps(vec![Step::SetRemove(list("m"))]);
    b.steps(vec![Step::SetAdd(list("m"))]);
    a.exchange(&mut b);
    assert_eq!(
        (a.summary().kinds.set, a.summary().deadline_ms),
        (true, None)
    );
}

#[test]
fn concurrent_writes_of_two_kinds_show_one_until_it_is_empty() {
    let [mut a, mut b] = [1, 2].map(Key::new);
    a.steps(vec![Step::SetAdd(list("m"))]);
    b.steps(vec![hset("f 1")]);
    a.exchange(&mut b);
    assert!(matches!(
        b.run(Step::HashLen),
        Err(RecordError::WrongKind(_))
    ));
    b.expect([(Step::SetRemove(list("m")), Count(1))]);
    assert_eq!(b.summary(), RecordSummary::default());
}

#[test]
fn set_can_exceed_one_mebibyte() {
    let mut key = Key::new(1);
    key.expect([(Step::SetAdd(vec![vec![0; 1 << 20].into()]), Count(1))]);
    key.expect([(Step::SetLen, Count(1))]);
}

#[test]
fn ambiguous_encodings_of_a_cell_are_rejected() {
    let marker = [1, 0, 1, 0, 0, 0];
    let decode = |rest: &[&[u8]]| postcard::from_bytes::<RecordCell>(&rest.concat());
    // The lifetime has one event, which removes the deadline.
    let empty = [0];
    let lifetime = [1, 1, 1, 2];
    assert!(decode(&[&marker, &empty, &empty, &empty, &lifetime]).is_ok());
    assert!(decode(&[&marker, &empty, &empty, &empty, &empty]).is_err());
    assert!(decode(&[&marker, &marker, &empty, &empty, &lifetime]).is_err());
    assert!(decode(&[&[1, 0, 2, 0, 0, 0], &empty]).is_err());
}

fn names() -> impl Strategy<Value = Vec<Bytes>> {
    prop::collection::vec((0..12u8).prop_map(|it| Bytes::from(vec![it])), 0..4)
}

fn typed_write() -> impl Strategy<Value = TypedWrite> {
    prop_oneof![
        (-2..3i64).prop_map(TypedWrite::Increment),
        names().prop_map(TypedWrite::Add),
        names().prop_map(TypedWrite::Remove),
        Just(TypedWrite::Drop),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let pairs = |names: Vec<Bytes>| names.into_iter().map(|it| (it, "1".into())).collect();
    prop_oneof![
        (-2..3i64).prop_map(Step::CounterAdd),
        names().prop_map(Step::SetAdd),
        names().prop_map(Step::SetAdd),
        names().prop_map(Step::SetRemove),
        names().prop_map(pairs).prop_map(Step::HashSet),
        names().prop_map(Step::HashDelete),
        (-2..3i64).prop_map(|by| hincr("\0", by)),
        (0..20u64).prop_map(|ms| expire(Expiry::After(ms), DeadlineCondition::Always)),
        Just(Step::Delete),
    ]
}

fn encode(value: &impl serde::Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).expect("it serialises")
}

proptest! {
    #[test]
    fn stored_counters_and_sets_keep_their_bytes_and_merge_as_record_cells(
        writes in prop::collection::vec((0..2usize, typed_write(), any::<bool>()), 1..20),
    ) {
        let mut old = [1, 2].map(|id| CausalReplica::<StoredRecord>::new(ObjectId(1), ReplicaId(id)));
        let mut new = [1, 2].map(Key::new);
        for (at, write, is_delivered) in writes {
            let old_delta = old[at].change(|it| _ = write.make(it));
            let new_delta = new[at].replica.change(|it| {
                let mut state = RecordCell::edit(it);
                let (state, delta, events) = state.parts();
                write.make(&mut Edit::new(&mut state.store.0, &mut delta.store.0, events));
            });
            if is_delivered {
                old[1 - at].join(&postcard::from_bytes(&encode(&new_delta))?)?;
                new[1 - at].replica.join(&postcard::from_bytes(&encode(&old_delta))?)?;
            }
            for (old, new) in old.iter().map(|it| it.state().store()).zip(&new) {
                prop_assert_eq!(encode(old), encode(new.cell()));
                prop_assert_eq!(types::weight(old), Records::weight(new.cell()));
                prop_assert_eq!(crdt::causal::live_digest(old), crdt::causal::live_digest(new.cell()));
                prop_assert!(old.dot_ranges().eq(new.cell().dot_ranges()));
                prop_assert_eq!(crdt::causal::Cell::is_visible(old), crdt::causal::Cell::is_visible(new.cell()));
            }
        }
    }

    #[test]
    fn replicas_converge_and_their_scans_follow_every_change(
        lists in prop::collection::vec((0..2usize, prop::collection::vec(step(), 1..4), any::<bool>()), 1..20),
    ) {
        let mut keys = [1, 2].map(Key::new);
        for (at, steps, is_delivered) in lists {
            let command = RecordWrite::command(Bytes::new(), steps, usize::MAX);
            let (_, delta) = keys[at].write(command.written().expect("a write"));
            if is_delivered {
                keys[1 - at].replica.join(&delta)?;
            }
            for key in &mut keys {
                key.unix_ms += 3;
                prop_assert_eq!(&postcard::from_bytes::<RecordCell>(&encode(key.cell()))?, key.cell());
                let set = &key.cell().0.store.0.1;
                let sorted: BTreeSet<&Bytes> = set.iter().collect();
                prop_assert!(set.ascending_after(None).eq(sorted));
            }
        }
        let [a, b] = &mut keys;
        a.exchange(b);
    }
}

#[test]
fn delete_that_is_meant_for_a_counter_leaves_a_set() {
    let delete = vec![Step::IfCounter, Step::Delete];
    let mut key = Key::new(1);
    key.expect([(Step::CounterAdd(1), Integer(1))]);
    assert_eq!(key.steps(delete.clone()).pop(), Some(Ok(Flag(true))));
    key.expect([(Step::SetAdd(vec!["a".into()]), Count(1))]);
    assert!(key.steps(delete).iter().all(Result::is_err));
    assert_eq!(
        key.steps(vec![Step::CounterGet, Step::Delete]).pop(),
        Some(Ok(Flag(true)))
    );
}
