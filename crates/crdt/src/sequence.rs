//! Lists and text.

/// Text.
#[derive(Debug)]
pub struct Text;

/// A list.
#[derive(Debug)]
pub struct List<T>(core::marker::PhantomData<T>);
