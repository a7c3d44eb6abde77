//! Persistent collections.
