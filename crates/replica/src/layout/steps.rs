//! Deciding the next step of a change.
