//! A register.

/// A register.
#[derive(Debug)]
pub struct Register<T>(core::marker::PhantomData<T>);
