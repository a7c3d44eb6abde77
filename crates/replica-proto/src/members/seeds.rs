//! When a node asks its seeds who they are: eagerly while it is alone, and rarely afterwards.

use super::{Members, TICK_MS};
use crate::api::NodeId;

/// The longest pause between two attempts of a node that is alone.
const LONGEST_PAUSE_MS: u64 = 1_000;

/// The unsuspected member with the lowest ID pauses only this much longer than a node that is alone.
/// A seed that has restarted thus hears of the cluster before it takes itself for a new one.
const REMINDER_MS: u64 = 1_000;

/// The least seconds between the requests of any other member. In a larger cluster, the pause is
/// one second per member, so that the seeds get about one request a second in total.
const LEAST_SECONDS: usize = 2;

/// How many addresses of a name a node asks while it is alone. With a single one, nodes that start
/// together could form several clusters.
const FIRST_ADDRESSES: usize = 3;

/// When to ask one seed, whose name may resolve to several addresses.
#[derive(Debug, Clone)]
pub(super) struct Seed {
    pause_ms: u64,
    /// When to ask the seed next: if this node is alone, and in any case. `None` during a request.
    due_ms: Option<(u64, u64)>,
}

/// A request that the driver must send to some random addresses of one seed.
#[derive(Debug, Clone, Copy)]
pub struct SeedRequest {
    /// The position of the name among the seeds.
    pub seed: usize,
    pub addresses: usize,
}

impl Members {
    /// Sets the number of seeds that the node asks.
    pub fn set_seeds(&mut self, count: usize) {
        let seed = Seed {
            pause_ms: TICK_MS,
            due_ms: Some((0, 0)),
        };
        self.seeds = vec![seed; count];
    }

    pub(super) fn has_asked_all_seeds(&self) -> bool {
        self.seeds.iter().all(|seed| seed.pause_ms > TICK_MS)
    }

    pub fn is_alone(&self) -> bool {
        self.list.members().nth(1).is_none()
    }

    /// Returns the requests that are due. The driver must report the [end](Self::handle_seed_end) of
    /// each.
    pub fn take_seed_requests(&mut self) -> Vec<SeedRequest> {
        let is_alone = self.is_alone();
        let addresses = if is_alone { FIRST_ADDRESSES } else { 1 };
        let first = self.list.members().find(|(id, _)| self.list.is_alive(*id));
        let is_first = first.is_some_and(|(id, _)| id == self.own);
        let is_due = |(alone_ms, any_ms): &mut (u64, u64)| {
            self.now_ms >= *any_ms
                || is_alone && self.now_ms >= *alone_ms
                || is_first && self.now_ms >= *alone_ms + REMINDER_MS
        };
        let seeds = self.seeds.iter_mut().enumerate();
        seeds
            .filter_map(|(seed, it)| it.due_ms.take_if(is_due).and(Some(seed)))
            .map(|seed| SeedRequest { seed, addresses })
            .collect()
    }

    /// Records a node that a seed has named, which may be this node. Connecting to the seed and asking
    /// it took `elapsed_ms`.
    pub fn handle_contact(&mut self, node: NodeId, address: Option<String>, elapsed_ms: u64) {
        self.syncing.latest_sign_ms.get_or_insert(self.now_ms);
        self.syncing.is_own_seed |= node == self.own;
        if !self.list.is_alive(node) {
            self.note_seed_reply(elapsed_ms);
            self.syncing.latest_sign_ms = Some(self.now_ms);
            self.contacts.insert(node, (address, self.contact_end_ms()));
        }
    }

    /// Records that all addresses of a request have replied or failed.
    pub fn handle_seed_end(&mut self, seed: usize) {
        let seconds = (self.list.members().count().max(LEAST_SECONDS) * self.seeds.len()) as u64;
        let long_ms = 500 * seconds + self.random() % (1_000 * seconds);
        let seed = &mut self.seeds[seed];
        let soon_ms = self.now_ms + seed.pause_ms;
        seed.due_ms = Some((soon_ms, soon_ms + long_ms));
        seed.pause_ms = LONGEST_PAUSE_MS.min(2 * seed.pause_ms);
    }
}
