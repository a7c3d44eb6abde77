//! Mutual TLS between the nodes of a cluster.

use replica::NodeId;
use replica::api::MAX_NODES;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, ServerConfig, version};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, rustls, server};

use super::{
    Cause, TlsError, Trust, Trusted, Verifier, any_node, certificates, inspect, node_name,
    private_key, provider, unusable,
};

/// The configuration for mutual TLS between a node and its peers.
///
/// Clones share their certificates. Keep a clone to [replace](Self::replace) the certificates of a
/// running node.
#[derive(Clone)]
pub struct PeerTls(watch::Sender<Arc<Loaded>>);

/// The contents of one set of files.
struct Loaded {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    of_servers: Arc<WebPkiServerVerifier>,
    of_clients: Verifier,
    own: CertificateDer<'static>,
    certificate: PathBuf,
    /// Why a peer with the same trust settings would reject this node's certificate.
    objection: Option<String>,
    is_for_servers: bool,
    /// Whether the certificate was derived from a shared secret.
    is_derived: bool,
}

impl PeerTls {
    /// Loads the trust settings and this node's certificate and key from PEM files.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if the key does not belong to the certificate.
    pub fn load(trust: Trust<'_>, certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let chain = certificates(certificate)?;
        let trusted = trust.read()?;
        let loaded = Loaded::new(
            &trusted,
            &chain,
            private_key(key, certificate)?,
            certificate,
        );
        let loaded = loaded.map_err(unusable(certificate))?;
        Ok(Self(watch::Sender::new(Arc::new(loaded))))
    }

    /// Returns the settings for a certificate that was derived from a shared secret.
    #[cfg(feature = "certificates")]
    pub(super) fn derived(
        trusted: &Trusted,
        own: CertificateDer<'static>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Self, Cause> {
        let mut loaded = Loaded::new(trusted, &[own], key, Path::new("from the secret"))?;
        loaded.is_derived = true;
        Ok(Self(watch::Sender::new(Arc::new(loaded))))
    }

    /// Makes this value and its clones use the certificates of `new`. [Check](Self::check) `new`
    /// first, and [check its revocation list](Verifier::check_replaces).
    ///
    /// New connections use the new certificates. An established connection is closed if the peer's
    /// certificate is no longer trusted, and otherwise stays open.
    pub fn replace(&self, new: &Self) {
        self.0.send_replace(new.loaded());
    }

    /// Checks that the certificate identifies `node` and was trusted when it was loaded.
    ///
    /// This reveals a mistake at start-up, before peers reject the node.
    ///
    /// # Errors
    /// Fails if the certificate:
    ///
    /// - belongs to another node, another cluster or a client;
    /// - has expired or is revoked;
    /// - comes from another CA, or the revocation list does;
    /// - lacks the usage `serverAuth` or `clientAuth`.
    pub fn check(&self, node: NodeId, cluster_name: &str) -> Result<(), TlsError> {
        let loaded = self.loaded();
        let certificate = loaded.certificate.clone();
        if !identifies(&loaded.own, node, cluster_name) {
            if node.0 > MAX_NODES {
                let cluster_name = cluster_name.to_owned();
                return Err(TlsError::NotShared {
                    certificate,
                    cluster_name,
                });
            }
            let name = node_name(node, cluster_name);
            return Err(TlsError::AnotherNode {
                certificate,
                node,
                name,
            });
        }
        if !loaded.is_for_servers {
            return Err(TlsError::NotForServers { certificate });
        }
        let objection = loaded.objection.clone();
        objection.map_or(Ok(()), |cause| {
            Err(TlsError::NotBelieved { certificate, cause })
        })
    }

    /// Performs the TLS handshake with `to`, whose certificate must carry its node name.
    pub(in crate::net) async fn connect(
        &self,
        tcp: TcpStream,
        to: NodeId,
        cluster_name: &str,
    ) -> io::Result<(client::TlsStream<TcpStream>, Identity)> {
        let name = ServerName::try_from(node_name(to, cluster_name)).map_err(io::Error::other)?;
        let later = self.0.subscribe();
        let connector = TlsConnector::from(Arc::clone(&self.loaded().client));
        let stream = connector
            .connect(name, tcp)
            .await
            .map_err(|it| self.explain(it))?;
        let identity = Identity::new(stream.get_ref().1.peer_certificates(), later)?;
        Ok((stream, identity))
    }

