use replica::protocol::{MessageOf, Node, NodeMessage, NodeOutput, Start};
use replica::{Command, Config, Level, Lww, Outcome, Request};
use std::sync::{Mutex, OnceLock};
use std::task::{Context, Waker};
use tokio::sync::oneshot;

use super::super::saving::EARLY_BYTES;
use super::super::watchdog::timed_out;
use super::*;
use crate::disk::Room;
use crate::host::{Admission, NodeState, Stage};
use crate::node::{Changes, Single};
use crate::system::lock;

const NODE: NodeId = NodeId(1);

type Reply = oneshot::Receiver<Result<Outcome, RequestError>>;

/// What the fake disk and the router have seen.
#[derive(Default)]
struct Log {
    events: Mutex<Vec<&'static str>>,
    sent: Mutex<Vec<MessageOf<Lww>>>,
    mailbox: OnceLock<Mailbox<Single<Lww>>>,
}

struct FakeDisk {
    log: Arc<Log>,
    is_broken: bool,
    room: Room,
    interval: Option<Duration>,
}

impl Disk for FakeDisk {
    fn commit(&mut self, _: Batches) -> Result<(), StorageError> {
        let mailbox = self.log.mailbox.get().expect("the actor exists");
        assert!(
            self.interval.is_some() || mailbox.read_durable().is_none(),
            "readers see an uncommitted write"
        );
        lock(&self.log.events).push("commit");
        if self.is_broken {
            Err(StorageError::new("commit", "no space left"))
        } else {
            Ok(())
        }
    }

    fn room(&self) -> Room {
        self.room
    }

    fn interval(&self) -> Option<Duration> {
        self.interval
    }

    fn close(self: Box<Self>) -> Result<(), StorageError> {
        lock(&self.log.events).push("close");
        Ok(())
    }
}

/// Returns an actor that does not run yet.
fn actor(
    limits: InboxLimits,
    configure: impl FnOnce(&mut FakeDisk),
) -> (Actor<Single<Lww>>, Arc<Log>) {
    let config = Config {
        durable: true,
        sync_interval_ms: 600_000,
        resend_ms: 600_000,
        request_timeout_ms: 600_000,
        ..Config::new(NODE, 3)
    };
    let mut node = Node::bootstrap(config, 1, Now::default()).expect("valid");
    drop(node.take_ready());
    let log = Arc::<Log>::default();
    let mut disk = FakeDisk {
        log: Arc::clone(&log),
        is_broken: false,
        room: Room::Enough,
        interval: None,
    };
    configure(&mut disk);
    let seen = Arc::clone(&log);
    let router = move |to, message| {
        if to == NodeId(2) {
            lock(&seen.events).push("message");
            lock(&seen.sent).push(message);
        }
    };
    let machine = Single::new(node, Arc::new(Changes::new(NODE)));
    let (actor, mailbox) = Actor::new(machine, Box::new(disk), Box::new(router), limits);
    log.mailbox.get_or_init(|| mailbox);
    (actor, log)
}

impl Log {
    fn mailbox(&self) -> &Mailbox<Single<Lww>> {
        self.mailbox.get().expect("the actor exists")
    }

    fn submit(&self, request: Request, bytes: usize) -> Result<Reply, RequestError> {
        let (client, reply) = oneshot::channel();
        self.mailbox()
            .submit(request, client, bytes)
            .map(|()| reply)
    }

    fn ask(&self, command: Command) -> Reply {
        self.submit(Request::new(command, Level::One), 0)
            .expect("the inbox has room")
    }

    fn events(&self) -> Vec<&'static str> {
        lock(&self.events).clone()
    }
}

fn put(key: &'static str) -> Command {
    Command::put(key.into(), "v".into())
}

fn drain(actor: &mut Actor<Single<Lww>>) {
    actor.step();
    while !actor.inbox.is_empty() {
        actor.step();
    }
}

