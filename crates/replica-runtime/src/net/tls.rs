//! TLS: mutual between nodes, and for clients.
//!
//! A node's certificate, signed by the cluster's own authority, carries the name `node-3.demo.replicad` for node 3
//! of the cluster named `demo`. Whoever dials checks it as the name of a server; whoever is dialled checks it against
//! the number in the handshake. So a certificate of node 2 cannot speak as node 3, and a certificate for
//! clients, which has no such name, not as any node. Neither side talks to a certificate that the authority has revoked, where it is
//! given the list of those.

mod inspect;

use replica::NodeId;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::UnixTime;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig, version};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, rustls, server};

/// Why certificates cannot be used. No message holds anything of a key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file is missing or not PEM.
    #[error("cannot read a {what} from {path}: {cause}", path = path.display())]
    File {
        /// What was looked for.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        cause: String,
    },
    /// The file of a private key is missing or not PEM. Its path is not told: it may be the key itself, given by mistake.
    #[error("cannot read a private key for the certificate {certificate} from the configured key \
         file: {cause}", certificate = certificate.display())]
    Key {
        /// The file of the certificate.
        certificate: PathBuf,
        /// What is wrong with that of the key.
        cause: String,
    },
    /// What a file would hold was given in place of its path.
    #[error("a {what} must be given as a file path, not as PEM text")]
    NoPath {
        /// What was looked for.
        what: &'static str,
    },
    /// The files do not fit together.
    #[error("the certificate {certificate} and its key, authority or revocation list cannot be used: {cause}", certificate = certificate.display())]
    Unusable {
        /// The file of the certificate.
        certificate: PathBuf,
        /// What rustls says.
        cause: String,
    },
    /// Other nodes would refuse the certificate.
    #[error("other nodes would reject the certificate {certificate}, given the configured authority \
         and revocation list and the current time: {cause}", certificate = certificate.display())]
    NotBelieved {
        /// The file of the certificate.
        certificate: PathBuf,
        /// What rustls says.
        cause: String,
    },
    /// The certificate is that of another node, or of a client.
    #[error(
        "the certificate {certificate} is not valid for {name}; create one with `replicad cert \
         node --id {id}`",
        certificate = certificate.display(), id = node.0
    )]
    AnotherNode {
        /// The file of the certificate.
        certificate: PathBuf,
        /// The node that it should be for.
        node: NodeId,
        /// The name that it should carry.
        name: String,
    },
    /// The certificate may identify a client but not a server.
    #[error(
        "the certificate {certificate} lacks the extended key usage serverAuth, so peers and \
         clients cannot connect to this node; create one with `replicad cert node`",
        certificate = certificate.display()
    )]
    NotForServers {
        /// The file of the certificate.
        certificate: PathBuf,
    },
    /// A revocation list would have no effect, because an older list precedes it in its file.
    #[error(
        "{path} holds several revocation lists of the authority \"{authority}\", and only the \
         first would be used; keep only the newest list",
        path = path.display()
    )]
    IgnoredRevocations {
        /// The file of the lists.
        path: PathBuf,
        /// The name of the authority that issued them.
        authority: String,
    },
}

/// The name of a node in its certificate.
pub fn node_name(node: NodeId, cluster_name: &str) -> String {
    format!("node-{}.{cluster_name}.replicad", node.0)
}

/// Returns the cluster name in a name that [`node_name`] produced.
pub fn cluster_of(name: &str) -> Option<&str> {
    let (_node, rest) = name.strip_prefix("node-")?.split_once('.')?;
    rest.strip_suffix(".replicad")
}

/// Whose certificates are believed, as PEM files.
#[derive(Debug, Clone, Copy)]
pub struct Trust<'a> {
    /// The certificate of their authority.
    pub authority: &'a Path,
    /// Its list of those that are believed no longer (RFC 5280, section 5). With the list of another authority nobody is believed.
    pub revoked: Option<&'a Path>,
}

impl Trust<'_> {
    fn read(self) -> Result<Trusted, TlsError> {
        let revoked = self.revoked.map(revocation_lists);
        Ok(Trusted {
            roots: certificates(self.authority)?,
            revoked: revoked.transpose()?.unwrap_or_default(),
        })
    }
}

