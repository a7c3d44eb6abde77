//! The cost of syncing where capacity is short: over a slow link, and for many devices at once.
//!
//! The ignored tests run at full size in real time, with the default settings.

mod crowds;
mod transfers;