#[test]
fn messages_leave_after_the_commit_and_a_stop_finishes_the_inbox() {
    let (actor, log) = actor(InboxLimits::default(), |_| ());
    let replies: Vec<Reply> = (0..100).map(|_| log.ask(put("a"))).collect();
    log.mailbox().control().send(Signal::Stop);
    actor
        .spawn_thread()
        .expect("a thread")
        .join()
        .expect("no panic");
    assert!(
        replies
            .into_iter()
            .all(|mut reply| matches!(reply.try_recv(), Ok(Ok(_))))
    );
    let events = log.events();
    assert_eq!(
        (events[0], events[1], events[events.len() - 1]),
        ("commit", "message", "close")
    );
    assert!(
        events.iter().filter(|event| **event == "commit").count() < 100,
        "no commit was shared"
    );
    assert_eq!(log.mailbox().control().state(), NodeState::Stopped);
}

#[test]
fn inbox_is_bounded_in_bytes_and_one_large_value_always_fits() {
    let (mut actor, log) = actor(
        InboxLimits {
            bytes: 100,
            ..InboxLimits::default()
        },
        |_| (),
    );
    let put = |bytes| {
        log.submit(Request::new(put("a"), Level::One), bytes)
            .map(drop)
    };
    let rejected = |waiting| {
        Err(RequestError::TooMuchWaiting {
            waiting,
            limit: 100,
        })
    };
    assert_eq!([put(80), put(21), put(20)], [Ok(()), rejected(101), Ok(())]);
    drain(&mut actor);
    assert_eq!([put(1_000), put(1)], [Ok(()), rejected(1_001)]);
}

#[test]
fn deferred_changes_are_saved_when_they_are_large_or_on_request() {
    let limits = InboxLimits {
        inputs: 1,
        ..InboxLimits::default()
    };
    let (mut actor, log) = actor(limits, |disk| {
        disk.interval = Some(Duration::from_secs(3_600));
    });
    let commits = || {
        log.events()
            .into_iter()
            .filter(|event| *event == "commit")
            .count()
    };
    for expected in [0, 1] {
        log.submit(Request::new(put("a"), Level::One), EARLY_BYTES / 2)
            .expect("room");
        actor.step();
        assert_eq!(commits(), expected);
    }
    let _fills_the_inbox = log.ask(put("b"));
    let mut saved = pin!(log.mailbox().control().apply(Signal::Save));
    let mut context = Context::from_waker(Waker::noop());
    assert!(saved.as_mut().poll(&mut context).is_pending());
    actor.step();
    assert_eq!((commits(), saved.poll(&mut context)), (2, true.into()));
}

#[test]
fn actor_that_has_panicked_is_stopped_and_is_not_read() {
    let (actor, log) = actor(InboxLimits::default(), |_| ());
    assert!(log.mailbox().read_durable().is_some());
    let bug = pin!(log.mailbox().inspect(|_| panic!("a bug")));
    assert!(
        bug.poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    );
    assert!(actor.spawn_thread().expect("a thread").join().is_err());
    assert_eq!(log.mailbox().control().state(), NodeState::Stopped);
    assert!(log.mailbox().read_durable().is_none());
}

#[tokio::test]
async fn inspection_waits_for_room_in_a_full_inbox() {
    let (actor, log) = actor(
        InboxLimits {
            inputs: 1,
            ..InboxLimits::default()
        },
        |_| (),
    );
    let _fills_the_inbox = log.ask(put("a"));
    let mut keys = pin!(log.mailbox().inspect(Machine::key_count));
    assert!(
        keys.as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    );
    tokio::spawn(actor.run());
    assert_eq!(keys.await, Some(1));
}

