//! Documents that work offline, and sync with any node of a `replica-runtime` cluster.
//!
//! | Feature | Provides |
//! |---|---|
//! | `native` (default) | `Client`, which runs on tokio and saves to a directory |
//! | `tls` (default) | `wss://` URLs for `Client` |
//! | `web` | `export_document!`, which gives your type to the npm package |
//!
//! `docs/library/sync.md` in the repository is the guide.

#[cfg(any(feature = "native", feature = "web"))]
mod advice;
#[cfg(test)]
mod layout_tests;
#[cfg(feature = "native")]
mod native;
#[cfg(feature = "web")]
#[doc(hidden)]
pub mod web;

pub use crdt;
pub use crdt::document::cluster::{DocumentType, Status, SyncError};
#[cfg(feature = "native")]
pub use native::{Client, ClientBuilder, Error, SharedDocument, Token};
#[cfg(feature = "tls")]
pub use tokio_rustls::rustls;

/// Exports a document type from a WebAssembly module, for the npm package `crdt-client`.
///
/// ```
/// use crdt::{Crdt, Register, Text, Unknown};
///
/// #[derive(Crdt)]
/// struct Card {
///     body: Text,
///     stars: Register<u8>,
///     rest: Unknown,
/// }
///
/// crdt_client::export_document!(Card {
///     texts: [body],
///     fn rate(card, stars: u8) {
///         if stars > 5 {
///             return Err("a card has at most 5 stars".into());
///         }
///         card.stars().set(stars);
///     }
/// });
/// ```
///
/// JavaScript reads the type's [view](crdt::view), and calls `card.edit.rate(4)`.
///
/// - `texts` is optional. It names the `Text`, `RichText`, `OrJson` and `RecordJson` fields that get
///   `splice`, cursors and editors. Write `header.title` for a field of a nested struct.
/// - An edit gets an [`Edit`](crdt::Edit), and then arguments that implement `Deserialize`. It can
///   use `?` on any error that implements `Display`. An error does not undo the changes that the
///   edit has already made, so validate the arguments before you change anything. An edit must not
///   panic, because that makes the module unusable.
///
/// If the struct is in another module, import its derived trait too, here `CardEdit`.
///
/// Call the macro once for each type. `export_document!(OrJson)` adds one of the package's own
/// types to your module; the others are `RichText`, `RecordJson` and `Tree`. `web/README.md` has
/// the build commands.
#[cfg(feature = "web")]
#[macro_export]
macro_rules! export_document {
    (OrJson) => {
        const _: () = {
            use $crate::{crdt::OrJson, web::serde_json::Value};
            $crate::export_document!(@type OrJson [[]]
                fn set(json, at: String, value: Value) { json.set(&*at, &value)? }
                fn setText(json, at: String, text: String) { json.set_text(&*at, &text)? }
                fn remove(json, at: String) { json.remove(&*at)? }
                fn push(json, at: String, value: Value) { json.push(&*at, &value)? }
                fn insert(json, at: String, index: usize, value: Value) {
                    json.insert(&*at, index, &value)?
                }
                fn move(json, at: String, from: usize, to: usize) {
                    json.move_item(&*at, from, to)?
                }
            );
        };
    };
    (RichText) => {
        const _: () = {
            use $crate::{crdt::RichText, crdt::sequence::Unit, web::serde_json::Value};
            $crate::export_document!(@type RichText [[]]
                fn applyDelta(text, delta: Value) { text.apply_delta(&delta)? }
                fn format(text, from: usize, to: usize, key: String, value: Value) {
                    let [from, to] = [from, to].map(|it| text.convert(it, Unit::Utf16, Unit::Char));
                    text.format(from?..to?, &key, value)?
                }
            );
        };
    };
    (RecordJson) => {
        $crate::export_document!(@open RecordJson $crate::web::RECORD_JSON);
    };
    (Tree) => {
        $crate::export_document!(@open Tree $crate::web::TREE);
    };
    ($type:ident { texts: [$($($field:ident).+),* $(,)?] $(, $($edits:tt)*)? }) => {
        $crate::export_document!(@type $type [$([$($field)+])*] $($($edits)*)?);
    };
    ($type:ident { $($edits:tt)* }) => {
        $crate::export_document!(@type $type [] $($edits)*);
    };
    (@type $type:ident [$([$($field:ident)*])*] $(
        $(#[doc = $doc:literal])*
        fn $edit:ident($target:ident $(, $argument:ident: $kind:ty)* $(,)?) $body:block
    )*) => {
        $crate::export_document!(@open $type $crate::web::Exports::<$type> {
            texts: &[$((
                &[$(stringify!($field)),*],
                |it, pointer| $crate::web::Texts::text_at(&(*it)$(.$field)*, pointer),
                |it, at, range, text| {
                    $crate::web::Texts::splice(&mut (*it)$(.$field())*, at, range, text)
                },
            )),*],
            edits: &[$((stringify!($edit), |$target, arguments| {
                $(let $argument: $kind = arguments.take(stringify!($argument))?;)*
                arguments.finish()?;
                $body;
                Ok(())
            })),*],
        });
    };
    (@open $name:ident $exports:expr) => {
        const _: () = {
            use $crate::web::wasm_bindgen as __bindgen;

            #[__bindgen::prelude::wasm_bindgen(wasm_bindgen = __bindgen, js_name = $name)]
            pub fn __open(
                name: &str,
                random: u64,
                chunks: &[u8],
                marks: u8,
            ) -> ::core::result::Result<$crate::web::Content, $crate::web::Failure> {
                let exports = $exports;
                exports.open(name, random, chunks, marks)
            }
        };
    };
}
