//! Both keyspaces behind one actor.

use bytes::Bytes;
use replica::policies::register::Register;
use replica::protocol::{Node, Now};
use replica::storage::StorageError;
use replica::{Config, Level, NodeId, RequestError};
use replica_runtime::host::{Actor, Batches, Disk, Flush, InboxLimits, Machine as _};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::inbox::Inbox;
use super::spaces::Spaces;
use crate::backpressure::share::{Bound, Share};
use crate::model::policies::{RecordReply, RecordStep};
use crate::model::store::{Operation, StepRequest, StepResults, Steps, StoreAnswer, StoreRequest};

/// A store that syncs at an interval.
#[derive(Default)]
struct FakeDisk {
    is_broken: bool,
    is_behind: Arc<AtomicBool>,
}

impl Disk for FakeDisk {
    fn commit(&mut self, _: Batches) -> Result<(), StorageError> {
        if self.is_broken {
            Err(StorageError::new("commit", "no space left"))
        } else {
            Ok(())
        }
    }

    fn waits(&self) -> bool {
        self.is_behind.load(Relaxed)
    }

    fn interval(&self) -> Option<Duration> {
        (!self.is_broken).then_some(Duration::from_secs(3_600))
    }
}

struct Stepping {
    actor: Actor<Spaces<Register>>,
    inbox: Box<dyn Inbox>,
}

impl Stepping {
    fn on(disk: FakeDisk) -> Self {
        let config = Config {
            durable: true,
            ..Config::new(NodeId(1), 3)
        };
        let strings = Node::bootstrap(config.clone(), 1, Now::default()).expect("valid");
        let types = Node::bootstrap(config, 1, Now::default()).expect("valid");
        let mut spaces = Spaces::new(strings, types);
        spaces.take_batches(Flush::All, &mut Vec::new());
        let (actor, mailbox) = Actor::new(
            spaces,
            Box::new(disk),
            Box::new(|_, _| ()),
            InboxLimits::default(),
        );
        Self {
            actor,
            inbox: Box::new(mailbox),
        }
    }

    fn execute(&mut self, request: StoreRequest) -> Result<StoreAnswer, RequestError> {
        let mut answer = self.inbox.submit(request.at(Level::One), None);
        self.actor.step();
        answer.try_recv().expect("a reply")
    }

    fn ask(&mut self, operation: Operation) -> Result<StoreAnswer, RequestError> {
        self.execute(StoreRequest::new("k".into(), operation))
    }

    fn step(&mut self, step: RecordStep) -> RecordReply {
        let request = StepRequest::new("k".into(), Steps::Record(vec![step]));
        let mut answer = self.inbox.submit_steps(request.at(Level::One), NodeId(1));
        self.actor.step();
        let context = &mut Context::from_waker(Waker::noop());
        let Poll::Ready(Ok(answer)) = answer.as_mut().poll(context) else {
            panic!("the step was not executed");
        };
        match answer.results {
            StepResults::Record(mut results) => results.remove(0).expect("the step succeeds"),
            other => panic!("not of a record: {other:?}"),
        }
    }
}

#[test]
fn failed_commit_stops_both_keyspaces() {
    let mut node = Stepping::on(FakeDisk {
        is_broken: true,
        ..FakeDisk::default()
    });
    for operation in [
        Operation::put(Bytes::new()),
        Operation::Get,
        Operation::Increment { by: 1 },
        Operation::Look,
    ] {
        let answer = node.ask(operation);
        assert!(
            matches!(answer, Err(RequestError::StorageFailed { .. })),
            "{answer:?}"
        );
    }
}

#[test]
fn writes_to_counters_and_sets_report_their_effects() {
    let mut node = Stepping::on(FakeDisk::default());
    let members =
        |names: &[&'static str]| names.iter().copied().map(Bytes::from).collect::<Vec<_>>();
    for (step, count) in [
        (RecordStep::SetAdd(members(&["x", "y", "x"])), 2),
        (RecordStep::SetAdd(members(&["x", "y"])), 0),
        (RecordStep::SetRemove(members(&["y", "z", "y"])), 1),
    ] {
        assert_eq!(node.step(step), RecordReply::Count(count));
    }
    node.ask(Operation::Drop).expect("the set is deleted");
    let sums = [5, 0, -7].map(|by| node.step(RecordStep::CounterAdd(by)));
    assert_eq!(sums, [5, 5, -2].map(RecordReply::Integer));
    let add = Operation::Add {
        members: members(&["x"]),
    };
    node.ask(add).expect("a set is added beside the counter");
    let Ok(StoreAnswer::Record { record, .. }) = node.ask(Operation::Look) else {
        panic!("not a record");
    };
    assert_eq!(record.counter, Some(-2));
    assert!(record.members.iter().eq(&members(&["x"])));
    assert_eq!(node.inbox.control().key_count(), 1);
    node.ask(Operation::Drop).expect("the record is deleted");
    assert_eq!(
        node.inbox.control().key_count(),
        0,
        "a deleted counter is not a key"
    );
}

#[test]
fn completed_write_keeps_its_memory_permit_while_the_disk_is_behind() {
    let is_behind = Arc::new(AtomicBool::new(true));
    let mut node = Stepping::on(FakeDisk {
        is_broken: false,
        is_behind: Arc::clone(&is_behind),
    });
    let bound = Bound::new(100);
    let mut request = StoreRequest::new("k".into(), Operation::put(vec![0; 100].into()));
    request.share = Share::try_take(100, &bound).expect("the budget is unused");
    node.execute(request).expect("written");
    node.actor.step();
    assert!(Share::try_take(1, &bound).is_none());
    is_behind.store(false, Relaxed);
    node.actor.step();
    assert!(Share::try_take(100, &bound).is_some());
}
