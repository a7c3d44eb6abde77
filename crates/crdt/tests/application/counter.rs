//! Tests of counter.
