//! Keeping a request or a message without knowing its policy.

use std::any::Any;

/// A type-erased request or message that waits for room. Only the code that stored it knows its
/// type.
#[derive(Debug)]
pub(crate) struct Parked(Box<dyn Any + Send + Sync>);

impl Parked {
    pub(crate) fn new(value: impl Any + Send + Sync) -> Self {
        Self(Box::new(value))
    }

    pub(crate) fn get<T: Any>(&self) -> &T {
        self.0.downcast_ref().expect("a node has one policy")
    }

    pub(crate) fn take<T: Any>(self) -> T {
        *self.0.downcast().expect("a node has one policy")
    }
}
