//! What the tests that cross the crates share.

pub mod link;
pub mod load;
pub mod mixed;
pub mod scenario;
pub mod scenarios;
pub mod siblings;

/// The examples of the README, compiled and run as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
#[derive(Debug)]
pub struct Readme;

/// The examples of the tutorial.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/tutorial.md")]
#[derive(Debug)]
pub struct Tutorial;

/// The examples of the guide to data types.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/crdt.md")]
#[derive(Debug)]
pub struct CrdtGuide;

/// The examples of the guide to testing a type.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/laws.md")]
#[derive(Debug)]
pub struct LawsGuide;

/// The example of the guide to writing a merge.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/merge.md")]
#[derive(Debug)]
pub struct MergeGuide;

/// The examples of the guide to documents.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/documents.md")]
#[derive(Debug)]
pub struct DocumentGuide;

/// The example of the guide to building an editor.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/editor.md")]
#[derive(Debug)]
pub struct EditorGuide;

/// The example of the guide to changing a schema.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/schema.md")]
#[derive(Debug)]
pub struct SchemaGuide;

/// The examples of the sync guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/sync.md")]
#[derive(Debug)]
pub struct SyncGuide;

/// The examples of the guide to stores.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/replica.md")]
#[derive(Debug)]
pub struct ReplicaGuide;

/// The examples of the runtime guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/library/runtime.md")]
#[derive(Debug)]
pub struct RuntimeGuide;
