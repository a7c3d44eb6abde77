//! The laws that apply to a [`Harness`].

use core::fmt::{self, Debug};

use super::Harness;
use crate::causal::ReplicaId;
use crate::laws::run::{Checked, Driver, Run, distinct, id_of};
use crate::laws::{Choice, Event, History, Inputs, check_equal, check_merge};
use crate::traits::Choices;

/// Up to this many states, a run checks all triples. With more, it checks 64 random triples.
const EXHAUSTIVE: usize = 4;

/// One run of a script on a harness.
pub(super) struct Pass<'a, T, Op> {
    pub(super) harness: &'a Harness<T, Op>,
    pub(super) op: &'a dyn Fn(Choice) -> Op,
    /// Whether a change yields its delta. Otherwise it yields the whole state.
    pub(super) sends_deltas: bool,
}

/// A state or delta that compares by the equality of its harness.
#[derive(Clone)]
pub(super) struct State<T> {
    value: T,
    author: ReplicaId,
    equal: fn(&T, &T) -> bool,
}

impl<T> PartialEq for State<T> {
    fn eq(&self, other: &Self) -> bool {
        (self.equal)(&self.value, &other.value)
    }
}

impl<T: Debug> Debug for State<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

impl<T: Clone + Debug, Op> Pass<'_, T, Op> {
    fn join(&self, a: &State<T>, b: &State<T>) -> State<T> {
        let mut joined = a.clone();
        (self.harness.merge)(&mut joined.value, &b.value);
        joined
    }

    /// Returns `state` after encoding and decoding, or `None` if the harness has no encoding.
    fn decoded(&self, state: &State<T>) -> Checked<Option<State<T>>> {
        let Some(round_trip) = &self.harness.round_trip else {
            return Ok(None);
        };
        let decoded = round_trip(&state.value, state.author).map(|value| State { value, ..*state });
        check_equal(
            "a state survives a round trip",
            &[],
            ("decode(encode(state))", &decoded.as_ref()),
            ("Ok(state)", &Ok(state)),
        )?;
        Ok(decoded.ok())
    }
}

impl<T: Clone + Debug, Op: Debug> Driver for Pass<'_, T, Op> {
    type Replica = State<T>;
    type State = State<T>;
    type Op = Op;

    fn has_hostile_clocks(&self) -> bool {
        self.harness.has_hostile_clocks
    }

    fn reopens(&self) -> bool {
        self.harness.round_trip.is_some()
    }

    fn replica(&self, id: ReplicaId) -> State<T> {
        State {
            value: (self.harness.new)(id),
            author: id,
            equal: self.harness.equal,
        }
    }

    fn state(replica: &State<T>) -> &State<T> {
        replica
    }

    fn op(&self, choice: Choice) -> Op {
        (self.op)(choice)
    }

    fn apply(&self, replica: &mut State<T>, event: &Event<Op>) -> Checked<State<T>> {
        let before = replica.clone();
        let delta = (self.harness.apply)(&mut replica.value, event).filter(|_| self.sends_deltas);
        let after = ("after", &*replica);
        for (label, joined) in [
            ("join(before, after)", self.join(&before, replica)),
            ("join(after, before)", self.join(replica, &before)),
        ] {
            let law = "an operation survives a join with the previous state";
            check_equal(law, &[("before", &before)], (label, &joined), after)?;
        }
        let Some(delta) = delta.map(|value| State { value, ..*replica }) else {
            return Ok(replica.clone());
        };
        let inputs: &Inputs<'_> = &[("before", &before), ("delta", &delta)];
        let joined = ("join(before, delta)", &self.join(&before, &delta));
        check_equal("delta equals full state", inputs, joined, after)?;
        Ok(delta)
    }

    fn receive(&self, replica: &mut State<T>, sent: &State<T>) -> Checked {
        let decoded = self.decoded(sent)?;
        let received = decoded.as_ref().unwrap_or(sent);
        check_merge([replica, received, received], |a, b| self.join(a, b))?;
        (self.harness.merge)(&mut replica.value, &received.value);
        Ok(())
    }

    fn reopen(&self, replica: &mut State<T>) -> Checked {
        if let Some(decoded) = self.decoded(replica)? {
            *replica = decoded;
        }
        Ok(())
    }

    fn includes(&self, _: &State<T>, _: &State<T>, _: &State<T>) -> bool {
        !self.sends_deltas
    }

    fn check_value(&self, state: &State<T>, history: &History<'_, Op>) -> Checked {
        let mut properties = self.harness.properties.iter();
        properties.try_for_each(|check| check(&state.value, history))
    }

    fn finish(&self, run: &mut Run<'_, Self>) -> Checked {
        let new = self.replica(id_of(0_u8));
        let states = distinct([&new].into_iter().chain(&run.reached).chain(&run.deltas));
        let (count, mut choices) = (states.len(), Choices::new(0));
        for n in 0..count.min(EXHAUSTIVE).pow(3) {
            let triple = match count <= EXHAUSTIVE {
                true => [n, n / count, n / count / count],
                false => [(); 3].map(|()| choices.pick(count)),
            };
            check_merge(triple.map(|i| &states[i % count]), |a, b| self.join(a, b))?;
        }
        // Each side has one of two concurrent changes, and the state that the other one replaced.
        let changes = run.events.iter().zip(&run.transitions);
        let changes = changes.filter(|(_, [before, after])| before != after);
        for (n, (later, [a, new_a])) in changes.clone().enumerate() {
            for (earlier, [b, new_b]) in changes.clone().take(n) {
                if later.seen.contains(earlier.index) {
                    continue;
                }
                let crossed = self.join(&self.join(new_a, b), &self.join(a, new_b));
                check_equal(
                    "concurrent operations survive joins with the previous states",
                    &[("a", a), ("new_a", new_a), ("b", b), ("new_b", new_b)],
                    ("join(join(new_a, b), join(a, new_b))", &crossed),
                    ("join(new_a, new_b)", &self.join(new_a, new_b)),
                )?;
            }
        }
        run.exchange_all().map(drop)
    }
}
