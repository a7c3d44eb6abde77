//! The trait implementations of a struct that derives `Crdt`.
//!
//! They are declared here and not in the derive crate because some depend on this crate's features.
//! The macros take these arguments:
//!
//! - `generics`, `Self` and `bounds`: the parts of an `impl` header.
//! - `stores` and `keys`: the types on which an optional implementation depends. A bound has the
//!   form `for<'a> Type: Trait`. If it is false, the struct only lacks that implementation, whereas
//!   a false bound without `for` is a compile error.
//! - `fields`: the index, stored name, `Field` and type of each field, by stored name.

/// Implements the standard traits, `DotStore`, `Cell` and `Crdt`.
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_store {
    ([$($generics:tt)*] $Self:ty, [$($bounds:tt)*] $name:literal) => {
        const _: () = {
            use $crate::causal as __causal;
            use $crate::derived::store as __store;

            $crate::derived::impl_each! {
                [$($generics)*] [$Self where $($bounds)*]

                impl ::core::clone::Clone {
                    fn clone(&self) -> Self {
                        __store::clone(self)
                    }
                }

                impl ::core::fmt::Debug {
                    fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                        __store::fmt(self, $name, f)
                    }
                }

                impl ::core::default::Default {
                    fn default() -> Self {
                        __store::default()
                    }
                }

                impl ::core::cmp::PartialEq {
                    fn eq(&self, other: &Self) -> bool {
                        __store::eq(self, other)
                    }
                }

                impl ::core::cmp::Eq {}

                impl ::core::hash::Hash {
                    fn hash<__H: ::core::hash::Hasher>(&self, state: &mut __H) {
                        __store::hash(self, state);
                    }
                }

                impl __causal::DotStore {
                    fn is_bottom(&self) -> bool {
                        __store::is_bottom(self)
                    }

                    fn dots(&self) -> impl ::core::iter::Iterator<Item = __causal::Dot> + '_ {
                        __store::dots(self)
                    }

                    fn dot_ranges(
                        &self,
                    ) -> impl ::core::iter::Iterator<Item = __causal::DotRange> + '_ {
                        __store::dot_ranges(self)
                    }

                    fn is_live(&self, dot: __causal::Dot) -> bool {
                        __store::is_live(self, dot)
                    }

                    fn live_of(&self, events: &__causal::CausalContext) -> __causal::CausalContext {
                        __store::live_of(self, events)
                    }

                    fn search_dots(
                        &self,
                        among: ::core::option::Option<&__causal::CausalContext>,
                        search: &mut __causal::Search,
                    ) {
                        __store::search_dots(self, among, search);
                    }

                    fn join(
                        &mut self,
                        mine: &impl __causal::Knows,
                        other: &Self,
                        theirs: &impl __causal::Knows,
                    ) -> bool {
                        __store::join(self, mine, other, theirs)
                    }

                    fn join_new(&mut self, other: &Self, join: &__causal::NewJoin<'_>, removed: &mut __causal::Search) {
                        __store::join_new(self, other, join, removed);
                    }

                    fn unknown_to(&self, known: &impl __causal::Knows) -> Self {
                        __store::unknown_to(self, known)
                    }

                    fn reissued(&self, offset: u64) -> Self {
                        __store::reissued(self, offset)
                    }

                    fn losers_in(&self, other: &Self) -> __causal::CausalContext {
                        __store::losers_in(self, other)
                    }

                    fn conflict(&self, other: &Self) -> ::core::option::Option<__causal::Dot> {
                        __store::conflict(self, other)
                    }

                    fn purge(&mut self, stable: &__causal::Stable) -> __causal::CausalContext {
                        __store::purge(self, stable)
                    }

                    fn mark_count(&self) -> usize {
                        __store::mark_count(self)
                    }

                    fn heap_bytes(&self) -> usize {
                        __store::heap_bytes(self)
                    }

                    fn live_digest(&self) -> ::core::option::Option<u128> {
                        __store::live_digest(self)
                    }
                }

                impl __causal::Cell {
                    const PROVES_ITSELF: bool = false;

                    fn is_visible(&self) -> bool {
                        __store::is_visible(self)
                    }

                    fn sibling_count(&self) -> usize {
                        __store::sibling_count(self)
                    }

                    fn tombstone(&self) -> ::core::option::Option<$crate::clock::Timestamp> {
                        ::core::option::Option::None
                    }

                    fn validate(&self) -> ::core::result::Result<(), $crate::encoding::InvalidBytes> {
                        __store::validate(self)
                    }
                }

                impl __causal::Clear {}

                impl __causal::Crdt {
                    fn locate(
                        &self,
                        dots: &__causal::CausalContext,
                        paths: &mut $crate::document::Paths,
                    ) {
                        __store::locate(self, dots, paths);
                    }
                }
            }
        };
    };
}

