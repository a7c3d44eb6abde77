//! Tests of the types for application state, and of the handle that syncs them.

mod compact;
mod common_types;
mod counter;
mod derive;
mod document;
mod json;
mod list;
mod persistent;
mod register;
mod text;
mod value;
