//! How a setting is declared, and which values it accepts.

use toml::Value;

/// One setting.
pub(super) struct Setting {
    /// Section and name, with dots between.
    pub(super) key: &'static str,
    pub(super) kind: Kind,
    pub(super) initial: Initial,
    /// The lines of the setting's doc comment. Each starts with a space.
    pub(super) meaning: &'static [&'static str],
}

/// The value, in TOML, that the printed file shows for a setting.
pub(super) enum Initial {
    /// The default.
    Preset(&'static str),
    /// An example, for a setting that has no default.
    Example(&'static str),
}

impl Setting {
    /// Returns the rest of the key if the setting is in `section`.
    pub(super) fn name_in(&self, section: &str) -> Option<&'static str> {
        self.key.strip_prefix(section)?.strip_prefix('.')
    }
}

/// What values a setting takes.
pub(super) enum Kind {
    /// A whole number of a unit.
    Integer(i64, i64, &'static str),
    Boolean,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A label of a domain name.
    Name,
    /// Host and port.
    Address,
    Path,
    /// A hash of a password, which is never shown.
    Hash,
    /// The list of nodes.
    Nodes,
}

use Kind::{Address, Boolean, Choice, Hash, Integer, Name, Nodes, Path};

/// The keys of an entry of `cluster.nodes`.
pub(super) const NODE_KEYS: [&str; 3] = ["id", "address", "client"];
/// The most nodes that a store can have.
pub(super) const MAX_NODES: i64 = replica::api::MAX_NODES as i64;

/// Declares the struct of each section, and the function `declared`, which lists the settings.
///
/// An entry has the form `name: Type = Kind, Initial;`.
macro_rules! settings {
    ($(
        $(#[$attribute:meta])*
        pub struct $section:ident in $prefix:literal {$(
            $(#[doc = $line:literal])+
            $name:ident: $(#[$serde:meta])? $type:ty = $kind:expr, $initial:expr;
        )+}
    )+) => {
        /// Returns all settings in the order of their declaration.
        fn declared() -> Vec<Setting> {
            vec![$($(Setting {
                key: concat!($prefix, ".", stringify!($name)),
                kind: $kind,
                initial: $initial,
                meaning: &[$($line),+],
            },)+)+]
        }

        $(
            $(#[$attribute])*
            #[derive(Clone, PartialEq, Eq, Deserialize)]
            #[serde(deny_unknown_fields)]
            pub struct $section {
                $($(#[doc = $line])+ $(#[$serde])? pub $name: $type,)+
            }
        )+
    };
}
pub(super) use settings;

/// The name and the heading of each section in the printed file.
pub(super) const SECTIONS: [(&str, &str); 11] = [
    ("node", "Identity and resources of this node."),
    (
        "cluster",
        "The name and the first nodes of the cluster. Use the same values on every node.",
    ),
    (
        "store",
        "Replication and consistency. Use the same values on every node, and choose them before the first start.\n# Afterwards, change the replication factor and the quorums with `replicad layout`, and leave these values as they are.",
    ),
    ("listen", "Addresses that this node listens on."),
    (
        "tls",
        "TLS certificates and private keys, as PEM files. Create them with `replicad cert`. SIGHUP reloads this section.",
    ),
    ("auth", "Client authentication."),
    ("storage", "Durability and disk usage."),
    ("limits", "Limits on sizes, queues and memory."),
    (
        "timeouts",
        "Timeouts and intervals. Use the same heartbeat_ms and dead_ms on every node.",
    ),
    ("log", "Logging to standard error."),
    (
        "metrics",
        "The status page, Prometheus metrics and health checks.",
    ),
];

impl Kind {
    /// Describes the allowed values, as text that follows "it must be".
    pub(super) fn allowed(&self) -> String {
        match self {
            Integer(min, max, "") => format!("a whole number from {min} to {max}"),
            Integer(min, max, unit) => format!("a whole number of {unit} from {min} to {max}"),
            Boolean => "true or false".into(),
            Choice(words) => {
                let quoted: Vec<String> = words.iter().map(|word| format!("\"{word}\"")).collect();
                format!("one of {}", quoted.join(", "))
            }
            Name => "1 to 32 characters from a-z, 0-9 and -, not starting or ending with -".into(),
            Address => "a host and a port, as in \"127.0.0.1:7001\"".into(),
            Path => "the path of a file or directory".into(),
            Hash => "a password hash in PHC format, which starts with $".into(),
            Nodes => format!(
                "a list of 1 to {MAX_NODES} entries {{ id = 1, address = \"host:port\", client = \"host:port\" }}, where client is optional"
            ),
        }
    }

    /// Whether a value is allowed. The entries of a list of nodes are checked one by one elsewhere.
    pub(super) fn accepts(&self, value: &Value) -> bool {
        match (self, value) {
            (Integer(min, max, _), Value::Integer(value)) => (min..=max).contains(&value),
            (Boolean, Value::Boolean(_)) => true,
            (Choice(words), Value::String(text)) => words.contains(&text.as_str()),
            (Name, Value::String(text)) => is_label(text),
            (Address, Value::String(text)) => is_address(text),
            (Path, Value::String(text)) => !text.is_empty(),
            (Hash, Value::String(text)) => {
                text.starts_with('$')
                    && text.len() <= 512
                    && text.bytes().all(|b| b.is_ascii_graphic())
            }
            (Nodes, Value::Array(entries)) => (1..=MAX_NODES as usize).contains(&entries.len()),
            _ => false,
        }
    }

    /// Parses the text of a flag or an environment variable.
    pub(super) fn parse(&self, text: &str) -> Value {
        let string = || Value::String(text.to_owned());
        match self {
            Integer(..) => text.parse().map_or_else(|_| string(), Value::Integer),
            Boolean => text.parse().map_or_else(|_| string(), Value::Boolean),
            Nodes => {
                let table: Option<toml::Table> = format!("nodes = {text}").parse().ok();
                let nodes = table.and_then(|mut table| table.remove("nodes"));
                nodes.unwrap_or_else(string)
            }
            Choice(_) | Name | Address | Path | Hash => string(),
        }
    }
}

/// Returns the entry of `keys` that is most similar to an unknown `key`, if any is similar enough.
pub(super) fn nearest<'a>(key: &str, keys: impl Iterator<Item = &'a str>) -> Option<String> {
    let likeness = |other: &&str| strsim::normalized_damerau_levenshtein(key, other);
    let best = keys.max_by(|a, b| likeness(a).total_cmp(&likeness(b)))?;
    (likeness(&best) > 0.6).then(|| best.to_owned())
}

/// Whether a text is a host and a port.
pub(crate) fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let host = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        !host.is_empty() && !host.contains(char::is_whitespace) && port.parse::<u16>().is_ok()
    })
}

/// Returns whether `text` is valid as one label of a domain name.
pub(crate) fn is_label(text: &str) -> bool {
    let allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    (1..=32).contains(&text.len())
        && text.bytes().all(allowed)
        && !text.starts_with('-')
        && !text.ends_with('-')
}
