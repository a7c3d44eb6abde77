//! Sets and counters: large ones that replicate as deltas, and ones that expire.

use bytes::Bytes;
use crdt::causal::{CausalContext, DotFun, DotStore as _};
use crdt::counter::Count;
use crdt::{AddWinsSet, Edit};
use rand::RngExt as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use super::Operation;
use super::clients::{CellOf, CommandOf, Draw, Model, Record};
use super::deadlines::{EXTENSION, LEASE, draw_deadline};
use super::elements::{Effect, Found, NEVER, Rules};
use replica_proto::api::{CausalValue, CausalWrite, Command, Mode, Outcome};
use replica_proto::policies::expiring::{Clear, Condition, ExpiringValue, Expiry, KeyStep, Step};

/// A set and a counter. The element `n` of the counter is an increment by `2^n`.
type Store = (AddWinsSet<u64>, DotFun<Count>);

/// The increments of a counter before the liveness check, which needs the remaining bits.
const MAX_INCREMENTS: u64 = 40;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::sim) enum Change {
    Add(Vec<u64>),
    Remove(Vec<u64>),
    Increment(u64),
    Clear,
}

impl CausalWrite for Change {
    type Store = Store;

    fn apply(&self, edit: &mut Edit<'_, Store>) -> bool {
        let has_effect = match self {
            Self::Remove(elements) => elements.iter().any(|e| edit.0.contains(e)),
            Self::Clear => edit.has_value(),
            Self::Add(_) | Self::Increment(_) => true,
        };
        match self {
            Self::Add(elements) => elements.iter().for_each(|e| edit.first().add(*e)),
            Self::Remove(elements) => elements.iter().for_each(|e| edit.first().remove(e)),
            Self::Increment(bit) => Count::add_restarting(&mut edit.second(), 1 << bit),
            Self::Clear => Clear::clear_except(edit, &CausalContext::default()),
        }
        has_effect
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    /// Overstates the size, so that a few elements make a large value and some overflow a history.
    fn weight((set, counter): &Store) -> usize {
        let weight = |element: &u64| if element % 32 == 31 { 40 << 10 } else { 160 };
        set.iter().map(weight).sum::<usize>() + counter.len() * 400
    }
}

fn elements((set, counter): &Store) -> impl Iterator<Item = u64> + '_ {
    let total = Count::total(counter).unwrap_or(0);
    let bits = (0..128).filter(move |bit| (total >> bit) & 1 == 1);
    set.iter().copied().chain(bits)
}

/// The last element that was added to each key.
#[derive(Debug, Default)]
struct Added(BTreeMap<Bytes, u64>);

impl Added {
    /// Draws a change of a set or of a counter. Returns `None` for a read.
    fn draw<C>(
        &mut self,
        draw: &mut Draw<'_, C>,
        held: &Store,
        counts: bool,
    ) -> (Option<Change>, Effect) {
        let last = self.0.entry(draw.key.clone()).or_default();
        let rng = &mut *draw.rng;
        let is_full = counts && *last >= MAX_INCREMENTS && !draw.is_trial;
        let mut effect = Effect::default();
        let change = match draw.operation {
            Operation::Put(_) if !is_full => {
                let count = if counts { 1 } else { rng.random_range(1..=3) };
                effect.adds = (*last + 1..=*last + count).collect();
                *last += count;
                Some(if counts {
                    Change::Increment(*last)
                } else {
                    Change::Add(effect.adds.clone())
                })
            }
            Operation::Delete if counts || rng.random_bool(0.15) => {
                effect.clears = true;
                Some(Change::Clear)
            }
            Operation::Delete => {
                let share = rng.random_range(0.1..0.9);
                effect.removes = elements(held).filter(|_| rng.random_bool(share)).collect();
                Some(Change::Remove(effect.removes.clone()))
            }
            Operation::Put(_) | Operation::Get => {
                effect.found = Some(Found::default());
                None
            }
        };
        (change, effect)
    }
}

#[derive(Debug, Default)]
pub(in crate::sim) struct LargeSets(Added);

impl Model for LargeSets {
    type Policy = CausalValue<Change>;
    type Action = Effect;
    const ROTATES_KEYS: bool = false;

