//! A last-writer-wins register that can be removed from its container.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt::{self, Debug};
use core::hash::Hash;

use crate::causal::contents::debug_with_contents;
use crate::causal::edit::Author;
use crate::causal::{Clear, Crdt, DotFun, Edit, forward_store};
use crate::clock::Timestamp;
use crate::collections::sort::sort_unstable_by_key;
use crate::float::Float;

/// A last-writer-wins register for a field of a struct, a value of a map or an item of a list.
///
/// A write replaces the writes that it has observed. The register keeps concurrent writes, and
/// [`get`](Self::get) picks the same winner among them on every replica: the write with the latest
/// time, and among those the write with the greatest dot (replica ID first).
///
/// The method `set` of the register's [`Edit`] needs no clock. It uses a logical time, one above
/// the latest time of the writes that it replaces, so the write with the longest chain of
/// predecessors wins. To let the most recent write win instead, pass a clock reading to `set_at` on
/// all replicas. In a document, the logical time starts at 1, above that of a template.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two writes | the later time wins; [`values`](Self::values) returns both |
/// | write and clear, or write and removal of the container | the written value is kept |
/// | a losing write, and a clear that observed only the winner | the losing write survives, and `get` returns its value |
///
/// **Order and join.** The register is a [`DotFun`] from dots to times and values, and is ordered
/// and joined like one.
///
/// **Invariants.** The writes are sorted by dot, and no dot appears twice.
///
/// **Cost.** One dot and one time per concurrent write, and nothing after a clear. A register with
/// one write does not allocate. Reads, writes and joins are linear in the concurrent writes.
///
/// ```
/// use crdt::{Doc, OrMap, Register};
///
/// type Titles = OrMap<u32, Register<String>>;
/// let mut a = Doc::<Titles>::new()?;
/// let mut b = Doc::<Titles>::open(&a.save()?)?;
/// a.change(|titles| titles.update(7, |title| title.set("tea")));
/// b.change(|titles| titles.update(7, |title| title.set("coffee")));
/// a.merge(&b.save()?)?;
/// b.merge(&a.save()?)?;
/// let title = a.get(&7).expect("both replicas wrote it");
/// assert_eq!(title.get(), b.get(&7).and_then(Register::get), "both pick the same winner");
/// assert_eq!(title.values().len(), 2, "the register also keeps the losing write");
/// a.change(|titles| titles.remove(&7));
/// assert!(a.is_empty());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** For a value that is not nested in another CRDT, use
/// [`LwwRegister`](crate::LwwRegister), which needs no causal context and is smaller. To merge
/// concurrent edits of a string, use [`Text`](crate::Text).
///
/// Source: Zawirski, Baquero, Bieniusa, Preguiça, Shapiro, *Eventually Consistent Register
/// Revisited*, PaPoC 2016.
#[doc(alias("last-writer-wins", "LWW"))]
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Register<T> {
    pub(crate) writes: DotFun<(Timestamp, T)>,
}

debug_with_contents!(Register<T>, writes, |this, f| {
    match this.get() {
        Some(value) => value.fmt(f),
        None => f.write_str("None"),
    }
});

/// An argument for writing to a [`Register<T>`]: a `T`, a `&str` for a `String`, or an `f64` for a
/// [`Float`].
///
/// Unlike `Into<T>`, this trait lets the compiler infer the type of an integer literal.
#[diagnostic::on_unimplemented(
    message = "a `Register<{T}>` cannot be set to a `{Self}`",
    note = "convert the value to `{T}` first"
)]
pub trait IntoValue<T> {
    /// Converts the argument to the value to store.
    fn into_value(self) -> T;
}

impl<T> IntoValue<T> for T {
    fn into_value(self) -> T {
        self
    }
}

impl IntoValue<String> for &str {
    fn into_value(self) -> String {
        self.into()
    }
}

impl IntoValue<String> for &String {
    fn into_value(self) -> String {
        self.clone()
    }
}

impl IntoValue<Float> for f64 {
    fn into_value(self) -> Float {
        Float(self)
    }
}

impl<T> Register<T> {
    /// Returns the value of the winning write, or `None` if the register is empty.
    pub fn get(&self) -> Option<&T> {
        self.winner().map(|(_, value)| value)
    }

    /// Returns the time of the winning write, or `None` if the register is empty.
    pub fn timestamp(&self) -> Option<Timestamp> {
        self.winner().map(|(time, _)| *time)
    }

    /// Iterates over the values of all concurrent writes, in descending order of time and then dot.
    /// The winning value comes first.
    ///
    /// More than one value means a conflict. The next write resolves it.
    #[doc(alias("conflicts", "siblings"))]
    pub fn values(&self) -> impl ExactSizeIterator<Item = &T> + '_ {
        let mut writes: Vec<_> = self.writes.iter().collect();
        sort_unstable_by_key(&mut writes, |(dot, (time, _))| Reverse((*time, *dot)));
        writes.into_iter().map(|(_, (_, value))| value)
    }

    #[cfg(feature = "json")]
    pub(crate) fn unordered(&self) -> impl Iterator<Item = &T> {
        self.writes.values().map(|(_, value)| value)
    }

    fn winner(&self) -> Option<&(Timestamp, T)> {
        // Of equal times, `max_by_key` returns the last, which has the greatest dot.
        self.writes.values().max_by_key(|(time, _)| *time)
    }
}

impl<T: Clone + Ord + Debug + Hash> Edit<'_, Register<T>> {
    /// Writes `value`, replacing the writes that this change has observed.
    pub fn set(&mut self, value: impl IntoValue<T>) {
        // Templates write at the time 0.
        let is_user = matches!(self.parts().2.author, Author::User | Author::UndoStep);
        self.set_at(Timestamp(is_user.into()), value);
    }

    /// Writes `value` with a `time` from a wall clock or a [`HybridClock`](crate::HybridClock),
    /// replacing the writes that this change has observed.
    ///
    /// If `time` is not later than a replaced write, the new write gets that write's time plus one.
    /// A clock that is behind therefore never prevents a write.
    pub fn set_at(&mut self, time: Timestamp, value: impl IntoValue<T>) {
        let (register, _, events) = self.parts();
        let writes = register.writes.iter();
        let replaced = writes.filter(|(dot, _)| events.has_seen(*dot));
        let later = replaced.map(|(_, (time, _))| Timestamp(time.0.saturating_add(1)));
        let time = later.fold(time, Ord::max);
        self.project(|it| &mut it.writes)
            .replace((time, value.into_value()));
    }

    /// Removes the writes that this change has observed. Concurrent writes survive.
    #[doc(alias = "unset")]
    pub fn clear(&mut self) {
        self.project(|it| &mut it.writes).clear();
    }
}

impl<T> Default for Register<T> {
    fn default() -> Self {
        Self {
            writes: DotFun::default(),
        }
    }
}

forward_store!([T: Clone + Ord + Debug + Hash] Register<T>, writes, |this| !this.writes.is_empty());

impl<V: Ord + Clone + Debug + Hash> Clear for Register<V> {}

impl<T: Clone + Ord + Debug + Hash> Crdt for Register<T> {}

impl<T: fmt::Display> fmt::Display for Register<T> {
    /// Formats the winning value. An empty register is formatted as an empty string.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.get() {
            Some(value) => value.fmt(f),
            None => f.pad(""),
        }
    }
}
