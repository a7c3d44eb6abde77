//! The error for decoded data that violates an invariant.

/// The error returned for decoded data that violates an invariant of its type.
///
/// A correct replica cannot produce such data, so the sender is faulty or the data was corrupted in
/// storage or in transit. The local state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidBytes {
    /// A list that must be strictly ascending is out of order or has duplicates. The field names
    /// the list.
    #[error("{0}: has duplicates, or is not in the ascending order that binary formats need")]
    Unsorted(&'static str),
    /// A counter is zero, but counters start at 1.
    #[error("a counter is zero, but counters start at 1")]
    ZeroCounter,
    /// A counter exceeds the largest allowed value.
    #[error("a counter is too large")]
    CounterOverflow,
    /// A part of the data that must not be empty is empty. The field names the part.
    #[error("{0}: must not be empty")]
    Empty(&'static str),
    /// A stored value has a dot that is missing from the accompanying causal context.
    #[error("a live dot (the ID of a stored write) is missing from the causal context")]
    LiveDotUnknown,
    /// A delta for a key lists a dot as an event of that key (a *covered* dot), but the dot is
    /// missing from the delta's causal context.
    #[error(
        "a covered dot (the ID of a replicated write) is missing from the delta's causal context"
    )]
    CoveredDotUnknown,
    /// The event log of a replica contains a dot that is missing from the map's base causal
    /// context.
    #[error("the event log contains a write that is missing from the map's causal context")]
    LoggedDotUnknown,
    /// The same dot identifies two stored values.
    #[error("two stored values have the same dot (write ID)")]
    DotTwice,
    /// A last-writer-wins cell has more than one entry.
    #[error("a last-writer-wins cell holds more than one entry")]
    Unresolved,
    /// A delta for a key range contains a key outside that range.
    #[error("the delta for a key range contains a key outside that range")]
    KeyOutside,
    /// An interval is empty or ends before it starts.
    #[error("an interval is empty or reversed")]
    EmptyInterval,
    /// A delta for a key has no causal context, but its value cannot be merged without one.
    #[error("the delta has no causal context, and its value cannot be merged without one")]
    Unproven,
    /// The state contains a part that another part of the same state supersedes. The field names
    /// the part.
    #[error("{0}: obsolete, because another part of the same state supersedes it")]
    Obsolete(&'static str),
    /// An item that must be unique appears twice. The field names the item.
    #[error("{0}: must not appear twice")]
    Twice(&'static str),
    /// A join result lists newly known events, but also states that the causal context did not
    /// grow.
    #[error("the join result lists new events, but reports that the causal context has not grown")]
    NoGrowth,
    /// A [`Closed`](crate::store::Closed) set lists surviving events of a writer that is not in the
    /// set.
    #[error("surviving events are recorded for a writer that is not closed (sealed)")]
    NotClosed,
    /// In a map's causal context ([`Knowledge`](crate::store::Knowledge)), the additional contexts
    /// of key ranges overlap the context common to all keys, or are not in normal form.
    #[error("the causal contexts of the map's key ranges are not in normal form")]
    Exceptions,
    /// The events of a [`Text`](crate::Text) or [`OrList`](crate::OrList) are malformed. The field
    /// gives the cause.
    #[error("malformed text or list: {0}")]
    Sequence(&'static str),
}
