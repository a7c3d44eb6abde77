//! Why bytes were refused.

/// The error returned for decoded data that violates an invariant of its type.
///
/// A correct replica cannot produce such data, so the sender is faulty or the data was corrupted in
/// storage or in transit. The local state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidBytes {
    /// A list that must be strictly ascending is out of order or has duplicates. The field names
    /// the list.
    #[error("{0}: not in strictly ascending order")]
    Unsorted(&'static str),
    /// A counter is zero, but counters start at 1.
    #[error("a counter of zero names no event")]
    ZeroCounter,
    /// A counter exceeds the largest allowed value.
    #[error("a counter is too large")]
    CounterOverflow,
    /// A part of the data that must not be empty is empty. The field names the part.
    #[error("{0}: empty")]
    Empty(&'static str),
    /// A stored value has a dot that is missing from the accompanying causal context.
    #[error("a live dot lies outside the knowledge it came with")]
    LiveDotUnknown,
    /// A delta for a key covers a dot that is missing from the delta's causal context.
    #[error("a covered dot lies outside the knowledge it came with")]
    CoveredDotUnknown,
    /// The event log of a replica contains a dot that is missing from the map's base causal
    /// context.
    #[error("the log names a dot that lies outside the knowledge")]
    LoggedDotUnknown,
    /// The same dot identifies two stored values.
    #[error("the same dot is live twice")]
    DotTwice,
    /// A last-writer-wins cell has more than one entry.
    #[error("a last-writer-wins cell holds more than one entry")]
    Unresolved,
    /// A delta for a key range contains a key outside that range.
    #[error("a listed key lies outside its interval")]
    KeyOutside,
    /// An interval is empty or ends before it starts.
    #[error("an interval is empty or reversed")]
    EmptyInterval,
    /// A delta for a key has no causal context, but its value cannot be merged without one.
    #[error("a listing names no knowledge, and its cell does not prove itself")]
    Unproven,
    /// The state contains a part that another part of the same state supersedes. The field names
    /// the part.
    #[error("{0}: obsolete where it stands")]
    Obsolete(&'static str),
    /// An item that must be unique appears twice. The field names the item.
    #[error("{0}: twice")]
    Twice(&'static str),
    /// A join result lists newly known events, but also states that the causal context did not
    /// grow.
    #[error("events are new, but knowledge has not grown")]
    NoGrowth,
    /// A [`Closed`](crate::Closed) set lists surviving events of a writer that is not in the set.
    #[error("something is left of a writer that is not closed")]
    NotClosed,
    /// The per-range causal contexts of a [`Knowledge`](crate::Knowledge) overlap its base or are
    /// not in normal form.
    #[error("exceptions are not in normal form")]
    Exceptions,
}
