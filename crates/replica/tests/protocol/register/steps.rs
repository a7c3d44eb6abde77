//! Steps on one replica, compared with a model.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::DotStore;
use proptest::collection::vec;
use proptest::prelude::*;
use replica::api::{Execution, Mode};
use replica::policies::register::{
    Condition, DeadlineCondition, Expiry, Register, RegisterWrite, Step, StepError, StepResult,
};
use replica::{Command, Policy};

use crate::register::{Site, steps};

const NEVER: u64 = u64::MAX;

/// A key on a single server: its value and its deadline.
#[derive(Debug, Default)]
struct Model(Option<(Bytes, u64)>);

impl Model {
    fn at(&mut self, now: u64) -> Option<(Bytes, u64)> {
        self.0.take_if(|(_, deadline)| *deadline <= now);
        self.0.clone()
    }

    fn step(&mut self, step: &Step, now: u64) -> StepResult {
        let (old, deadline) = self.at(now).unzip();
        let deadline = deadline.unwrap_or(NEVER);
        let holds = |condition: &Condition| match (condition, &old) {
            (Condition::Absent, Some(_)) | (Condition::Present | Condition::Equals(_), None) => {
                false
            }
            (Condition::Equals(value), Some(old)) => value == old,
            (Condition::NotEquals(value), Some(old)) => value != old,
            _ => true,
        };
        let resolve = |expiry: &Expiry| match *expiry {
            Expiry::At(at) => at,
            Expiry::After(ttl) => now + ttl,
            Expiry::Keep => deadline,
            _ => NEVER,
        };
        let mut result = StepResult::default();
        let (new, returns_old) = match step {
            Step::Put {
                value,
                condition,
                expiry,
                returns_old,
            } => {
                let new = Some((value.clone(), resolve(expiry)));
                (holds(condition).then_some(new), *returns_old)
            }
            Step::Delete {
                condition,
                returns_old,
            } => (
                (old.is_some() && holds(condition)).then_some(None),
                *returns_old,
            ),
            Step::SetDeadline { expiry, condition } => {
                let new = resolve(expiry);
                let old = old.clone().filter(|_| allows(*condition, deadline, new));
                (old.map(|value| Some((value, new))), false)
            }
            Step::Increment { by, creates } => {
                let old = old.clone().or(creates.then(|| "0".into()));
                let sum = old.map(|old| add(&old, *by));
                result.integer = sum.and_then(Result::ok);
                result.error = sum.and_then(Result::err);
                let new = result.integer.map(|sum| sum.to_string().into());
                (new.map(|value| Some((value, deadline))), false)
            }
            read => {
                result.deadline_ms = (deadline != NEVER).then_some(deadline);
                result.ttl_ms = result.deadline_ms.map(|at| at - now);
                (self.0.clone().map(Some), *read == Step::Get)
            }
        };
        result.applied = new.is_some();
        result.value = old.filter(|_| returns_old);
        self.0 = new.unwrap_or(self.0.take());
        result
    }

    fn run(&mut self, write: &RegisterWrite, now: u64) -> Vec<StepResult> {
        let steps = write.steps().iter();
        steps.map(|step| self.step(step, now)).collect()
    }
}

fn allows(condition: DeadlineCondition, old: u64, new: u64) -> bool {
    match condition {
        DeadlineCondition::Absent => old == NEVER,
        DeadlineCondition::Present => old != NEVER,
        DeadlineCondition::Later => new > old,
        DeadlineCondition::Earlier => new < old,
        DeadlineCondition::PresentAndEarlier => old != NEVER && new < old,
        _ => true,
    }
}

fn add(value: &[u8], by: i64) -> Result<i64, StepError> {
    let number = String::from_utf8_lossy(value).parse::<i128>();
    let sum = number.map_err(|_| StepError::NotAnInteger)? + i128::from(by);
    i64::try_from(sum).map_err(|_| StepError::Overflow)
}

fn visible(site: &Site, now: u64) -> Option<(Bytes, u64)> {
    let cell = site.cell();
    let deadline = cell.deadline_ms().unwrap_or(NEVER);
    Model(cell.value().map(|value| (value.clone(), deadline))).at(now)
}

