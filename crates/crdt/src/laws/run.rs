//! The engine: plays a script on a few replicas, and tracks which changes each replica has seen.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::{BuildHasher as _, Hash, Hasher as _};
use foldhash::quality::FixedState;

use super::history::EventSet;
use super::{Choice, Event, History, LawViolation, Script, Step, check_equal};
use crate::causal::{Dot, ReplicaId};
use crate::clock::Timestamp;

/// The time to which a hostile clock steps back. Many types use 0 for "never written".
const EARLIEST: u64 = 1;

pub(super) type Checked<T = ()> = Result<T, LawViolation>;

/// A type under test, as the engine sees it. Each method checks the laws that apply to its step.
pub(super) trait Driver: Sized {
    type Replica;
    type State: Clone + Debug + PartialEq;
    type Op: Debug;

    fn has_hostile_clocks(&self) -> bool;

    /// Returns `true` if a replica is saved and reopened when it joins its own state.
    fn reopens(&self) -> bool {
        false
    }

    fn replica(&self, id: ReplicaId) -> Self::Replica;

    fn state(replica: &Self::Replica) -> &Self::State;

    fn op(&self, choice: Choice) -> Self::Op;

    /// Performs an operation and returns its delta.
    fn apply(&self, replica: &mut Self::Replica, event: &Event<Self::Op>) -> Checked<Self::State>;

    /// Joins a state or a delta into `replica`.
    fn receive(&self, replica: &mut Self::Replica, received: &Self::State) -> Checked;

    fn reopen(&self, _: &mut Self::Replica) -> Checked {
        Ok(())
    }

    /// Returns `true` if the `delta` that led to `state` also delivers the `earlier` delta.
    fn includes(&self, state: &Self::State, delta: &Self::State, earlier: &Self::State) -> bool;

    /// Checks a state against the causally closed history that led to it.
    fn check_value(&self, state: &Self::State, history: &History<'_, Self::Op>) -> Checked;

    /// Checks the laws after the last step, and ends with [`Run::exchange_all`].
    fn finish(&self, run: &mut Run<'_, Self>) -> Checked;
}

/// One replica, and what has arrived there.
struct Site<R> {
    replica: R,
    /// The changes whose deltas have arrived, alone or within a state.
    arrived: EventSet,
    /// The largest Lamport time that has arrived, or the reading of a hostile clock.
    clock: u64,
}

/// The engine's own record of an [`Event`].
struct Change {
    choice: Choice,
    /// The deltas that had arrived at the author.
    arrived: EventSet,
    /// The changes that the delta includes. A whole state includes all that its author saw.
    carried: EventSet,
}

/// A run of a script so far.
pub(super) struct Run<'a, D: Driver> {
    pub(super) driver: &'a D,
    sites: Vec<Site<D::Replica>>,
    changes: Vec<Change>,
    /// The steps that have started.
    pub(super) script: Script,
    /// The changes that have started.
    pub(super) events: Vec<Event<D::Op>>,
    /// The delta of each completed change.
    pub(super) deltas: Vec<D::State>,
    /// The state of the author before and after each completed change.
    pub(super) transitions: Vec<[D::State; 2]>,
    /// The state of the affected replica after each step.
    pub(super) reached: Vec<D::State>,
    /// Whether the final exchange of states has started.
    pub(super) is_exchanging: bool,
}

impl<'a, D: Driver> Run<'a, D> {
    /// Creates the replicas of a script whose field `replicas` has the given value.
    pub(super) fn new(driver: &'a D, replicas: u8) -> Self {
        let script = Script::new(replicas, []);
        let site = |index| Site {
            replica: driver.replica(id_of(index)),
            arrived: EventSet::default(),
            clock: match driver.has_hostile_clocks() {
                true => EARLIEST + 1,
                false => 0,
            },
        };
        Self {
            driver,
            sites: (0..script.replica_count()).map(site).collect(),
            changes: Vec::new(),
            script,
            events: Vec::new(),
            deltas: Vec::new(),
            transitions: Vec::new(),
            reached: Vec::new(),
            is_exchanging: false,
        }
    }

    /// Plays a whole script, with all checks.
    pub(super) fn check(&mut self, steps: &[Step]) -> Checked {
        self.check_value(0)?;
        self.play(steps)?;
        self.driver.finish(self)
    }

    /// Plays steps, with the checks of each step.
    pub(super) fn play(&mut self, steps: &[Step]) -> Checked {
        steps.iter().try_for_each(|step| self.step(*step))
    }

    fn step(&mut self, step: Step) -> Checked {
        self.script.steps.push(step);
        let at = match step.resolved(self.sites.len(), self.events.len()) {
            None => return Ok(()),
            Some(Step::Change { at, what, which }) => {
                self.change(at.into(), what, which)?;
                at
            }
            Some(Step::Join { from, to }) => {
                let sender = &self.sites[usize::from(from)];
                let state = D::state(&sender.replica).clone();
                self.receive(to.into(), &state, sender.arrived, sender.clock)?;
                if from == to {
                    self.restart(to.into())?;
                }
                to
            }
            Some(Step::Deliver { delta, to }) => {
                let index = usize::from(delta);
                let (delta, time) = (self.deltas[index].clone(), self.events[index].time);
                self.receive(to.into(), &delta, EventSet::of(index), time.0)?;
                to
            }
        };
        let state = D::state(&self.sites[usize::from(at)].replica);
        self.reached.push(state.clone());
        self.check_value(at.into())
    }

