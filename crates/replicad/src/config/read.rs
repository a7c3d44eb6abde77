//! Reads the settings from the defaults, the file, the environment and the flags.

use serde::Deserialize as _;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

use super::args::read_password;
use super::error::{SettingsError, SettingsErrors, Source};
use super::settings::{SETTINGS, Settings, find};
use super::table::{self, Initial, Kind, NODE_KEYS, Setting};
use crate::model::password;

/// Beginning of the names of environment variables.
const PREFIX: &str = "REPLICAD_";
/// Longest value in an error.
const SHOWN_CHARS: usize = 100;

/// The settings that change how other settings are read.
const PATHS_RELATIVE_TO: &str = "node.paths_relative_to";
const PASSWORD_FILE: &str = "auth.password_file";

/// Collects values and errors. A later value overrides an earlier one.
#[derive(Default)]
pub(super) struct Reader {
    values: BTreeMap<&'static str, Value>,
    errors: Vec<SettingsError>,
}

impl Reader {
    /// Takes the settings of a file. Call this before the other sources.
    pub(super) fn file(&mut self, path: &Path, text: &str) {
        let source = Source::File(path.to_owned());
        match text.parse::<Table>() {
            Ok(table) => {
                self.table(&source, "", table);
                self.resolve_paths(path);
            }
            Err(error) => {
                let before = error.span().map_or(0, |span| span.start).min(text.len());
                let line = 1 + text.as_bytes()[..before]
                    .iter()
                    .filter(|c| **c == b'\n')
                    .count();
                self.errors.push(SettingsError::Syntax {
                    source_: source,
                    line,
                    cause: error.message().to_owned(),
                });
            }
        }
    }

    /// Reads the environment variables that start with `REPLICAD_` and contain a double underscore.
    /// Other variables are ignored, unless they spell a setting with single underscores.
    pub(super) fn environment(&mut self, variables: impl Iterator<Item = (String, String)>) {
        for (name, text) in variables {
            let Some(rest) = name.strip_prefix(PREFIX) else {
                continue;
            };
            let key = rest.to_ascii_lowercase().replace("__", ".");
            if rest.contains("__") {
                self.text(Source::Environment(name), &key, &text);
                continue;
            }
            let mut settings = SETTINGS.iter().map(|setting| setting.key);
            if let Some(meant) = settings.find(|setting| setting.replace('.', "_") == key) {
                let meant = PREFIX.to_owned() + &meant.to_ascii_uppercase().replace('.', "__");
                self.errors.push(SettingsError::Variable { name, meant });
            }
        }
    }

    /// Takes the value of a flag `--set`.
    pub(super) fn set(&mut self, flag: &str) {
        match flag.split_once('=') {
            Some((key, text)) => {
                let source = Source::Flag(format!("--set {}", key.trim()));
                self.text(source, key.trim(), text.trim());
            }
            // Not shown: it may be a secret whose key was forgotten.
            None => self.errors.push(SettingsError::Set("...".into())),
        }
    }

    /// Parses `text` as the value of `key`.
    pub(super) fn text(&mut self, source: Source, key: &str, text: &str) {
        match find(key) {
            Some(setting) => self.value(&source, setting, setting.kind.parse(text)),
            None => self.unknown(source, key),
        }
    }

    /// Returns the settings, or every error that was found.
    pub(super) fn finish(mut self) -> Result<Settings, SettingsErrors> {
        if !self.errors.is_empty() {
            return Err(SettingsErrors(self.errors));
        }
        let mut root = Table::new();
        for (section, _) in table::SECTIONS {
            root.insert(section.into(), Value::Table(Table::new()));
        }
        for setting in SETTINGS.as_slice() {
            if let Initial::Preset(text) = setting.initial
                && let Ok(value) = text.parse()
            {
                self.values.entry(setting.key).or_insert(value);
            }
        }
        for (key, value) in self.values {
            insert(&mut root, key, value);
        }
        let internal = |error: toml::de::Error| SettingsError::Internal(error.message().to_owned());
        Ok(Settings::deserialize(root).map_err(internal)?)
    }

    /// Resolves the paths that were read from `file` against its directory, if the file asks for that.
    fn resolve_paths(&mut self, file: &Path) {
        let choice = self.values.get(PATHS_RELATIVE_TO).and_then(Value::as_str);
        let Some(directory) = file.parent().filter(|_| choice == Some("file")) else {
            return;
        };
        for setting in SETTINGS.iter().filter(|it| matches!(it.kind, Kind::Path)) {
            if let Some(Value::String(text)) = self.values.get_mut(setting.key) {
                match directory.join(&text).into_os_string().into_string() {
                    Ok(resolved) => *text = resolved,
                    Err(_) => self.errors.push(SettingsError::File {
                        path: file.to_owned(),
                        cause: format!(
                            "its path is not UTF-8, so {} cannot follow it",
                            setting.key
                        ),
                    }),
                }
            }
        }
    }

