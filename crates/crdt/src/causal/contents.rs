//! A `Debug` form that shows what a reader sees, without dots or tombstones.
//!
//! The flag `-`, as in `{:-?}`, selects it. The standard library gives that flag no meaning and
//! passes it on, so it reaches the fields of any struct without a further trait bound.

use core::fmt::{self, Debug, Formatter};

/// Implements `Debug` for a struct with one field, given an expression that shows its contents.
macro_rules! debug_with_contents {
    ($name:ident $(<$($T:ident),*>)?, $field:ident, |$this:ident, $f:ident| $contents:expr) => {
        impl $(<$($T: core::fmt::Debug),*>)? core::fmt::Debug for $name $(<$($T),*>)? {
            fn fmt(&self, $f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                let $this = self;
                if $crate::causal::contents::wants_contents($f) {
                    return $contents;
                }
                $f.debug_struct(stringify!($name)).field(stringify!($field), &self.$field).finish()
            }
        }
    };
}

pub(crate) use debug_with_contents;

pub(crate) fn wants_contents(f: &Formatter<'_>) -> bool {
    f.sign_minus()
}

/// Formats with a closure.
pub(crate) struct Shown<F: Fn(&mut Formatter<'_>) -> fmt::Result>(pub(crate) F);

impl<F: Fn(&mut Formatter<'_>) -> fmt::Result> Debug for Shown<F> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0(f)
    }
}
