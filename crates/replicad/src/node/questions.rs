//! Queries between nodes for statuses, checksums, horizons, reports and pages of keys.

use bytes::Bytes;
use crdt::Timestamp;
use replica::policies::register::Register;
use replica::{NodeId, RequestError};
use replica_runtime::host::Signal;
use std::any::Any;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time;

use super::network::Network;
use super::overview::Report;
use super::status::{StatusMessage, status};
use super::verifying::{unsaid, verification};
use super::wire::PeerMessage;
use crate::backend::verification::{NodeVerification, StoreVerdict};
use crate::backend::{BoxFuture, NodeStatus};
use crate::model::lock;
use crate::model::store::NodePage;

/// The most queries of this node that can be in flight.
const STATUS_QUESTIONS: usize = 1 << 12;

/// The most queries from one peer that can be queued.
const WAITING_QUESTIONS: usize = 64;

/// A query or a reply. Its encoding does not depend on the policy.
type Message = PeerMessage<Register>;

/// A peer's reply, or `None` if the reply has the wrong type, the peer has reconnected, or too
/// many queries are in flight.
/// Dropping the future ends the wait, but not the work of the peer.
pub(super) type Reply<T> = BoxFuture<Option<T>>;

/// This node's queries that wait for a reply.
#[derive(Debug)]
pub(super) struct Questions {
    /// By the queried node and the number of the query.
    waiting: BTreeMap<(NodeId, u64), oneshot::Sender<Box<dyn Any + Send>>>,
    next: u64,
}

impl Questions {
    /// Starts at a random number, so that replies to queries from before a restart match no query.
    pub(super) fn new() -> Self {
        let next = RandomState::new().hash_one(());
        let waiting = BTreeMap::new();
        Self { waiting, next }
    }

    /// Ends the queries to `peer` without a reply.
    pub(super) fn abandon(&mut self, peer: NodeId) {
        self.waiting.retain(|(to, _), _| *to != peer);
    }
}

/// One queue of queries for each peer. A small query can make this node hash all its data, so each
/// queue runs one query at a time. A peer that sends too many delays only itself.
#[derive(Debug, Default)]
pub(super) struct Askers(Mutex<BTreeMap<NodeId, mpsc::Sender<BoxFuture<()>>>>);

impl Askers {
    /// Queues the work for a peer's query, or drops it if that peer's queue is full.
    fn answer(&self, from: NodeId, answer: impl Future<Output = ()> + Send + 'static) {
        let mut askers = lock(&self.0);
        let waiting = askers.entry(from).or_insert_with(|| {
            let (sender, mut waiting) = mpsc::channel::<BoxFuture<()>>(WAITING_QUESTIONS);
            tokio::spawn(async move {
                while let Some(answer) = waiting.recv().await {
                    answer.await;
                }
            });
            sender
        });
        let _full = waiting.try_send(Box::pin(answer));
    }
}

impl Network {
    /// Handles a peer's query, or its reply to a query of this node.
    pub(super) fn handle_status(self: &Arc<Self>, from: NodeId, message: StatusMessage) {
        let network = Arc::clone(self);
        match message {
            StatusMessage::Ask { number } => self.askers.answer(from, async move {
                let status = Box::new(network.own_status().await);
                network.tell(from, StatusMessage::Answer { number, status });
            }),
            // A verification can take an hour, so it is not queued. A second one is refused.
            StatusMessage::Verify { number, store } => {
                tokio::spawn(async move {
                    let verification = Box::new(network.own_verification(store).await);
                    let reply = StatusMessage::Verified {
                        number,
                        verification,
                    };
                    network.tell(from, reply);
                });
            }
            StatusMessage::RaiseHorizon { number, horizon } => {
                self.askers.answer(from, async move {
                    if network.raise_own_horizon(horizon).await {
                        network.tell(from, StatusMessage::HorizonRaised { number });
                    }
                });
            }
            StatusMessage::Answer { number, status } if status.node == from => {
                self.handle_reply(from, number, *status);
            }
            StatusMessage::Verified {
                number,
                verification,
            } if verification.node == from => self.handle_reply(from, number, *verification),
            StatusMessage::HorizonRaised { number } => self.handle_reply(from, number, ()),
            // A node may describe only itself.
            StatusMessage::Answer { .. } | StatusMessage::Verified { .. } => {}
        }
    }

