//! TLS: mutual authentication between nodes, and encryption for clients.
//!
//! The cluster's certificate authority (CA) signs each node's certificate. For node 3 of the
//! cluster `demo`, the certificate carries the name `node-3.demo.replicad`. The dialling node
//! checks this as the server name, and the accepting node checks it against the node ID in the
//! handshake. Node 2's certificate therefore cannot act as node 3, and a client certificate, which
//! has no such name, cannot act as any node. If a revocation list is configured, both sides reject
//! revoked certificates.
//!
//! A certificate with the name `*.demo.replicad` identifies any node of the cluster. It suits nodes
//! that share their secrets anyway, such as the pods of a Kubernetes StatefulSet.

mod any_node;
mod inspect;
mod peers;
#[cfg(feature = "certificates")]
mod secret;

use replica::NodeId;
use rustls::client::WebPkiServerVerifier;
use rustls::pki_types::UnixTime;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

pub(super) use peers::Identity;
pub use peers::PeerTls;

/// The minimum length of a shared secret in bytes.
const MIN_SECRET_BYTES: usize = 32;

/// An error in a TLS configuration. No message contains key material.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A shared secret is too short, and could be guessed.
    #[error(
        "a secret has {bytes} bytes, but needs at least {MIN_SECRET_BYTES} random ones; create one \
         with `openssl rand -hex 32`"
    )]
    ShortSecret {
        /// The length of the secret.
        bytes: usize,
    },
    /// No certificate can be derived from a shared secret.
    #[error(
        "cannot derive a certificate for the cluster {cluster_name:?} from its secret: {cause}"
    )]
    Underivable {
        /// The name of the cluster.
        cluster_name: String,
        /// A description of the problem.
        cause: String,
    },
    /// A file is missing or is not valid PEM.
    #[error("cannot read a {what} from {path}: {cause}", path = path.display())]
    File {
        /// The kind of object that was expected.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        cause: String,
    },
    /// The private key file is missing or is not valid PEM. The error omits the path, because the
    /// key itself may have been given as the path by mistake.
    #[error("cannot read a private key for the certificate {certificate} from the configured key \
         file: {cause}", certificate = certificate.display())]
    Key {
        /// The certificate file.
        certificate: PathBuf,
        /// A description of the problem with the key file.
        cause: String,
    },
    /// PEM text was given instead of a file path.
    #[error("a {what} must be given as a file path, not as PEM text")]
    NoPath {
        /// The kind of object that was expected.
        what: &'static str,
    },
    /// The certificate, key, CA and revocation list cannot be used together.
    #[error("the certificate {certificate} and its key, authority or revocation list cannot be used: {cause}", certificate = certificate.display())]
    Unusable {
        /// The certificate file.
        certificate: PathBuf,
        /// The error from rustls.
        cause: String,
    },
    /// Other nodes would reject the certificate.
    #[error("other nodes would reject the certificate {certificate}, given the configured authority \
         and revocation list and the current time: {cause}", certificate = certificate.display())]
    NotBelieved {
        /// The certificate file.
        certificate: PathBuf,
        /// The error from rustls.
        cause: String,
    },
    /// The certificate belongs to another node or to a client.
    #[error(
        "the certificate {certificate} is not valid for {name}; check the cluster name, or create \
         one with `replicad cert node --id {id}`",
        certificate = certificate.display(), id = node.0
    )]
    AnotherNode {
        /// The certificate file.
        certificate: PathBuf,
        /// The node that the certificate should identify.
        node: NodeId,
        /// The name that the certificate should carry.
        name: String,
    },
    /// A node with a random ID has a certificate that is not valid for all nodes of the cluster.
    #[error(
        "the certificate {certificate} is not valid for *.{cluster_name}.replicad, which a node \
         with a random ID needs; check the cluster name, or create one with \
         `replicad cert node --shared`",
        certificate = certificate.display()
    )]
    NotShared {
        /// The certificate file.
        certificate: PathBuf,
        /// The name of the cluster.
        cluster_name: String,
    },
    /// The certificate may identify a client but not a server.
    #[error(
        "the certificate {certificate} lacks the extended key usage serverAuth, so peers and \
         clients cannot connect to this node; create one with `replicad cert node`",
        certificate = certificate.display()
    )]
    NotForServers {
        /// The certificate file.
        certificate: PathBuf,
    },
    /// A revocation list would have no effect, because an older list precedes it in its file.
    #[error(
        "{path} holds several revocation lists of the authority \"{authority}\", and only the \
         first would be used; keep only the newest list",
        path = path.display()
    )]
    IgnoredRevocations {
        /// The file that contains the lists.
        path: PathBuf,
        /// The name of the authority that issued them.
        authority: String,
    },
    /// A revocation list is older than the one in use, and would admit a revoked certificate.
    #[error(
        "the revocation list of the authority \"{authority}\" is older than the one in use, and \
         lacks some of its entries; install the newest list"
    )]
    OutdatedRevocations {
        /// The name of the authority that issued the list.
        authority: String,
    },
}