    fn change(&mut self, at: usize, what: u8, which: u8) -> Checked {
        let (index, seen) = (self.events.len(), self.visible(at));
        let own = self.events.iter().filter(|e| e.replica() == id_of(at));
        let dot = Dot::new(id_of(at), own.count() as u64 + 1);
        let site = &mut self.sites[at];
        if !self.driver.has_hostile_clocks() {
            site.clock += 1;
        }
        let time = Timestamp(site.clock);
        let choice = Choice { what, which, time };
        self.events.push(Event {
            op: self.driver.op(choice),
            dot,
            time,
            index,
            seen,
        });
        let before = D::state(&site.replica).clone();
        let delta = self.driver.apply(&mut site.replica, &self.events[index])?;
        let state = D::state(&site.replica);
        self.transitions.push([before, state.clone()]);
        let included =
            (seen.iter()).filter(|&i| self.driver.includes(state, &delta, &self.deltas[i]));
        self.changes.push(Change {
            choice,
            arrived: site.arrived,
            carried: included.chain([index]).map(EventSet::of).collect(),
        });
        site.arrived = site.arrived.union(EventSet::of(index));
        self.deltas.push(delta);
        Ok(())
    }

    fn receive(&mut self, at: usize, state: &D::State, events: EventSet, clock: u64) -> Checked {
        let site = &mut self.sites[at];
        site.arrived = site.arrived.union(events);
        site.clock = match self.driver.has_hostile_clocks() {
            true => site.clock + 1,
            false => site.clock.max(clock),
        };
        self.driver.receive(&mut site.replica, state)
    }

    fn restart(&mut self, at: usize) -> Checked {
        if self.driver.has_hostile_clocks() {
            self.sites[at].clock = EARLIEST;
        }
        self.driver.reopen(&mut self.sites[at].replica)
    }

    /// Returns the changes that the replica at index `at` has seen.
    pub(super) fn visible(&self, at: usize) -> EventSet {
        let arrived = self.sites[at].arrived.iter();
        arrived.map(|index| self.changes[index].carried).collect()
    }

    fn check_value(&self, at: usize) -> Checked {
        let history = History::new(&self.events, self.visible(at));
        if !history.is_closed() {
            return Ok(());
        }
        let state = D::state(&self.sites[at].replica);
        self.driver.check_value(state, &history)
    }

    /// Exchanges all states, in a different order at each replica, and returns the equal results.
    pub(super) fn exchange_all(&mut self) -> Checked<Vec<D::State>> {
        self.is_exchanging = true;
        let (states, all) = (self.states(), EventSet::all(self.events.len()));
        for at in 0..states.len() {
            for other in 1..states.len() {
                self.receive(at, &states[(at + other) % states.len()], all, 0)?;
            }
            self.check_value(at)?;
        }
        let finals = self.states();
        for state in &finals {
            check_equal(
                "replicas that have seen the same are equal",
                &[("states before the exchange", &states)],
                ("first replica after the exchange", &finals[0]),
                ("other replica after the exchange", state),
            )?;
        }
        Ok(finals)
    }

    /// Returns the state of each replica.
    pub(super) fn states(&self) -> Vec<D::State> {
        let states = self.sites.iter().map(|site| D::state(&site.replica));
        states.cloned().collect()
    }

    /// Returns the steps that would have an effect, given the `(what, which)` of possible changes.
    pub(super) fn successors(&self, choices: &[(u8, u8)]) -> Vec<Step> {
        let mut steps = Vec::new();
        for (to, receiver) in (0..).zip(&self.sites) {
            for (from, sender) in (0..).zip(&self.sites) {
                let sets_clock_back = from == to && self.driver.has_hostile_clocks();
                if sets_clock_back || !receiver.arrived.includes(sender.arrived) {
                    steps.push(Step::join(from, to));
                }
            }
            let missing = (0..self.deltas.len()).filter(|&i| !receiver.arrived.contains(i));
            steps.extend(missing.map(|delta| Step::deliver(delta as u8, to)));
        }
        for (at, _) in (0..).zip(&self.sites) {
            let choices = choices.iter();
            steps.extend(choices.map(|&(what, which)| Step::change(at, what, which)));
        }
        steps
    }

    /// Hashes the run in a way that ignores the order of concurrent steps.
    pub(super) fn fingerprint(&self) -> u64
    where
        D::State: Hash,
    {
        let mut order: Vec<usize> = (0..self.events.len()).collect();
        order.sort_unstable_by_key(|&i| self.events[i].dot);
        let dots = |set: EventSet| -> Vec<Dot> {
            let events = order.iter().filter(|&&i| set.contains(i));
            events.map(|&i| self.events[i].dot).collect()
        };
        let mut hasher = FixedState::default().build_hasher();
        for &i in &order {
            let change = &self.changes[i];
            (self.events[i].dot, change.choice, dots(change.arrived)).hash(&mut hasher);
            self.deltas[i].hash(&mut hasher);
        }
        for site in &self.sites {
            (dots(site.arrived), site.clock, D::state(&site.replica)).hash(&mut hasher);
        }
        hasher.finish()
    }
}

/// Returns the ID of the replica that a script calls `index`.
pub(super) fn id_of(index: impl Into<usize>) -> ReplicaId {
    ReplicaId(index.into() as u64 + 1)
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
