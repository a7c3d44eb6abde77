//! The settings that govern the commands of clients.

use replica::Level;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::args::{ConfigArgs, environment};
use super::error::SettingsErrors;
use super::settings::Settings;
use crate::model::levels::level_named;

/// The keys of the settings that [`ClientOptions`] holds instead of [`Settings`]. The last part of
/// each key is the name of its field.
pub(super) const KEYS: &[&str] = &[
    "limits.allow_flush",
    "limits.allow_multi_key_transactions",
    "limits.max_memory_bytes",
    "listen.default_level",
];

/// The settings that govern the commands of clients. They complement [`Settings`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ClientOptions {
    /// The resident memory of the process above which commands that add data fail with `OOM`. 0
    /// means no limit.
    pub max_memory_bytes: u64,
    /// The consistency level of a new connection.
    #[serde(deserialize_with = "level")]
    pub default_level: Level,
    /// Whether clients may delete all keys with `FLUSHDB` and `FLUSHALL`.
    pub allow_flush: bool,
    /// Whether the commands between `MULTI` and `EXEC` may use more than one key.
    pub allow_multi_key_transactions: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            max_memory_bytes: 0,
            default_level: Level::default(),
            allow_flush: true,
            allow_multi_key_transactions: true,
        }
    }
}

impl ClientOptions {
    /// Returns a note if the options weaken the default guarantees.
    pub(crate) fn gives_up(&self) -> Option<String> {
        (self.default_level == Level::One).then(|| {
            "listen.default_level: unless a client chooses a higher level, reads may be stale and \
             losing one node can lose acknowledged writes"
                .into()
        })
    }
}

fn level<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Level, D::Error> {
    let name = String::deserialize(deserializer)?;
    level_named(name.as_bytes()).ok_or_else(|| D::Error::custom("unknown consistency level"))
}

impl ConfigArgs {
    /// Reads the settings like [`load`](Self::load), and also returns the [`ClientOptions`].
    ///
    /// # Errors
    /// If the file cannot be read, or if any key or value is invalid.
    pub fn load_all(&self) -> Result<(Settings, ClientOptions), SettingsErrors> {
        self.reader(environment())?.finish_all()
    }
}
