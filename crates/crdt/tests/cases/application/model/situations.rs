//! Records the rare situations that a history reaches, to show that agreement is not vacuous.

use std::cell::RefCell;
use std::collections::BTreeSet;

macro_rules! situations {
    ($($name:ident,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Situation { $($name),* }

        pub(super) const ALL: &[Situation] = &[$(Situation::$name),*];
    };
}

situations! {
    ConcurrentWrites,
    ConcurrentCreations,
    ConcurrentMoves,
    InsertionsAtOnePosition,
    NodeWithoutParent,
    ItemWithoutPosition,
    ItemOutlivesRemoval,
    UpdateOfRemovedRecord,
    UpdateOfRemovedOptional,
    UpdateOfLosingVariant,
    JsonTypeConflict,
    JsonConflictResolved,
    JsonContainerOutlivesRemoval,
    WriteBackUpdatesRecord,
    WriteBackMovesItem,
    WriteBackOverwritesScalar,
    WriteBackInheritsText,
    UnspecifiedEditSkipped,
    MergeOfLaterChunksOnly,
    RestartLosesChanges,
    UndoRestoresCharacter,
    UndoOfOverwrittenWrite,
    UndoOfMove,
    UndoInRemovedRecord,
    UndoOfRemovalKeepsUpdate,
    RedoAfterOtherChanges,
}

thread_local! {
    static REACHED: RefCell<BTreeSet<Situation>> = RefCell::default();
}

impl Situation {
    pub(super) fn occurs_if(self, condition: bool) {
        if condition {
            REACHED.with_borrow_mut(|reached| reached.insert(self));
        }
    }
}

/// Returns the situations since the previous call.
pub(super) fn take() -> BTreeSet<Situation> {
    REACHED.take()
}