/// Implements `Generate`, which changes one field.
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_generate {
    (
        [$($generics:tt)*] $Self:ty, [$($bounds:tt)*] [$($store:ty,)*] [$($key:ty,)*]
        [$($index:literal $stored:literal $field:expr => $Field:ty,)*]
    ) => {
        #[automatically_derived]
        impl<$($generics)*> $crate::laws::Generate for $Self
        where
            $($bounds)*
            $(for<'__a> $store: $crate::laws::Generate,)*
            $(for<'__a> $key: $crate::laws::Sample,)*
        {
            fn generate(
                _edit: &mut $crate::causal::Edit<'_, Self>,
                choices: &mut $crate::laws::Choices,
            ) {
                match choices.pick(<[usize]>::len(&[$($index),*])) {
                    $($index => {
                        let mut field = $crate::derived::project(_edit, $field.get_mut);
                        <$Field as $crate::laws::Generate>::generate(&mut field, choices);
                    })*
                    _ => {}
                }
            }
        }
    };
}

/// Implements `Serialize` and `Deserialize`. `write` and `read` are functions of `wire`, and
/// `Deserialize` is the bound that they need.
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_serde {
    (
        [$($generics:tt)*] $Self:ty, [$($bounds:tt)*] [$($store:ty,)*] [$($key:ty,)*]
        [$($index:literal $stored:literal $field:expr => $Field:ty,)*] $name:literal
        [$($write:ident $read:ident)*] $Deserialize:path
    ) => {
        const _: () = {
            use $crate::derived::wire::{self as __wire, NoShape as _};

            #[automatically_derived]
            impl<$($generics)*> __wire::Schema for $Self where $($bounds)* {
                const NAME: &'static str = $name;
                const FIELDS: &'static [__wire::StoredField] = &[$(
                    __wire::StoredField { name: $stored, shape: <__wire::Probe<$Field>>::SHAPE }
                ),*];
            }

            $crate::derived::impl_each! {
                [$($generics)*] [
                    $Self where $($bounds)*
                    $(for<'__a> $store: __wire::Serialize,)*
                    $(for<'__a> $key: __wire::Serialize,)*
                ]

                impl __wire::WriteFields {
                    fn write_field<__M: __wire::SerializeMap>(
                        &self,
                        index: usize,
                        _map: &mut __M,
                    ) -> ::core::result::Result<(), __M::Error> {
                        match index {
                            $($index => __wire::$write(($field.get)(self), _map),)*
                            _ => ::core::result::Result::Ok(()),
                        }
                    }
                }

                impl __wire::Serialize {
                    fn serialize<__S: __wire::Serializer>(
                        &self,
                        serializer: __S,
                    ) -> ::core::result::Result<__S::Ok, __S::Error> {
                        __wire::serialize(self, serializer)
                    }
                }
            }

            $crate::derived::impl_each! {
                ['__de, $($generics)*] [
                    $Self where $($bounds)*
                    $(for<'__a> $store: $crate::causal::Crdt + $Deserialize,)*
                    $($key: $Deserialize,)*
                ]

                impl __wire::ReadFields<'__de> {
                    fn read_field<__A: __wire::MapAccess<'__de>>(
                        &mut self,
                        index: usize,
                        _map: &mut __A,
                    ) -> ::core::result::Result<(), __A::Error> {
                        match index {
                            $($index => __wire::$read(($field.get_mut)(self), _map),)*
                            _ => ::core::result::Result::Ok(()),
                        }
                    }
                }

                impl __wire::Deserialize<'__de> {
                    fn deserialize<__D: __wire::Deserializer<'__de>>(
                        deserializer: __D,
                    ) -> ::core::result::Result<Self, __D::Error> {
                        __wire::deserialize(deserializer)
                    }
                }
            }
        };
    };
}