    /// Derives `auth.password_hash` from `auth.password_file`, unless the hash is set.
    pub(super) fn hash_password_file(&mut self) {
        let key = "auth.password_hash";
        let file = self.values.get(PASSWORD_FILE).and_then(Value::as_str);
        let file = file.map(PathBuf::from);
        let Some(path) = file.filter(|_| !self.values.contains_key(key)) else {
            return;
        };
        let password = read_password(&path).map_err(|error| error.to_string());
        match password.and_then(|it| password::hash(it.as_bytes()).map_err(|e| e.to_string())) {
            Ok(hash) => {
                self.values.insert(key, Value::String(hash));
            }
            Err(cause) => self.errors.push(SettingsError::File { path, cause }),
        }
    }

    /// Goes through a table whose keys begin with `prefix`.
    fn table(&mut self, source: &Source, prefix: &str, table: Table) {
        for (name, value) in table {
            let key = match prefix {
                "" => name,
                _ => format!("{prefix}.{name}"),
            };
            match (find(&key), value) {
                (Some(setting), value) => self.value(source, setting, value),
                (None, Value::Table(table)) if !table.is_empty() => self.table(source, &key, table),
                (None, Value::Table(_)) if is_section(&key) => {}
                (None, _) => self.unknown(source.clone(), &key),
            }
        }
    }

    fn value(&mut self, source: &Source, setting: &Setting, mut value: Value) {
        let key = setting.key;
        if let (Kind::Choice(words), Value::String(text)) = (&setting.kind, &mut value)
            && words.iter().any(|word| word.eq_ignore_ascii_case(text))
        {
            text.make_ascii_lowercase();
        }
        if !setting.kind.accepts(&value) {
            let shown = match setting.kind {
                Kind::Hash => "invalid (value not shown)".into(),
                _ => shown(&value),
            };
            self.wrong(source, key.into(), shown, setting.kind.allowed());
            return;
        }
        if let (Kind::Nodes, Value::Array(entries)) = (&setting.kind, &value) {
            let errors = self.errors.len();
            for (number, entry) in entries.iter().enumerate() {
                self.node(source, number, entry);
            }
            if self.errors.len() > errors {
                return;
            }
        }
        self.values.insert(key, value);
    }

    /// Checks an entry of the list of nodes.
    fn node(&mut self, source: &Source, number: usize, entry: &Value) {
        let at = format!("cluster.nodes[{number}]");
        let Value::Table(fields) = entry else {
            self.wrong(source, at, shown(entry), Kind::Nodes.allowed());
            return;
        };
        for (name, value) in fields {
            let key = format!("{at}.{name}");
            let kind = match name.as_str() {
                "id" => Kind::Integer(1, table::MAX_NODES, ""),
                "address" | "client" => Kind::Address,
                _ => {
                    let nearest = table::nearest(name, NODE_KEYS.into_iter());
                    self.errors.push(SettingsError::UnknownKey {
                        source_: source.clone(),
                        key,
                        nearest: nearest.map(|name| format!("{at}.{name}")),
                    });
                    continue;
                }
            };
            if !kind.accepts(value) {
                self.wrong(source, key, shown(value), kind.allowed());
            }
        }
        for needed in ["id", "address"] {
            if !fields.contains_key(needed) {
                let allowed = format!("{{ id = .., address = .. }}, but {needed} is missing");
                self.wrong(source, at.clone(), shown(entry), allowed);
            }
        }
    }

    fn wrong(&mut self, source: &Source, key: String, value: String, allowed: String) {
        self.errors.push(SettingsError::Value {
            source_: source.clone(),
            key,
            value,
            allowed,
        });
    }

    fn unknown(&mut self, source_: Source, key: &str) {
        self.errors.push(SettingsError::UnknownKey {
            source_,
            key: shortened(&key.escape_debug().to_string()),
            nearest: table::nearest(key, SETTINGS.iter().map(|setting| setting.key)),
        });
    }
}

/// Puts a value at a key with dots.
fn insert(root: &mut Table, key: &str, value: Value) {
    match key.split_once('.') {
        None => {
            root.insert(key.to_owned(), value);
        }
        Some((section, rest)) => {
            let inner = root
                .entry(section)
                .or_insert_with(|| Value::Table(Table::new()));
            if let Value::Table(inner) = inner {
                insert(inner, rest, value);
            }
        }
    }
}

fn is_section(key: &str) -> bool {
    SETTINGS.iter().any(|it| it.name_in(key).is_some())
}

/// A value as it looks in the file, shortened.
fn shown(value: &Value) -> String {
    shortened(&value.to_string().replace('\n', " "))
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
