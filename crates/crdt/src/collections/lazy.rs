//! A cached value that is computed on first use.

use alloc::boxed::Box;
use alloc::sync::Arc;
use once_cell::race::OnceBox;

/// A lock-free, lazily computed value.
///
/// If several threads compute the value at once, one result is kept and the others are dropped.
/// Every computation must therefore produce the same value.
///
/// **Cost.** A read takes one load, or three if the value was computed through a shared reference.
/// A clone copies the value.
#[derive(Debug)]
pub(crate) struct Lazy<T> {
    /// The value after a mutable access or a clone. If this is set, `shared` is empty.
    owned: Option<Box<T>>,
    /// The value, if it was computed through a shared reference. The `Arc` has only one owner, and
    /// serves to move the value out of the `OnceBox`.
    shared: OnceBox<Arc<T>>,
}

impl<T> Lazy<T> {
    /// Creates a `Lazy` without a value.
    pub(crate) const fn new() -> Self {
        Self {
            owned: None,
            shared: OnceBox::new(),
        }
    }

    /// Returns the value if it has been computed.
    pub(crate) fn get(&self) -> Option<&T> {
        let owned = self.owned.as_deref();
        owned.or_else(|| self.shared.get().map(|value| &**value))
    }

    /// Returns the value, computing it with `make` if necessary.
    pub(crate) fn get_or_make(&self, make: impl FnOnce() -> T) -> &T {
        match &self.owned {
            Some(value) => value,
            None => self.shared.get_or_init(|| Box::new(Arc::new(make()))),
        }
    }

    /// Discards the value.
    pub(crate) fn forget(&mut self) {
        if self.get().is_some() {
            *self = Self::new();
        }
    }
}

impl<T: Clone> Lazy<T> {
    /// Returns the value mutably if it has been computed.
    pub(crate) fn get_mut(&mut self) -> Option<&mut T> {
        if self.owned.is_none() && self.shared.get().is_some() {
            self.take_over();
        }
        self.owned.as_deref_mut()
    }

    /// Returns the value mutably, computing it with `make` if necessary.
    pub(crate) fn get_mut_or_make(&mut self, make: impl FnOnce() -> T) -> &mut T {
        if self.owned.is_none() {
            self.take_over();
        }
        self.owned.get_or_insert_with(|| Box::new(make()))
    }

    /// Removes and returns the value, if it was made and `accepts` returns `true` for it.
    pub(crate) fn take_if(&mut self, accepts: impl FnOnce(&T) -> bool) -> Option<Box<T>> {
        self.get_mut()?;
        self.owned.take_if(|value| accepts(value))
    }

    /// Moves the value from `shared` to `owned`.
    #[cold]
    fn take_over(&mut self) {
        let value = self.shared.get().cloned();
        // Drop the other reference, so that unwrapping the `Arc` does not clone the value.
        self.shared = OnceBox::new();
        self.owned = value.map(|value| Box::new(Arc::unwrap_or_clone(value)));
    }
}

/// The value follows from the other fields of its owner, so it takes no part in a comparison.
impl<T> PartialEq for Lazy<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Lazy<T> {}

impl<T: Clone> Clone for Lazy<T> {
    fn clone(&self) -> Self {
        Self {
            owned: self.get().map(|value| Box::new(value.clone())),
            shared: OnceBox::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_made_once_and_changed_in_place_however_it_was_made() {
        let mut lazy = Lazy::new();
        assert_eq!(lazy.get(), None);
        assert_eq!(lazy.get_mut(), None);
        assert_eq!(*lazy.get_or_make(|| 1), 1);
        assert_eq!(*lazy.get_or_make(|| 2), 1, "it was made");
        *lazy.get_mut_or_make(|| 3) += 10;
        assert_eq!(lazy.clone().get(), Some(&11));
        assert_eq!(*lazy.get_or_make(|| 4), 11, "it was taken over");
        *lazy.get_mut().expect("it was made") += 1;
        assert_eq!(lazy.get(), Some(&12));
        lazy.forget();
        assert_eq!(lazy.get(), None);
        assert_eq!(*lazy.get_mut_or_make(|| 5), 5);
    }

    #[test]
    fn value_made_by_a_reader_is_moved_on_mutable_access() {
        #[derive(Debug)]
        struct Counted<'a>(&'a core::cell::Cell<u32>);
        impl Clone for Counted<'_> {
            fn clone(&self) -> Self {
                self.0.set(self.0.get() + 1);
                Self(self.0)
            }
        }
        let copies = core::cell::Cell::new(0);
        let mut lazy = Lazy::new();
        lazy.get_or_make(|| Counted(&copies));
        lazy.get_mut().expect("it was made");
        assert_eq!(copies.get(), 0);
        let mut copy = lazy.clone();
        copy.get_mut().expect("it was made");
        assert_eq!(copies.get(), 1, "for the clone alone");
    }

    #[test]
    fn threads_that_make_it_at_once_see_one_value() {
        let lazy = Lazy::new();
        let seen = std::thread::scope(|threads| {
            let ask = |n: usize| {
                threads.spawn({
                    let lazy = &lazy;
                    move || *lazy.get_or_make(|| n)
                })
            };
            [1, 2, 3, 4]
                .map(ask)
                .map(|thread| thread.join().expect("no panic"))
        });
        assert!(
            seen.iter().all(|value| Some(value) == lazy.get()),
            "{seen:?}"
        );
    }
}
