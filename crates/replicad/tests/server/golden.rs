//! Golden files: the bytes that nodes send each other, that clients keep, and that lie on the disk.
//!
//! After a release, a change needs a version of its own (`WIRE_VERSION`, or the `FORMAT` of a store),
//! and stored data also needs a reader of the old form.
//! `UPDATE_GOLDEN=1 cargo test -p replicad --test server golden::` writes the files.

mod disk;
mod files;
mod old_data;
mod tokens;
mod values;
mod wire;
