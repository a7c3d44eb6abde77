//! Tests of persistent.
