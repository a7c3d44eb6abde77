//! The iterator types of the sets, maps, registers and version vectors.
//!
//! You need these types only to name an iterator, for example in a struct field. A `for` loop can
//! iterate over a reference to a set or map directly:
//!
//! ```
//! use crdt::{AddWinsSet, CausalReplica, ObjectId, ReplicaId};
//!
//! let mut tags = CausalReplica::<AddWinsSet<&str>>::new(ObjectId(1), ReplicaId(1));
//! let _delta = tags.change(|tags| tags.extend(["sun", "sea"]));
//! for tag in &*tags {
//!     assert!(tags.contains(tag));
//! }
//! ```

pub use crate::causal::version_vector::VersionVectorIter;
pub use crate::map::dot_map::DotMapIter;
pub use crate::map::lww_map::LwwMapIter;
pub use crate::map::record_map::RecordMapIter;
pub use crate::register::multi_value::MvRegisterIter;
#[cfg(feature = "documents")]
pub use crate::sequence::list::iter::ListIter;
pub use crate::set::add_wins::AddWinsSetIter;
pub use crate::set::lww::LwwSetIter;
pub use crate::set::remove_wins::RemoveWinsSetIter;
#[cfg(feature = "store")]
pub use crate::store::causal_map::CausalMapIter;
