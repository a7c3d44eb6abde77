//! What the tests that cross the crates share.

pub mod mixed;
pub mod scenario;
pub mod scenarios;
pub mod siblings;

/// The examples of the README, compiled and run as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
#[derive(Debug)]
pub struct Readme;

/// The examples of the library guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/crdt.md")]
#[derive(Debug)]
pub struct LibraryGuide;

/// The examples of the guide to documents.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/documents.md")]
#[derive(Debug)]
pub struct DocumentGuide;

/// The examples of the runtime guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/runtime.md")]
#[derive(Debug)]
pub struct RuntimeGuide;

/// The example on the front page of `replica`.
#[cfg(doctest)]
#[doc = include_str!("../../crates/replica/README.md")]
#[derive(Debug)]
pub struct ReplicaReadme;

/// Compiles the examples of the sync guide and of the client's README.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/sync.md")]
#[doc = include_str!("../../crates/crdt-client/README.md")]
struct SyncGuide;
