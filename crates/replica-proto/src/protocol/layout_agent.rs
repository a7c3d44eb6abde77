//! A node's part in agreeing on the layout, spreading it, and carrying a change through.
//!
//! The layout is one key in a partition of its own, [`PartitionId::LAYOUT`], and changes by
//! compare-and-set. That partition recovers and moves like any other. Every node also stores the
//! latest layout that it knows, and tells nodes that know an older one.
//!
//! | File | Job |
//! |---|---|
//! | `store.rs` | the partition that holds the key, and the compare-and-set |
//! | `known.rs` | the layout in the form that the node's partitions follow |
//! | `versions.rs` | comparing versions with other nodes |
//! | `plans.rs` | the plans that the driver has asked this node to apply |
//! | `reports.rs` | the nodes' progress, and who takes the next step |
//!
//! A replica of the key that stores a later layout than it has adopted reads the key again, because
//! the proposer may have failed before announcing it.
//!
//! A node without data starts with the initial layout. With one replica it would serve at once,
//! although the cluster may have grown, so it waits until every member reports no later layout.

pub(crate) mod known;
mod plans;
mod reports;
mod store;
mod versions;

use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::{Config, MAX_NODES, NodeId, PartitionId};
use crate::layout::Layout;
use crate::policies::register::RegisterCell;
use crate::protocol::node::Source;
use crate::protocol::{Envelope, Header, Now, Partition, Start};
use crate::storage::{Storage, StorageError, Table, WriteBatch};
pub(crate) use known::Known;
use plans::Plans;
use reports::{Board, Report};
use store::Store;

/// The key in [`Table::Meta`] of the latest layout that the node knows.
const KNOWN: &[u8] = b"layout";

/// The key in [`Table::Meta`] of a marker: the node has lost its layout, and some member has yet
/// to confirm the stored one. Only a sole replica acts on that, so other layouts have no marker.
const UNCONFIRMED: &[u8] = b"layout unconfirmed";

/// The content of a [`NodeMessage::Layout`](crate::protocol::NodeMessage::Layout). Drivers only
/// carry it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutMessage(Content);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Content {
    /// The version of the sender's layout. A receiver with another version replies.
    Version {
        version: u32,
        wants_reply: bool,
    },
    /// A layout that the nodes have agreed on.
    Agreed(Arc<Layout>),
    /// Asks a replica of the layout key to replace the previous version with this one.
    Proposed(Arc<Layout>),
    Report(Report),
    /// A message between the replicas of the layout key.
    Replication {
        header: Header,
        envelope: Envelope<RegisterCell>,
    },
}

/// The state machine that manages the layout on one node. It does not depend on the policy.
///
/// After each input, the owner checks whether [`known`](Self::known) has changed.
#[derive(Debug)]
pub(crate) struct LayoutAgent {
    config: Config,
    known: Known,
    is_unsaved: bool,
    /// Whether a loss of data has caused the doubt, and no operator has accepted that loss.
    is_lost: bool,
    /// Whether the storage has the marker [`UNCONFIRMED`].
    is_marked: bool,
    has_failed: bool,
    store: Store,
    plans: Plans,
    board: Board,
    /// The nodes that have reported no later version since this node started.
    heard: BTreeSet<NodeId>,
    /// When each node was last sent the current layout.
    told: LiteMap<NodeId, u64>,
    unreachable: BTreeSet<NodeId>,
    /// When the node stops doubting its layout even if members are silent.
    doubt_ends_ms: Option<u64>,
    next_tick_ms: u64,
    /// The node that the latest tick sent the version to.
    last_told: NodeId,
    outputs: Vec<(NodeId, LayoutMessage)>,
}

impl LayoutMessage {
    /// Returns the parts of a message between the replicas of the layout key.
    pub(crate) const fn replication_mut(
        &mut self,
    ) -> Option<(&mut Header, &mut Envelope<RegisterCell>)> {
        match &mut self.0 {
            Content::Replication { header, envelope } => Some((header, envelope)),
            _ => None,
        }
    }
}

