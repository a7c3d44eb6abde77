//! Undo and redo of one user's changes, while other users keep editing.
//!
//! Make the user's changes through a [`History`]. An undo is an ordinary new change, which is
//! saved, synced and reported in patches like any other.
//!
//! ```
//! use crdt::undo::History;
//! use crdt::{Document, Text};
//!
//! let mut note = Document::<Text>::new()?;
//! let mut history = History::new(&note)?;
//! note.change(|text| text.push_str("buy ")); // not recorded
//! history.change(&mut note, |text| text.push_str("t"));
//! history.amend(&mut note, |text| text.push_str("ea")); // the same step
//!
//! let mut remote = Document::<Text>::open(&note.save()?)?;
//! remote.change(|text| text.push_str("!"));
//! note.merge(&remote.save()?)?;
//!
//! history.undo(&mut note);
//! assert_eq!(note.to_string(), "buy !");
//! history.redo(&mut note);
//! assert_eq!(note.to_string(), "buy tea!");
//! # Ok::<(), crdt::document::DocumentError>(())
//! ```
//!
//! Without other changes, undo and redo revisit the earlier views exactly. Otherwise:
//!
//! | The step | Its undo |
//! |---|---|
//! | inserted characters | deletes them, even if another user has deleted and restored them |
//! | deleted characters | restores them once, however many users undo; cursors stay valid |
//! | wrote a register, flag or set element | restores the old value, unless another user has since written a different one; a concurrent write stays |
//! | cleared a register, flag or set element | restores the old value, unless another user has written there; a concurrent write to a register can lose |
//! | formatted text | restores the old formats, except where another user has formatted since |
//! | switched the variant of a `OneOf` | restores the old variant with its fields, unless another user has switched since to another variant, or to the same one with other content |
//! | added to a counter | subtracts the amount, unless a reset or restore has taken it back |
//! | reset or removed a counter | brings back each increment once, however many users undo |
//! | edited a [`Merged`](crate::Merged) field | leaves the field, unless the step also created a record around it; such an edit alone is no step |
//! | moved an item | moves it back, unless another user has moved it elsewhere; a concurrent move wins |
//! | removed an item or entry | restores it with its ID, and with the content that others added concurrently |
//! | edited an item or entry | does nothing if the item or entry has been removed |
//! | created a record in a `RecordList`, [`Tree`](crate::Tree), `RecordMap` or `Optional` | removes the record, unless it has another user's content; if another user created it too, removes only the step's content |
//! | created a value in an `OrList`, `OrMap` or `OrJson` | removes the step's content, and the value if it is then empty |
//!
//! [`Doc::undo`](crate::Doc::undo) skips a step that has no effect left on the [view](crate::view),
//! with two exceptions. In both, the step is used up and the undo ends:
//!
//! - Another user has already brought back what the step removed.
//! - The step created a record or variant that has other users' content, so it stays. An `OrJson`
//!   container that has replaced a value stays unless another user has created it too.
//!
//! # Limits
//!
//! A document keeps no log of operations, so an undo writes the old content again:
//!
//! - Restoring a value also restores the parts that another user concurrently removed from it.
//!   Deleted characters are the exception, because only they leave a record of their removal. They
//!   stay deleted if the deletion arrives before the undo.
//! - Deleted characters stay away if their text has been replaced since. That includes a text that
//!   was removed, restored from a version before its first character, and then typed into. Only
//!   if all were deleted and the new text is still empty do they return.
//! - If you restore a removed item while another user removes it too, the item returns as you
//!   removed it, without the edits that only the other removal saw. Characters that were typed
//!   beside the lost text appear at the end of their text. Undoing the other removal repairs that.
//! - Restoring a record writes another user's concurrent value in it again. That user's concurrent
//!   undo or removal of the value can then be lost.
//! - In an `OrMap` of `RecordJson`, removing a record's last key removes the record. The undo then
//!   restores that key even if another user concurrently removes it. `RecordMap` keeps the record.
//! - In a `RecordJson`, a restored object, array or text hides a scalar that another user has
//!   concurrently written in its place, as every container does.
//! - Your undo restores the value that you overwrote, even if its writer has since tried to undo it.
//! - If two users concurrently restore an item to different positions, one position wins.
//! - If another user concurrently restores a record and removes it again, your restored record
//!   lacks the values of its `MvCell` and `ResettableCounter` fields. Restoring a version repairs
//!   that.
//! - A [`TotalWinsCounter`](crate::TotalWinsCounter) is exact only for increments that were undo
//!   steps. Repeated steps add about 20 bytes for each handle, and again after each reset.
//! - Bringing back a count or an `MvCell` value permanently adds 10 to 60 bytes for each writer.

mod history;
mod watch;
mod writes;

pub use crate::traits::undo::{Inverse, Undo};
pub use history::History;
