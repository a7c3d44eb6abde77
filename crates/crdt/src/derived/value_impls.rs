//! The trait implementations of a type that derives `Value`.
//!
//! `generics` and `this` are the parts of an `impl` header before and after the trait.

/// Implements the standard traits.
///
/// Each variant has its rank in the order, its path, its fields in the order of comparison with two
/// variable names each, and the calls that format it. A struct is a single variant.
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_value {
    (
        [$($generics:tt)*] [$($cloned:tt)*] [$($this:tt)*]
        $($rank:literal [$($path:tt)*] [$($field:tt $a:ident $b:ident $F:ty,)*] [$($show:tt)*])*
    ) => {
        #[automatically_derived]
        impl<$($generics)*> ::core::clone::Clone for $($cloned)* {
            fn clone(&self) -> Self {
                match self {
                    $($($path)* { $($field: $a),* } => {
                        $($path)* { $($field: ::core::clone::Clone::clone($a)),* }
                    })*
                }
            }
        }

        $crate::derived::impl_each! {
            [$($generics)*] [$($this)*]

            impl ::core::fmt::Debug {
                fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                    match self {
                        $($($path)* { $($field: $a),* } => f.$($show)*.finish(),)*
                    }
                }
            }

            impl ::core::cmp::PartialEq {
                fn eq(&self, other: &Self) -> bool {
                    ::core::cmp::Ord::cmp(self, other).is_eq()
                }
            }

            impl ::core::cmp::Eq {}

            impl ::core::cmp::PartialOrd {
                fn partial_cmp(&self, other: &Self) -> ::core::option::Option<::core::cmp::Ordering> {
                    ::core::option::Option::Some(::core::cmp::Ord::cmp(self, other))
                }
            }

            impl ::core::cmp::Ord {
                fn cmp(&self, other: &Self) -> ::core::cmp::Ordering {
                    let rank = |it: &Self| match it { $($($path)* { .. } => $rank,)* };
                    let by_rank = ::core::cmp::Ord::cmp(&rank(self), &rank(other));
                    match (self, other) {
                        $(($($path)* { $($field: $a),* }, $($path)* { $($field: $b),* }) => {
                            by_rank$(.then_with(|| $crate::derived::operations::<$F>().0($a, $b)))*
                        })*
                        _ => by_rank,
                    }
                }
            }

            impl ::core::hash::Hash {
                fn hash<__H: ::core::hash::Hasher>(&self, state: &mut __H) {
                    match self {
                        $($($path)* { $($field: $a),* } => {
                            state.write_usize($rank);
                            $($crate::derived::operations::<$F>().1($a, state);)*
                        })*
                    }
                }
            }
        }
    };
}

/// Implements `Shape`, `Serialize` and `Deserialize`. `mirror` declares a copy of the type.
#[cfg(feature = "postcard")]
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_stored_value {
    (
        [$($generics:tt)*] [$($this:tt)*] $name:literal $Mirror:ty, [$($clause:tt)*] $($mirror:tt)*
    ) => {
        const _: () = {
            use ::core::result::Result as __Result;
            use $crate::derived::value as __value;

            #[derive(__value::Serialize, __value::Deserialize)]
            $($mirror)*

            // `#[serde(default)]` requires this of the mirror, but calls that of the real type.
            impl<$($generics)*> ::core::default::Default for $Mirror $($clause)* {
                fn default() -> Self {
                    ::core::unreachable!()
                }
            }

            impl<$($generics)*> $crate::encoding::Shape for $($this)* {
                const SHAPE: u32 =
                    $crate::encoding::shape_of(::core::concat!("value ", $name), &[]);
                // `serialize` has already decoded the value.
                const ALWAYS_DECODES: bool = true;
                const IS_PLAIN_DATA: bool = false;
            }

            impl<$($generics)*> __value::Serialize for $($this)* {
                fn serialize<__S: __value::Serializer>(
                    &self,
                    to: __S,
                ) -> __Result<__S::Ok, __S::Error> {
                    if to.is_human_readable() {
                        <$Mirror>::serialize(self, to)
                    } else {
                        __value::serialize(self, to)
                    }
                }
            }

            impl<'__de, $($generics)*> __value::Deserialize<'__de> for $($this)* {
                fn deserialize<__D: __value::Deserializer<'__de>>(
                    from: __D,
                ) -> __Result<Self, __D::Error> {
                    if from.is_human_readable() {
                        <$Mirror>::deserialize(from)
                    } else {
                        __value::deserialize(from)
                    }
                }
            }
        };
    };
}

/// Implements nothing without the `postcard` feature.
#[cfg(not(feature = "postcard"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_stored_value {
    ($($ignored:tt)*) => {};
}

/// Emits the implementation of `Sample` that it is given.
#[cfg(feature = "laws")]
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_sample {
    ($($implementation:tt)*) => { $($implementation)* };
}

/// Implements nothing without the `laws` feature.
#[cfg(not(feature = "laws"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_sample {
    ($($ignored:tt)*) => {};
}