    /// Sends the query that `query` builds from a new number, and returns the pending reply.
    fn ask<T: 'static>(&self, to: NodeId, query: impl FnOnce(u64) -> Message) -> Reply<T> {
        let (sender, receiver) = oneshot::channel();
        let mut questions = lock(&self.questions);
        let number = questions.next;
        questions.next = number.wrapping_add(1);
        questions.waiting.retain(|_, sender| !sender.is_closed());
        if questions.waiting.len() < STATUS_QUESTIONS {
            questions.waiting.insert((to, number), sender);
        }
        drop(questions);
        self.host.send(to, query(number).frame());
        Box::pin(async { Some(*receiver.await.ok()?.downcast().ok()?) })
    }

    /// Queries all peers before any reply is awaited, and returns each peer with its pending reply.
    pub(super) fn ask_peers<R>(&self, ask: impl Fn(NodeId) -> R) -> Vec<(NodeId, R)> {
        self.peers().map(|peer| (peer, ask(peer))).collect()
    }

    /// Completes the query with this number, if it was sent to `from` and is still in flight.
    pub(super) fn handle_reply(&self, from: NodeId, number: u64, reply: impl Any + Send) {
        if let Some(sender) = lock(&self.questions).waiting.remove(&(from, number)) {
            let _cancelled = sender.send(Box::new(reply));
        }
    }

    fn tell(&self, to: NodeId, message: StatusMessage) {
        self.host.send(to, Message::Status(message).frame());
    }

    /// Returns this node's status.
    pub(super) async fn own_status(&self) -> NodeStatus {
        let node = self.host.node();
        status(node, self.options.address_of(node), self.own_inbox()).await
    }

    /// Returns this node's checksums. With `store`, the node also reads every entry of its store.
    pub(super) async fn own_verification(&self, store: bool) -> NodeVerification {
        let node = self.host.node();
        let Ok(_permit) = self.verifying.try_acquire() else {
            return unsaid(node, self.state(), StoreVerdict::Busy);
        };
        verification(node, self.own_inbox(), self.host.store().filter(|_| store)).await
    }

    /// Asks another node for its status.
    pub(super) fn ask_status(&self, to: NodeId) -> Reply<NodeStatus> {
        self.ask(to, |number| Message::Status(StatusMessage::Ask { number }))
    }

    /// Asks another node for its checksums.
    pub(super) fn ask_verification(&self, to: NodeId, store: bool) -> Reply<NodeVerification> {
        self.ask(to, |number| {
            Message::Status(StatusMessage::Verify { number, store })
        })
    }

    /// Durably raises this node's horizon. Returns `false` if the node is not running.
    pub(super) async fn raise_own_horizon(&self, horizon: Timestamp) -> bool {
        match self.host.control() {
            Some(control) => control.apply(Signal::RaiseHorizon(horizon)).await,
            None => false,
        }
    }

    /// Asks another node to raise its horizon.
    pub(super) fn ask_for_horizon(&self, to: NodeId, horizon: Timestamp) -> Reply<()> {
        self.ask(to, |number| {
            Message::Status(StatusMessage::RaiseHorizon { number, horizon })
        })
    }

    /// Asks another node for its report.
    pub(super) fn ask_report(&self, to: NodeId) -> Reply<Report> {
        self.ask(to, Message::AskReport)
    }

    /// Replies to another node's query for this node's report.
    pub(super) fn send_report(self: &Arc<Self>, to: NodeId, number: u64) {
        let network = Arc::clone(self);
        self.askers.answer(to, async move {
            if let Ok(json) = serde_json::to_string(&network.own_report().await) {
                network.host.send(to, Message::Report(number, json).frame());
            }
        });
    }

    /// Asks another node for a page of its keys.
    pub(super) fn ask_keys(
        &self,
        to: NodeId,
        after: Option<Bytes>,
        limit: usize,
    ) -> Reply<Result<NodePage, RequestError>> {
        self.ask(to, |number| Message::AskKeys(number, after, limit))
    }

    /// Replies to another node's query with at most one chunk of this node's keys.
    ///
    /// A client waits for the reply, so the query does not queue behind those of operators. The
    /// node's inbox and the request timeout bound it instead.
    pub(super) fn send_keys(
        self: &Arc<Self>,
        to: NodeId,
        number: u64,
        after: Option<Bytes>,
        limit: usize,
    ) {
        let network = Arc::clone(self);
        let config = &self.options.configs.strings;
        let timeout = Duration::from_millis(config.request_timeout_ms);
        let chunk_bytes = config.chunk_bytes;
        tokio::spawn(time::timeout(timeout, async move {
            let reply = match network.own_inbox() {
                Ok(inbox) => inbox.node_page(after, limit).await,
                Err(_) => None,
            };
            let mut reply = reply.unwrap_or(Err(RequestError::NodeFailed(network.host.node())));
            if let Ok(NodePage { page, .. }) = &mut reply {
                let mut bytes = 0;
                let fitting = page.keys.iter().take_while(|(key, _)| {
                    bytes += key.len();
                    bytes <= chunk_bytes
                });
                page.truncate(fitting.count());
            }
            let reply = Message::Keys(number, reply);
            network.host.send(to, reply.frame());
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::Semaphore;

    #[tokio::test]
    async fn peer_that_floods_its_query_queue_delays_no_other_peer() {
        let askers = Askers::default();
        let hashing = Arc::new(Semaphore::new(0));
        let (begun, mut all_begun) = mpsc::unbounded_channel();
        for number in 0..10 * WAITING_QUESTIONS {
            let begun = begun.clone();
            let hashing = Arc::clone(&hashing);
            askers.answer(NodeId(3), async move {
                begun.send(number).expect("the test listens");
                let _closed = hashing.acquire().await;
            });
        }
        let (answer, answered) = oneshot::channel();
        askers.answer(NodeId(2), async { answer.send(()).expect("it waits") });
        answered.await.expect("the other node is answered");
        assert_eq!(all_begun.len(), 1, "one at a time");
        hashing.close();
        drop(begun);
        let mut count = 0;
        while all_begun.recv().await.is_some() {
            count += 1;
        }
        assert_eq!(count, WAITING_QUESTIONS);
    }
}
