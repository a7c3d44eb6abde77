//! Mutual TLS between the nodes of a cluster.

use replica::NodeId;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, ServerConfig, version};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, rustls, server};

use super::{TlsError, Trust, Trusted, any_node, certificates, inspect, node_name};
use super::{private_key, provider};

/// The configuration for mutual TLS between a node and its peers.
#[derive(Clone)]
pub struct PeerTls {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    of_servers: Arc<WebPkiServerVerifier>,
    own: Identity,
    certificate: PathBuf,
    /// Why a peer with the same trust settings would reject this node's certificate.
    objection: Option<String>,
    is_for_servers: bool,
}

impl PeerTls {
    /// Loads the trust settings and this node's certificate and key from PEM files.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if the key does not belong to the certificate.
    pub fn load(trust: Trust<'_>, certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let chain = certificates(certificate)?;
        let own = Identity(chain[0].clone());
        let trusted = trust.read()?;
        let objection = trusted.objection_to(&chain);
        let is_for_servers = inspect::is_for_servers(&chain);
        let configs = peer_configs(&trusted, chain, private_key(key, certificate)?);
        let (client, server, of_servers) = configs.map_err(|cause| TlsError::Unusable {
            certificate: certificate.to_owned(),
            cause,
        })?;
        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
            of_servers,
            own,
            objection,
            is_for_servers,
            certificate: certificate.to_owned(),
        })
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
        let certificate = self.certificate.clone();
        if !self.own.is(node, cluster_name) {
            let name = node_name(node, cluster_name);
            return Err(TlsError::AnotherNode {
                certificate,
                node,
                name,
            });
        }
        if !self.is_for_servers {
            return Err(TlsError::NotForServers { certificate });
        }
        let objection = self.objection.clone();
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
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let name = ServerName::try_from(node_name(to, cluster_name)).map_err(io::Error::other)?;
        TlsConnector::from(Arc::clone(&self.client))
            .connect(name, tcp)
            .await
    }

    /// Performs the TLS handshake with a node of the cluster, whatever its ID.
    pub(in crate::net) async fn connect_to_any(
        &self,
        tcp: TcpStream,
        cluster_name: &str,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let verifier = any_node::AnyNode {
            verifier: Arc::clone(&self.of_servers),
            cluster_name: cluster_name.to_owned(),
        };
        let mut config = ClientConfig::clone(&self.client);
        config.resumption = rustls::client::Resumption::disabled();
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
        let name = ServerName::from(tcp.peer_addr()?.ip());
        TlsConnector::from(Arc::new(config))
            .connect(name, tcp)
            .await
    }

    /// Performs the TLS handshake with any holder of a certificate from the cluster's CA, and
    /// returns its identity.
    pub(in crate::net) async fn accept(
        &self,
        tcp: TcpStream,
    ) -> io::Result<(server::TlsStream<TcpStream>, Identity)> {
        let stream = TlsAcceptor::from(Arc::clone(&self.server))
            .accept(tcp)
            .await?;
        let presented = stream.get_ref().1.peer_certificates();
        let Some(certificate) = presented.and_then(<[_]>::first) else {
            return Err(io::Error::other("the peer has no certificate"));
        };
        let identity = Identity(certificate.clone().into_owned());
        Ok((stream, identity))
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTls")
            .field("certificate", &self.certificate)
            .finish_non_exhaustive()
    }
}

/// A certificate that was verified against the cluster's CA, or this node's own certificate.
#[derive(Clone)]
pub(in crate::net) struct Identity(CertificateDer<'static>);

impl Identity {
    /// Returns whether the certificate identifies `node`.
    pub(in crate::net) fn is(&self, node: NodeId, cluster_name: &str) -> bool {
        let parsed = ParsedCertificate::try_from(&self.0);
        let name = ServerName::try_from(node_name(node, cluster_name));
        matches!((parsed, name), (Ok(parsed), Ok(name)) if verify_server_name(&parsed, &name).is_ok())
    }
}

fn peer_configs(
    trusted: &Trusted,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<(ClientConfig, ServerConfig, Arc<WebPkiServerVerifier>), String> {
    let (of_clients, of_servers) = (trusted.of_clients()?, trusted.of_servers()?);
    let server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .and_then(|config| {
            let config = config.with_client_cert_verifier(of_clients);
            config.with_single_cert(chain.clone(), key.clone_key())
        })
        .map_err(|error| error.to_string())?;
    let client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&version::TLS13])
        .and_then(|config| {
            let config = config.with_webpki_verifier(Arc::clone(&of_servers));
            config.with_client_auth_cert(chain, key)
        })
        .map_err(|error| error.to_string())?;
    Ok((client, server, of_servers))
}
