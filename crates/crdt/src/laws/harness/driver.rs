//! The laws that apply to a [`Harness`].

use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt::{self, Debug};

use super::summary::Tally;
use super::{Delivery, Harness, MAX_CROWD, Message, Output};
use crate::causal::ReplicaId;
use crate::lattice::order_of_inclusion;
use crate::laws::history::MAX_CHANGES;
use crate::laws::panics::{PANIC, catching};
use crate::laws::run::{Checked, Driver, Run, Traits, distinct};
use crate::laws::tracker::id_of;
use crate::laws::{Choice, Event, History, Inputs, LawViolation, check_equal, check_merge};
use crate::traits::Choices;

/// Up to this many states, a run checks all triples. With more, it checks 64 random triples.
const EXHAUSTIVE: usize = 4;

/// The random triples of a large run.
const LARGE_TRIPLES: usize = 12;

/// The most earlier states that a run merges into two states that compare equal.
const WITNESSES: usize = 4;

const SURVIVES: &str = "an operation survives a join with the previous state";

const ROUND_TRIP: &str = "a state survives a round trip";

pub(super) const SEQUENTIAL: &str = "an operation acts as in the sequential model";

/// The law that is reported when an operation panics in a large run.
const OUT_OF_RANGE: &str = "an operation accepts large states";

/// How large the inputs of a run are.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scale {
    Ordinary,
    /// An ordinary history with times of 60 bits. It tests only the merge.
    RealisticTimes,
    Large,
    /// A large run in which all operations have one key.
    LargeUnderOneKey,
}

impl Scale {
    const fn is_large(self) -> bool {
        matches!(self, Self::Large | Self::LargeUnderOneKey)
    }

    /// Turns a violation into `Ok` if, at this scale, it shows only that the type or its test has a
    /// capacity limit.
    pub(super) fn excuse(self, result: Checked) -> Checked {
        let excused: &[&str] = match self {
            Self::Ordinary => &[],
            Self::RealisticTimes => &[PANIC, ROUND_TRIP, SEQUENTIAL],
            Self::Large => &[OUT_OF_RANGE],
            Self::LargeUnderOneKey => &[OUT_OF_RANGE, PANIC],
        };
        match result {
            Err(violation) if excused.contains(&violation.law) => Ok(()),
            result => result,
        }
    }
}

/// What a change yields for the other replicas.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    /// Its delta or its message.
    Deltas,
    /// The whole state.
    States,
}

/// One run of a script on a harness.
pub(super) struct Pass<'a, T, Op> {
    pub(super) harness: &'a Harness<T, Op>,
    pub(super) op: &'a dyn Fn(Choice) -> Op,
    /// `None` if a report needs no regression test.
    pub(super) literal: Option<fn(&Op) -> Option<String>>,
    pub(super) mode: Mode,
    pub(super) scale: Scale,
    /// Whether all triples of states are checked, however many there are.
    pub(super) is_exhaustive: bool,
    pub(super) tally: Option<&'a RefCell<Tally>>,
}

/// A state or delta that is copied and compared as its harness says.
pub(super) struct State<'a, T, Op> {
    value: T,
    author: ReplicaId,
    harness: &'a Harness<T, Op>,
}

impl<T: Debug, Op> Clone for State<'_, T, Op> {
    fn clone(&self) -> Self {
        let value = match (self.harness.clone, &self.harness.round_trip) {
            (Some(clone), _) => clone(&self.value),
            (None, Some(round_trip)) => round_trip(&self.value, self.author)
                .unwrap_or_else(|error| panic!("the encoding of {self:?} fails: {error}")),
            (None, None) => unreachable!("the engine copies no state of a type without a merge"),
        };
        Self { value, ..*self }
    }
}

impl<T, Op> PartialEq for State<'_, T, Op> {
    fn eq(&self, other: &Self) -> bool {
        (self.harness.equal)(&self.value, &other.value)
    }
}

impl<T: Debug, Op> Debug for State<'_, T, Op> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

pub(super) enum Delta<'a, T, Op> {
    State(Rc<State<'a, T, Op>>),
    Message(Rc<dyn Message<T>>),
    /// The change is in its author's pending delta, or its delta is never sent.
    Pending,
}