impl LayoutAgent {
    /// Starts with the layout in `storage`, or with layout 0. The caller must have checked
    /// `config`, and must call [`start`](Self::start) next.
    pub(crate) fn open(
        config: &Config,
        start: Start,
        storage: Option<&dyn Storage>,
        random: u64,
        now: Now,
    ) -> Result<Self, StorageError> {
        let storage = storage.filter(|_| start != Start::Bootstrap);
        let (stored, is_marked) = storage
            .map(|s| read_layout(s, config))
            .transpose()?
            .unwrap_or_default();
        let has_layout = stored.is_some();
        let is_lost = stored.is_none() || is_marked;
        let is_doubted = match start {
            Start::Bootstrap => false,
            Start::Restore | Start::Copied | Start::KnownCopy => is_lost,
            Start::Recover => true,
        };
        let layout = stored.unwrap_or_else(|| Layout::first(config));
        // A member that stays down must not stop the recovery of a node in a cluster whose layout
        // has never changed. A sole member has no node to ask, and its stored layout is old only if
        // the cluster grew just before the crash.
        let may_lack_member = layout.version() == 0 && config.nodes >= 3;
        let is_alone = !is_lost && layout.members().count() == 1;
        let patience_ms = (may_lack_member || is_alone).then_some(config.restart_patience_ms);
        let doubt_ends_ms = patience_ms.map(|ms| now.elapsed_ms.saturating_add(ms));
        let mut store = Store::new(config, random);
        if let Some(storage) = storage {
            store.partition = Partition::open(
                store.config.clone(),
                (start, storage),
                is_doubted,
                random,
                now,
            )?;
        }
        Ok(Self {
            config: config.clone(),
            known: Known::new(Arc::new(layout), is_doubted),
            is_unsaved: !has_layout && store.partition.is_none(),
            is_lost,
            is_marked,
            has_failed: false,
            store,
            plans: Plans::default(),
            board: Board::new(config, now),
            heard: BTreeSet::new(),
            told: LiteMap::new(),
            unreachable: BTreeSet::new(),
            doubt_ends_ms,
            next_tick_ms: now.elapsed_ms,
            last_told: config.node,
            outputs: Vec::new(),
        })
    }

    pub(crate) const fn known(&self) -> &Known {
        &self.known
    }

