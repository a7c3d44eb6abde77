//! The flags that choose and change settings, for every subcommand that needs them.

use clap::Args;
use encoding_rs::{Encoding, UTF_8};
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::error::{SettingsError, SettingsErrors, Source};
use super::read::Reader;
use super::settings::Settings;

/// Which settings a node is started with.
#[derive(Debug, Clone, Default, Args)]
pub struct ConfigArgs {
    /// Configuration file (TOML), in UTF-8 or in UTF-16 with a byte order mark. `replicad config`
    /// prints a template.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override one setting. Takes precedence over the file and the environment. May be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE")]
    pub set: Vec<String>,
    /// ID of this node. Overrides node.id.
    #[arg(long, value_name = "ID")]
    pub node_id: Option<String>,
    /// Data directory of this node. Overrides node.data_dir.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Address to listen on for clients. Overrides listen.clients.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen_clients: Option<String>,
    /// Address to listen on for other nodes. Overrides listen.peers.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen_peers: Option<String>,
}

impl ConfigArgs {
    /// Reads the settings from the file, the environment of this process and the flags.
    ///
    /// Each value is validated on its own. Call [`Settings::check`] to validate their combination.
    ///
    /// # Errors
    /// Fails if a file cannot be read. Otherwise, lists every unknown key and invalid value.
    pub fn load(&self) -> Result<Settings, SettingsErrors> {
        self.load_with(environment())
    }

    /// Reads the settings for a subcommand that connects to the node. It does not read
    /// `auth.password_file`.
    pub(crate) fn load_as_client(&self) -> Result<Settings, SettingsErrors> {
        self.reader(environment())?.finish()
    }

    /// Reads the settings like [`load`](Self::load), with the given environment variables.
    ///
    /// # Errors
    /// Fails if a file cannot be read. Otherwise, lists every unknown key and invalid value.
    pub fn load_with(
        &self,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Settings, SettingsErrors> {
        let mut reader = self.reader(environment)?;
        reader.hash_password_file();
        reader.finish()
    }

    /// Reads the file, then the environment, then the flags.
    fn reader(
        &self,
        environment: impl Iterator<Item = (String, String)>,
    ) -> Result<Reader, SettingsErrors> {
        let mut reader = Reader::default();
        if let Some(path) = &self.config {
            let text = read_text(path).map_err(|cause| SettingsError::File {
                path: path.clone(),
                cause: cause.to_string(),
            })?;
            reader.file(path, &text);
        }
        reader.environment(environment);
        let named = [
            ("--node-id", "node.id", &self.node_id),
            ("--data-dir", "node.data_dir", &self.data_dir),
            ("--listen-clients", "listen.clients", &self.listen_clients),
            ("--listen-peers", "listen.peers", &self.listen_peers),
        ];
        for (flag, key, text) in named {
            if let Some(text) = text {
                reader.text(Source::Flag(flag.into()), key, text);
            }
        }
        for flag in &self.set {
            reader.set(flag);
        }
        Ok(reader)
    }
}

/// Iterates over the environment variables of this process.
fn environment() -> impl Iterator<Item = (String, String)> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(move |(name, value)| (text(name), text(value)))
}

/// Returns the first line of a file, which must not be empty.
pub(crate) fn read_password(path: &Path) -> io::Result<String> {
    match read_text(path)?.lines().next() {
        Some(line) if !line.is_empty() => Ok(line.to_owned()),
        _ => Err(io::Error::other(
            "the first line of the password file is empty",
        )),
    }
}

/// Reads a text file with [`decode_text`].
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    decode_text(&fs::read(path)?)
}

/// Decodes a file in the encoding that its byte order mark names, or in UTF-8 if it has none.
pub(crate) fn decode_text(bytes: &[u8]) -> io::Result<String> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    match encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]) {
        // UTF-16 without a byte order mark is often valid UTF-8, with a NUL in every character.
        Some(text) if !text.contains('\0') => Ok(text.into_owned()),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the file is not {} text; save it as UTF-8", encoding.name()),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "[node]\r\ndata_dir = \"caf\u{e9}\"\r\n";

    fn load(bytes: &[u8]) -> Result<Settings, SettingsErrors> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("node.toml");
        fs::write(&path, bytes).expect("written");
        let arguments = ConfigArgs {
            config: Some(path),
            ..ConfigArgs::default()
        };
        arguments.load_with(std::iter::empty())
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn configuration_file_is_decoded_by_its_byte_order_mark() {
        let expected = load(TEXT.as_bytes()).expect("valid");
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            marked.into_bytes(),
        ] {
            assert_eq!(load(&bytes).expect("valid"), expected);
        }
    }

    #[test]
    fn only_relative_paths_of_the_file_follow_it_and_only_on_request() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("node.toml");
        let arguments = ConfigArgs {
            config: Some(path.clone()),
            set: vec!["tls.peers.key=flag".into()],
            ..ConfigArgs::default()
        };
        let paths = "node.data_dir = 'data'\ntls.peers.ca = '/ca'\n";
        let follow = "node.paths_relative_to = 'file'";
        for (choice, base) in [("", Path::new("")), (follow, directory.path())] {
            fs::write(&path, format!("{paths}{choice}")).expect("written");
            let settings = arguments.load_with(std::iter::empty()).expect("valid");
            assert_eq!(settings.node.data_dir, base.join("data"));
            assert_eq!(settings.tls.peers.ca, Some("/ca".into()));
            assert_eq!(settings.tls.peers.key, Some("flag".into()));
        }
    }

    #[test]
    fn password_is_the_first_line_of_its_file_and_a_missing_one_is_an_error() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("password");
        let load = || load(format!("auth.password_file = {path:?}").as_bytes());
        assert!(load().is_err());
        fs::write(&path, "\n").expect("written");
        assert!(load().is_err());
        fs::write(&path, "\u{feff}se cret\r\nmore\n").expect("written");
        assert_eq!(read_password(&path).expect("a line"), "se cret");
        assert!(load().expect("valid").auth.password_hash.is_some());
    }

    #[test]
    fn configuration_file_in_an_unknown_encoding_is_refused_with_advice() {
        for bytes in [b"# caf\xe9\n".to_vec(), utf16("[node]", u16::to_le_bytes)] {
            let error = load(&bytes).expect_err("not UTF-8").to_string();
            assert!(error.contains("save it as UTF-8"), "{error}");
        }
    }
}
