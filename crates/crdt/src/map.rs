//! Maps of nested CRDTs ([`OrMap`]) and of last-writer-wins values ([`LwwMap`]).
//!
//! For the large map of a replicated key-value store, see [`store`](crate::store).
//!
//! | You need | Use | Notes |
//! |---|---|---|
//! | a map of CRDTs, nested to any depth | [`Causal`] of [`OrMap`] | removing a key removes exactly the updates that the remover observed |
//! | records that stay removed | [`Causal`] of [`RecordList`], [`RecordMap`] or [`Optional`] | a removal wins over a concurrent update |
//! | a map where the last write to each key wins | [`LwwMap`] | joins two maps in one ordered pass |
//! | such a map whose tombstones go away | [`LwwReplica`] | timestamps, syncs and purges among a fixed set of replicas |
//! | a large map for a replicated key-value store | [`MapReplica`] | computes the writes that a peer lacks; garbage-collects tombstones safely |
//!
//! "[`Causal`] of" marks a type that needs a causal context. Wrap it in `Causal` to use it alone,
//! or nest it in a struct, list or map, where it shares the context of the enclosing object.
//!
//! [`Causal`]: crate::Causal
//! [`MapReplica`]: crate::store::MapReplica
//! [`Optional`]: crate::Optional
//! [`RecordList`]: crate::RecordList

pub(crate) mod dot_map;
mod key_index;
pub(crate) mod lww_map;
pub(crate) mod optional;
pub(crate) mod record_map;
#[cfg(feature = "json")]
pub(crate) mod undo;

pub use dot_map::{DotMap, OrMap};
pub use lww_map::replica::{LwwChanges, LwwMessage, LwwReplica, LwwReplicaError};
pub use lww_map::{Behind, LwwMap};
pub use optional::Optional;
pub use record_map::RecordMap;
