//! Every public type can be sent to and shared between threads where its parts can: checked by
//! compiling.

use crdt::causal::{
    BehindFrontier, Digest, DotConflict, DotFun, DotRange, DotSet, Events, Frontier, HeldBack,
    Horizon, IdentityReused, JoinError, MergeReport, NotStable, OwnerView, Promise, Promises,
    ReadContext, ReadContextError, Report, Stability, Stable,
};
use crdt::clock::{ClockError, SharedHybridClock, SlotTooLarge};
use crdt::counter::{CounterOverflow, GCounter, RunningTotalCounter};
use crdt::delta::{Accepted, AcknowledgeError, DeltaBuffer, Gap, Packet, ReceiveError, Received};
use crdt::encoding::InvalidBytes;
use crdt::lattice::{LexicographicPair, MapOf, Pair};
use crdt::map::Behind;
use crdt::register::{PutError, Siblings, TooManySiblings, Version};
use crdt::set::{LwwSet, TwoPhaseSet};
use crdt::store::{
    Budget, CausalMap, Change, Claim, Closed, Cut, Delta, EventLog, Interval, IntervalListing,
    Joined, KeyListing, Knowledge, Known, Listing, LwwCell, LwwEntry, MapReplica, TransferChunk,
    Truncated, Written,
};
use crdt::*;

const fn shared<T: Send + Sync>() {}

/// A new type is a line here.
#[test]
fn every_type_is_send_and_sync() {
    type Key = String;
    type Mv = MvCell<String>;
    type Set = AddWinsSet<String>;
    type Object = Causal<Set>;

    shared::<(ReplicaId, Dot, DotRange, ObjectId, Timestamp)>();
    shared::<(VersionVector, CausalContext, Digest, Known<'static>)>();
    shared::<(LamportClock, HybridClock)>();
    shared::<(DotSet, DotFun<String>, OrMap<Key, Set>, Set)>();
    shared::<(Mv, LwwCell<String>, LwwEntry<String>)>();
    shared::<(Object, CausalReplica<Set>, ReadContext<Set>, Events)>();
    shared::<(Edit<'static, Set>, MergeReport<Key>, MemoryUse)>();
    shared::<(CausalMap<Key, Mv>, MapReplica<Key, Mv>, Knowledge<Key>)>();
    shared::<(Cut<Key>, Interval<Key>, EventLog<Key>, Joined<Key>, Change)>();
    shared::<(
        Listing<Key, Mv>,
        KeyListing<Key, Mv>,
        IntervalListing<Key, Mv>,
    )>();
    shared::<(
        Claim,
        Budget,
        Delta<Key, Mv>,
        TransferChunk<Key, Mv>,
        Written<Key, Mv>,
    )>();
    shared::<(OwnerView, Promise, Promises, Horizon, HeldBack, Closed)>();
    shared::<(DeltaBuffer<Object>, Packet<Object>, Gap)>();
    shared::<(Received<'static, Object>, Accepted<'static, Object>)>();
    shared::<(RemoveWinsSet<Key>, Siblings<Key>, ResettableCounter)>();
    shared::<(RunningTotalCounter, counter::Count)>();
    shared::<(EnableWinsFlag, DisableWinsFlag, Causal<(Mv, Set)>)>();
    shared::<(LwwMap<Key, Key>, LwwSet<Key>, LwwRegister<Key>)>();
    shared::<(MvRegister<Key>, Version<Key>, GCounter, PnCounter)>();
    shared::<(GSet<Key>, TwoPhaseSet<Key>, Max<Key>, Min<Key>)>();
    shared::<(Pair<GCounter, GCounter>, LexicographicPair<u8, GCounter>)>();
    shared::<(MapOf<Key, GCounter>, SharedHybridClock)>();
    shared::<(Stability, Stable, Report, Frontier)>();
    shared::<(
        iter::AddWinsSetIter<'static, Key>,
        iter::RemoveWinsSetIter<'static, Key>,
        iter::LwwSetIter<'static, Key>,
        iter::LwwMapIter<'static, Key, Key>,
        iter::DotMapIter<'static, Key, Set>,
        iter::CausalMapIter<'static, Key, Mv>,
    )>();
}

/// Two handles of one identity would give one dot to two events: a handle that becomes `Clone` does not compile here.
#[test]
fn handles_are_not_clone() {
    /// Has one way to be implemented for a type that is not `Clone`, and two for any other.
    trait IsNotClone<Way> {
        fn check() {}
    }
    impl<T> IsNotClone<()> for T {}
    impl<T: Clone> IsNotClone<u8> for T {}

    <CausalReplica<DotSet> as IsNotClone<_>>::check();
    <MapReplica<u8, MvCell<u8>> as IsNotClone<_>>::check();
    <DeltaBuffer<GCounter> as IsNotClone<_>>::check();
}

#[test]
fn every_error_is_send_and_sync_and_an_error() {
    const fn error<T: std::error::Error + Send + Sync + 'static>() {}

    error::<InvalidBytes>();
    error::<ClockError>();
    error::<SlotTooLarge>();
    error::<Truncated>();
    error::<IdentityReused>();
    error::<ReadContextError>();
    error::<DotConflict>();
    error::<JoinError>();
    error::<AcknowledgeError>();
    error::<ReceiveError<IdentityReused>>();
    error::<EnvelopeError>();
    error::<laws::LawViolation>();
    error::<Behind>();
    error::<BehindFrontier>();
    error::<CounterOverflow>();
    error::<NotStable>();
    error::<PutError>();
    error::<TooManySiblings>();
}