    /// Performs the TLS handshake with a node of the cluster, whatever its ID.
    pub(in crate::net) async fn connect_to_any(
        &self,
        tcp: TcpStream,
        cluster_name: &str,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let loaded = self.loaded();
        let verifier = any_node::AnyNode {
            verifier: Arc::clone(&loaded.of_servers),
            cluster_name: cluster_name.to_owned(),
        };
        let mut config = ClientConfig::clone(&loaded.client);
        config.resumption = rustls::client::Resumption::disabled();
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
        let name = ServerName::from(tcp.peer_addr()?.ip());
        TlsConnector::from(Arc::new(config))
            .connect(name, tcp)
            .await
            .map_err(|it| self.explain(it))
    }

    /// Performs the TLS handshake with any holder of a certificate from the cluster's CA, and
    /// returns its identity.
    pub(in crate::net) async fn accept(
        &self,
        tcp: TcpStream,
    ) -> io::Result<(server::TlsStream<TcpStream>, Identity)> {
        let later = self.0.subscribe();
        let acceptor = TlsAcceptor::from(Arc::clone(&self.loaded().server));
        let stream = acceptor.accept(tcp).await.map_err(|it| self.explain(it))?;
        let identity = Identity::new(stream.get_ref().1.peer_certificates(), later)?;
        Ok((stream, identity))
    }

    /// Adds the likely cause to a handshake error, for a user who has configured only a secret.
    fn explain(&self, error: io::Error) -> io::Error {
        if self.loaded().is_derived && error.kind() == io::ErrorKind::InvalidData {
            let advice = "both nodes need the same secret and cluster name";
            io::Error::new(error.kind(), format!("{error}; {advice}"))
        } else {
            error
        }
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.0.borrow())
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTls")
            .field("certificate", &self.loaded().certificate)
            .finish_non_exhaustive()
    }
}

impl Loaded {
    fn new(
        trusted: &Trusted,
        chain: &[CertificateDer<'static>],
        key: PrivateKeyDer<'static>,
        certificate: &Path,
    ) -> Result<Self, Cause> {
        let of_clients = Verifier::new(trusted)?;
        let of_servers = trusted.of_servers()?;
        let server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&version::TLS13])?
            .with_client_cert_verifier(Arc::clone(&of_clients.of_clients))
            .with_single_cert(chain.to_vec(), key.clone_key())?;
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&version::TLS13])?
            .with_webpki_verifier(Arc::clone(&of_servers))
            .with_client_auth_cert(chain.to_vec(), key)?;
        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
            objection: of_clients.objection_to(chain),
            is_for_servers: inspect::is_for_servers(chain),
            is_derived: false,
            own: chain[0].clone(),
            certificate: certificate.to_owned(),
            of_servers,
            of_clients,
        })
    }
}

/// The certificates that a peer has presented in a completed handshake.
pub(in crate::net) struct Identity {
    chain: Vec<CertificateDer<'static>>,
    /// Reports each replacement since before the handshake.
    later: watch::Receiver<Arc<Loaded>>,
}

impl Identity {
    fn new(
        presented: Option<&[CertificateDer<'static>]>,
        later: watch::Receiver<Arc<Loaded>>,
    ) -> io::Result<Self> {
        let chain = presented.unwrap_or_default().to_vec();
        if chain.is_empty() {
            Err(io::Error::other("the peer has no certificate"))
        } else {
            Ok(Self { chain, later })
        }
    }

    /// Returns whether the certificate identifies `node`.
    pub(in crate::net) fn is(&self, node: NodeId, cluster_name: &str) -> bool {
        identifies(&self.chain[0], node, cluster_name)
    }

    /// Completes when a [replacement](PeerTls::replace) rejects the peer's certificate. Never
    /// completes for a connection without TLS.
    pub(in crate::net) async fn rejected(identity: &mut Option<Self>) -> io::Error {
        while let Some(Self { chain, later }) = identity
            && later.changed().await.is_ok()
        {
            if let Some(cause) = later.borrow_and_update().of_clients.objection_to(chain) {
                return io::Error::other(cause);
            }
        }
        std::future::pending().await
    }
}

fn identifies(certificate: &CertificateDer<'_>, node: NodeId, cluster_name: &str) -> bool {
    let parsed = ParsedCertificate::try_from(certificate);
    let name = ServerName::try_from(node_name(node, cluster_name));
    matches!((parsed, name), (Ok(parsed), Ok(name)) if verify_server_name(&parsed, &name).is_ok())
}
