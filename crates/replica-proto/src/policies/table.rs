//! Two-part keys with range reads.
//!
//! The key of a request is the *partition key*, which decides placement. Its cell is an ordered map
//! from *sort keys* to values.
//!
//! | Purpose | Types |
//! |---|---|
//! | read and write a table | [`Table`], [`Operation`], [`Step`], [`Reply`] |
//! | read a range in pages | [`KeyRange`], [`Scan`], [`Page`] |
//! | use the ordered map in your own [`Policy`](crate::api::Policy) | [`FieldMap`] |
//!
//! A batch of writes is one event, so no replica receives half of it. In return, the entries under
//! one partition key must fit into `Config::max_cell_bytes`, and tables offer neither
//! `Linearizable` nor `Sloppy`.

mod field_map;
mod operation;
mod policy;
mod scan;

pub use super::replies::InvalidReply;
pub use field_map::{FieldMap, IncrementError};
pub use operation::{Operation, Reply, Step, StepError};
pub use policy::Table;
pub use scan::{KeyRange, Page, Scan};