proptest! {
    /// Each batch is one edit with one timestamp, as in mode `Atomic`.
    #[test]
    fn batches_of_steps_match_the_model(
        batches in vec((vec(steps(), 1..4), 0..3_u64, any::<bool>(), any::<bool>()), 1..10),
    ) {
        let mut site = Site::new(1);
        let mut peer = Site::new(2);
        let mut model = Model::default();
        let mut now = 0;
        for (time, (batch, pause, rewrites, expires)) in (1..).step_by(2).zip(batches) {
            now += pause;
            let counter = site.0.own_counter();
            let event = site.edit(|edit| {
                let mut is_changed = rewrites;
                for write in &batch {
                    let mut execution = Execution::new(Timestamp(time), now);
                    let queried = Register::query(edit, write, now);
                    let took_effect = Register::execute(edit, write, &mut execution);
                    assert!(!took_effect || write.mode() != Mode::Read);
                    assert_eq!(queried, execution.reply);
                    assert_eq!(StepResult::decode(&queried), Ok(model.run(write, now)));
                    is_changed |= took_effect;
                }
                if rewrites {
                    Register::rewrite(edit, Timestamp(time));
                    assert_eq!(Register::time_of(edit), Some(Timestamp(time)));
                }
                is_changed
            });
            prop_assert!(site.0.own_counter() <= counter + 1, "one event");
            let expiry = expires.then(|| site.expire(time + 1, now)).flatten();
            prop_assert!(!expires || !site.cell().is_expired(now));
            prop_assert_eq!(visible(&site, now), model.at(now));
            event.iter().chain(&expiry).for_each(|event| peer.receive(event));
            prop_assert_eq!(peer.cell(), site.cell());
            prop_assert_eq!(site.0.check_invariants(), Ok(()));
        }
    }

    #[test]
    fn blind_steps_do_not_depend_on_the_stored_entry(
        before in steps(),
        value in crate::register::value(),
        ttl in 0..3_u64,
        rest in steps(),
    ) {
        let first = Step::put(value, Expiry::After(ttl));
        let write: RegisterWrite = [first].iter().chain(rest.steps()).cloned().collect();
        prop_assert_eq!(write.mode(), Mode::Blind);
        let mut empty = Site::new(1);
        let mut used = Site::new(2);
        let _before = used.execute(&before, 1, 0);
        prop_assert_eq!(empty.execute(&write, 5, 1).1, used.execute(&write, 5, 1).1);
        prop_assert_eq!(visible(&empty, 1), visible(&used, 1));
        prop_assert_eq!(used.cell().timestamp(), Some(Timestamp(5)));
        prop_assert_eq!(used.cell().revision(), 0);
    }
}

#[test]
fn mode_is_the_weakest_that_is_correct() {
    let put = Step::put("v", Expiry::Never);
    let expire = Step::expire(Expiry::At(9));
    let cases = [
        (vec![], Mode::Read),
        (vec![Step::Get, Step::Exists], Mode::Read),
        (vec![put.clone(), expire.clone(), Step::Get], Mode::Blind),
        (vec![put.clone(), Step::increment(1)], Mode::Blind),
        (
            vec![Step::Get, expire.clone(), Step::persist()],
            Mode::AfterRead,
        ),
        (vec![Step::Exists, Step::delete()], Mode::AfterRead),
        (vec![Step::Get, Step::delete()], Mode::Atomic),
        (vec![Step::delete().returning_old()], Mode::Atomic),
        (vec![Step::delete_if(Condition::Present)], Mode::Atomic),
        (vec![put.clone().returning_old()], Mode::Atomic),
        (vec![Step::Get, put], Mode::Atomic),
        (vec![Step::put("v", Expiry::Keep)], Mode::Atomic),
        (
            vec![Step::put_if(Condition::Absent, "v", Expiry::Never)],
            Mode::Atomic,
        ),
        (vec![Step::increment(1), expire], Mode::Atomic),
    ];
    for (steps, mode) in cases {
        let write = RegisterWrite::Steps(steps);
        let expected = Command::execute("k".into(), write.clone(), mode);
        assert_eq!(write.into_command("k"), expected);
    }
    let plain = Command::write("k".into(), RegisterWrite::delete());
    assert_eq!(RegisterWrite::delete().into_command("k"), plain);
}

#[test]
fn increment_accepts_only_canonical_integers() {
    let increment = |value: &'static [u8], by| {
        let write = [
            Step::put(value, Expiry::Never),
            Step::increment(by),
            Step::Get,
        ];
        let (_, results) = Site::new(1).execute(&write.into_iter().collect(), 1, 0);
        if let Some(error) = results[1].error {
            assert_eq!(results[2].value.as_deref(), Some(value));
            return Err(error);
        }
        Ok(results[1].integer.unwrap())
    };
    let invalid: [&[u8]; 9] = [
        b"",
        b"+1",
        b"01",
        b"-0",
        b" 1",
        b"1 ",
        b"1.0",
        b"\xff",
        b"9223372036854775808",
    ];
    for value in invalid {
        assert_eq!(increment(value, 1), Err(StepError::NotAnInteger));
    }
    let least = b"-9223372036854775808";
    assert_eq!(increment(least, -1), Err(StepError::Overflow));
    assert_eq!(increment(least, i64::MAX), Ok(-1));
    assert_eq!(increment(b"0", i64::MIN), Ok(i64::MIN));
}

#[test]
fn only_an_unconditional_delete_of_an_absent_key_writes_a_tombstone() {
    let mut site = Site::new(1);
    let (event, results) = site.execute(&Step::delete_if(Condition::Present).into(), 1, 0);
    assert!(event.is_none() && !results[0].applied);
    let (event, results) = site.execute(&Step::delete().into(), 2, 0);
    assert!(event.is_some() && !results[0].applied);
    assert_eq!(site.cell().mark_count(), 1);
}

#[test]
fn later_plain_write_in_one_edit_replaces_the_earlier_one() {
    let mut site = Site::new(1);
    let _event = site.edit(|edit| {
        for value in [Some("a"), Some("b"), None, Some("c")] {
            let write = value.map_or(RegisterWrite::delete(), RegisterWrite::put);
            assert!(Register::apply(edit, &write, Timestamp(1)));
            assert_eq!(edit.value().cloned(), value.map(Bytes::from));
        }
        true
    });
    assert_eq!(site.0.own_counter(), 1);
}

#[test]
fn longest_time_to_live_saturates() {
    let mut site = Site::new(1);
    let _put = site.execute(&RegisterWrite::put_with_ttl("v", u64::MAX), 1, 5);
    assert_eq!(site.cell().deadline_ms(), Some(u64::MAX));
}
