//! A nested value that can be absent.

use super::DotMap;
use crate::causal::contents::debug_with_contents;
use crate::causal::{CausalContext, Clear, Crdt, DotFun, Edit, Paths, forward_store};

/// A CRDT that is either absent or present, like an `Option`. A present value can be empty.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two replicas create the value | their contents merge |
/// | two updates | the value's type resolves the conflict |
/// | update and remove | the value is removed, and a value that is created later starts empty |
/// | create, and a remove that did not observe it | the value is present |
/// | one replica creates the value; another removes it and then creates it again | the value that was created after the remove wins |
///
/// **Cost.** A removal leaves a marker of a few bytes. An update that was concurrent with the
/// removal stays in the state, hidden, until the value is next created or removed.
///
/// ```
/// use crdt::{Doc, Optional, Text};
///
/// let mut a = Doc::<Optional<Text>>::new()?;
/// a.change(|summary| summary.update(|_text| ()));
/// assert!(a.get().is_some_and(Text::is_empty));
/// let mut b = Doc::<Optional<Text>>::open(&a.save()?)?;
/// a.change(|summary| summary.remove());
/// b.change(|summary| summary.update(|text| text.push_str("Draft")));
/// a.merge(&b.save()?)?;
/// assert!(a.get().is_none(), "the remove wins over the concurrent update");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** A [`Register`](crate::Register) can be empty, so an optional plain value
/// needs only a `Register`.
#[doc(alias = "Option")]
#[derive(Clone, Default, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Deserialize),
    serde(transparent, bound(deserialize = "T: Crdt + serde::Deserialize<'de>"))
)]
pub struct Optional<T> {
    pub(crate) store: Generations<T>,
}

debug_with_contents!(Optional<T>, store, |this, f| this.get().fmt(f));

/// Maps each generation to its markers and its value. A marker is `true` for a creation and `false`
/// for a removal. Each creation starts a generation, so a late update of a removed value cannot
/// reach its successor.
type Generations<T> = DotMap<u64, (DotFun<bool>, T)>;

impl<T> Optional<T> {
    /// Returns the value, or `None` if it is absent.
    pub fn get(&self) -> Option<&T> {
        self.current().map(|(_, value)| value)
    }

    /// Returns the latest generation whose creation no removal has observed.
    pub(crate) fn current(&self) -> Option<(u64, &T)> {
        let all = self.store.iter();
        let mut created = all.filter(|(_, (markers, _))| markers.values().any(|it| *it));
        let (generation, (_, value)) = created.next_back()?;
        Some((*generation, value))
    }

    pub(crate) fn last_generation(&self) -> u64 {
        self.store.keys().next_back().copied().unwrap_or(0)
    }
}

impl<T: Crdt> Edit<'_, Optional<T>> {
    /// Applies `change` to the value and returns the closure's result. If the value is absent, this
    /// first creates an empty one.
    pub fn update<R>(&mut self, change: impl FnOnce(&mut Edit<'_, T>) -> R) -> R {
        let current = self.current().map(|(generation, _)| generation);
        let generation =
            current.unwrap_or_else(|| self.mark(self.last_generation().saturating_add(1), true));
        let (result, is_refused) = self.generations().update(generation, |entry| {
            Edit::initialise(&mut entry.second(), change)
        });
        if is_refused && current.is_none() {
            // A new tombstone would hide a concurrent creation behind the next one.
            self.generations().clear();
            if generation > 1 {
                self.mark(generation - 1, false);
            }
        }
        result
    }

    /// Removes the value, even if another replica updates it concurrently.
    pub fn remove(&mut self) {
        if self.get().is_some() {
            self.mark(self.last_generation(), false);
        }
    }

    /// Replaces the value with an empty one that no concurrent creation shares. Of two such
    /// values, one wins.
    #[cfg(feature = "json")]
    pub(crate) fn replace_alone(&mut self) {
        const WRITER_MASK: u64 = (1 << 24) - 1;
        let writer = self.parts().2.next_dot().replica.0 & WRITER_MASK;
        let round = (self.last_generation() | WRITER_MASK).saturating_add(1);
        self.mark(round | writer, true);
    }

    /// Replaces everything with one marker, and returns its generation.
    fn mark(&mut self, generation: u64, is_created: bool) -> u64 {
        let mut all = self.generations();
        all.clear();
        all.update(generation, |it| it.first().add(is_created));
        generation
    }

    pub(crate) fn generations(&mut self) -> Edit<'_, Generations<T>> {
        self.project(|it| &mut it.store)
    }
}

forward_store!([T: Crdt] Optional<T>, store, |this| this.get().is_some());

impl<T: Crdt> Clear for Optional<T> {}

impl<T: Crdt> Crdt for Optional<T> {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        let current = self.current().map(|(generation, _)| generation);
        for (generation, (markers, value)) in &self.store {
            markers.locate(dots, paths);
            if current == Some(*generation) || !paths.is_in_whole_state() {
                value.locate(dots, paths);
            }
        }
    }
}

#[cfg(feature = "serde")]
impl<T> serde::Serialize for Optional<T>
where
    T: serde::Serialize,
{
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let current = self.current().map(|(generation, _)| generation);
        let generations = self.store.with_history(|it, _| Some(*it) != current);
        generations.serialize(serializer)
    }
}
