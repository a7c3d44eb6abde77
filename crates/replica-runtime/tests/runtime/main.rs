//! Tests of a node and of its store. They share one binary so that generic code is compiled once.

mod node;
mod store;