#[test]
fn time_in_the_inbox_counts_against_the_timeout() {
    let (mut actor, log) = actor(InboxLimits::default(), |_| ());
    let mut late = log
        .submit(Request::new(put("a"), Level::One).within(10), 0)
        .expect("room");
    thread::sleep(Duration::from_millis(20));
    actor.step();
    let expired = RequestError::Deadline {
        answered: 0,
        needed: 1,
        may_take_effect: false,
    };
    assert_eq!(late.try_recv(), Ok(Err(expired)));
    assert_eq!(log.mailbox().control().key_count(), 0);
}

#[test]
fn request_is_refused_only_if_it_has_used_two_thirds_of_its_time() {
    let mut node = Node::<Lww>::bootstrap(Config::new(NODE, 1), 1, Now::default()).expect("valid");
    for (waited_ms, starts) in [(40, true), (60, true), (70, false)] {
        let admission = Admission::at(Now::default()).after_waiting(waited_ms, Stage::First);
        let request = Request::new(put("a"), Level::One).within(100);
        admission
            .request(&mut node, RequestId(1), request)
            .expect("time is left");
        let [NodeOutput::Reply { result, .. }] = &node.take_ready().outputs[..] else {
            panic!("the request has no reply");
        };
        assert_eq!(result.is_ok(), starts, "{waited_ms} ms");
    }
}

/// Passes one request to an actor that is too busy to start it, and returns the reply so far.
fn submit_to_busy(
    actor: &mut Actor<Single<Lww>>,
    log: &Log,
    (stage, deadline): (Stage, Option<Instant>),
    bytes: usize,
) -> Reply {
    let (client, reply) = oneshot::channel();
    let request = Request::new(put("a"), Level::One);
    let submitted = log
        .mailbox()
        .submit_at(stage, deadline, request, client, bytes);
    submitted.expect("the inbox is empty");
    let (input, bytes) = actor.next_input().expect("it was submitted");
    if actor.inbox.must_defer(&input, true) {
        actor.shared.dequeue(&input, bytes);
        actor.inbox.defer(NODE, (input, bytes));
    } else {
        actor.run_batch(Some((input, bytes)));
    }
    reply
}

#[test]
fn request_in_the_backlog_fails_at_its_own_deadline() {
    let (mut actor, log) = actor(InboxLimits::default(), |_| ());
    let mut patient = submit_to_busy(&mut actor, &log, (Stage::First, None), 0);
    let mut late = submit_to_busy(&mut actor, &log, (Stage::First, Some(Instant::now())), 0);
    actor.inbox.expire(NODE);
    assert_eq!(late.try_recv(), Ok(Err(timed_out(false))));
    assert!(patient.try_recv().is_err());
}

#[test]
fn node_that_stops_under_overload_no_longer_reports_the_overload() {
    let limits = InboxLimits {
        inputs: 2,
        bytes: 100,
    };
    let (mut actor, log) = actor(limits, |_| ());
    for _ in 0..3 {
        submit_to_busy(&mut actor, &log, (Stage::First, None), 0);
    }
    actor.publish_overload();
    assert!(log.mailbox().control().admit_call().is_err());
    drop(actor);
    assert!(log.mailbox().control().admit_call().is_ok());
}

#[test]
fn backlog_is_bounded_and_lets_messages_and_follow_ups_pass() {
    let (mut actor, log) = actor(
        InboxLimits {
            inputs: 2,
            bytes: 100,
        },
        |_| (),
    );
    let mut submit = |stage, bytes| {
        submit_to_busy(&mut actor, &log, (stage, None), bytes)
            .try_recv()
            .ok()
    };
    assert!(matches!(
        [80, 21, 20, 0].map(|bytes| submit(Stage::First, bytes)),
        [
            None,
            Some(Err(RequestError::TooMuchWaiting { .. })),
            None,
            Some(Err(RequestError::Overloaded { .. }))
        ]
    ));
    actor.publish_overload();
    assert!(log.mailbox().control().admit_call().is_err());
    assert!(matches!(
        submit_to_busy(&mut actor, &log, (Stage::FollowUp, None), 100).try_recv(),
        Ok(Ok(_))
    ));
    // A batch has a time limit, so it may have left some of the backlog.
    while actor.inbox.has_backlog() {
        actor.run_batch(None);
    }
    assert!(log.mailbox().control().admit_call().is_ok());

    let request = Request::new(put("b"), Level::One);
    let forward = NodeMessage::Forward {
        number: 1,
        asker: 1,
        life: None,
        request,
    };
    assert!(
        !actor
            .inbox
            .must_defer(&Input::Message(NodeId(2), forward.clone()), true)
    );
    log.mailbox().deliver(NodeId(2), forward, 100);
    actor.step();
    assert!(matches!(
        lock(&log.sent).pop(),
        Some(NodeMessage::Life { .. })
    ));
}

