//! A value of any type, so that each type and each format is compiled once and not once per pair.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::any::Any;
use std::cell::Cell;
use std::fmt::Debug;
use std::rc::Rc;

type Decode = fn(&mut dyn erased_serde::Deserializer<'_>) -> erased_serde::Result<Erased>;

thread_local! {
    /// The decoder of the expected type. Derived `Deserialize` code cannot pass it down.
    static DECODE: Cell<Option<Decode>> = const { Cell::new(None) };
}

trait Value: erased_serde::Serialize + Debug + Any {
    fn equals(&self, other: &dyn Any) -> bool;
    fn decoder(&self) -> Decode;
}

impl<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static> Value for T {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }

    fn decoder(&self) -> Decode {
        |deserializer| erased_serde::deserialize::<T>(deserializer).map(Erased::new)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Erased(Rc<dyn Value>);

impl Erased {
    pub(super) fn new<T>(value: T) -> Self
    where
        T: Serialize + DeserializeOwned + PartialEq + Debug + 'static,
    {
        Self(Rc::new(value))
    }

    /// Makes this thread decode every `Erased` as the type of this value.
    pub(super) fn expect_this_type(&self) {
        DECODE.set(Some(self.0.decoder()));
    }
}

impl PartialEq for Erased {
    fn eq(&self, other: &Self) -> bool {
        self.0.equals(&*other.0)
    }
}

impl Serialize for Erased {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        erased_serde::serialize(&*self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for Erased {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decode = DECODE.get().expect("the test has chosen a type");
        decode(&mut <dyn erased_serde::Deserializer>::erase(deserializer)).map_err(D::Error::custom)
    }
}