/// What is in those files.
struct Trusted {
    roots: Vec<CertificateDer<'static>>,
    revoked: Vec<CertificateRevocationListDer<'static>>,
}

impl Trusted {
    /// What checks those who connect.
    fn of_clients(&self) -> Result<Arc<dyn ClientCertVerifier>, String> {
        WebPkiClientVerifier::builder_with_provider(root_store(&self.roots)?, provider())
            .with_crls(self.revoked.clone())
            .build()
            .map_err(|error| error.to_string())
    }

    /// Why who connects with these certificates would be refused now.
    fn objection_to(&self, chain: &[CertificateDer<'_>]) -> Option<String> {
        let (own, intermediates) = chain.split_first()?;
        let verifier = self.of_clients().ok()?;
        let verified = verifier.verify_client_cert(own, intermediates, UnixTime::now());
        verified.err().map(|error| error.to_string())
    }

    /// What checks those who are connected to.
    fn of_servers(&self) -> Result<Arc<WebPkiServerVerifier>, String> {
        WebPkiServerVerifier::builder_with_provider(root_store(&self.roots)?, provider())
            .with_crls(self.revoked.clone())
            .build()
            .map_err(|error| error.to_string())
    }
}

/// What a node needs to speak TLS with its peers.
#[derive(Clone)]
pub struct PeerTls {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    own: Identity,
    certificate: PathBuf,
    /// Why a node that believes what this one does would refuse its certificate.
    objection: Option<String>,
    is_for_servers: bool,
}

impl PeerTls {
    /// Reads whom the cluster believes, and this node's certificate and key, from PEM files.
    ///
    /// # Errors
    /// If a file cannot be read or the key is not that of the certificate.
    pub fn load(trust: Trust<'_>, certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let chain = certificates(certificate)?;
        let own = Identity(chain[0].clone());
        let trusted = trust.read()?;
        let objection = trusted.objection_to(&chain);
        let is_for_servers = inspect::is_for_servers(&chain);
        let configs = peer_configs(&trusted, chain, private_key(key, certificate)?);
        let (client, server) = configs.map_err(|cause| TlsError::Unusable {
            certificate: certificate.to_owned(),
            cause,
        })?;
        Ok(Self {
            client: Arc::new(client),
            server: Arc::new(server),
            own,
            objection,
            is_for_servers,
            certificate: certificate.to_owned(),
        })
    }

    /// Checks that the certificate is that of `node` and was to be believed when it was read, so that a mistake shows at the
    /// start and not as peers that refuse.
    ///
    /// # Errors
    /// If it is for another node or cluster, or for clients; if it has expired or is revoked; or if it or the revocation list
    /// is another authority's. Also if it lacks one of the usages `serverAuth` and `clientAuth`.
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

