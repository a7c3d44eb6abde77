//! Abbreviating forwarded requests and their replies.
//!
//! Their causal contexts contain the surviving events of all sealed incarnations. A replica sends
//! these events to the forwarding node once, and both then replace them with a mark. The two
//! messages have no header, so a request carries its [`Reference`] as events in its floor.
//!
//! The reference takes about 24 bytes. Messages to and from stand-ins are not abbreviated.

use crdt::ReplicaId;
use crdt::causal::{CausalContext, Dot, DotRange};
use litemap::LiteMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::contexts::{MARKS, Shared};
use super::replication::History;
use super::{Digest, Unknown};
use crate::api::{Command, NodeId, Outcome, PartitionId, Request};

/// The writers whose events carry the two parts of a [`Reference`]. Their node ID is 0.
pub(super) const DIGESTS: ReplicaId = ReplicaId(3);
pub(super) const NUMBERS: ReplicaId = ReplicaId(4);

/// Names the surviving events that a forwarding node has.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reference {
    pub(super) digest: Digest,
    /// The counter of the mark that stands for the events. The forwarding node never reuses it, so
    /// a reply needs no digest.
    mark: u64,
}

/// The surviving events that replicas have sent to this node, as a forwarding node.
#[derive(Debug, Default)]
pub(super) struct Received {
    by_mark: BTreeMap<u64, (PartitionId, CausalContext)>,
    partitions: LiteMap<PartitionId, Latest>,
    last_mark: u64,
}

/// The entries of [`Received::by_mark`] that belong to one partition.
#[derive(Debug)]
struct Latest {
    reference: Reference,
    /// Replies in flight may still have this mark.
    previous: Option<u64>,
    /// The replicas that are known to have the events of `reference`.
    holders: BTreeSet<NodeId>,
}

impl Received {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Stores the surviving events of `partition` that the replica `from` has sent.
    pub(super) fn insert(&mut self, from: NodeId, partition: PartitionId, events: CausalContext) {
        let digest = Digest::of(partition, &events);
        let old = self.partitions.get_mut(&partition);
        let (previous, oldest) = match old {
            Some(old) if old.reference.digest == digest => {
                old.holders.insert(from);
                return;
            }
            Some(old) => (Some(old.reference.mark), old.previous),
            None => (None, None),
        };
        if let Some(oldest) = oldest {
            self.by_mark.remove(&oldest);
        }
        self.last_mark += 1;
        let mark = self.last_mark;
        self.by_mark.insert(mark, (partition, events));
        let latest = Latest {
            reference: Reference { digest, mark },
            previous,
            holders: BTreeSet::from([from]),
        };
        self.partitions.insert(partition, latest);
    }

    /// Sends full requests to `peer` until it shows again that it has the events.
    pub(super) fn forget(&mut self, peer: NodeId) {
        for (_, latest) in &mut self.partitions {
            latest.holders.remove(&peer);
        }
    }

    /// Names the events that this node has in `request`, and omits them if `to` has them too.
    pub(super) fn abbreviate<W>(
        &self,
        to: NodeId,
        partition: PartitionId,
        request: &mut Request<W>,
    ) {
        let Some(latest) = self.partitions.get(&partition) else {
            return;
        };
        // Only a forged session token or write context contains reserved writers.
        if contexts_of(request).any(|context| reserved(context).next().is_some()) {
            return;
        }
        let Reference { digest, mark } = latest.reference;
        let events = self.by_mark.get(&mark);
        if let Some((_, events)) = events.filter(|_| latest.holders.contains(&to)) {
            contexts_of(request).for_each(|context| abbreviate(events, mark, context));
        }
        let [start, length] = digest.halves();
        let floor = &mut request.floor.context;
        floor.insert(Dot::new(NUMBERS, mark));
        floor.insert_range(DotRange {
            replica: DIGESTS,
            first: start + 1,
            last: start + 1 + length,
        });
    }

    /// Restores the events that the replica `from` has left out of `outcome`.
    pub(super) fn expand<C>(
        &mut self,
        from: NodeId,
        outcome: &mut Outcome<C>,
    ) -> Result<(), Unknown> {
        let (seen, stable) = results_of(outcome);
        let mark = seen.last_counter(MARKS).max(stable.last_counter(MARKS));
        if mark == 0 {
            return Ok(());
        }
        let (partition, events) = self.by_mark.get(&mark).ok_or(Unknown)?;
        expand(Some(events), mark, seen)?;
        expand(Some(events), mark, Arc::make_mut(stable))?;
        let latest = self.partitions.get_mut(partition);
        if let Some(latest) = latest.filter(|latest| latest.reference.mark == mark) {
            latest.holders.insert(from);
        }
        Ok(())
    }
}

/// Restores the events that `request` leaves out. Returns the events that its sender has.
pub(super) fn expand_request<W>(
    history: Option<&History>,
    request: &mut Request<W>,
) -> Result<Option<Reference>, Unknown> {
    let floor = &mut request.floor.context;
    let Some(range) = reserved(floor).find(|range| range.replica == DIGESTS) else {
        return Ok(None);
    };
    let digest = Digest::from_halves([range.first - 1, range.last - range.first]);
    let mark = floor.last_counter(NUMBERS);
    if mark == 0 {
        return Err(Unknown);
    }
    let carriers = [range, Dot::new(NUMBERS, mark).into()];
    *floor = floor.difference(&CausalContext::from_iter(carriers));
    let events = history.and_then(|history| history.survivors_with(digest));
    contexts_of(request).try_for_each(|context| expand(events, mark, context))?;
    Ok(Some(Reference { digest, mark }))
}

/// Leaves the events that a request has named out of its `outcome`, if this node has them.
pub(super) fn abbreviate_outcome<C>(history: &History, named: Reference, outcome: &mut Outcome<C>) {
    if let Some(events) = history.survivors_with(named.digest) {
        let (seen, stable) = results_of(outcome);
        abbreviate(events, named.mark, seen);
        if let Some(short) = Shared::new(&[events], named.mark).abbreviate(stable) {
            *stable = Arc::new(short);
        }
    }
}

fn abbreviate(events: &CausalContext, mark: u64, context: &mut CausalContext) {
    if let Some(short) = Shared::new(&[events], mark).abbreviate(context) {
        *context = short;
    }
}

fn expand(
    events: Option<&CausalContext>,
    mark: u64,
    context: &mut CausalContext,
) -> Result<(), Unknown> {
    if context.last_counter(MARKS) > 0 {
        let full = Shared::new(&[events.ok_or(Unknown)?], mark).expand(context);
        *context = full.ok_or(Unknown)?;
    }
    Ok(())
}

/// Iterates over the events of the writers that abbreviations use.
fn reserved(context: &CausalContext) -> impl Iterator<Item = DotRange> {
    let lowest = context.ranges().take_while(|run| run.replica <= NUMBERS);
    lowest.filter(|run| run.replica >= MARKS)
}

fn contexts_of<W>(request: &mut Request<W>) -> impl Iterator<Item = &mut CausalContext> {
    let context = match &mut request.command {
        Command::Write { context, .. } => context.as_mut(),
        _ => None,
    };
    context.into_iter().chain([&mut request.floor.context])
}

const fn results_of<C>(outcome: &mut Outcome<C>) -> (&mut CausalContext, &mut Arc<CausalContext>) {
    let (Outcome::Read { seen, stable, .. }
    | Outcome::Written { seen, stable, .. }
    | Outcome::Executed { seen, stable, .. }) = outcome;
    (&mut seen.context, stable)
}