/// Returns the name that identifies a node in its certificate.
pub fn node_name(node: NodeId, cluster_name: &str) -> String {
    format!("node-{}.{cluster_name}.replicad", node.0)
}

/// Returns the cluster name in a name that [`node_name`] produced.
pub fn cluster_of(name: &str) -> Option<&str> {
    let (_node, rest) = name.strip_prefix("node-")?.split_once('.')?;
    rest.strip_suffix(".replicad")
}

/// The PEM files that determine which certificates are trusted.
#[derive(Debug, Clone, Copy)]
pub struct Trust<'a> {
    /// The CA certificate.
    pub authority: &'a Path,
    /// The CA's revocation list (RFC 5280, section 5). With a list from another CA, no certificate
    /// is trusted.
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

/// Checks whether the certificate of an established connection is still trusted after the CA
/// certificate or the revocation list ([`Trust`]) has been reloaded.
#[derive(Debug, Clone)]
pub struct Verifier {
    of_clients: Arc<dyn ClientCertVerifier>,
    revoked: Arc<[CertificateRevocationListDer<'static>]>,
}

impl Verifier {
    /// Loads the CA certificate and the revocation list.
    ///
    /// # Errors
    /// Fails if a file cannot be read or used.
    pub fn load(trust: Trust<'_>) -> Result<Self, TlsError> {
        Self::new(&trust.read()?).map_err(unusable(trust.authority))
    }

    fn new(trusted: &Trusted) -> Result<Self, Cause> {
        Ok(Self {
            of_clients: trusted.of_clients()?,
            revoked: trusted.revoked.as_slice().into(),
        })
    }

    /// Checks that these settings can replace `current` without going back to an older revocation
    /// list.
    ///
    /// # Errors
    /// Fails if a list is older than the current one of the same authority, and lacks one of its
    /// entries.
    pub fn check_replaces(&self, current: &Self) -> Result<(), TlsError> {
        match inspect::issuer_of_outdated_list(&self.revoked, &current.revoked) {
            Some(authority) => Err(TlsError::OutdatedRevocations { authority }),
            None => Ok(()),
        }
    }

    /// Returns the reason why an incoming connection with this certificate chain would be rejected
    /// now, if any.
    pub fn objection_to(&self, chain: &[CertificateDer<'_>]) -> Option<String> {
        let Some((own, intermediates)) = chain.split_first() else {
            return Some("no certificate was presented".into());
        };
        let verified = self
            .of_clients
            .verify_client_cert(own, intermediates, UnixTime::now());
        verified.err().map(|error| error.to_string())
    }
}

/// An error of rustls, for [`TlsError::Unusable`].
type Cause = Box<dyn std::error::Error>;

/// The parsed contents of a [`Trust`].
struct Trusted {
    roots: Vec<CertificateDer<'static>>,
    revoked: Vec<CertificateRevocationListDer<'static>>,
}

impl Trusted {
    /// Returns a verifier for the certificates of incoming connections.
    fn of_clients(&self) -> Result<Arc<dyn ClientCertVerifier>, Cause> {
        Ok(
            WebPkiClientVerifier::builder_with_provider(root_store(&self.roots)?, provider())
                .with_crls(self.revoked.clone())
                .build()?,
        )
    }

