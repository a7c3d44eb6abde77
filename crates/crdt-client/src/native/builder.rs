//! The settings of a client, and its start.

use crdt::document::DocumentError;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::directory::{Directory, blocking};
use super::shared::Shared;
use super::socket::{Nodes, parse_urls};
use super::task::Task;
use super::{Client, Error, Token, lock};

/// The longest wait for a stopping client, whose runtime may no longer run.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The clients of this process that have a directory, with its canonical path.
static CLIENTS: Mutex<Vec<(PathBuf, Weak<Shared>)>> = Mutex::new(Vec::new());

/// The settings of a [`Client`]. See [`Client::builder`].
#[must_use = "call `open`"]
pub struct ClientBuilder {
    urls: Vec<String>,
    token: Token,
    directory: Option<PathBuf>,
    #[cfg(feature = "tls")]
    tls: Option<Arc<tokio_rustls::rustls::ClientConfig>>,
}

impl Client {
    /// Starts to configure a client, for settings that [`open`](Self::open) lacks.
    pub fn builder(
        urls: impl IntoIterator<Item = impl AsRef<str>>,
        token: impl Into<Token>,
    ) -> ClientBuilder {
        ClientBuilder {
            urls: urls.into_iter().map(|url| url.as_ref().into()).collect(),
            token: token.into(),
            directory: None,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }
}

impl ClientBuilder {
    /// Sets the directory for the local copies. Without one, the client keeps them only in memory.
    pub fn directory(mut self, path: impl Into<PathBuf>) -> Self {
        self.directory = Some(path.into());
        self
    }

    /// Sets the TLS settings for `wss://` URLs.
    ///
    /// By default the client trusts the certificate authorities that it finds in the operating
    /// system. It finds none on Android and iOS, so pass settings with your roots or with a
    /// platform verifier there.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, config: impl Into<Arc<tokio_rustls::rustls::ClientConfig>>) -> Self {
        self.tls = Some(config.into());
        self
    }

    /// Starts the client. It does not wait for a connection.
    ///
    /// # Errors
    /// Fails if a URL is invalid, or if the directory cannot be used or is in use.
    pub async fn open(self) -> Result<Client, Error> {
        let nodes = Nodes {
            urls: parse_urls(&self.urls)?,
            #[cfg(feature = "tls")]
            tls: self.tls,
        };
        let random = getrandom::u64().map_err(|error| DocumentError::NoRandomness {
            reason: error.to_string(),
        })?;
        let shared = match self.directory {
            Some(path) => with_directory(path, random).await?,
            None => Arc::new(Shared::new(None, random)),
        };
        let task = Task {
            shared: Arc::clone(&shared),
            nodes,
            token: self.token,
        };
        tokio::spawn(task.run());
        Ok(Client::new(shared))
    }
}

async fn with_directory(path: PathBuf, random: u64) -> Result<Arc<Shared>, Error> {
    let given = path.clone();
    if let Some(earlier) = blocking(move || Ok(stopping_client(&given))).await? {
        let _still_locked = tokio::time::timeout(STOP_TIMEOUT, earlier.stopped.cancelled()).await;
    }
    blocking(move || {
        let shared = Arc::new(Shared::new(Some(Directory::open(path.clone())?), random));
        let canonical = path.canonicalize().unwrap_or(path);
        let mut clients = lock(&CLIENTS);
        clients.retain(|(path, client)| *path != canonical && client.strong_count() > 0);
        clients.push((canonical, Arc::downgrade(&shared)));
        Ok(shared)
    })
    .await
}

fn stopping_client(path: &Path) -> Option<Arc<Shared>> {
    let canonical = path.canonicalize().ok()?;
    let clients = lock(&CLIENTS);
    let (_, client) = clients.iter().find(|(path, _)| *path == canonical)?;
    client.upgrade().filter(|it| it.closing.is_cancelled())
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}
