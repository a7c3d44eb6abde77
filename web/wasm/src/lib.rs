//! The WebAssembly modules of the npm package.

#[cfg(feature = "json")]
crdt_client::export_document!(OrJson);
#[cfg(feature = "rich-text")]
crdt_client::export_document!(RichText);
#[cfg(feature = "record-json")]
crdt_client::export_document!(RecordJson);
#[cfg(feature = "tree")]
crdt_client::export_document!(Tree);