#[test]
fn failed_commit_releases_nothing_and_the_node_stops_serving() {
    let (mut actor, log) = actor(InboxLimits::default(), |disk| disk.is_broken = true);
    assert!(log.mailbox().control().storage_failure().is_none());
    for command in [put("a"), Command::get("a".into())] {
        let mut reply = log.ask(command);
        actor.step();
        assert!(matches!(
            reply.try_recv(),
            Ok(Err(RequestError::StorageFailed { .. }))
        ));
    }
    assert_eq!(log.events(), ["commit"]);
    assert_eq!(log.mailbox().control().state(), NodeState::Failed);
    assert!(log.mailbox().control().storage_failure().is_some());
}

#[test]
fn layout_message_overtakes_a_full_inbox() {
    let config = Config::new(NodeId(2), 3);
    let opened = Node::<Lww>::open(config, Start::Bootstrap, |_| None, 1, Now::default());
    let mut peer = opened.expect("valid");
    peer.handle_reachable(NODE, true, Now::default());
    let sent = peer.take_ready().outputs.into_iter();
    let mut messages = sent.filter_map(|output| match output {
        NodeOutput::Send { message, .. } => Some(message).filter(Single::<Lww>::is_urgent),
        NodeOutput::Reply { .. } => None,
    });
    let limits = InboxLimits {
        inputs: 1,
        ..InboxLimits::default()
    };
    let (mut actor, log) = actor(limits, |_| ());
    let _fills_the_inbox = log.ask(put("a"));
    log.mailbox()
        .deliver(NodeId(2), messages.next().expect("a layout message"), 0);
    assert!(matches!(
        actor.next_input().map(|(input, _)| *input),
        Some(Input::Message(_, NodeMessage::Layout(_)))
    ));
    assert!(matches!(
        actor.next_input().map(|(input, _)| *input),
        Some(Input::Request { .. })
    ));
}

#[test]
fn nearly_full_disk_takes_only_reads_and_deletes_until_it_has_space() {
    let free = 10;
    let reserve = 20;
    let (mut actor, log) = actor(InboxLimits::default(), |disk| {
        disk.room = Room::Low { free, reserve }
    });
    let no_room = RequestError::NoRoom {
        node: NODE,
        free,
        reserve,
    };
    let mut replies = [
        put("a"),
        Command::get("a".into()),
        Command::delete("a".into()),
    ]
    .map(|command| log.ask(command));
    drain(&mut actor);
    let errors = replies
        .each_mut()
        .map(|reply| reply.try_recv().expect("a reply").err());
    assert_eq!(errors, [Some(no_room.clone()), None, None]);
    assert!(log.mailbox().control().is_disk_full());

    let mut forward = |number, life, command| {
        let request = Request::new(command, Level::One);
        log.mailbox().deliver(
            NodeId(2),
            NodeMessage::Forward {
                number,
                asker: 1,
                life,
                request,
            },
            0,
        );
        actor.step();
        let mut sent = mem::take(&mut *lock(&log.sent)).into_iter();
        sent.rfind(|it| it.envelope().is_none()).expect("a reply")
    };
    let NodeMessage::Life { life, .. } = forward(1, None, put("a")) else {
        panic!("the node does not report its epoch");
    };
    assert_eq!(
        forward(1, Some(life), put("a")),
        NodeMessage::Answer {
            number: 1,
            result: Err(no_room)
        }
    );
    let deleted = forward(2, Some(life), Command::delete("a".into()));
    assert!(
        matches!(deleted, NodeMessage::Answer { result: Ok(_), .. }),
        "{deleted:?}"
    );

    actor.disk = Box::new(FakeDisk {
        log: Arc::clone(&log),
        is_broken: false,
        room: Room::Enough,
        interval: None,
    });
    thread::sleep(super::super::admission::LOW_INTERVAL);
    let mut reply = log.ask(put("a"));
    actor.step();
    assert!(matches!(reply.try_recv(), Ok(Ok(_))));
}

