//! Steps on records, their concurrent outcomes, and compatibility with version 0.1.0.
