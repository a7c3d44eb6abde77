//! The mixed workload through the server's commands, plans and keyspaces.

use bytes::Bytes;
use replica::api::RequestId;
use replica::policies::register::Register;
use replica::protocol::{Node, Now, Start};
use replica::{ClockKind, Config, NodeId, RequestError};
use replica_runtime::host::{Admission, Keyspace, Machine as _, Signal};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use system_tests::mixed::{self, Failure, Outputs, Request, Response, Subject};

use super::{Stepped, Traced, World, open};
use crate::backend::BoxFuture;
use crate::commands::{self, Session, Shared, Started};
use crate::limits::Limits;
use crate::locks::{Batch, Environment, Locks, Seats, TICK_MS};
use crate::model::lock;
use crate::model::password::Queue;
use crate::model::store::ConflictPolicy;
use crate::resp::reply::Reply;

struct Server {
    backend: Arc<Stepped<Register>>,
    shared: Arc<Shared>,
    connections: Vec<(RequestId, BoxFuture<Response>)>,
    /// When the timers of the locks run next.
    tick_ms: u64,
}

enum Message {
    Keyspace(Box<Traced<Register>>),
    Locks(Batch),
}

impl Environment for Arc<Mutex<World<Register>>> {
    fn now_ms(&self) -> u64 {
        lock(self).now.elapsed_ms
    }

    fn seats(&self) -> Result<Seats, RequestError> {
        Ok(lock(self).nodes[0].seats())
    }

    fn wake(&self) {}
}

impl Server {
    fn deadline_ms(&self) -> Option<u64> {
        let world = self.backend.world();
        world.nodes[0]
            .keyspaces()
            .filter_map(Keyspace::deadline)
            .min()
    }

    /// Lets every command proceed, and returns whether one has ended or has made a new request.
    fn poll_connections(&mut self, responses: &mut Vec<(RequestId, Response)>) -> bool {
        let before = self.backend.world().next_request;
        let replied = responses.len();
        self.connections.retain_mut(|(id, connection)| {
            let mut context = Context::from_waker(Waker::noop());
            let Poll::Ready(response) = connection.as_mut().poll(&mut context) else {
                return true;
            };
            responses.push((*id, response));
            false
        });
        self.backend.world().next_request > before || responses.len() > replied
    }
}

impl Subject for Server {
    const HAS_TYPES: bool = true;

    type Message = Message;

    fn start(config: Config, start: Start, random: u64, now: Now) -> Self {
        let conflict = match config.clock {
            ClockKind::Lamport => ConflictPolicy::Lamport,
            _ => ConflictPolicy::Hybrid,
        };
        let node = config.node;
        let nodes = vec![open(config, start, random, now)];
        let mut backend = Stepped::with_nodes(conflict, Limits::default(), nodes, now);
        backend.locks = Locks::new(node, 0, Box::new(Arc::clone(&backend.world)));
        let backend = Arc::new(backend.with_stopped_clock());
        Self {
            shared: Arc::new(Shared::new(backend.clone(), None)),
            backend,
            connections: Vec::new(),
            tick_ms: 0,
        }
    }

    fn connect(&mut self, peer: NodeId, now: Now) {
        for keyspace in self.backend.world().nodes[0].keyspaces_mut() {
            keyspace.handle_signal(Signal::Reachable(peer, true), now);
        }
    }

    fn handle_request(&mut self, id: RequestId, request: Request<'_>, _: Now) {
        let mut session = Session::new(Arc::clone(&self.shared), Queue::default());
        let level = format!("R.LEVEL {:?}", request.level);
        let lines: Vec<_> = request
            .commands
            .iter()
            .map(|it| it.line(request.key))
            .collect();
        let connection = async move {
            assert_eq!(run(&mut session, &level).await, Reply::OK);
            let replies = match &lines[..] {
                [line] => vec![run(&mut session, line).await],
                [_, _] if id.0.is_multiple_of(2) => pipeline(&mut session, &lines).await,
                _ => transact(&mut session, &lines).await,
            };
            response(replies)
        };
        self.connections.push((id, Box::pin(connection)));
    }

    fn handle_message(&mut self, from: NodeId, message: Self::Message, now: Now) {
        self.backend.world().now = now;
        match message {
            Message::Keyspace(message) => {
                let node = &mut self.backend.world().nodes[0];
                node.handle_message(from, *message, Admission::at(now));
                node.lead(now);
            }
            Message::Locks(batch) => self.backend.locks.receive(from, batch),
        }
    }

