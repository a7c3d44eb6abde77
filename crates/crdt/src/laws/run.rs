//! The engine: plays a script on a few replicas.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::{BuildHasher as _, Hash, Hasher as _};
use foldhash::quality::FixedState;

use super::action::Replayed;
use super::history::{EventSet, MAX_CHANGES, MAX_RUN_CHANGES};
use super::report::{Operation, Transcript};
use super::tracker::{Tracker, id_of, realistic};
use super::{Action, Choice, Event, History, LawViolation, Script, Step, check_equal};
use crate::causal::ReplicaId;
use crate::clock::Timestamp;

/// The report of a large run with more changes than this leaves out the result of each.
const MAX_DETAILED_CHANGES: usize = 8;

pub(super) type Checked<T = ()> = Result<T, LawViolation>;

/// What a type under test can send, and what it needs from the network.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Traits {
    pub(super) has_hostile_clocks: bool,
    /// Whether events have times of 60 bits instead of small numbers.
    pub(super) has_realistic_times: bool,
    /// Whether a replica is saved and reopened when it joins its own state.
    pub(super) reopens: bool,
    /// Whether deltas are messages of their own type. The run then ends by delivering them all.
    pub(super) has_messages: bool,
    /// Whether the type has no merge of states. The engine then never copies a state.
    pub(super) has_only_messages: bool,
    /// Whether a delta waits at its author until [`Driver::take`].
    pub(super) has_pending: bool,
    /// Whether each delta must arrive once, and after those that its author had.
    pub(super) is_causal: bool,
    /// Whether the history is long. It then has no deliveries of single deltas, is checked
    /// fully only after each burst of changes, and is reported briefly.
    pub(super) is_large: bool,
}

impl Traits {
    /// Returns the time of the event that a change becomes.
    pub(super) fn time_of(self, choice: Choice) -> Timestamp {
        if self.has_realistic_times {
            realistic(choice.time)
        } else {
            choice.time
        }
    }
}

/// A type under test, as the engine sees it. Each method checks the laws that apply to its step.
pub(super) trait Driver: Sized {
    type Replica;
    type State: Clone + Debug + PartialEq;
    type Delta: Clone + Debug;
    type Op: Debug;

    fn traits(&self) -> Traits;

    fn replica(&self, id: ReplicaId) -> Self::Replica;

    fn state(replica: &Self::Replica) -> &Self::State;

    fn op(&self, choice: Choice) -> Self::Op;

    /// Returns the operation as Rust code, if a report can replay it in that form.
    fn literal(&self, _: &Self::Op) -> Option<String> {
        None
    }

    /// Performs an operation and returns its delta.
    fn apply(&self, replica: &mut Self::Replica, event: &Event<Self::Op>) -> Checked<Self::Delta>;

    /// Performs an operation within a burst of a large run, with few checks. Its delta is needed
    /// only as a message.
    fn apply_in_burst(
        &self,
        replica: &mut Self::Replica,
        event: &Event<Self::Op>,
    ) -> Checked<Self::Delta> {
        self.apply(replica, event)
    }

    /// Takes the pending delta, which replaces the results of `apply` since the last call.
    fn take(&self, _: &mut Self::Replica) -> Option<Self::Delta> {
        None
    }

    /// Joins a state into `replica`.
    fn receive(&self, replica: &mut Self::Replica, received: &Self::State) -> Checked;

    fn deliver(&self, replica: &mut Self::Replica, delta: &Self::Delta) -> Checked;

    fn reopen(&self, _: &mut Self::Replica) -> Checked {
        Ok(())
    }

    /// Returns `true` if the `delta` that led to `state` also delivers the `earlier` delta.
    fn includes(&self, state: &Self::State, delta: &Self::Delta, earlier: &Self::Delta) -> bool;

    /// Checks a state against the causally closed history that led to it.
    fn check_value(&self, state: &Self::State, history: &History<'_, Self::Op>) -> Checked;

    /// Checks the laws after the last step, and ends with [`Run::exchange_all`].
    fn finish(&self, run: &mut Run<'_, Self>) -> Checked;
}

/// A run of a script so far.
pub(super) struct Run<'a, D: Driver> {
    driver: &'a D,
    traits: Traits,
    /// Later changes are skipped.
    max_changes: usize,
    pub(super) replicas: Vec<D::Replica>,
    pub(super) tracker: Tracker,
    /// The steps that have started.
    script: Script,
    /// Those of the steps that were not skipped. A change has its index as its operation.
    actions: Vec<Action<usize>>,
    /// The changes that have started.
    pub(super) events: Vec<Event<D::Op>>,
    /// The delta of each completed change.
    pub(super) deltas: Vec<D::Delta>,
    /// The state of the author before and after each checked change.
    pub(super) transitions: Vec<[D::State; 2]>,
    /// The state of the affected replica after each step.
    pub(super) reached: Vec<D::State>,
    /// `Some` once the final exchange has started, with its deliveries as `(change, replica)`.
    exchange: Option<Vec<(usize, usize)>>,
}

impl<'a, D: Driver> Run<'a, D> {
    /// Creates the replicas of a script whose field `replicas` has the given value.
    pub(super) fn new(driver: &'a D, replicas: u8) -> Self {
        let script = Script::new(replicas, []);
        let run = Self::among(driver, script.replica_count());
        Self {
            script,
            max_changes: MAX_CHANGES,
            ..run
        }
    }