    fn draw(&mut self, draw: &mut Draw<'_, Store>) -> (CommandOf<Self>, Effect) {
        let key = draw.key.clone();
        let held = std::mem::take(&mut draw.held);
        let (change, mut effect) = self.0.draw(draw, &held, false);
        let Some(change) = change else {
            return (Command::get(key), effect);
        };
        effect.is_blind = draw.rng.random_bool(0.6);
        if effect.is_blind {
            (Command::write(key, change), effect)
        } else {
            (Command::execute(key, change, Mode::AfterRead), effect)
        }
    }

    fn note(effect: &mut Effect, outcome: &Outcome<Store>) -> Option<CommandOf<Self>> {
        if let Outcome::Read { cell, .. } = outcome {
            effect.set_found(elements(cell));
        }
        None
    }

    fn judge(&self, records: &[&Record<Effect>]) -> Option<Vec<String>> {
        Some(Rules::new(records).of_collection())
    }

    fn removal(key: Bytes) -> CommandOf<Self> {
        Command::execute(key, Change::Clear, Mode::AfterRead)
    }
}

#[derive(Debug)]
pub(in crate::sim) struct ExpiringSets {
    added: Added,
    counts: bool,
}

impl ExpiringSets {
    pub(in crate::sim) fn new(seed: u64) -> Self {
        Self {
            added: Added::default(),
            counts: seed % 4 == 1,
        }
    }
}

impl Model for ExpiringSets {
    type Policy = ExpiringValue<Change>;
    type Action = Effect;

    fn draw(&mut self, draw: &mut Draw<'_, CellOf<Self>>) -> (CommandOf<Self>, Effect) {
        let key = draw.key.clone();
        let held = std::mem::take(&mut draw.held);
        let deadline_ms = draw_deadline(draw);
        let expire = KeyStep::Expire(Expiry::AtUnixMs(deadline_ms), Condition::Always);
        let is_lease = draw.puts(LEASE);
        let is_extension = draw.puts(EXTENSION);
        let is_free = !draw.is_trial && !is_lease && !is_extension;
        if is_free && held.is_bottom() {
            draw.operation = Operation::Put(Bytes::new());
        }
        let may_amend = is_free && !held.is_bottom() && matches!(draw.operation, Operation::Put(_));
        let only_deadline = |step, deadline_ms| {
            let effect = Effect {
                deadline_ms: Some(deadline_ms),
                ..Effect::default()
            };
            (Step::Key(step), effect)
        };
        let (step, mut effect) = match draw.rng.random_range(0..10) {
            _ if is_extension => only_deadline(expire, deadline_ms),
            0 if may_amend => only_deadline(KeyStep::Persist, NEVER),
            1..4 if may_amend => only_deadline(expire, deadline_ms),
            _ => match self.added.draw(draw, &held.store, self.counts) {
                (Some(Change::Clear), effect) => (Step::Key(KeyStep::Delete), effect),
                (Some(change), effect) => (Step::Apply(change), effect),
                (None, effect) => return (Command::get(key), effect),
            },
        };
        let mut steps = vec![step];
        if is_lease {
            steps.push(Step::Key(expire));
            effect.deadline_ms = Some(deadline_ms);
        }
        let mode = if is_free && !effect.adds.is_empty() && draw.rng.random_bool(0.3) {
            Mode::Blind
        } else {
            Mode::AfterRead
        };
        effect.is_blind = mode == Mode::Blind;
        (
            Command::execute(key, steps.into_iter().collect(), mode),
            effect,
        )
    }

    fn note(effect: &mut Effect, outcome: &Outcome<CellOf<Self>>) -> Option<CommandOf<Self>> {
        if let Outcome::Read { cell, .. } = outcome {
            effect.set_found(elements(&cell.store));
        }
        None
    }

    fn judge(&self, records: &[&Record<Effect>]) -> Option<Vec<String>> {
        Some(Rules::new(records).of_collection())
    }

    fn removal(key: Bytes) -> CommandOf<Self> {
        let expire = KeyStep::Expire(Expiry::AfterMs(20), Condition::Always);
        Command::execute(key, Step::Key(expire).into(), Mode::AfterRead)
    }
}