    fn poll(&mut self, now: Now) -> Outputs<Self::Message> {
        self.backend.world().now = now;
        if self.deadline_ms().is_some_and(|due| due <= now.elapsed_ms) {
            self.backend.world().advance(0);
        }
        if self.tick_ms <= now.elapsed_ms {
            self.tick_ms = now.elapsed_ms + TICK_MS;
            self.backend.locks.tick();
        }
        let mut sent = self.backend.world().take_messages();
        let mut responses = Vec::new();
        while self.poll_connections(&mut responses) {
            sent.extend(self.backend.world().take_messages());
        }
        let sent = (sent.into_iter()).map(|(_, to, it)| (to, Message::Keyspace(Box::new(it))));
        let batches = self.backend.locks.take_batches().into_iter();
        let batches = batches.map(|(to, batch)| (to, Message::Locks(batch)));
        Outputs {
            messages: sent.chain(batches).collect(),
            responses,
            deadline_ms: self.deadline_ms().into_iter().chain([self.tick_ms]).min(),
        }
    }

    fn with_leader<T>(&mut self, access: impl FnOnce(&mut Node<Register>) -> T) -> T {
        access(&mut self.backend.world().nodes[0].strings)
    }

    fn check_invariants(&self) {
        self.backend.check_invariants();
    }
}

fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|it| it.to_owned().into()).collect()
}

async fn run(session: &mut Session, line: &str) -> Reply {
    let started = commands::start(session, &words(line));
    complete(session, started).await
}

/// Sends two commands without a transaction if they run as one plan anyway.
async fn pipeline(session: &mut Session, lines: &[String]) -> Vec<Reply> {
    let pair: Vec<_> = lines.iter().map(|line| words(line)).collect();
    match <[_; 2]>::try_from(commands::start_together(session, &pair)) {
        Ok([first, second]) => vec![
            complete(session, first).await,
            complete(session, second).await,
        ],
        Err(_) => transact(session, lines).await,
    }
}

async fn complete(session: &mut Session, mut started: Started) -> Reply {
    loop {
        started = match started {
            Started::Ready(reply) | Started::Last(reply) => return reply,
            Started::Waiting(reply) => return reply.await,
            Started::Held(rest) => rest.await,
            Started::Resumed(rest) => rest.await(session),
        };
    }
}

async fn transact(session: &mut Session, lines: &[String]) -> Vec<Reply> {
    assert_eq!(run(session, "MULTI").await, Reply::OK);
    for line in lines {
        assert_eq!(run(session, line).await, Reply::Simple("QUEUED"), "{line}");
    }
    match run(session, "EXEC").await {
        Reply::Array(replies) => replies,
        other => panic!("EXEC of {lines:?} returns {other:?}"),
    }
}

/// Converts the replies to a request. It had no effect only if every command was refused.
fn response(replies: Vec<Reply>) -> Response {
    let is_refusal =
        |it: &Reply| matches!(it, Reply::Error(text) if !text.starts_with("UNCERTAIN"));
    let may_take_effect = !replies.iter().all(is_refusal);
    let replies: Result<_, _> = replies.into_iter().map(convert).collect();
    replies.map_err(|message| {
        assert!(
            !message.starts_with("ERR"),
            "a valid command gets {message}"
        );
        Failure {
            message,
            may_take_effect,
        }
    })
}

fn convert(reply: Reply) -> Result<mixed::Reply, String> {
    Ok(match reply {
        Reply::Simple("OK") => mixed::Reply::Ok,
        Reply::Null => mixed::Reply::Null,
        Reply::Error(message) if message.starts_with("WRONGTYPE") => mixed::Reply::WrongType,
        Reply::Error(message) => return Err(message),
        Reply::Set(members) => mixed::Reply::List(members.iter().map(number).collect()),
        Reply::Map(fields) => {
            let items = fields.iter().flat_map(|(field, value)| [field, value]);
            mixed::Reply::List(items.map(number).collect())
        }
        other => mixed::Reply::Number(number(&other)),
    })
}

fn number(reply: &Reply) -> i64 {
    let number = match reply {
        Reply::Integer(number) => Some(*number),
        Reply::Bulk(text) => String::from_utf8_lossy(text).parse().ok(),
        _ => None,
    };
    number.unwrap_or_else(|| panic!("no client has written {reply:?}"))
}

#[test]
fn mixed_workload_breaks_no_rule() {
    mixed::campaign::<Server>(0..20);
}

#[test]
fn hash_that_races_with_an_expiring_string_does_not_outlive_it() {
    assert_eq!(mixed::run::<Server>(38_001..38_002).violations, []);
}

#[test]
fn conditional_delete_of_a_counter_removes_the_total_of_a_concurrent_writer() {
    assert_eq!(mixed::run::<Server>(38_034..38_035).violations, []);
}

#[test]
fn lost_delete_is_not_acknowledged_after_its_node_has_rewritten_the_key() {
    assert_eq!(mixed::run::<Server>(81_413..81_414).violations, []);
}

#[test]
fn field_and_deadline_of_a_hash_may_come_from_different_concurrent_writers() {
    assert_eq!(mixed::run::<Server>(255..256).violations, []);
}

#[test]
fn two_runs_of_a_seed_are_equal() {
    assert_eq!(mixed::run::<Server>(0..3), mixed::run::<Server>(0..3));
}