    /// Creates any number of replicas.
    pub(super) fn among(driver: &'a D, count: usize) -> Self {
        let traits = driver.traits();
        Self {
            driver,
            traits,
            max_changes: MAX_RUN_CHANGES,
            replicas: (0..count).map(|at| driver.replica(id_of(at))).collect(),
            tracker: Tracker::new(count, traits.has_hostile_clocks),
            script: Script::new(count as u8, []),
            actions: Vec::new(),
            events: Vec::new(),
            deltas: Vec::new(),
            transitions: Vec::new(),
            reached: Vec::new(),
            exchange: None,
        }
    }

    /// Plays a whole script, with all checks.
    pub(super) fn check(&mut self, steps: &[Step]) -> Checked {
        self.check_value(0)?;
        self.play(steps)?;
        self.driver.finish(self)
    }

    /// Plays the steps of a regression test, with all checks.
    pub(super) fn replay(&mut self, steps: &[Replayed]) -> Checked {
        self.check_value(0)?;
        for &Replayed { step, is_take } in steps {
            if self.tracker.is_pending(step) {
                self.step(step, true)?;
            }
            if !is_take {
                self.step(step, true)?;
            }
        }
        self.driver.finish(self)
    }

    /// Plays steps, with the checks of each step.
    pub(super) fn play(&mut self, steps: &[Step]) -> Checked {
        for (index, step) in steps.iter().enumerate() {
            let is_in_burst = step.author().is_some()
                && steps.get(index + 1).and_then(Step::author) == step.author();
            let is_long = self.traits.is_large && self.events.len() >= MAX_DETAILED_CHANGES;
            self.step(*step, !(is_in_burst && is_long))?;
        }
        Ok(())
    }

    fn step(&mut self, step: Step, is_checked: bool) -> Checked {
        self.script.steps.push(step);
        let Some(step) = step.resolved(self.replicas.len(), self.events.len(), self.max_changes)
        else {
            return Ok(());
        };
        let action = Action::of(step, &self.tracker);
        self.actions.push(action);
        let at = match (step, action) {
            (_, Action::Take { at }) => {
                self.send(usize::from(at) - 1);
                at - 1
            }
            (Step::Change { at, what, which }, _) => {
                self.change(at.into(), what, which, is_checked)?;
                at
            }
            (Step::Join { from, to }, _) => {
                self.join(from.into(), to.into())?;
                to
            }
            (Step::Deliver { delta, to }, _) => {
                self.deliver(delta.into(), to.into())?;
                to
            }
        };
        if !is_checked {
            return Ok(());
        }
        self.reached.extend(self.copy(at.into()));
        self.check_value(at.into())
    }

    fn copy(&self, at: usize) -> Option<D::State> {
        (!self.traits.has_only_messages).then(|| D::state(&self.replicas[at]).clone())
    }

    fn change(&mut self, at: usize, what: u8, which: u8, is_checked: bool) -> Checked {
        let index = self.events.len();
        let mut event = self.tracker.change(at, what, which);
        event.time = self.traits.time_of(event.op);
        let seen = event.seen;
        self.events.push(event.map(|choice| self.driver.op(choice)));

        let event = &self.events[index];
        let delta = if is_checked {
            let before = self.copy(at);
            let delta = self.driver.apply(&mut self.replicas[at], event)?;
            if let Some((before, after)) = before.zip(self.copy(at)) {
                self.transitions.push([before, after]);
            }
            delta
        } else {
            self.driver.apply_in_burst(&mut self.replicas[at], event)?
        };

        let state = D::state(&self.replicas[at]);
        let carried = &mut self.tracker.changes[index].carried;
        for earlier in seen.iter() {
            if self.driver.includes(state, &delta, &self.deltas[earlier]) {
                *carried = carried.union(EventSet::of(earlier));
            }
        }
        self.deltas.push(delta);
        if !self.traits.has_pending {
            self.tracker.send(at);
        }
        Ok(())
    }

    /// Takes the pending delta of a replica, if it has made changes since the last time.
    fn send(&mut self, at: usize) {
        let batch = self.tracker.send(at);
        if batch != EventSet::default()
            && let Some(delta) = self.driver.take(&mut self.replicas[at])
        {
            for index in batch.iter() {
                self.deltas[index] = delta.clone();
            }
        }
    }