/// Implements `Shape` and `Enveloped`.
///
/// The shape covers the stored name and the type parameters. It leaves out the fields, so that
/// fields can be added; each stored field carries its own shape. The types of the fields follow if
/// the struct decodes whenever they do.
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_shape {
    (
        [$($generics:tt)*] $Self:ty, [$($bounds:tt)*] [$($store:ty,)*] [$($key:ty,)*]
        [$($parameter:ident)*] $name:literal $([$($Plain:ty,)*])?
    ) => {
        #[automatically_derived]
        impl<$($generics)*> $crate::encoding::Shape for $Self
        where
            $($bounds)*
            $(for<'__a> $store: $crate::encoding::Shape,)*
            $(for<'__a> $key: $crate::encoding::Shape,)*
            $($parameter: $crate::encoding::Shape,)*
        {
            const SHAPE: u32 = $crate::encoding::shape_of(
                ::core::concat!("struct ", $name),
                &[$(<$parameter as $crate::encoding::Shape>::SHAPE),*],
            );
            $(const ALWAYS_DECODES: bool =
                true $(&& <$Plain as $crate::encoding::Shape>::ALWAYS_DECODES)*;)?
            $(const IS_PLAIN_DATA: bool =
                true $(&& <$Plain as $crate::encoding::Shape>::IS_PLAIN_DATA)*;)?
        }

        #[automatically_derived]
        impl<$($generics)*> $crate::encoding::Enveloped for $Self
        where
            $($bounds)*
            for<'__a> Self: $crate::encoding::Shape,
        {
            const KIND: u16 = $crate::derived::KIND;
        }
    };
}

/// Implements `View` and `Undo`.
#[cfg(feature = "json")]
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_view {
    // One of the methods of `Undo` that combine the inverses of the fields.
    (fn $inverse:ident $($field:expr => $Field:ty,)*) => {
        fn $inverse(
            &self,
            _old: &Self,
            _dots: &$crate::causal::CausalContext,
        ) -> $crate::undo::Inverse<Self> {
            ::core::iter::FromIterator::from_iter([$(
                $crate::derived::undo::inverse::<Self, $Field>(
                    &$field, [_old, self], _dots, $crate::undo::Undo::$inverse,
                )
            ),*])
        }
    };
    (
        [$($generics:tt)*] $Self:ty, [$($bounds:tt)*] [$($store:ty,)*] [$($key:ty,)*]
        [$($index:literal $stored:literal $field:expr => $Field:ty,)*]
    ) => {
        const _: () = {
            use $crate::derived::view as __view;

            $crate::derived::impl_each! {
                [$($generics)*] [
                    $Self where $($bounds)*
                    $(for<'__a> $store: $crate::view::View,)*
                    $(for<'__a> $key: __view::Key,)*
                ]

                impl __view::ViewFields {
                    fn fields(_visitor: &mut impl __view::ViewVisitor<Self>) {
                        $(_visitor.visit::<$Field>($field);)*
                    }
                }

                impl $crate::view::View {
                    fn to_json(&self) -> __view::Viewed<__view::Value> {
                        __view::to_json(self, "")
                    }

                    fn write_json(
                        edit: &mut $crate::causal::Edit<'_, Self>,
                        json: &__view::Value,
                    ) -> __view::Viewed {
                        __view::write_json(edit, "", json)
                    }

                    fn write_changes(
                        edit: &mut $crate::causal::Edit<'_, Self>,
                        old: &__view::Value,
                        new: &__view::Value,
                    ) -> __view::Viewed {
                        __view::write_changes(edit, "", old, new)
                    }

                    fn copy_contents(
                        &self,
                        edit: &mut $crate::causal::Edit<'_, Self>,
                    ) -> __view::Viewed {
                        __view::copy(self, "", edit)
                    }

                    fn outranked_by(
                        &self,
                        document: &Self,
                        earlier: &Self,
                    ) -> $crate::causal::CausalContext {
                        __view::outranked_by([self, document, earlier])
                    }

                    fn diff(
                        &self,
                        old: &Self,
                        dots: &$crate::causal::CausalContext,
                        patches: &mut $crate::view::Patches,
                    ) -> __view::Viewed {
                        __view::diff([old, self], "", dots, patches)
                    }
                }
            }

            #[automatically_derived]
            impl<$($generics)*> $crate::undo::Undo for $Self
            where
                $($bounds)*
                Self: 'static,
                $(for<'__a> $store: $crate::undo::Undo,)*
                $(for<'__a> $key: ::core::marker::Send + ::core::marker::Sync,)*
            {
                $crate::derived::impl_view!(fn inverse $($field => $Field,)*);
                $crate::derived::impl_view!(fn inverse_of_creation $($field => $Field,)*);
                $crate::derived::impl_view!(fn inverse_of_removal $($field => $Field,)*);

                fn restore_into(&self, _edit: &mut $crate::causal::Edit<'_, Self>) {
                    $(<$Field as $crate::undo::Undo>::restore_into(
                        ($field.get)(self),
                        &mut $crate::derived::project(_edit, $field.get_mut),
                    );)*
                }
            }
        };
    };
}

/// Implements nothing without the `json` feature.
#[cfg(not(feature = "json"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_view {
    ($($ignored:tt)*) => {};
}

pub use __impl_view as impl_view;
