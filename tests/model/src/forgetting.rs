//! Last-writer-wins replicas that remove their entries without hearing from each other.
//!
//! The input chooses writes, deletes, removals, and when which part of a replica's state reaches
//! another. The oracle knows only which values a replica has replaced or removed.

use crdt::causal::{CausalContext, DotStore as _};
use crdt::store::{Budget, Cut, KeyIndex, Listing, LwwCell, MapReplica};
use crdt::{ReplicaId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

const REPLICAS: usize = 4;
const KEYS: u8 = 2;

type Replica = MapReplica<u8, LwwCell<u64>>;

#[derive(Clone, Default)]
struct Message {
    listings: Vec<Listing<u8, LwwCell<u64>>>,
    sender: CausalContext,
}

struct World {
    replicas: Vec<Replica>,
    inboxes: [Vec<Message>; REPLICAS],
    /// The time, which is also the value of a write.
    now: u64,
    /// The latest write of each key, unless that was a delete.
    latest: BTreeMap<u8, Option<u64>>,
    ended: BTreeSet<u64>,
}

/// Runs the steps in `bytes`.
///
/// # Panics
/// If replicas with equal causal contexts differ, if the replicas do not converge, if a replaced value
/// returns, or if the latest write is lost.
pub fn forgetting(bytes: &[u8]) {
    let mut world = World::new();
    for &[choice, first, second] in bytes.as_chunks().0 {
        world.take(choice, first, second);
        world.assert_contexts_decide();
    }
    world.converge();
    for key in 0..KEYS {
        let value = world.replicas[0]
            .map()
            .get(&key)
            .and_then(LwwCell::value)
            .copied();
        assert!(
            value.is_none_or(|it| !world.ended.contains(&it)),
            "{value:?} has returned"
        );
        if let Some(&Some(latest)) = world.latest.get(&key) {
            assert_eq!(value, Some(latest), "the latest write is lost");
        }
    }
}

impl World {
    fn new() -> Self {
        let replica = |id| {
            let mut replica = Replica::new(ReplicaId(id));
            replica.allow_forgetting();
            replica
        };
        Self {
            replicas: (1..=REPLICAS as u64).map(replica).collect(),
            inboxes: Default::default(),
            now: 0,
            latest: BTreeMap::new(),
            ended: BTreeSet::new(),
        }
    }

    /// Takes one step, which `choice` selects together with its replica. The other two are its arguments.
    fn take(&mut self, choice: u8, first: u8, second: u8) {
        self.now += 1;
        let at = usize::from(choice) % REPLICAS;
        let key = first % KEYS;
        let source = usize::from(first) % REPLICAS;
        match usize::from(choice) / REPLICAS % 16 {
            0 | 1 => self.write(at, key, Some(self.now)),
            2 | 3 => self.write(at, key, None),
            4..=6 => {
                let cell = self.replicas[at].map().get(&key);
                if cell.is_some_and(|it| it.value().is_none()) {
                    let _not_pushed = self.replicas[at].forget(key);
                }
            }
            7 | 8 => {
                let delayed = self.replies(at, source, second);
                self.inboxes[at].extend(delayed);
            }
            9..=11 => {
                let inbox = &mut self.inboxes[at];
                if let Some(index) = usize::from(first).checked_rem(inbox.len()) {
                    let is_repeated = second.is_multiple_of(4);
                    let message = if is_repeated {
                        inbox[index].clone()
                    } else {
                        inbox.remove(index)
                    };
                    self.receive(at, &message);
                }
            }
            12 if second.is_multiple_of(4) => drop(self.replicas[at].log_mut().trim_to(1)),
            _ => self.fetch(at, source, second),
        }
    }

    fn write(&mut self, at: usize, key: u8, value: Option<u64>) {
        let replica = &mut self.replicas[at];
        self.ended
            .extend(replica.map().get(&key).and_then(LwwCell::value));
        let written = replica.edit(key, None, |cell| cell.write(Timestamp(self.now), value));
        let push = Message {
            listings: vec![written.expect("the latest write wins").listing],
            ..Message::default()
        };
        self.inboxes
            .iter_mut()
            .for_each(|inbox| inbox.push(push.clone()));
        self.latest.insert(key, value);
    }

    /// Returns what `source` sends to the replica `at`, which has room for a few events.
    fn replies(&self, at: usize, source: usize, events: u8) -> Vec<Message> {
        let budget = Budget {
            events: [1, 2, usize::MAX][usize::from(events % 3)],
            bytes: usize::MAX,
        };
        let source = &self.replicas[source];
        let known = self.replicas[at].knowledge();
        let nothing = CausalContext::default();
        if let Ok(delta) =
            source.delta_apart_from(known, &nothing, &mut KeyIndex::default(), budget, |_, _| 1)
        {
            let sender = source.knowledge().base().clone();
            return vec![Message {
                listings: delta.listings,
                sender,
            }];
        }
        let mut next = Some(Cut::BelowAll);
        let chunks = std::iter::from_fn(|| {
            let chunk = source.transfer_chunk(&next.take()?, budget, |_, _| 1);
            next = chunk.next;
            Some(Message {
                listings: chunk.listings,
                ..Message::default()
            })
        });
        chunks.collect()
    }

    fn receive(&mut self, at: usize, message: &Message) {
        let replica = &mut self.replicas[at];
        for listing in &message.listings {
            let completed = replica.completed(listing, &message.sender);
            replica
                .join(completed.as_ref().unwrap_or(listing))
                .expect("each ID has one writer");
        }
        replica.repeat_removals(&message.sender);
        replica
            .check_invariants()
            .expect("the replica is consistent");
    }

    fn fetch(&mut self, at: usize, source: usize, events: u8) {
        for message in self.replies(at, source, events) {
            self.receive(at, &message);
        }
    }

    /// Anti-entropy compares only causal contexts, so it could never repair such a difference.
    fn assert_contexts_decide(&self) {
        for (index, one) in self.replicas.iter().enumerate() {
            for other in self.replicas[..index]
                .iter()
                .filter(|it| it.knowledge() == one.knowledge())
            {
                assert_eq!(one.map(), other.map());
            }
        }
    }

    fn converge(&mut self) {
        for _ in 0..2 * REPLICAS {
            for at in 0..REPLICAS {
                (0..REPLICAS).for_each(|source| self.fetch(at, source, 2));
            }
        }
        for replica in &self.replicas {
            assert_eq!(replica.map(), self.replicas[0].map());
            assert!(replica.map().entries().all(|(_, cell)| !cell.is_bottom()));
        }
    }
}
