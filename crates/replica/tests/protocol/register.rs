//! The register policy: its compatibility with `Lww`, its steps, and how its entries merge.

mod cluster;
mod contention;
mod encoding;
mod merging;
mod steps;

use bytes::Bytes;
use crdt::store::{MapReplica, Written};
use crdt::{Edit, ReplicaId, Timestamp};
use proptest::prelude::*;
use proptest::sample::select;
use replica::Policy;
use replica::api::Execution;
use replica::policies::register::{
    Condition, DeadlineCondition, Expiry, Register, RegisterCell, RegisterWrite, Step, StepResult,
};

type Event = Written<u8, RegisterCell>;

/// One replica of one register.
#[derive(Debug)]
struct Site(MapReplica<u8, RegisterCell>);

impl Site {
    fn new(id: u64) -> Self {
        Self(MapReplica::new(ReplicaId(id)))
    }

    fn cell(&self) -> RegisterCell {
        self.0.map().get(&0).cloned().unwrap_or_default()
    }

    fn edit(&mut self, change: impl FnOnce(&mut Edit<'_, RegisterCell>) -> bool) -> Option<Event> {
        self.0.edit(0, None, change)
    }

    fn execute(
        &mut self,
        write: &RegisterWrite,
        timestamp: u64,
        unix_ms: u64,
    ) -> (Option<Event>, Vec<StepResult>) {
        let mut execution = Execution::new(Timestamp(timestamp), unix_ms);
        let event = self.edit(|edit| {
            let before = RegisterCell::clone(edit);
            let took_effect = Register::execute(edit, write, &mut execution);
            assert_eq!(took_effect, before != **edit);
            took_effect
        });
        (event, StepResult::decode(&execution.reply).unwrap())
    }

    /// Executes a write that must take effect, at the Unix time zero.
    fn write(&mut self, write: impl Into<RegisterWrite>, timestamp: u64) -> Event {
        self.execute(&write.into(), timestamp, 0).0.unwrap()
    }

    fn expire(&mut self, timestamp: u64, unix_ms: u64) -> Option<Event> {
        self.edit(|edit| {
            let before = edit.dot();
            Register::expire(edit, &Execution::new(Timestamp(timestamp), unix_ms));
            edit.dot() != before
        })
    }

    fn receive(&mut self, event: &Event) {
        self.0.join(&event.listing).unwrap();
    }
}

fn value() -> impl Strategy<Value = Bytes> {
    select(&["", "a", "b", "1", "-1", "9223372036854775807"][..]).prop_map(Bytes::from)
}

/// Generates steps for Unix times up to about 20, so that deadlines are often equal or past.
fn step() -> BoxedStrategy<Step> {
    let condition = prop_oneof![
        3 => Just(Condition::Always),
        1 => Just(Condition::Absent),
        1 => Just(Condition::Present),
        1 => value().prop_map(Condition::Equals),
        1 => value().prop_map(Condition::NotEquals),
    ]
    .boxed();
    let expiry = prop_oneof![
        Just(Expiry::Never),
        Just(Expiry::Keep),
        (0..20_u64).prop_map(Expiry::At),
        (0..6_u64).prop_map(Expiry::After),
    ]
    .boxed();
    let on_deadline = select(vec![
        DeadlineCondition::Always,
        DeadlineCondition::Absent,
        DeadlineCondition::Present,
        DeadlineCondition::Later,
        DeadlineCondition::Earlier,
        DeadlineCondition::PresentAndEarlier,
    ]);
    let put = (value(), condition.clone(), expiry.clone(), any::<bool>());
    prop_oneof![
        2 => select(vec![Step::Get, Step::Exists]),
        3 => put.prop_map(|(value, condition, expiry, returns_old)| Step::Put {
            value,
            condition,
            expiry,
            returns_old,
        }),
        1 => (condition, any::<bool>())
            .prop_map(|(condition, returns_old)| Step::Delete { condition, returns_old }),
        4 => (expiry, on_deadline)
            .prop_map(|(expiry, condition)| Step::SetDeadline { expiry, condition }),
        1 => (-2..3_i64, any::<bool>()).prop_map(|(by, creates)| Step::Increment { by, creates }),
    ]
    .boxed()
}

fn steps() -> impl Strategy<Value = RegisterWrite> {
    prop::collection::vec(step(), 1..4).prop_map(RegisterWrite::Steps)
}
