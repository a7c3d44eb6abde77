//! The WebAssembly module of the npm package.

crdt_client::export_document!(Json);
crdt_client::export_document!(RichText);
crdt_client::export_document!(RecordJson);
crdt_client::export_document!(Tree);