impl<T, Op> Clone for Delta<'_, T, Op> {
    fn clone(&self) -> Self {
        match self {
            Self::State(state) => Self::State(Rc::clone(state)),
            Self::Message(message) => Self::Message(Rc::clone(message)),
            Self::Pending => Self::Pending,
        }
    }
}

impl<T: Debug, Op> Debug for Delta<'_, T, Op> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State(state) => state.fmt(f),
            Self::Message(message) => message.fmt(f),
            Self::Pending => f.write_str("a pending delta"),
        }
    }
}

impl<T: Debug, Op> State<'_, T, Op> {
    /// Merges a copy of `other`, so that a merge that changes it spoils no other check.
    fn merge(&mut self, other: &Self) -> Checked {
        let merge = self.harness.merge.as_ref();
        let merge = merge.expect("the engine joins no states of a type without a merge");
        let copy = other.clone();
        merge(&mut self.value, &copy.value);
        if self.harness.clone.is_none() {
            self.decoded()?;
        }
        let law = "a merge leaves the other state unchanged";
        check_equal(law, &[], ("b after join(a, b)", &copy), ("b", other))
    }

    fn join(&self, other: &Self) -> Checked<Self> {
        let mut joined = self.clone();
        joined.merge(other)?;
        Ok(joined)
    }

    /// Returns this state after encoding and decoding, or `None` if the harness has no encoding.
    fn decoded(&self) -> Checked<Option<Self>> {
        let Some(round_trip) = &self.harness.round_trip else {
            return Ok(None);
        };
        let decoded = round_trip(&self.value, self.author).map(|value| Self { value, ..*self });
        check_equal(
            ROUND_TRIP,
            &[],
            ("decode(encode(state))", &decoded.as_ref()),
            ("Ok(state)", &Ok(self)),
        )?;
        Ok(decoded.ok())
    }

    /// Checks that a copy equals this state, so that no other law is blamed for a faulty copy.
    fn check_copyable(&self) -> Checked {
        if self.harness.clone.is_some() {
            let law = "a clone equals its original";
            return check_equal(law, &[], ("state.clone()", &self.clone()), ("state", self));
        }
        if self.harness.merge.is_some() {
            self.decoded()?;
        }
        Ok(())
    }

    /// Checks that no merge with the state `before` an operation undoes the operation.
    fn check_survives(&self, before: &Self) -> Checked {
        let forwards = before.join(self)?;
        let backwards = self.join(before)?;
        let is_inert = before != self && forwards == *before && backwards == *self;
        let is_new = || (self.harness.equal)(&before.value, &(self.harness.new)(self.author));
        if is_inert && is_new() {
            return Err(LawViolation::new(
                "a merge changes its first argument",
                format!(
                    "  a = {before:?}\n  b = {self:?}\n  a after join(a, b) = {forwards:?}\n\
                     if the merge returns its result, assign it: `|a, b| *a = merge(a, b)`; \
                     otherwise it ignores what the operation has changed"
                ),
            ));
        }
        let inputs: &Inputs<'_> = &[("before", before)];
        let after = ("after", self);
        check_equal(SURVIVES, inputs, ("join(before, after)", &forwards), after)?;
        check_equal(SURVIVES, inputs, ("join(after, before)", &backwards), after)
    }
}

impl<'a, T: Debug, Op: Debug> Driver for Pass<'a, T, Op> {
    type Replica = State<'a, T, Op>;
    type State = State<'a, T, Op>;
    type Delta = Delta<'a, T, Op>;
    type Op = Op;

    fn traits(&self) -> Traits {
        let harness = self.harness;
        let delivery = harness.delivery.filter(|_| self.mode == Mode::Deltas);
        Traits {
            has_hostile_clocks: harness.has_hostile_clocks,
            has_realistic_times: self.scale == Scale::RealisticTimes,
            reopens: harness.round_trip.is_some(),
            has_messages: delivery.is_some(),
            has_only_messages: harness.merge.is_none(),
            has_pending: delivery.is_some() && harness.take.is_some(),
            is_causal: delivery == Some(Delivery::Causal),
            is_large: self.scale.is_large(),
        }
    }

    fn replica(&self, id: ReplicaId) -> Self::State {
        State {
            value: (self.harness.new)(id),
            author: id,
            harness: self.harness,
        }
    }

    fn state(replica: &Self::State) -> &Self::State {
        replica
    }

    fn op(&self, choice: Choice) -> Op {
        (self.op)(choice)
    }

