//! Grow-only, positive-negative and resettable counters.
//!
//! | Type | Decrement | Reset | Size grows with |
//! |---|---|---|---|
//! | [`GCounter`] | no | no | the writers |
//! | [`PnCounter`] | yes | no | the writers |
//! | [`TotalWinsCounter`] | yes | yes; frees memory; a writer that increments concurrently keeps its whole total | the writers since the last reset |
//! | [`ResettableCounter`] | yes | yes; frees memory | the runs of equal increments since the last reset |
//! | [`RunningTotalCounter`] | yes | yes; frees no memory | the writers, multiplied by the writers that have reset it |
//!
//! Use [`ResettableCounter`] in an application's document: no reset, undo or restore makes it count
//! an increment twice. [`TotalWinsCounter`] can also be nested, and stays small under any number of
//! increments. Use [`PnCounter`] for a standalone number without a causal context.
//! [`RunningTotalCounter`] also resets exactly and does not grow with the number of increments, but
//! it cannot be removed from a container.

mod grow_only;
mod nestable;
mod positive_negative;
mod resettable;
mod running_total;

pub use crate::causal::dot::CounterOverflow;
pub use grow_only::GCounter;
pub use nestable::TotalWinsCounter;
pub use positive_negative::PnCounter;
pub use resettable::ResettableCounter;
pub use running_total::{Count, RunningTotalCounter};