    /// Returns the history of the layout key's partition, if this node has a seat in it.
    pub(crate) fn history(&self) -> Option<Source<'_>> {
        Some(self.store.partition.as_ref()?.history())
    }

    #[cfg(feature = "sim")]
    pub(crate) const fn partition(&self) -> Option<&Partition<impl crate::api::Policy>> {
        self.store.partition.as_ref()
    }

    /// Returns when the owner must next call [`handle_timeout`](Self::handle_timeout).
    pub(crate) fn deadline(&self) -> Option<u64> {
        let due = [
            (!self.has_failed).then_some(self.next_tick_ms),
            self.store.deadline(),
            self.plans.deadline(),
            self.report_due_ms(),
        ];
        due.into_iter().flatten().min()
    }

    /// Takes this node's seat in the partition of the layout key.
    ///
    /// `is_new` says that the node cannot have stored a layout before. If the storage has none
    /// either, the node's replica of the key starts empty and whole, and does not recover.
    pub(crate) fn start(&mut self, is_new: bool, now: Now) {
        let is_new = is_new && self.is_unsaved;
        self.known.is_doubted &= !is_new;
        self.follow(is_new, now);
    }

    pub(crate) fn handle_message(&mut self, from: NodeId, message: LayoutMessage, now: Now) {
        if self.has_failed || !(1..=MAX_NODES).contains(&from.0) {
            return;
        }
        match message.0 {
            Content::Version {
                version,
                wants_reply,
            } => self.note_version(from, version, wants_reply, now),
            Content::Agreed(layout) => {
                let version = layout.version();
                self.adopt(layout, now);
                self.note_heard(from, version, now);
            }
            Content::Proposed(layout) => {
                self.note_version(from, layout.version().saturating_sub(1), false, now);
                self.propose(&layout, now);
            }
            Content::Report(report) => {
                self.note_version(from, report.version, false, now);
                self.note_report(from, report, now);
            }
            Content::Replication { header, envelope } => {
                if !self.store.handle_message(from, header, envelope, now) {
                    self.compare_with(from, now);
                }
            }
        }
        self.collect(now);
    }

    pub(crate) fn handle_timeout(&mut self, now: Now) {
        self.store.handle_timeout(now);
        if !self.has_failed && now.elapsed_ms >= self.next_tick_ms {
            self.next_tick_ms = now.elapsed_ms + self.config.sync_interval_ms;
            self.tick(now);
        }
        self.advance_plans(now);
        self.collect(now);
    }

    pub(crate) fn handle_reachable(&mut self, node: NodeId, reachable: bool, now: Now) {
        if reachable {
            self.unreachable.remove(&node);
            self.told.remove(&node);
            self.send_version(node, self.known.is_doubted);
        } else {
            self.unreachable.insert(node);
        }
        if let Some(partition) = &mut self.store.partition {
            partition.handle_reachable(node, reachable, now);
        }
        self.collect(now);
    }

    /// Lets the replica of the layout key recover from fewer sources than normal.
    pub(crate) fn handle_accept_loss(&mut self, now: Now) {
        self.is_lost = false;
        if let Some(partition) = &mut self.store.partition {
            partition.handle_accept_loss(now);
        }
        self.collect(now);
    }

    /// Stops the agent, because the driver could not commit its last batch.
    pub(crate) fn handle_storage_failure(&mut self, error: &StorageError) {
        self.has_failed = true;
        self.is_unsaved = false;
        self.outputs.clear();
        self.store.handle_storage_failure(error);
    }

    /// Takes the changes to the storage of [`PartitionId::LAYOUT`].
    pub(crate) fn take_batch(&mut self) -> Option<WriteBatch> {
        let mut batch = self.store.take_batch();
        let layout = &self.known.layout;
        let has_sole_replica = || {
            layout
                .partitions()
                .filter_map(|id| layout.quorums_of(id))
                .any(|it| it.replication_factor == 1)
        };
        let needs_marker = self.is_lost && self.known.is_doubted && has_sole_replica();
        let may_store = self.config.durable && !self.has_failed;
        let mut save = |name: &[u8], value| {
            let row = (Table::Meta, name.to_vec(), value);
            batch.get_or_insert_default().changes.push(row);
        };
        if may_store && std::mem::replace(&mut self.is_marked, needs_marker) != needs_marker {
            save(UNCONFIRMED, needs_marker.then(|| vec![1]));
        }
        if std::mem::take(&mut self.is_unsaved) && self.config.durable {
            save(KNOWN, Some(encode(layout)));
        }
        batch
    }

    /// Takes the messages to send once the changes are durable.
    pub(crate) fn take_outputs(&mut self) -> Vec<(NodeId, LayoutMessage)> {
        self.take_store_messages();
        std::mem::take(&mut self.outputs)
    }

    /// Adopts a layout that the nodes have agreed on, and returns whether it was new.
    fn adopt(&mut self, layout: Arc<Layout>, now: Now) -> bool {
        if layout.version() <= self.known.layout.version() || !is_valid(&layout, &self.config) {
            return false;
        }
        self.take_store_messages();
        self.board.note_layout(self.known.is_changing, now);
        self.known = Known::new(layout, self.known.is_doubted);
        self.is_unsaved = true;
        self.told.clear();
        self.doubt_ends_ms = None;
        self.follow(false, now);
        self.advance_plans(now);
        true
    }

    /// Makes the replica of the layout key follow the layout.
    fn follow(&mut self, is_new: bool, now: Now) {
        let placing = self.known.placing(PartitionId::LAYOUT, &self.unreachable);
        if let Some(placing) = placing {
            self.store.follow(placing, is_new, now);
        }
    }

    /// Proposes the successor of the known layout, if this node is a replica of the layout key.
    fn propose(&mut self, layout: &Layout, now: Now) {
        let is_next = layout.version() == self.known.layout.version() + 1;
        if is_next && is_valid(layout, &self.config) {
            self.store.propose(layout, now);
        }
    }

    /// Takes the outputs of the layout key's replica, and announces a layout that it has confirmed.
    fn collect(&mut self, now: Now) {
        self.take_store_messages();
        while let Some(layout) = self.store.take_confirmed() {
            let before: BTreeSet<NodeId> = self.others().collect();
            if self.adopt(Arc::new(layout), now) {
                for node in &before | &self.others().collect() {
                    self.tell(node, now);
                }
            }
            self.take_store_messages();
        }
    }

    fn take_store_messages(&mut self) {
        for (to, header, envelope) in self.store.take_messages() {
            self.send(to, Content::Replication { header, envelope });
        }
    }

    fn send(&mut self, to: NodeId, content: Content) {
        if !self.has_failed && to != self.config.node {
            self.outputs.push((to, LayoutMessage(content)));
        }
    }

    /// Iterates over the other members.
    fn others(&self) -> impl Iterator<Item = NodeId> + '_ {
        let members = self.known.layout.members().map(|(node, _)| node);
        members.filter(|node| *node != self.config.node)
    }
}

fn is_valid(layout: &Layout, config: &Config) -> bool {
    layout.is_valid() && layout.partitions().count() == config.partitions as usize
}

fn encode(layout: &Layout) -> Vec<u8> {
    postcard::to_stdvec(layout).expect("layouts serialise into memory")
}

/// Returns the stored layout, and whether it is [unconfirmed](UNCONFIRMED).
fn read_layout(
    storage: &dyn Storage,
    config: &Config,
) -> Result<(Option<Layout>, bool), StorageError> {
    let mut stored = None;
    let mut is_marked = false;
    storage.scan(Table::Meta, &mut |name, bytes| {
        is_marked |= name == UNCONFIRMED;
        if name == KNOWN {
            let layout = postcard::from_bytes(bytes);
            stored = Some(layout.map_err(|e| StorageError::new("decoding the layout", e))?);
        }
        Ok(())
    })?;
    match stored {
        Some(layout) if !is_valid(&layout, config) => Err(StorageError::new(
            "layout of the store",
            format!(
                "it is inconsistent, or does not have {} partitions",
                config.partitions
            ),
        )),
        stored => Ok((stored, is_marked)),
    }
}