    fn literal(&self, op: &Op) -> Option<String> {
        Some((self.literal?)(op).unwrap_or_else(|| format!("{op:?}")))
    }

    fn apply(&self, replica: &mut Self::State, event: &Event<Op>) -> Checked<Self::Delta> {
        let before = self.harness.merge.as_ref().map(|_| replica.clone());
        let output = self.perform(replica, event)?;
        if let Some(before) = &before {
            replica.check_copyable()?;
            replica.check_survives(before)?;
        }
        let delta = match (output, before) {
            _ if self.mode == Mode::States => replica.clone(),
            (Output::Delta(value), Some(before)) => {
                let delta = State { value, ..*replica };
                let inputs: &Inputs<'_> = &[("before", &before), ("delta", &delta)];
                let joined = ("join(before, delta)", &before.join(&delta)?);
                check_equal(
                    "delta equals full state",
                    inputs,
                    joined,
                    ("after", replica),
                )?;
                delta
            }
            (Output::Message(message), _) => return Ok(Delta::Message(message)),
            _ => return Ok(Delta::Pending),
        };
        Ok(Delta::State(Rc::new(delta)))
    }

    fn apply_in_burst(&self, replica: &mut Self::State, event: &Event<Op>) -> Checked<Self::Delta> {
        // One plain merge finds the bugs that need a rare operation or an exact size.
        let before = self
            .harness
            .merge
            .as_ref()
            .map(|merge| (merge, replica.clone()));
        let output = self.perform(replica, event)?;
        if let Some((merge, mut joined)) = before {
            merge(&mut joined.value, &replica.value);
            check_equal(
                SURVIVES,
                &[],
                ("join(before, after)", &joined),
                ("after", replica),
            )?;
        }

        Ok(match output {
            Output::Message(message) => Delta::Message(message),
            _ => Delta::Pending,
        })
    }

    fn take(&self, replica: &mut Self::State) -> Option<Self::Delta> {
        let take = self.harness.take.as_ref()?;
        Some(Delta::Message(take(&mut replica.value)))
    }

    fn receive(&self, replica: &mut Self::State, sent: &Self::State) -> Checked {
        let decoded = sent.decoded()?;
        let received = decoded.as_ref().unwrap_or(sent);
        // A large run leaves the other laws to its triples.
        if !self.scale.is_large() || replica.join(received)? != received.join(replica)? {
            check_merge([replica, received, received], &State::join)?;
        }
        if let Some(check) = self.harness.lattice_laws {
            check(&replica.value, &received.value, &received.value)?;
        }
        replica.merge(received)
    }

    fn deliver(&self, replica: &mut Self::State, delta: &Self::Delta) -> Checked {
        match delta {
            Delta::State(state) => return self.receive(replica, state),
            Delta::Message(message) => message.deliver(&mut replica.value),
            Delta::Pending => unreachable!("the engine takes a delta before it delivers it"),
        }
        Ok(())
    }

    fn reopen(&self, replica: &mut Self::State) -> Checked {
        if let Some(decoded) = replica.decoded()? {
            *replica = decoded;
        }
        Ok(())
    }

    fn includes(&self, _: &Self::State, _: &Self::Delta, _: &Self::Delta) -> bool {
        self.mode == Mode::States
    }

    fn check_value(&self, state: &Self::State, history: &History<'_, Op>) -> Checked {
        state.check_copyable()?;
        self.note(|tally| tally.note_state(state));
        if self.scale == Scale::RealisticTimes {
            return Ok(());
        }
        let undecided = || _ = self.note(Tally::note_undecided);
        let mut properties = self.harness.properties.iter();
        properties.try_for_each(|check| check(&state.value, history, &undecided))
    }

    fn finish(&self, run: &mut Run<'_, Self>) -> Checked {
        if self.harness.merge.is_some() {
            self.check_triples(run)?;
            // This check takes quadratic time.
            if !self.scale.is_large() && run.events.len() <= MAX_CHANGES + usize::from(MAX_CROWD) {
                Self::check_changes(run)?;
            }
        }
        run.exchange_all()?;
        self.note(|tally| tally.note_history(run.tracker.concurrent_arrivals));
        Ok(())
    }
}

