//! A value of every serialisable type. `released.txt` holds the bytes of these values, so a row
//! can be added but not changed.

use super::erased::Erased;
use crdt::causal::{
    BehindFrontier, DotFun, DotRange, DotSet, DotStore, HeldBack, MergeReport, OwnerView, Promise,
    Promises, ReadContextError, Stability,
};
use crdt::counter::GCounter;
use crdt::delta::{DeltaBuffer, Gap};
use crdt::lattice::{LexicographicPair, MapOf, Pair};
use crdt::laws::{Script, Step};
use crdt::register::{PutError, Siblings, TooManySiblings};
use crdt::set::{LwwSet, TwoPhaseSet};
use crdt::store::{
    Budget, Change, Claim, Closed, Cut, Interval, Knowledge, LwwCell, LwwEntry, MapReplica,
    Truncated,
};
use crdt::*;
use std::fmt::Debug;

type Rows = Vec<(&'static str, Erased)>;

macro_rules! rows {
    ($($name:ident: $value:expr,)*) => {
        vec![$((stringify!($name), Erased::new($value))),*]
    };
}

/// Compares a type that does not implement `PartialEq`.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
struct ByDebug<T>(T);

impl<T: Debug> PartialEq for ByDebug<T> {
    fn eq(&self, other: &Self) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

/// The numbers that the values are built from.
#[derive(Debug, Clone, Copy)]
pub(super) struct Numbers {
    /// Ascending.
    pub(super) writers: [ReplicaId; 3],
    /// A counter, timestamp or amount, from 1 to 2^62.
    pub(super) n: u64,
}

impl Numbers {
    pub(super) fn rows(self) -> Rows {
        let groups = [
            Self::clocks,
            Self::plain,
            Self::causal,
            Self::maps,
            Self::messages,
        ];
        groups.into_iter().flat_map(|group| group(self)).collect()
    }

    fn clocks(self) -> Rows {
        let replica = self.writers[2];
        let n = self.n;
        let time = Timestamp(self.n);
        let mut hybrid = HybridClock::new(7, n).expect("a valid slot");
        hybrid.resume(Timestamp(n << 1));
        let promise = Promise { time, counter: n };
        let mut view = OwnerView::default();
        let mut promises = Promises::default();
        let mut closed = Closed::default();
        for (position, writer) in [0, 0, 7].into_iter().zip(self.writers) {
            view.record(position, writer);
            promises.record(writer, promise);
            closed.record(writer, &self.context());
        }
        rows! {
            replica_id: replica,
            object_id: ObjectId(n),
            timestamp: time,
            dot: Dot::new(replica, n),
            dot_range: DotRange { replica, first: n, last: n + 2 },
            version_vector: self.vector(),
            causal_context: self.context(),
            lamport_clock: LamportClock::starting_after(time),
            hybrid_clock: hybrid,
            owner_view: view,
            promise: promise,
            promises: promises,
            closed: closed,
        }
    }

    fn plain(self) -> Rows {
        let [a, b, c] = self.writers;
        let time = Timestamp(self.n);
        let mut grow_only = GCounter::default();
        let mut counter = PnCounter::default();
        for writer in self.writers {
            let _deltas = (
                grow_only.increment(writer, self.n),
                counter.increment(writer, self.n),
                counter.decrement(writer, 5),
            );
        }
        let mut written = LwwRegister::default();
        let mut deleted = LwwRegister::<u8>::default();
        let _deltas = (written.write(time, 7_u8), deleted.delete(time));
        let mut versions = MvRegister::default();
        for clock in [[(a, self.n), (c, 1)], [(b, 1), (c, 2)]] {
            let _delta = versions.write_at(clock.into_iter().collect(), 7_u8);
        }
        let mut two_phase = TwoPhaseSet::default();
        let mut set = LwwSet::default();
        let _deltas = [1_u8, 2].map(|e| (two_phase.insert(e), set.insert(e, Timestamp(0))));
        let _deltas = (two_phase.remove(1), set.remove(1, time));
        let mut map = LwwMap::default();
        let _deltas = (map.insert(1_u8, 7_u8, time), map.remove(2, time));
        rows! {
            g_counter: grow_only.clone(),
            pn_counter: counter,
            lww_register: written,
            lww_register_deleted: deleted,
            lww_register_empty: LwwRegister::<u8>::default(),
            mv_register: versions,
            g_set: GSet::from_iter([1_u8, 2]),
            two_phase_set: two_phase,
            lww_set: set,
            lww_map: map,
            max: Max::of(time),
            max_empty: Max::<Timestamp>::default(),
            min: Min::of(time),
            pair: Pair { first: grow_only.clone(), second: Max::of(time) },
            lexicographic_pair: LexicographicPair::of(time, grow_only.clone()),
            map_of: MapOf::from_iter([(a, grow_only.clone())]),
            option: Some(grow_only),
        }
    }

    fn causal(self) -> Rows {
        let dot = Dot::new(self.writers[2], self.n);
        let timestamp = Timestamp(self.n);
        let amount = i64::try_from(self.n).expect("at most 2^62");
        let entry = |value: Option<Option<u8>>| LwwEntry {
            dot,
            timestamp,
            value,
        };
        rows! {
            dot_set: self.object::<DotSet>(|dots, _| dots.replace()),
            dot_fun: self.object::<DotFun<u8>>(|values, i| values.add(i)),
            mv_cell: self.object::<MvCell<u8>>(|cell, i| cell.set(i)),
            siblings: self.object::<Siblings<u8>>(|values, i| {
                values.put(i, 9).expect("below the limit");
            }),
            lww_cell: self.object::<LwwCell<u8>>(|cell, i| {
                cell.write(timestamp, Some(i));
            }),
            lww_entry: entry(Some(Some(7))),
            lww_entry_null: entry(Some(None)),
            lww_entry_deleted: entry(None),
            add_wins_set: self.set(),
            remove_wins_set: self.object::<RemoveWinsSet<u8>>(|set, i| {
                set.add(i);
                set.remove(1);
            }),
            enable_wins_flag: self.object::<EnableWinsFlag>(|flag, _| flag.enable()),
            disable_wins_flag: self.object::<DisableWinsFlag>(|flag, _| flag.disable()),
            resettable_counter: self.object::<ResettableCounter>(|counter, i| {
                counter.add(if i == 0 { -amount } else { amount });
            }),
            or_map: self.object::<OrMap<u8, MvCell<u8>>>(|map, i| {
                map.update(i % 2, |cell| cell.set(i));
            }),
        }
    }

    fn maps(self) -> Rows {
        let [a, b, c] = self.writers;
        let mut replica = MapReplica::<u8, MvCell<u8>>::new(a);
        let written = replica.write(1, |cell, dot| cell.write(dot, 1));
        let joined = [b, c].map(|id| {
            let mut peer = MapReplica::<u8, MvCell<u8>>::new(id);
            let _lost = peer.write(2, |cell, dot| cell.write(dot, 2));
            let sent = peer.write(1, |cell, dot| cell.write(dot, 3));
            replica.join(&sent.listing).expect("the IDs are unique")
        });
        let budget = Budget {
            events: 10,
            bytes: usize::MAX,
        };
        let delta = replica.delta_since(&Knowledge::default(), budget, |_, _| 1);
        rows! {
            causal_map: replica.map().clone(),
            knowledge: replica.knowledge().clone(),
            listing: replica.list_key(1),
            written: ByDebug(written),
            joined: joined[1].clone(),
            delta: ByDebug(delta.expect("the log is complete")),
            transfer_chunk: ByDebug(replica.transfer_chunk(&Cut::BelowAll, budget, |_, _| 1)),
            budget: Budget { events: 10, bytes: self.n as usize },
            cut: Cut::After(1_u8),
            interval: Interval::<u8>::all(),
            claim: Claim::Itself,
            change: Change::Hidden,
            truncated: Truncated,
            memory_use: MemoryUse::default(),
        }
    }

    fn messages(self) -> Rows {
        let object = ObjectId(self.n);
        let n = self.n;
        let set = self.set();
        let replica = CausalReplica::resume(
            object,
            self.writers[0],
            set.clone(),
            causal::Frontier::default(),
        );
        let mut replica = replica.expect("the counters are below 2^63");
        let mut stability = Stability::new(object, self.writers);
        stability.report(&replica.report());
        let mut buffer = DeltaBuffer::new(&Causal::default(), 10);
        buffer.push(set.clone());
        let missing = || Box::new(self.context());
        rows! {
            digest: set.digest(),
            report: replica.report(),
            stability: stability,
            frontier: replica.frontier().clone(),
            read_context: replica.read_context(),
            packet: buffer.packet_for(self.writers[1], &set).expect("a new delta"),
            gap: Gap { expected: n, first: n + 2 },
            behind_frontier: BehindFrontier { missing: missing() },
            read_context_error: ReadContextError::NotYetHere { missing: missing() },
            put_error: PutError::from(TooManySiblings { limit: n as usize }),
            held_back: HeldBack::EventsMissing { promised: n },
            merge_report: MergeReport {
                added: vec![1_u8],
                removed: vec![2],
                overwritten: vec![],
                conflicting: vec![],
                grew: true,
            },
            script: Script::new(3, [Step::change(0, 1, 2), Step::join(0, 1)]),
        }
    }

    fn vector(self) -> VersionVector {
        self.writers.map(|id| (id, self.n)).into_iter().collect()
    }

    /// Returns a context with a range and a lone event for each writer.
    fn context(self) -> CausalContext {
        let mut context = CausalContext::from(&self.vector());
        context.extend(self.writers.map(|id| Dot::new(id, self.n + 2)));
        context
    }

    fn set(self) -> Causal<AddWinsSet<u8>> {
        self.object::<AddWinsSet<u8>>(|set, i| set.add(i))
    }

    /// Joins the states of the writers after five concurrent changes by each.
    fn object<S: DotStore>(self, change: impl Fn(&mut Edit<'_, S>, u8)) -> Causal<S> {
        let mut joined = Causal::<S>::default();
        for id in self.writers {
            let mut replica = CausalReplica::<S>::new(ObjectId(1), id);
            for i in 0..5 {
                let _delta = replica.change(|store| change(store, i));
            }
            joined.join(replica.state());
        }
        joined
    }
}
