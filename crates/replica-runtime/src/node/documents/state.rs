//! The [`Cache`] of one open document, and its members.

use crdt::causal::Dot;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{Cache, Member, OpenRequest, Reply, ToDevice};
use replica::RequestError;
use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::cost::{Cost, Stopwatch};
use super::resources::{Budget, Resources, Share};
use crate::disk::caught;
use crate::node::Error;

/// The most members that one read serves. Each gets its own copy of what it lacks.
const MAX_OPENING: usize = 32;

/// The memory that counts for a loaded document beside its contents.
const ROOM_BYTES: usize = 8 << 10;

/// The author of the changes that arrive through other nodes.
const OTHER_NODES: Member = Member::MAX;

/// The other end of a member. Its methods must not block.
pub(crate) trait Recipient: Send + Sync {
    fn deliver(&self, message: ToDevice);

    /// Reports time that the node has spent for the member.
    fn charge(&self, _: Duration) {}
}

/// A device's authorised request to open a document.
pub(crate) struct Application {
    pub(crate) open: Box<OpenRequest>,
    pub(crate) can_write: bool,
    pub(crate) budget: Budget,
}

/// A change of the members. It waits in a queue, so that its sender never waits for the lock.
pub(super) enum Movement {
    /// Server code joins without an application.
    Join(Arc<dyn Recipient>, Option<Application>),
    Suspend,
    Leave,
}

pub(super) struct State {
    pub(super) name: String,
    pub(super) cache: Cache,
    pub(super) resources: Arc<Resources>,
    pub(super) movements: mpsc::UnboundedReceiver<(Member, Movement)>,
    recipients: BTreeMap<Member, Arc<dyn Recipient>>,
    /// The devices that the cache does not know yet.
    waiting: BTreeMap<Member, Application>,
    /// The devices that wait for the cache's read.
    opening: BTreeMap<Member, Opening>,
    /// The members with a change that was not allowed to grow the document, with their budgets.
    starved: BTreeMap<Member, Budget>,
    /// The memory that such changes have added all the same, as tombstones. It must not raise the
    /// limit of the next one. `None` if the latest change was allowed to grow the document.
    starved_growth: Option<usize>,
    memory: Share,
    /// The size of the largest digest since no device was waiting or opening.
    digest_bytes: usize,
    /// The size of the changes and chunks that the next write encodes.
    pub(super) write_bytes: usize,
    /// The last dot of server code.
    pub(super) writer: Option<Dot>,
    /// The device that sent the latest change, or [`OTHER_NODES`].
    author: Option<Member>,
    /// Whether one present writer has followed another since the task last asked.
    pub(super) has_new_author: bool,
    pub(super) linger_ticks: u8,
    /// The cause of the cache's latest failure.
    pub(super) error: Error,
    /// Whether the reply to the request in flight must be dropped.
    pub(super) has_failed: bool,
    is_loaded: bool,
    /// Whether the cluster holds the document, and thus with the cache's type.
    pub(super) exists: bool,
}

struct Opening {
    budget: Budget,
    /// Whether the device has needed a permit. It gives that up if the read stalls.
    is_large: bool,
    catch_up: Option<OwnedSemaphorePermit>,
}

impl State {
    pub(super) fn new(
        name: &str,
        cache: Cache,
        resources: &Arc<Resources>,
        movements: mpsc::UnboundedReceiver<(Member, Movement)>,
    ) -> Self {
        Self {
            name: name.into(),
            cache,
            resources: Arc::clone(resources),
            movements,
            recipients: BTreeMap::new(),
            waiting: BTreeMap::new(),
            opening: BTreeMap::new(),
            starved: BTreeMap::new(),
            starved_growth: None,
            memory: Share::new(&resources.memory, 0),
            digest_bytes: 0,
            write_bytes: 0,
            writer: None,
            author: None,
            has_new_author: false,
            linger_ticks: 0,
            error: Error::Stopped,
            has_failed: false,
            is_loaded: false,
            exists: false,
        }
    }

    /// Returns the cost of a pass over the document.
    pub(super) fn pass_cost(&self) -> Cost {
        Cost::of_pass(self.memory.own())
    }

    /// Returns the cost of the work that is due, apart from the decoding of a reply.
    pub(super) fn step_cost(&self) -> Cost {
        if self.opening.values().any(|opening| opening.is_large) {
            return Cost::Large;
        }
        let reading = self.pass_cost().max(Cost::of_input(self.digest_bytes));
        Cost::of_input(self.write_bytes).max(reading.min(Cost::Medium))
    }

