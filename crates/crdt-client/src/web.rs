//! The WebAssembly side of the npm package. Only [`export_document!`](crate::export_document) is
//! public API; `web/src/wasm.ts` declares the rest for TypeScript.
//!
//! Values cross the boundary as JSON text. No function calls JavaScript, so none is re-entered.

#![expect(
    missing_debug_implementations,
    reason = "only JavaScript holds these types"
)]

mod content;
mod device;
mod patch;
mod texts;

pub use content::{Arguments, Content, Exports};
pub use texts::Texts;
pub use {serde_json, wasm_bindgen};

/// The version of the interface in `web/src/wasm.ts`. Raise both after an incompatible change.
const INTERFACE: u32 = 1;

/// The message of an error. JavaScript catches it as a string, and adds the code.
#[derive(Debug)]
pub struct Failure(String);

impl<E: std::fmt::Display> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

impl From<Failure> for wasm_bindgen::JsValue {
    fn from(failure: Failure) -> Self {
        failure.0.into()
    }
}

/// Exports a document type from a WebAssembly module, for the npm package `crdt-client`.
///
/// ```
/// use crdt::{Crdt, Register, Text};
///
/// #[derive(Crdt)]
/// struct Card {
///     body: Text,
///     stars: Register<u8>,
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
/// - `texts` is optional. It names the `Text`, `RichText` and `Json` fields that get `splice`,
///   cursors and editors. Write `header.title` for a field of a nested struct.
/// - An edit gets an [`Edit`](crdt::Edit), and then arguments that implement `Deserialize`. It can
///   use `?` on any error that implements `Display`. The changes before an error stay, so check
///   first. An edit must not panic, because that makes the module unusable.
///
/// If the struct is in another module, import its derived trait too, here `CardEdit`.
///
/// Call the macro once for each type. `export_document!(Json)` and `export_document!(RichText)` add
/// the package's own types to your module. `web/README.md` has the build commands.
#[macro_export]
macro_rules! export_document {
    (Json) => {
        const _: () = {
            use $crate::{crdt::Json, web::serde_json::Value};
            $crate::export_document!(@type Json [[]]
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
        const _: () = {
            use $crate::web::wasm_bindgen as __bindgen;

            #[__bindgen::prelude::wasm_bindgen(wasm_bindgen = __bindgen, js_name = $type)]
            pub fn __open(
                name: &str,
                random: u64,
                chunks: &[u8],
                is_stored: bool,
            ) -> ::core::result::Result<$crate::web::Content, $crate::web::Failure> {
                let exports = $crate::web::Exports::<$type> {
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
                };
                exports.open(name, random, chunks, is_stored)
            }
        };
    };
}
