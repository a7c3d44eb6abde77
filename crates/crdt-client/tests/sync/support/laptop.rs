//! A device with a directory.

use crdt_client::{Client, Error};
use sha2::{Digest as _, Sha256};
use std::path::PathBuf;
use tempfile::TempDir;

use super::{Bounded as _, Proxy, body, push};

/// A directory, and a network that starts offline.
pub(crate) struct Laptop {
    pub(crate) directory: TempDir,
    pub(crate) network: Proxy,
}

impl Laptop {
    pub(crate) fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            network: Proxy::offline(),
        }
    }

    pub(crate) async fn start(&self) -> Result<Client, Error> {
        Client::open(self.directory.path(), [&self.network.url], "write").await
    }

    /// Runs a client that appends to a note and closes. Returns the body.
    pub(crate) async fn edit(&self, name: &str, text: &str) -> Result<String, Error> {
        let client = self.start().await?;
        let note = client.document(name).await?;
        push(&note, text);
        client.close().bounded().await?;
        Ok(body(&note))
    }

    pub(crate) fn file(&self, name: &str, extension: &str) -> PathBuf {
        let file = format!("{:x}.{extension}", Sha256::digest(name));
        self.directory.path().join(file)
    }
}