    /// Returns whether the next device needs a permit of [`Resources::catch_ups`].
    pub(super) fn needs_catch_up(&self) -> bool {
        let is_large = |next: &Application| {
            let digest = Cost::of_input(next.open.digest_bytes());
            digest.max(self.pass_cost()) == Cost::Large
        };
        self.opening.len() < MAX_OPENING && self.waiting.values().next().is_some_and(is_large)
    }

    pub(super) fn holds_catch_up(&self) -> bool {
        self.opening
            .values()
            .any(|opening| opening.catch_up.is_some())
    }

    /// Returns whether a device that has given up its permit has yet to be served.
    pub(super) fn has_stalled_catch_up(&self) -> bool {
        self.opening
            .values()
            .any(|opening| opening.is_large && opening.catch_up.is_none())
    }

    pub(super) fn release_catch_ups(&mut self) {
        for opening in self.opening.values_mut() {
            opening.catch_up = None;
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.cache.is_idle() && self.waiting.is_empty() && self.linger_ticks == 0
    }

    pub(super) fn apply_movements(&mut self) {
        while let Ok((member, movement)) = self.movements.try_recv() {
            match movement {
                Movement::Join(recipient, application) => {
                    self.recipients.insert(member, recipient);
                    if let Some(application) = application {
                        self.digest_bytes = self.digest_bytes.max(application.open.digest_bytes());
                        self.waiting.insert(member, application);
                    } else {
                        self.cache.open(member, None, true);
                    }
                }
                Movement::Suspend => {
                    self.cache.suspend(member);
                    self.forget(member);
                }
                Movement::Leave => {
                    self.cache.leave(member);
                    self.forget(member);
                }
            }
        }
    }

    /// Passes waiting devices to the cache, in order. One of them can use the permit `catch_up`.
    pub(super) fn admit(&mut self, mut catch_up: Option<OwnedSemaphorePermit>) {
        while self.opening.len() < MAX_OPENING && (catch_up.is_some() || !self.needs_catch_up()) {
            let Some((member, application)) = self.waiting.pop_first() else {
                break;
            };
            let started = Stopwatch::start();
            let budget = application.budget;
            let digest = application.open.decode_digest(budget.document_bytes);
            self.charge(member, started.elapsed());
            match digest {
                Ok(digest) => {
                    self.cache.open(member, digest, application.can_write);
                    let catch_up = catch_up.take();
                    let opening = Opening {
                        budget,
                        is_large: catch_up.is_some(),
                        catch_up,
                    };
                    self.opening.insert(member, opening);
                }
                Err(error) => self.close(member, error),
            }
        }
        if self.waiting.is_empty() && self.opening.is_empty() {
            self.digest_bytes = 0;
        }
    }

    /// Unless the document is loaded, refuses the devices whose budget is spent, and gives up the
    /// read if no member is left.
    pub(super) fn review_load(&mut self) {
        if self.is_loaded {
            return;
        }
        let budgets = self.opening.iter().map(|(member, it)| (*member, it.budget));
        let used = self.memory.total();
        let refused: Vec<_> = budgets.filter(|(_, it)| used > it.total_bytes).collect();
        for (member, budget) in refused {
            self.refuse_memory(member, budget);
        }
        if self.recipients.is_empty() && !self.cache.is_idle() {
            self.empty(&SyncError::unavailable("the document has no members"));
        }
    }

    /// Sets the memory limit for a device's next change. Returns whether that change may cost a
    /// copy of a large document.
    pub(super) fn prepare_change(&mut self, member: Member, budget: Budget, bytes: usize) -> bool {
        let mut limit = budget.document_bytes;
        if budget.allows_growth(Cost::of_input(bytes), &self.memory) {
            self.starved_growth = None;
        } else if self.recipients.contains_key(&member) {
            let growth = *self.starved_growth.get_or_insert(0);
            limit = limit.min(self.cache.state_bytes().saturating_sub(growth));
            self.starved.insert(member, budget);
        }
        self.cache.set_memory_limit(limit);
        self.pass_cost() == Cost::Large && self.cache.may_measure(bytes)
    }

    /// Handles a device's change, after [`prepare_change`](Self::prepare_change).
    pub(super) fn change(&mut self, member: Member, number: u64, bytes: &[u8]) {
        let started = Stopwatch::start();
        self.write_bytes += bytes.len();
        self.note_author(member);
        let before = self.cache.state_bytes();
        self.guarded(|cache| {
            cache.change(member, number, bytes);
            Ok(())
        });
        if let Some(growth) = &mut self.starved_growth {
            *growth = (*growth + self.cache.state_bytes()).saturating_sub(before);
        }
        self.charge(member, started.elapsed());
    }

    pub(super) fn handle_reply(&mut self, reply: Result<Reply, Error>) {
        if let Ok(reply) = &reply {
            let compaction = reply.to_compact.iter().map(|(_, chunk)| chunk.len());
            self.write_bytes = self.write_bytes.max(compaction.sum());
            self.exists = !reply.frontier.is_empty();
            if self.is_loaded && !reply.chunks.is_empty() {
                self.note_author(OTHER_NODES);
            }
            self.is_loaded = true;
        }
        self.guarded(|cache| Ok(cache.handle_reply(reply?)?));
    }

    /// Runs a step that involves the application's type. An error or a panic fails the cache.
    pub(super) fn guarded<R>(
        &mut self,
        step: impl FnOnce(&mut Cache) -> Result<R, Error>,
    ) -> Option<R> {
        let result = caught(|| step(&mut self.cache));
        let result =
            result.unwrap_or_else(|message| Err(RequestError::Panicked { message }.into()));
        self.measure();
        match result {
            Ok(value) => Some(value),
            Err(error) => {
                self.fail(error);
                None
            }
        }
    }

    pub(super) fn fail(&mut self, error: Error) {
        // Devices are not trusted with the details, and another node may do better.
        let told = match &error {
            Error::Document(known @ (SyncError::Deleted | SyncError::WrongType)) => known.clone(),
            Error::Stopped => SyncError::unavailable(&error),
            _ => {
                tracing::warn!(document = ?self.name, %error, "cannot serve a document");
                self.resources.count_refusal("failure");
                SyncError::unavailable("the node cannot read or store the document; see its log")
            }
        };
        self.error = error;
        self.empty(&told);
    }

    /// Frees the document's memory, and closes all members with `error`.
    pub(super) fn empty(&mut self, error: &SyncError) {
        for member in mem::take(&mut self.waiting).into_keys() {
            self.close(member, error.clone());
        }
        self.cache.fail(error);
        self.has_failed = true;
        self.is_loaded = false;
        self.linger_ticks = 0;
        self.measure();
    }

    pub(super) fn send(&mut self, member: Member, message: ToDevice) {
        match &message {
            ToDevice::Closed(error) => return self.close(member, error.clone()),
            // Unlike a refusal, this makes the device try again, and through another node.
            ToDevice::Refused(_, SyncError::OverLimit { .. }) => {
                if let Some(budget) = self.starved.remove(&member) {
                    return self.refuse_memory(member, budget);
                }
            }
            ToDevice::Opened { .. } => {
                self.opening.remove(&member);
            }
            _ => {}
        }
        if let Some(recipient) = self.recipients.get(&member) {
            recipient.deliver(message);
        }
    }

    pub(super) fn charge(&self, member: Member, time: Duration) {
        if let Some(recipient) = self.recipients.get(&member) {
            recipient.charge(time);
        }
    }

    pub(super) fn measure(&mut self) {
        let bytes = ROOM_BYTES + self.cache.memory_bytes();
        self.memory.set(if self.is_loaded { bytes } else { 0 });
    }

    fn note_author(&mut self, author: Member) {
        if let Some(previous) = self.author.replace(author) {
            let is_present = previous == OTHER_NODES || self.recipients.contains_key(&previous);
            self.has_new_author |= is_present && previous != author;
        }
    }

    fn refuse_memory(&mut self, member: Member, budget: Budget) {
        let error = self
            .resources
            .exhausted("total_memory_bytes", budget.total_bytes);
        self.close(member, error);
    }

    fn close(&mut self, member: Member, error: SyncError) {
        self.cache.leave(member);
        if let Some(recipient) = self.forget(member) {
            recipient.deliver(ToDevice::Closed(error));
        }
    }

    fn forget(&mut self, member: Member) -> Option<Arc<dyn Recipient>> {
        self.waiting.remove(&member);
        self.opening.remove(&member);
        self.starved.remove(&member);
        self.recipients.remove(&member)
    }
}