impl<T: Debug, Op: Debug> Pass<'_, T, Op> {
    /// Adds to the summary, if one was asked for.
    fn note<R>(&self, note: impl FnOnce(&mut Tally) -> R) -> Option<R> {
        Some(note(&mut self.tally?.borrow_mut()))
    }

    fn perform(&self, replica: &mut State<'_, T, Op>, event: &Event<Op>) -> Checked<Output<T>> {
        let before = self.note(|tally| tally.note_state(replica));
        let mut output = Output::Nothing;
        let result = catching(&mut || {
            output = (self.harness.apply)(&mut replica.value, event)?;
            Ok(())
        });
        if let Err(mut violation) = result {
            if violation.law == PANIC && self.scale.is_large() {
                violation.law = OUT_OF_RANGE;
                self.note(Tally::note_out_of_range);
            }
            return Err(violation);
        }
        self.note(|tally| {
            let has_effect = Some(tally.note_state(replica)) != before;
            tally.note_operation(event, has_effect);
        });
        Ok(output)
    }

    fn check_triples(&self, run: &Run<'_, Self>) -> Checked {
        let new = self.replica(id_of(0_u8));
        let deltas = run.deltas.iter().filter_map(|delta| match delta {
            Delta::State(state) => Some(&**state),
            _ => None,
        });
        let states = distinct([&new].into_iter().chain(&run.reached).chain(deltas));
        let count = states.len();
        let mut choices = Choices::new(0);
        let takes_all = self.is_exhaustive || count <= EXHAUSTIVE;
        let sampled = if self.scale.is_large() {
            LARGE_TRIPLES
        } else {
            EXHAUSTIVE.pow(3)
        };
        let triples = if takes_all { count.pow(3) } else { sampled };
        for n in 0..triples {
            let triple = if takes_all {
                [n, n / count, n / count / count]
            } else {
                [(); 3].map(|()| choices.pick(count))
            };
            let [a, b, c] = triple.map(|i| &states[i % count]);
            check_merge([a, b, c], &State::join)?;
            if let Some(check) = self.harness.lattice_laws {
                check(&a.value, &b.value, &c.value)?;
            }
            if let Some(compare) = self.harness.order {
                let joined = a.join(b)?;
                let order = order_of_inclusion(joined == *b, joined == *a);
                check_equal(
                    "order agrees with join",
                    &[("a", a), ("b", b), ("join(a, b)", &joined)],
                    ("compare(a, b)", &compare(&a.value, &b.value)),
                    ("the order that join(a, b) implies", &order),
                )?;
            }
        }
        Ok(())
    }

    /// Checks the changes against earlier ones, except those of replicas that only send.
    fn check_changes(run: &Run<'_, Self>) -> Checked {
        let all = run.events.iter().zip(&run.transitions);
        let named =
            all.filter(|(event, _)| run.tracker.takes_part(run.tracker.author(event.index)));
        let changes: Vec<_> = named.collect();
        for (n, (later, [a, new_a])) in changes.iter().enumerate() {
            // An equality that ignores tombstones takes an operation that drops one for harmless.
            let equal = a.join(new_a)?;
            let seen = changes[..n]
                .iter()
                .filter(|it| later.seen.contains(it.0.index));
            let seen: Vec<_> = seen.map(|(_, [_, after])| after).collect();
            for c in seen
                .iter()
                .rev()
                .step_by(seen.len().div_ceil(WITNESSES).max(1))
            {
                check_equal(
                    "states that compare equal stay equal after further merges",
                    &[
                        ("after", new_a),
                        ("join(before, after)", &equal),
                        ("earlier", c),
                    ],
                    ("join(after, earlier)", &new_a.join(c)?),
                    ("join(join(before, after), earlier)", &equal.join(c)?),
                )?;
            }
            // Each side has one of two concurrent changes, and the state that the other one
            // replaced.
            for (earlier, [b, new_b]) in &changes[..n] {
                if a == new_a || b == new_b || later.seen.contains(earlier.index) {
                    continue;
                }
                let crossed = new_a.join(b)?.join(&a.join(new_b)?)?;
                check_equal(
                    "concurrent operations survive joins with the previous states",
                    &[("a", a), ("new_a", new_a), ("b", b), ("new_b", new_b)],
                    ("join(join(new_a, b), join(a, new_b))", &crossed),
                    ("join(new_a, new_b)", &new_a.join(new_b)?),
                )?;
            }
        }
        Ok(())
    }
}