    /// Returns a verifier for the certificates of dialled servers.
    fn of_servers(&self) -> Result<Arc<WebPkiServerVerifier>, Cause> {
        Ok(
            WebPkiServerVerifier::builder_with_provider(root_store(&self.roots)?, provider())
                .with_crls(self.revoked.clone())
                .build()?,
        )
    }
}

/// Loads a node's configuration for TLS 1.2 and 1.3 connections from clients, from PEM files.
///
/// With `trust`, clients must present a trusted certificate. Without it, they present none.
///
/// # Errors
/// Fails if a file cannot be read, the key does not belong to the certificate, or the certificate
/// lacks the usage `serverAuth`.
pub fn client_facing(
    certificate: &Path,
    key: &Path,
    trust: Option<Trust<'_>>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let chain = certificates(certificate)?;
    let key = private_key(key, certificate)?;
    if !inspect::is_for_servers(&chain) {
        let certificate = certificate.to_owned();
        return Err(TlsError::NotForServers { certificate });
    }
    let trusted = trust.map(Trust::read).transpose()?;
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(unusable(certificate))?;
    let builder = match trusted {
        Some(trusted) => {
            builder.with_client_cert_verifier(trusted.of_clients().map_err(unusable(certificate))?)
        }
        None => builder.with_no_client_auth(),
    };
    let config = builder.with_single_cert(chain, key);
    Ok(Arc::new(config.map_err(unusable(certificate))?))
}

/// Loads a client's configuration for TLS connections to a node, from PEM files.
///
/// The client needs the CA of the node's certificate. It needs its own certificate and key if the
/// node requires them.
///
/// # Errors
/// Fails if a file cannot be read, or if the key does not belong to the certificate.
pub fn for_clients(
    authority: &Path,
    own: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, TlsError> {
    for_clients_with(
        Trust {
            authority,
            revoked: None,
        },
        own,
    )
}

/// Loads a client's configuration like [`for_clients`], and also rejects revoked nodes.
///
/// # Errors
/// Fails if a file cannot be read, or if the key does not belong to the certificate.
pub fn for_clients_with(
    trust: Trust<'_>,
    own: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let named = own.map_or(trust.authority, |(certificate, _)| certificate);
    let verifier = trust.read()?.of_servers().map_err(unusable(named))?;
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(unusable(named))?
        .with_webpki_verifier(verifier);
    let Some((certificate, key)) = own else {
        return Ok(Arc::new(builder.with_no_client_auth()));
    };
    let config =
        builder.with_client_auth_cert(certificates(certificate)?, private_key(key, certificate)?);
    Ok(Arc::new(config.map_err(unusable(named))?))
}

/// Returns the earliest expiry time of the certificates in a PEM file, in seconds since the Unix
/// epoch.
///
/// Returns `None` if no certificate can be read.
pub fn expiry(path: &Path) -> Option<u64> {
    let chain = certificates(path).ok()?;
    let parsed = chain
        .iter()
        .filter_map(|der| x509_parser::parse_x509_certificate(der).ok());
    let ends = parsed.map(|(_, certificate)| certificate.validity().not_after.timestamp());
    ends.min().map(|end| u64::try_from(end).unwrap_or(0))
}

/// Returns a function that converts an error of rustls to one that names `certificate`.
fn unusable<E: ToString>(certificate: &Path) -> impl FnOnce(E) -> TlsError {
    |cause| TlsError::Unusable {
        certificate: certificate.to_owned(),
        cause: cause.to_string(),
    }
}

fn root_store(authority: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, Cause> {
    let mut roots = RootCertStore::empty();
    for root in authority {
        roots.add(root.clone())?;
    }
    Ok(Arc::new(roots))
}

/// Returns the provider that the process has installed, or else `ring`.
#[expect(clippy::allow_attributes, reason = "only newer rustls warns")]
#[allow(
    deprecated,
    reason = "the post-quantum provider needs a large C library"
)]
fn provider() -> Arc<CryptoProvider> {
    let installed = CryptoProvider::get_default().cloned();
    installed.unwrap_or_else(|| Arc::new(ring::default_provider()))
}

/// Reads at least one certificate.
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

/// Reads all objects of one kind from a PEM file, and fails if there are none.
fn read_all<T: PemObject>(path: &Path, what: &'static str) -> Result<Vec<T>, TlsError> {
    // The text may contain a private key, so it must not appear in an error.
    if path.to_string_lossy().contains("-----BEGIN") {
        return Err(TlsError::NoPath { what });
    }
    let error = |cause: String| TlsError::File {
        what,
        path: path.to_owned(),
        cause,
    };
    let found: Result<Vec<_>, _> = T::pem_file_iter(path).and_then(Iterator::collect);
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
            // The other errors quote the file's contents.
            _ => "the file contains no private key in PEM format".into(),
        },
    })
}
