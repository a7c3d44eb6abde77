//! Directed tests of the public API. They share one binary so that generic code is compiled once.

mod application;
mod auto_traits;
mod collections;
mod compatible;
mod delta_buffer;
mod depth;
mod formats;
mod golden;
mod growth;
mod habits;
mod hostile_views;
mod identities;
mod known_failures;
mod lww_difference;
mod lww_upgrades;
mod many_writers;
mod memory_limit;
mod nested;
mod other_writers;
mod plain;
mod samples;
mod schedules;
mod wire;
