//! Layout changes on real nodes in virtual time, with every message delivered or dropped by hand.

mod changes;
mod conditions;
mod switches;
mod tombstones;
mod world;
