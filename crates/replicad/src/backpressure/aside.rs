//! What accompanies a value without being part of it.

use std::hash::{Hash, Hasher};

/// Something that accompanies a value and does not tell it from others: any two are equal.
#[derive(Debug, Clone, Default)]
pub(crate) struct Aside<T>(pub(crate) T);

impl<T> PartialEq for Aside<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Aside<T> {}

impl<T> Hash for Aside<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
