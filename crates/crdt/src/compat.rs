//! Paths and forms that exist only for the programs and data of earlier releases.
//!
//! The crate root re-exports these names. They are documented in their own modules.

pub use crate::causal::{
    BehindFrontier, Cell, Digest, DotConflict, DotFun, DotRange, DotSet, DotStore, Events,
    Frontier, IdentityReused, JoinError, Knows, MergeReport, NotStable, ReadContext,
    ReadContextError, Report, Stability, Stable, live_digest,
};
#[cfg(target_has_atomic = "64")]
pub use crate::clock::SharedHybridClock;
pub use crate::clock::{ClockError, HYBRID_EPOCH_UNIX_MS, SlotTooLarge};
pub use crate::codec::InvalidBytes;
#[cfg(feature = "postcard")]
pub use crate::codec::{
    EnvelopeError, Enveloped, MAX_ENVELOPE_DEPTH, Shape, decode, encode, shape_of,
};
pub use crate::counter::{CounterOverflow, GCounter, RunningTotalCounter};
pub use crate::delta::{
    Accepted, AcknowledgeError, DeltaBuffer, Gap, Packet, ReceiveError, Received,
};
pub use crate::lattice::{Difference, LexicographicPair, MapOf, Max, Min, Pair, SetUnion};
pub use crate::map::{Behind, DotMap};
pub use crate::register::{PutError, Siblings, TooManySiblings, Version};
pub use crate::set::{LwwSet, TwoPhaseSet};
#[cfg(feature = "store")]
pub use crate::store::{
    Budget, CausalMap, Change, Claim, Closed, Cut, Delta, EventLog, HeldBack, Horizon, Interval,
    IntervalListing, Joined, KeyListing, Knowledge, Known, Listing, LwwCell, LwwEntry, MapReplica,
    OwnerView, Promise, Promises, TransferChunk, Truncated, Written,
};
