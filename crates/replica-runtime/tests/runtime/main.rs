//! Tests of a node, its store and its transport. They share one binary so that generic code is
//! compiled once.

mod node;
mod store;
mod transport;
