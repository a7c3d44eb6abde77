//! Tests of the types for application state, and of the handle that syncs them.

mod ageing;
mod common_types;
mod compact;
mod counter;
mod derive;
mod doc;
mod document;
mod editor;
mod json;
mod json_identity;
mod json_search;
mod list;
mod merged;
mod model;
mod persistent;
mod record_json;
mod register;
mod rich_text;
mod text;
mod text_set;
mod tree;
mod turns;
mod unread_deltas;
mod value;
mod versions;
