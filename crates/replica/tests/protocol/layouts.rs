//! Layout changes on real nodes in virtual time, with every message delivered or dropped by hand.

mod changes;
mod conditions;
mod copies;
mod departures;
mod drivers;
mod lost_disks;
mod migration;
mod switches;
mod tombstones;
mod world;
