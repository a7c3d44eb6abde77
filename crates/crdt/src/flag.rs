//! Boolean flags, which differ in whether a concurrent enable or disable wins.

mod disable_wins;
mod enable_wins;

pub use disable_wins::DisableWinsFlag;
pub use enable_wins::EnableWinsFlag;

use core::fmt;

use crate::causal::{Clear, Crdt, forward_store};

/// Implements the traits of a flag that has the method `is_enabled` and keeps its dots in `$field`.
macro_rules! impl_flag {
    ($flag:ty, $field:ident) => {
        forward_store!([] $flag, $field, |this| this.is_enabled());

        impl Clear for $flag {}

        impl Crdt for $flag {}

        impl fmt::Display for $flag {
            /// Formats the flag as `enabled` or `disabled`.
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(if self.is_enabled() {
                    "enabled"
                } else {
                    "disabled"
                })
            }
        }
    };
}

impl_flag!(DisableWinsFlag, marks);
impl_flag!(EnableWinsFlag, enables);
