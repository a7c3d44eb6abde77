//! The settings of a node: `node.toml`, the environment, and flags.
//!
//! Every setting has a key, such as `limits.max_key_bytes`. The file overrides the default, the
//! environment variable `REPLICAD_LIMITS__MAX_KEY_BYTES` overrides the file, and the flag `--set
//! limits.max_key_bytes=1000` overrides both. [`default_file`] lists all settings with their
//! defaults and ranges.
//!
//! An unknown key or an invalid value is an error in every source. All errors are reported
//! together, each with its source, key and value, and with the allowed values.

pub(crate) mod address;
mod args;
mod check;
mod convert;
mod error;
mod read;
mod render;
mod settings;
mod table;

#[cfg(test)]
mod tests;

pub use args::ConfigArgs;
pub(crate) use args::{decode_text, read_password, read_text};
pub use error::{SettingsError, SettingsErrors, Source};
pub use render::default_file;
pub use settings::{
    Auth, ClientTlsFiles, Cluster, Conflict, Listen, Log, LogFormat, LogLevel, Metrics, Node,
    NodeEntry, PathBase, PeerTlsFiles, Settings, SizeLimits, Storage, Store, SyncMode, Timeouts,
    Tls,
};
pub(crate) use table::{is_address, is_label};
