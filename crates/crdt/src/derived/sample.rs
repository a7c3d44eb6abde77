//! The literals and the boxed fields of a type that derives `Sample`.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::marker::PhantomData;

use crate::traits::{Choices, Sample};

/// The result of `Sample::literal`.
pub type Literal = Option<String>;

/// Returns the expression for a struct or variant. The fields of a tuple have empty names.
pub fn literal(path: &str, fields: &[(&str, Literal)]) -> Literal {
    let mut parts = Vec::new();
    for (name, value) in fields {
        let separator = if name.is_empty() { "" } else { ": " };
        parts.push(format!("{name}{separator}{}", value.as_ref()?));
    }
    let parts = parts.join(", ");
    Some(match fields.first() {
        None => path.into(),
        Some(("", _)) => format!("{path}({parts})"),
        Some(_) => format!("{path} {{ {parts} }}"),
    })
}

/// Samples a field whose type has a `Box`. The inherent functions apply if that type implements
/// [`Sample`], and those of [`Boxed`] otherwise.
#[derive(Debug)]
pub struct Probe<T>(PhantomData<T>);

impl<T: Sample> Probe<T> {
    /// Calls [`Sample::sample`].
    pub fn sample(choices: &mut Choices) -> T {
        T::sample(choices)
    }

    /// Calls [`Sample::literal`].
    pub fn literal(value: &T) -> Literal {
        T::literal(value)
    }
}

/// The functions of [`Sample`] for a box.
pub trait Boxed<T> {
    /// Generates a box.
    fn sample(choices: &mut Choices) -> T;

    /// Returns the expression for a box.
    fn literal(value: &T) -> Literal;
}

impl<T: Sample> Boxed<Box<T>> for Probe<Box<T>> {
    fn sample(choices: &mut Choices) -> Box<T> {
        Box::new(choices.nested(T::sample))
    }

    fn literal(value: &Box<T>) -> Literal {
        literal("Box::new", &[("", T::literal(value))])
    }
}

impl<T: Sample> Boxed<Option<Box<T>>> for Probe<Option<Box<T>>> {
    fn sample(choices: &mut Choices) -> Option<Box<T>> {
        Option::<()>::sample(choices)?;
        Some(<Probe<Box<T>> as Boxed<_>>::sample(choices))
    }

    fn literal(value: &Option<Box<T>>) -> Literal {
        let Some(value) = value else {
            return Some("None".into());
        };
        literal("Some", &[("", <Probe<Box<T>> as Boxed<_>>::literal(value))])
    }
}
