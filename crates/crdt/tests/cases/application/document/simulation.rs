//! Devices that edit, restart and sync over a seeded, faulty network.
//!
//! The specification: a message changes nothing, or has the effect of merging the file that its
//! sender would have saved when it sent the message. That excludes every causal gap.

use super::*;
use crate::samples::{is_full, sample};

const NAMES: [&str; 4] = ["0", "1", "2", "3"];

/// The key with many old tags.
const OLD: &str = "5";

/// SplitMix64 (Steele, Lea and Flood, 2014).
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }
}

#[derive(Clone)]
struct InFlight {
    from: usize,
    to: usize,
    bytes: Vec<u8>,
    senders_file: Vec<u8>,
}

struct World {
    seed: u64,
    random: Random,
    docs: Vec<Doc>,
    /// The directed links: a chain, or for some seeds a ring.
    links: Vec<(usize, usize)>,
    files: Vec<Vec<u8>>,
    network: Vec<InFlight>,
    effective_deliveries: usize,
    /// The device that opens a handle for each message, and only sends replies.
    server: Option<usize>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let count = 2 + random.below(3);
        let docs: Vec<Doc> = (0..count)
            .map(|_| Doc::new_with_random(ID, random.next()))
            .collect();
        let edges = (0..count - random.below(2)).map(|at| (at, (at + 1) % count));
        Self {
            seed,
            random,
            links: edges.flat_map(|(a, b)| [(a, b), (b, a)]).collect(),
            files: vec![save(&docs[0])],
            docs,
            network: Vec::new(),
            effective_deliveries: 0,
            server: (seed % 3 == 2).then_some(1),
        }
    }

    /// Gives all devices a digest that is large enough for a sketch.
    fn age(&mut self) {
        let tags = (0..2_000).map(|tag| tag.to_string());
        self.docs[0].change(|map| {
            map.update(OLD.into(), |set| {
                tags.clone().for_each(|tag| set.add(tag));
                tags.step_by(2).for_each(|tag| set.remove(&tag));
            });
        });
        self.files = vec![save(&self.docs[0])];
        for doc in &mut self.docs {
            doc.merge(&self.files[0]).expect("the file is intact");
        }
    }

    /// Removes so many old tags that the smallest sketch may not hold the difference.
    fn thin_out(&mut self, at: usize) {
        let first = self.random.below(2_000);
        let tags = (first..first + 2 + self.random.below(100)).map(|tag| tag.to_string());
        let remove = |set: &mut crdt::Edit<'_, AddWinsSet<_>>| tags.for_each(|it| set.remove(&it));
        self.docs[at].change(|map| map.update(OLD.into(), remove));
    }

    fn step(&mut self) {
        let (at, peer) = self.links[self.random.below(self.links.len())];
        let [key, tag] = [5, 3].map(|bound| self.random.below(bound).to_string());
        match self.random.below(100) {
            0..8 => add(&mut self.docs[at], &key, &tag),
            8..12 => remove(&mut self.docs[at], &key),
            12..14 => self.files.push(save(&self.docs[at])),
            14 => self.files.push(crate::compatible::save(&self.docs[at])),
            15..17 => {
                let file = &self.files[self.random.below(self.files.len())];
                let reopened = Doc::open_with_random(file, self.random.next());
                self.docs[at] = reopened.expect("the file is intact");
            }
            17 => self.docs[at].forget_peer(NAMES[peer]),
            18..20 if self.docs[at].contains_key(OLD) => self.thin_out(at),
            18..58 => drop(self.send(at, peer)),
            _ => self.disturb(),
        }
    }

    fn send(&mut self, from: usize, to: usize) -> bool {
        self.server != Some(from) && self.emit(from, to)
    }

    fn emit(&mut self, from: usize, to: usize) -> bool {
        let Some(bytes) = poll(&mut self.docs[from], NAMES[to]) else {
            return false;
        };
        let senders_file = save(&self.docs[from]);
        self.network.push(InFlight {
            from,
            to,
            bytes,
            senders_file,
        });
        true
    }

    /// Loses, reflects, duplicates or delivers one message, in any order.
    fn disturb(&mut self) {
        if self.network.is_empty() {
            return;
        }
        let index = self.random.below(self.network.len());
        let mut message = self.network.swap_remove(index);
        match self.random.below(10) {
            0..2 => return,
            2 => (message.from, message.to) = (message.to, message.from),
            3..5 => self.network.push(message.clone()),
            _ => {}
        }
        self.deliver(&message);
        if self.server == Some(message.to) {
            self.emit(message.to, message.from);
            let reopened = Doc::open_with_random(&save(&self.docs[message.to]), self.random.next());
            self.docs[message.to] = reopened.expect("the file is intact");
        }
    }

    fn deliver(&mut self, message: &InFlight) {
        let seed = self.seed;
        let doc = &mut self.docs[message.to];
        let file = save(doc);
        let value = Tags::clone(doc);
        let paths = doc.receive(NAMES[message.from], &message.bytes);
        let paths = paths.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let changed = (0..6).map(|key| key.to_string());
        let changed = changed.filter(|key| value.get(key) != doc.get(key));
        let changed: Vec<String> = changed.map(|key| format!("/{key}")).collect();
        assert_eq!(printed(&paths), changed, "seed {seed}");
        if save(doc) != file {
            let mut specified = open(&file);
            assert_eq!(specified.merge(&message.senders_file), Ok(paths));
            assert_eq!(save(doc), save(&specified), "seed {seed}: a causal gap");
            self.effective_deliveries += 1;
        }
    }

    /// Stops the edits and restarts, but not the faults of the network, until all devices are quiet.
    fn settle(&mut self) {
        let mut polled = None;
        for _ in 0..400 {
            let links = self.links.clone().into_iter();
            if links.filter(|&(from, to)| self.send(from, to)).count() == 0 {
                let files: Vec<_> = self.docs.iter().map(save).collect();
                if let Some(server) = self.server {
                    // A server cannot call, so its clients poll until that changes nothing.
                    self.network.clear();
                    if polled.replace(files.clone()).as_ref() != Some(&files) {
                        (self.docs.iter_mut()).for_each(|doc| doc.forget_peer(NAMES[server]));
                        continue;
                    }
                }
                let agree = files.iter().all(|file| *file == files[0]);
                assert!(agree, "seed {}: quiet, but different", self.seed);
                if self.network.is_empty() {
                    return;
                }
            }
            (0..2 * self.links.len()).for_each(|_| self.disturb());
        }
        panic!("seed {}: the devices do not go quiet", self.seed);
    }
}

#[test]
fn devices_on_a_faulty_network_show_no_gap_and_agree_when_quiet() {
    let mut effective_deliveries = 0;
    let seeds: u64 = sample(4, 1_000);
    for seed in 0..seeds {
        let mut world = World::new(seed);
        for _ in 0..2 {
            (0..200).for_each(|_| world.step());
            world.settle();
        }
        effective_deliveries += world.effective_deliveries;
    }
    if is_full() {
        assert!(
            effective_deliveries > 16 * seeds as usize,
            "{effective_deliveries}"
        );
    }
}

#[test]
fn devices_with_a_long_history_show_no_gap_and_agree_when_quiet() {
    for seed in 0..sample(1, 300) {
        let mut world = World::new(seed);
        world.age();
        (0..150).for_each(|_| world.step());
        world.settle();
        assert!(world.docs[0].contains_key(OLD));
    }
}