    /// Shakes hands with `to`, whose certificate must be in its name.
    pub(super) async fn connect(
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

    /// Shakes hands with whoever has a certificate of the cluster's authority, and says whose it is.
    pub(super) async fn accept(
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

/// A certificate that was verified to be one of the cluster's authority, or is this node's own.
#[derive(Clone)]
pub(super) struct Identity(CertificateDer<'static>);

impl Identity {
    /// Whether it is that of `node`.
    pub(super) fn is(&self, node: NodeId, cluster_name: &str) -> bool {
        let parsed = ParsedCertificate::try_from(&self.0);
        let name = ServerName::try_from(node_name(node, cluster_name));
        matches!((parsed, name), (Ok(parsed), Ok(name)) if verify_server_name(&parsed, &name).is_ok())
    }
}

/// What a node needs to speak TLS 1.2 and 1.3 with clients: certificate and key, from PEM files. With `trust`
/// clients must show a certificate that is believed, otherwise they show none.
///
/// # Errors
/// If a file cannot be read, the key is not that of the certificate, or the certificate lacks the
/// usage `serverAuth`.
pub fn client_facing(
    certificate: &Path,
    key: &Path,
    trust: Option<Trust<'_>>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let (chain, key) = (certificates(certificate)?, private_key(key, certificate)?);
    if !inspect::is_for_servers(&chain) {
        let certificate = certificate.to_owned();
        return Err(TlsError::NotForServers { certificate });
    }
    let trusted = trust.map(Trust::read).transpose()?;
    let unusable = |cause: String| TlsError::Unusable {
        certificate: certificate.to_owned(),
        cause,
    };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| unusable(error.to_string()))?;
    let builder = match trusted {
        Some(trusted) => builder.with_client_cert_verifier(trusted.of_clients().map_err(unusable)?),
        None => builder.with_no_client_auth(),
    };
    let config = builder.with_single_cert(chain, key);
    Ok(Arc::new(
        config.map_err(|error| unusable(error.to_string()))?,
    ))
}

/// What a client of a node needs to speak TLS: the authority of the node's certificate, and certificate and key
/// of its own where the node asks for them, from PEM files.
///
/// # Errors
/// If a file cannot be read or the key is not that of the certificate.
pub fn for_clients(
    authority: &Path,
    own: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let unusable = |cause: String| TlsError::Unusable {
        certificate: own
            .map_or(authority, |(certificate, _)| certificate)
            .to_owned(),
        cause,
    };
    let roots = root_store(&certificates(authority)?).map_err(unusable)?;
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| unusable(error.to_string()))?
        .with_root_certificates(roots);
    let Some((certificate, key)) = own else {
        return Ok(Arc::new(builder.with_no_client_auth()));
    };
    let config =
        builder.with_client_auth_cert(certificates(certificate)?, private_key(key, certificate)?);
    Ok(Arc::new(
        config.map_err(|error| unusable(error.to_string()))?,
    ))
}

/// When the first of the certificates in a PEM file expires, in seconds since 1970; `None` if there are none to be read.
pub fn expiry(path: &Path) -> Option<u64> {
    let chain = certificates(path).ok()?;
    let parsed = chain
        .iter()
        .filter_map(|der| x509_parser::parse_x509_certificate(der).ok());
    let ends = parsed.map(|(_, certificate)| certificate.validity().not_after.timestamp());
    ends.min().map(|end| u64::try_from(end).unwrap_or(0))
}

fn root_store(authority: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for root in authority {
        roots.add(root.clone()).map_err(|error| error.to_string())?;
    }
    Ok(Arc::new(roots))
}

fn peer_configs(
    trusted: &Trusted,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<(ClientConfig, ServerConfig), String> {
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
            let config = config.with_webpki_verifier(of_servers);
            config.with_client_auth_cert(chain, key)
        })
        .map_err(|error| error.to_string())?;
    Ok((client, server))
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// At least one certificate.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read_all(path, "certificate")
}

/// Reads at least one revocation list, and checks that none of the revocations would be ignored.
fn revocation_lists(path: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    let lists = read_all(path, "revocation list")?;
    match inspect::issuer_of_ignored_list(&lists) {
        None => Ok(lists),
        Some(authority) => Err(TlsError::IgnoredRevocations {
            path: path.to_owned(),
            authority,
        }),
    }
}

/// All there is of a kind in a file: at least one.
fn read_all<T: PemObject>(path: &Path, what: &'static str) -> Result<Vec<T>, TlsError> {
    // A key may be in the same text.
    if path.to_string_lossy().contains("-----BEGIN") {
        return Err(TlsError::NoPath { what });
    }
    let error = |cause: String| TlsError::File {
        what,
        path: path.to_owned(),
        cause,
    };
    let found: Result<Vec<_>, _> = T::pem_file_iter(path)
        .map_err(|e| error(e.to_string()))?
        .collect();
    match found {
        Ok(found) if found.is_empty() => Err(error(format!("the file contains no {what}"))),
        Ok(found) => Ok(found),
        Err(e) => Err(error(e.to_string())),
    }
}

fn private_key(path: &Path, certificate: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_file(path).map_err(|error| TlsError::Key {
        certificate: certificate.to_owned(),
        cause: match error {
            pem::Error::Io(error) => error.to_string(),
            // Others quote what they have found.
            _ => "the file contains no private key in PEM format".into(),
        },
    })
}
