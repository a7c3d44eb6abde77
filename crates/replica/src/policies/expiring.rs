//! Expiry for causal values.
