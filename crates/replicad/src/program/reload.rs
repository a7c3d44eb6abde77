//! Reloads a node's certificates and revocation lists on SIGHUP.

use replica_runtime::net::tls::{PeerTls, TlsError, Trust, Verifier};
use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

use crate::config::{ConfigArgs, Settings};
use crate::model::lock;
use crate::node::ProcessNode;
use crate::server::ClientTls;

/// The settings of a running node, and where they came from.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) arguments: ConfigArgs,
    pub(crate) settings: Settings,
}

/// Replaces the certificates that a node's ports use.
pub(super) struct Reloader {
    pub(super) origin: Origin,
    pub(super) node: ProcessNode,
    pub(super) peers: Option<PeerTls>,
    pub(super) clients: Option<watch::Sender<ClientTls>>,
    pub(super) trusted: Mutex<Trusted>,
}

/// The authorities and revocation lists that the two ports use.
pub(super) struct Trusted {
    peers: Option<Verifier>,
    clients: Option<Verifier>,
}

impl Trusted {
    pub(super) fn load(settings: &Settings) -> Result<Self, TlsError> {
        let load = |authority: &Option<PathBuf>, revoked: &Option<PathBuf>| {
            let revoked = revoked.as_deref();
            let trust = authority
                .as_ref()
                .map(|authority| Trust { authority, revoked });
            trust.map(Verifier::load).transpose()
        };
        let tls = &settings.tls;
        Ok(Self {
            peers: load(&tls.peers.ca, &tls.peers.revoked)?,
            clients: load(&tls.clients.ca, &tls.clients.revoked)?,
        })
    }

    /// Takes over `new`, unless one of its revocation lists is outdated.
    fn replace(&mut self, new: Self) -> Result<(), TlsError> {
        for pair in [(&new.peers, &self.peers), (&new.clients, &self.clients)] {
            if let (Some(new), Some(current)) = pair {
                new.check_replaces(current)?;
            }
        }
        *self = new;
        Ok(())
    }
}

impl Reloader {
    /// Reloads once for each signal.
    pub(super) async fn run(self, mut hangups: Hangups) {
        let reloader = Arc::new(self);
        while hangups.next().await {
            let reloader = Arc::clone(&reloader);
            let reloaded = tokio::task::spawn_blocking(move || reloader.reload()).await;
            match reloaded.unwrap_or_else(|panic| Err(panic.into())) {
                Ok(()) => tracing::info!("reloaded the certificates and revocation lists"),
                Err(error) => {
                    tracing::error!(%error, "cannot reload the certificates; keeping the old ones");
                }
            }
        }
    }

    /// Reads the section `tls` again, and the files that it names. Changes nothing unless all of
    /// them are usable.
    fn reload(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        let settings = Settings {
            tls: self.origin.arguments.load_as_client()?.tls,
            ..self.origin.settings.clone()
        };
        settings.check_joining()?;
        let peers = settings.transport()?.tls;
        let clients = settings.client_tls()?;
        if (peers.is_some(), clients.is_some()) != (self.peers.is_some(), self.clients.is_some()) {
            return Err("turning TLS on or off needs a restart".into());
        }
        let mut trusted = lock(&self.trusted);
        trusted.replace(Trusted::load(&settings)?)?;
        let verifier = trusted.clients.clone();
        if let (Some(old), Some(new)) = (&self.peers, peers) {
            old.replace(&new);
        }
        if let (Some(old), Some(new)) = (&self.clients, clients) {
            let acceptor = new.into();
            old.send_replace(ClientTls { acceptor, verifier });
        }
        self.node.set_expiries(settings.certificate_expiries());
        Ok(())
    }
}

/// Keeps SIGHUP from ending a process that has no runtime yet, for example while it joins a cluster.
pub(crate) fn ignore_early_hangups() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let _context = runtime.enter();
    Hangups::new().map(drop)
}

/// The SIGHUP signals of the process. Once this value has existed, the signal no longer ends the
/// process.
pub(super) struct Hangups(#[cfg(unix)] tokio::signal::unix::Signal);

#[cfg(unix)]
impl Hangups {
    pub(super) fn new() -> std::io::Result<Self> {
        tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).map(Self)
    }

    async fn next(&mut self) -> bool {
        self.0.recv().await.is_some()
    }
}

#[cfg(not(unix))]
impl Hangups {
    pub(super) fn new() -> std::io::Result<Self> {
        Ok(Self())
    }

    async fn next(&mut self) -> bool {
        false
    }
}