    fn join(&mut self, from: usize, to: usize) -> Checked {
        // Causal delivery needs the deltas of all changes that another replica has seen.
        if from != to && (self.traits.is_causal || self.traits.has_only_messages) {
            self.send(from);
        }
        let sender = self.tracker.sites[from];
        if let Some(state) = self.copy(from) {
            self.tracker.note_arrival(to, sender.arrived, sender.clock);
            self.driver.receive(&mut self.replicas[to], &state)?;
        }
        for index in self.tracker.missing_of(sender.arrived, to) {
            self.deliver(index, to)?;
        }
        if from == to {
            self.tracker.note_restart(to);
            self.driver.reopen(&mut self.replicas[to])?;
        }
        Ok(())
    }

    fn deliver(&mut self, index: usize, to: usize) -> Checked {
        let indices = if self.traits.is_causal {
            self.tracker.missing_before(index, to)
        } else {
            alloc::vec![index]
        };
        for index in indices {
            if let Some(deliveries) = &mut self.exchange {
                deliveries.push((index, to));
            }
            self.tracker.note_delta(index, to);
            let replica = &mut self.replicas[to];
            self.driver.deliver(replica, &self.deltas[index])?;
        }
        Ok(())
    }

    pub(super) fn check_value(&self, at: usize) -> Checked {
        let history = History::new(&self.events, self.tracker.visible(at));
        if !history.is_closed() {
            return Ok(());
        }
        let state = D::state(&self.replicas[at]);
        self.driver.check_value(state, &history)
    }

    /// Brings all changes to each replica, in different orders, and checks that the results are
    /// equal. The further replicas of a large run only send.
    pub(super) fn exchange_all(&mut self) -> Checked {
        self.exchange = Some(Vec::new());
        let count = self.replicas.len();
        let all = EventSet::all(self.events.len());
        let states: Vec<_> = (0..count).filter_map(|at| self.copy(at)).collect();
        let senders = self.tracker.sites.clone();
        (0..count).for_each(|at| self.send(at));
        let receivers: Vec<usize> = (0..count)
            .filter(|at| self.tracker.takes_part(*at))
            .collect();
        for &at in &receivers {
            if self.traits.has_messages {
                let mut missing = self.tracker.missing_of(all, at);
                if at % 2 == 1 {
                    missing.reverse();
                }
                (missing.into_iter()).try_for_each(|index| self.deliver(index, at))?;
            } else {
                for from in (at + 1..count).chain(0..at) {
                    let sent = senders[from].arrived;
                    if receivers.contains(&from) || !self.tracker.sites[at].arrived.includes(sent) {
                        self.tracker.note_arrival(at, sent, 0);
                        self.driver.receive(&mut self.replicas[at], &states[from])?;
                    }
                }
            }
            self.check_value(at)?;
        }
        let before = [("states before the exchange", &states as &dyn Debug)];
        let first = D::state(&self.replicas[0]);
        for at in receivers {
            let label = format!("replica {} after the exchange", at + 1);
            check_equal(
                "replicas that have seen the same are equal",
                if states.is_empty() { &[] } else { &before },
                ("replica 1 after the exchange", first),
                (&label, D::state(&self.replicas[at])),
            )?;
        }
        Ok(())
    }

    /// Returns the state of each replica.
    pub(super) fn states(&self) -> Vec<D::State> {
        self.replicas.iter().map(D::state).cloned().collect()
    }

    /// Hashes the run in a way that ignores the order of concurrent steps.
    pub(super) fn fingerprint(&self) -> u64
    where
        D::State: Hash,
        D::Delta: Hash,
    {
        let mut hasher = FixedState::default().build_hasher();
        for index in self.tracker.hash(&mut hasher) {
            self.deltas[index].hash(&mut hasher);
        }
        for replica in &self.replicas {
            D::state(replica).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Adds the steps so far to `violation`, as text and as a script.
    pub(super) fn report(&self, violation: LawViolation) -> LawViolation {
        let mut operations = Vec::new();
        let is_brief = self.traits.is_large && self.events.len() > MAX_DETAILED_CHANGES;
        for event in &self.events {
            let delta = self.deltas.get(event.index).filter(|_| !is_brief);
            operations.push(Operation {
                shown: format!("{:?}", event.op),
                literal: self.driver.literal(&event.op),
                delta: delta.map(|delta| format!("{delta:?}")),
            });
        }
        let transcript = Transcript {
            tracker: &self.tracker,
            traits: self.traits,
            actions: &self.actions,
            operations,
            is_brief,
            exchange: self.exchange.as_deref(),
        };
        transcript.add_to(violation, &self.script)
    }
}

/// Returns the first occurrence of each state.
pub(super) fn distinct<'a, T: Clone + PartialEq + 'a>(
    states: impl IntoIterator<Item = &'a T>,
) -> Vec<T> {
    let mut distinct = Vec::new();
    for state in states {
        if !distinct.contains(state) {
            distinct.push(state.clone());
        }
    }
    distinct
}
