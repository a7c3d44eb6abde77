//! What can be wrong with settings.

use replica::ConfigError;
use std::fmt;
use std::path::PathBuf;

/// The origin of a setting's value, for error messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The configuration file at this path.
    File(PathBuf),
    /// The environment variable of this name.
    Environment(String),
    /// A flag of the command line.
    Flag(String),
}

/// One problem in a node's settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The file cannot be read.
    #[error("cannot read {path}: {cause}", path = path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The reason why the file cannot be read.
        cause: String,
    },
    /// The file is not TOML. The offending line is not shown: it may hold a secret.
    #[error("{source_}: line {line}: {cause}")]
    Syntax {
        /// The file.
        source_: Source,
        /// The line, from 1.
        line: usize,
        /// The message of the TOML parser.
        cause: String,
    },
    /// No setting has this key.
    #[error("{source_}: there is no setting {key}{}", did_you_mean(nearest.as_ref()))]
    UnknownKey {
        /// The file, variable or flag that contains the key.
        source_: Source,
        /// The key.
        key: String,
        /// The most similar valid key, if there is one.
        nearest: Option<String>,
    },
    /// An environment variable names a setting with single underscores, where it needs double ones.
    #[error("environment variable {name}: did you mean {meant}? Use two underscores for each dot")]
    Variable {
        /// The name of the variable.
        name: String,
        /// The name that it should have.
        meant: String,
    },
    /// A value has the wrong type or is out of range.
    #[error("{source_}: {key} is {value}: it must be {allowed}")]
    Value {
        /// The file, variable or flag that contains the value.
        source_: Source,
        /// The key.
        key: String,
        /// The value, shortened; never that of a secret.
        value: String,
        /// A description of the allowed values.
        allowed: String,
    },
    /// A flag `--set` without an equals sign.
    #[error("--set {0}: expected the form --set section.key=value")]
    Set(String),
    /// A required setting is missing.
    #[error("{key} is not set: it must be {allowed}")]
    Missing {
        /// The key.
        key: &'static str,
        /// A description of the allowed values.
        allowed: String,
    },
    /// The IDs in `cluster.nodes` are not exactly 1 to the number of nodes.
    #[error(
        "cluster.nodes: the ids are {ids:?}: with {count} nodes they must be 1 to {count}, each once"
    )]
    NodeIds {
        /// The ids, sorted.
        ids: Vec<u32>,
        /// How many nodes there are.
        count: usize,
    },
    /// Two nodes have the same address, or two listeners have the same port.
    #[error("{first} and {second} cannot both use {what}")]
    Same {
        /// The first node or listener.
        first: String,
        /// The second node or listener.
        second: String,
        /// The address or port that both use.
        what: String,
    },
    /// Two settings that exclude each other.
    #[error("{first} and {second} cannot both be set: {first} determines both quorums")]
    Both {
        /// The key of the first setting.
        first: &'static str,
        /// The key of the second setting.
        second: &'static str,
    },
    /// A setting requires another setting, which is missing.
    #[error("{key} requires {needs}, which is not set")]
    Half {
        /// The key of the setting that is present.
        key: &'static str,
        /// The key of the missing setting.
        needs: &'static str,
    },
    /// Clients on other machines need no password or certificate, and `listen.insecure` is off.
    #[error(
        "listen.clients is {address}, where anyone could read and delete all data: set \
         auth.password_hash or tls.clients.ca, or set listen.insecure = true if you trust the \
         network"
    )]
    NoAuthentication {
        /// The address to listen on.
        address: String,
    },
    /// A non-loopback address has no TLS, and `listen.insecure` is off.
    #[error(
        "{key} is {address}, a non-loopback address without TLS: set {certificates}, or set \
         listen.insecure = true if you trust the network"
    )]
    Insecure {
        /// The setting.
        key: &'static str,
        /// The address to listen on.
        address: String,
        /// The settings that enable TLS on this address.
        certificates: &'static str,
    },
    /// A value is below the minimum that other settings imply.
    #[error("{key} is {value}: it must be at least {least}, {because}")]
    TooSmall {
        /// The setting.
        key: &'static str,
        /// The configured value.
        value: u64,
        /// The smallest allowed value.
        least: u64,
        /// An explanation of the minimum.
        because: &'static str,
    },
    /// The replication protocol rejects the configuration, for example because of its quorums.
    #[error("store: {0}")]
    Store(#[from] ConfigError),
    /// A validated value does not fit its field. This is a bug in `replicad`.
    #[error("internal error while reading the settings (a bug in replicad): {0}")]
    Internal(String),
}

/// All problems that were found in a node's settings. `Display` prints one per line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct SettingsErrors(pub Vec<SettingsError>);

impl fmt::Display for SettingsErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, error) in self.0.iter().enumerate() {
            write!(f, "{}{error}", if number == 0 { "" } else { "\n" })?;
        }
        Ok(())
    }
}

impl From<SettingsError> for SettingsErrors {
    fn from(error: SettingsError) -> Self {
        Self(vec![error])
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Environment(name) => write!(f, "environment variable {name}"),
            Self::Flag(flag) => write!(f, "{flag}"),
        }
    }
}

fn did_you_mean(nearest: Option<&String>) -> String {
    nearest.map_or_else(String::new, |key| format!("; did you mean {key}?"))
}
