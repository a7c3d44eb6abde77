//! Undo and redo of one user's changes, while other users keep editing.
//!
//! Make the user's changes through a [`History`]. An undo is an ordinary new change, which is
//! saved, synced and reported in patches like any other.
//!
//! ```
//! use crdt::document::Format;
//! use crdt::undo::History;
//! use crdt::{Document, Text};
//!
//! let mut note = Document::<Text>::new()?.with_format(Format::Compact);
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
//! | wrote a register, flag or set element | restores the old value, unless another user has overwritten the write; a concurrent write to a register wins |
//! | cleared a register, flag or set element | restores the old value, unless another user has written there; a concurrent write to a register can lose |
//! | formatted text | restores the old formats, except where another user has formatted since |
//! | switched the variant of a `OneOf` | restores the old variant with its fields, unless another user has switched since |
//! | added to a counter | adds the opposite amount, unless the counter has been reset and this user has not changed it since |
//! | reset or removed a counter | restores its totals once, even if several users undo; see the limits |
//! | edited a [`Merged`](crate::Merged) field | leaves the field, unless the step also created a record around it; such an edit alone is no step |
//! | moved an item | moves it back, unless another user has moved it; a concurrent move wins |
//! | removed an item or entry | restores it with its ID, and with the content that others added concurrently |
//! | edited an item or entry | does nothing if the item or entry has been removed |
//! | created a record in a `RecordList`, [`Tree`](crate::Tree), `RecordMap` or `Optional` | removes the record with all edits; if another user created it too, removes only the step's content |
//! | created a value in a `List`, `OrMap` or `Json` | removes the step's content, and the value if it is then empty |
//!
//! # Limits
//!
//! A document keeps no log of operations, so an undo writes the old content again:
//!
//! - Restoring a value also restores the parts that another user concurrently removed from it.
//!   Deleted characters are the exception, because only they leave a record of their removal. They
//!   stay deleted if the deletion arrives before the undo.
//! - If you restore a removed item while another user removes it too, the item returns as you
//!   removed it, without the edits that only the other removal saw. A register that such an edit
//!   overwrote is empty, except in a `RecordJson`. Characters that were typed beside the lost text
//!   appear at the end of their text.
//! - Once another user has removed and restored your write, it can look like a new write of that
//!   user, and your undo leaves it. This affects flags, sets, counters, `MvCell`, the first value
//!   of a register, and the creation of an entry. Conversely, a later write to a register with the
//!   same value and the same timestamp as your overwrite counts as yours.
//! - Restoring a `RecordJson` record writes another user's hidden value again if the restored value
//!   would replace it. That user's undo, redo or concurrent write of the field can then be lost.
//! - In an `OrMap` of `RecordJson`, removing a record's last key removes the record. The undo then
//!   restores that key even if another user concurrently removes it. `RecordMap` keeps the record.
//! - Your undo restores the value that you overwrote, even if its writer has since tried to undo it.
//! - If two users concurrently restore an item to different positions, one position wins.
//! - A restored counter can count twice. If A removes B's total of 10 from a
//!   [`Counter`](crate::Counter) and undoes, while B adds 1, the result is 21.
//!   Restoring a total also adds one replica ID to the document for good.

mod history;
mod watch;
mod writes;

pub use crate::traits::undo::{Inverse, Undo};
pub use history::History;
