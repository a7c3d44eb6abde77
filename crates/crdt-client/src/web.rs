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
mod marks;
mod records;
mod texts;

pub use content::{Arguments, Content, Exports};
pub use records::{RECORD_JSON, TREE};
pub use texts::Texts;
pub use {serde_json, wasm_bindgen};

/// The version of the interface in `web/src/wasm.ts`. Raise both after an incompatible change.
const INTERFACE: u32 = 2;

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