#[test]
fn stopping_actor_sends_the_pushes_that_wait_for_a_timer() {
    let (mut actor, log) = actor(InboxLimits::default(), |_| ());
    // The node's clock stands still until this time.
    actor.started = Instant::now() + Duration::from_secs(3_600);
    let now = Now::default();
    let mut peer = Node::<Lww>::bootstrap(Config::new(NodeId(2), 3), 2, now).expect("valid");
    peer.handle_reachable(NODE, true, now);
    for output in peer.take_ready().outputs {
        if let NodeOutput::Send { message, .. } = output {
            log.mailbox().deliver(NodeId(2), message, 0);
        }
    }
    let pushed = || {
        let sent = lock(&log.sent);
        let envelopes = sent.iter().filter_map(NodeMessage::envelope);
        envelopes.flat_map(|(_, it)| it.message.listings()).count()
    };
    for key in ["a", "b"] {
        let _reply = log.ask(put(key));
        actor.step();
    }
    assert_eq!(pushed(), 1);
    log.mailbox().control().send(Signal::Stop);
    actor.step();
    assert_eq!(pushed(), 2);
}

#[test]
fn nearly_full_disk_takes_the_deletes_in_a_batch_and_none_of_its_puts() {
    for level in [Level::Quorum, Level::One] {
        deliver_a_batch_to_a_nearly_full_disk(level);
    }
}

fn deliver_a_batch_to_a_nearly_full_disk(level: Level) {
    let free = 10;
    let reserve = 20;
    let (mut actor, log) = actor(InboxLimits::default(), |disk| {
        disk.room = Room::Low { free, reserve }
    });
    let now = Now::default();
    let [mut other, mut peer] = [NODE, NodeId(2)]
        .map(|id| Node::<Lww>::bootstrap(Config::new(id, 3), 2, now).expect("valid"));
    // A greeting ends the first state of the link, in which no pushes are collected.
    other.handle_reachable(NodeId(2), true, now);
    for output in other.take_ready().outputs {
        if let NodeOutput::Send { message, .. } = output {
            peer.handle_message(NODE, message, now);
        }
    }
    let _replies = peer.take_ready();
    peer.batch_writes(true);
    peer.collect_pushes(true);
    for (id, command) in (1..).zip([put("a"), Command::delete("b".into()), put("c")]) {
        peer.handle_request(RequestId(id), Request::new(command, level), now);
    }
    let mut outputs = peer.take_ready().outputs.into_iter();
    let message = outputs.find_map(|output| match output {
        NodeOutput::Send { to: NODE, message } => Some(message),
        _ => None,
    });
    let message = message.expect("a message to this node");
    assert_eq!(
        message
            .envelope()
            .expect("a batch")
            .1
            .message
            .listings()
            .len(),
        3
    );
    log.mailbox().deliver(NodeId(2), message, 0);
    actor.step();
    let machine = log.mailbox().read();
    let map = machine
        .node
        .partition_for(b"b")
        .expect("a replica")
        .replica()
        .map();
    assert!(map.entries().map(|(key, _)| key).eq(["b"]));
}
