//! Items that the other crates of this project need beyond the public API. Any release may change
//! them.

pub use crate::api::identity::position_of;
pub use crate::layout::assignment::{Assignment, ReplicaSet, Seat};
pub use crate::layout::steps::{Reports, SeatReport, SeatReports, SeatState};
pub use crate::protocol::layout_agent::known::Known;
pub use crate::protocol::message::batches::{BatchKind, batch_kind, extend_batch};
pub use crate::protocol::message::is_bulk;
pub use crate::protocol::node::copy_pace::CopyPace;
pub use crate::protocol::node::replication::is_for_stand_in;
pub use crate::protocol::partition::local_reads::Committed;
pub use crate::protocol::partition::seats::Placing;
pub use crate::storage::memory::{Entries, apply};
