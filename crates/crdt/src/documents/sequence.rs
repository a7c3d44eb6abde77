//! Ordered collections: [`Text`], `RichText`, [`OrList`], [`RecordList`] and [`Tree`].
//!
//! These types order their elements with Fugue (Weidner and Kleppmann, *The Art of the Fugue:
//! Minimizing Interleaving in Collaborative Text Editing*, 2023). Every position is a node of a
//! tree and is a left or right child of another node. The sequence is the in-order traversal of
//! the tree, with siblings ordered by dot. Elements that one writer inserts in a row, forwards or
//! backwards, form one subtree, so they do not interleave with concurrent insertions.

// The state is a set of events (`runs`). The order of the nodes (`order`) is an index over them.
//
// S1. An event's payload never changes. An insertion declares the node with its own dot. Deleting
//     it makes the insertion obsolete and generates a tombstone that declares the same node. The
//     join is therefore the ordinary join of dot stores.
// S2. Equal sets of events are stored as equal runs: a run is as long as possible, but never
//     crosses a multiple of `BLOCK`. The limit bounds the work that one run can cause.
// S3. The order is a function of the live events. `Order::build` defines it for every set of
//     events. Each incremental update gives the same result, or discards the index.
// S4. Every declared node is in the order exactly once:
//     - A node with several anchors has the least of them (faulty peers only).
//     - A node whose parent is not declared starts a tree of its own. This happens when deltas
//       arrive out of order, or when a map removes the sequence concurrently with an insertion.
//     - The least node of a cycle starts a tree of its own (faulty peers only).
//     - The trees are ordered by the anchor and then the dot of their first node.
// S5. A local insertion adds a leaf on a side of a node that has no child on that side. It
//     therefore lands at the requested position, whichever rule of S4 placed its neighbours.
// S6. Events are *regular* if they form no cycle and agree on each node's anchor and character, as
//     those of correct replicas always do. A large regular text is *packed*: its order has the only
//     copy of the anchors and characters, and a table has the dots. It is unpacked before its order
//     is discarded. Equality, hashes, digests and bytes do not depend on the form.

mod cursor;
pub(crate) mod diff;
pub(crate) mod list;
#[cfg(feature = "json")]
pub(crate) mod matching;
mod order;
#[cfg(feature = "json")]
mod patch;
mod position;
mod record_list;
#[cfg(feature = "json")]
mod rich_text;
mod run;
mod runs;
mod text;
mod tree;
mod wire;

pub use crate::traits::Unit;
pub use cursor::{Bias, Cursor};
pub use list::OrList;
pub use position::PositionError;
pub use record_list::RecordList;
#[cfg(feature = "json")]
pub use rich_text::{Expand, RichText, RichTextError};
pub use text::Text;
pub use tree::{Tree, TreeError};
