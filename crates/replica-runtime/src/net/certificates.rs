//! A private certificate authority (CA) for one cluster, and the certificates that it signs.
//!
//! The CA consists of two files, `ca.pem` and `ca-key.pem`. Anyone who has the key can add a node,
//! so keep the key off the nodes and out of their backups. A third file, `revoked.pem`, lists the
//! revoked certificates. All keys are ECDSA keys on the curve P-256.

mod revocation;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use replica::NodeId;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use time::{Duration, OffsetDateTime};
use tokio_rustls::rustls::pki_types::ServerName;
use x509_parser::pem::parse_x509_pem;
use x509_parser::prelude::X509Certificate;

use crate::net::tls::node_name;
pub use revocation::{make_revocation_list, revoke};

/// The domain of node names. Host names must not use it.
const NODE_DOMAIN: &str = ".replicad";

/// How far the start of a certificate's validity is backdated, to allow for clock skew.
const BACKDATED: Duration = Duration::days(1);

/// An error from creating or revoking a certificate. Existing files are unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// A file could not be read or written, or already exists.
    #[error("cannot {action} {path}: {cause}", path = path.display())]
    File {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// The directory does not hold a valid CA, or a name is not allowed in a certificate.
    #[error("cannot create the certificate: {0}")]
    Refused(#[from] rcgen::Error),
    /// A host name is in the domain that is reserved for node names.
    #[error(
        "the host {0} is not allowed: wildcards are rejected, and names that end in {NODE_DOMAIN} \
         are reserved for node identities"
    )]
    NodeName(String),
    /// A host is neither a valid DNS name nor an IP address.
    #[error("the host {0} is not a valid DNS name or IP address; do not include a port")]
    Host(String),
    /// The expiry date is too far in the future to encode.
    #[error("a validity of {0} days is too long: the certificate must expire before the year 9999")]
    Days(u32),
    /// A file is not the expected kind of object from this CA.
    #[error("{path} is not a {what} issued by this certificate authority", path = path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The expected kind of object.
        what: &'static str,
    },
    /// The private key of an authority does not belong to its certificate.
    #[error(
        "{key} is not the private key of {certificate}; use the two files that `replicad cert ca` \
         created together",
        key = key.display(), certificate = certificate.display()
    )]
    WrongKey {
        /// The key file.
        key: PathBuf,
        /// The certificate file.
        certificate: PathBuf,
    },
    /// The certificate of an authority is not a CA certificate.
    #[error("{path} is not a CA certificate; create a CA with `replicad cert ca`", path = path.display())]
    NotAnAuthority {
        /// The certificate file.
        path: PathBuf,
    },
    /// The certificate of an authority has expired.
    #[error(
        "the CA certificate {path} has expired, so clients would reject a certificate that it \
         issues; create a new CA with `replicad cert ca`",
        path = path.display()
    )]
    AuthorityExpired {
        /// The certificate file.
        path: PathBuf,
    },
}

/// The paths of a newly written certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The certificate.
    pub certificate: PathBuf,
    /// The private key, which only its owner can read.
    pub key: PathBuf,
}

/// Creates a CA for the named cluster and writes it to a directory.
///
/// # Errors
/// Fails if the directory already has a CA or cannot be written.
pub fn make_authority(
    directory: &Path,
    cluster_name: &str,
    days: u32,
) -> Result<Written, CertificateError> {
    let mut params = parameters(&format!("{cluster_name} authority of replicad"), days)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let key = KeyPair::generate()?;
    let certificate = params.self_signed(&key)?;
    write(directory, "ca", &certificate.pem(), &key)
}

/// A certificate authority that can sign certificates.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The path of the CA certificate.
    path: PathBuf,
    expiry: OffsetDateTime,
}

impl Authority {
    /// Loads the CA from a directory.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid, or if the key does not belong to the certificate.
    pub fn load(directory: &Path) -> Result<Self, CertificateError> {
        let Written {
            certificate: path,
            key: key_path,
        } = paths(directory, "ca");
        let key = KeyPair::from_pem(&read(&key_path)?)?;
        let text = read(&path)?;
        let issuer = Issuer::from_ca_cert_pem(&text, key)?;
        let pem = parse_x509_pem(text.as_bytes()).ok();
        let certificate = pem.as_ref().and_then(|(_, pem)| pem.parse_x509().ok());
        // Certificates of X.509 version 1 have no extensions, and roots of that version work.
        let is_ca = |found: &X509Certificate<'_>| found.is_ca() || found.extensions().is_empty();
        let Some(certificate) = certificate.filter(is_ca) else {
            return Err(CertificateError::NotAnAuthority { path });
        };
        if *certificate.public_key().subject_public_key.data != *issuer.key().public_key_raw() {
            return Err(CertificateError::WrongKey {
                key: key_path,
                certificate: path,
            });
        }
        let expiry = certificate.validity().not_after.to_datetime();
        Ok(Self {
            issuer,
            path,
            expiry,
        })
    }

    /// Issues a certificate for `node` of the named cluster.
    ///
    /// The certificate identifies the node to its peers, and to clients that connect to one of
    /// `hosts`, which are DNS names or IP addresses.
    ///
    /// # Errors
    /// Fails if the CA has expired, or a file already exists or cannot be written. Also fails if a
    /// host is malformed, has a wildcard, or ends in `.replicad`, which is reserved for node
    /// identities.
    pub fn make_node(
        &self,
        directory: &Path,
        cluster_name: &str,
        node: NodeId,
        hosts: &[String],
        days: u32,
    ) -> Result<Written, CertificateError> {
        let params = node_parameters(&node_name(node, cluster_name), hosts, days)?;
        self.sign(params, directory, &format!("node-{}", node.0))
    }

    /// Issues one certificate, `node.pem`, that identifies every node of the named cluster.
    ///
    /// Its holder can act as any node, and revoking it locks out all nodes. Use it only for nodes
    /// that share their secrets anyway.
    ///
    /// # Errors
    /// Fails in the same cases as [`make_node`](Self::make_node).
    pub fn make_shared(
        &self,
        directory: &Path,
        cluster_name: &str,
        hosts: &[String],
        days: u32,
    ) -> Result<Written, CertificateError> {
        let params = node_parameters(&format!("*.{cluster_name}{NODE_DOMAIN}"), hosts, days)?;
        self.sign(params, directory, "node")
    }

    /// Issues a client certificate, which cannot identify a node.
    ///
    /// # Errors
    /// Fails if the CA has expired, or if a file already exists or cannot be written.
    pub fn make_client(
        &self,
        directory: &Path,
        name: &str,
        days: u32,
    ) -> Result<Written, CertificateError> {
        let mut params = parameters(name, days)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(params, directory, &format!("client-{name}"))
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        directory: &Path,
        stem: &str,
    ) -> Result<Written, CertificateError> {
        if self.expiry < OffsetDateTime::now_utc() {
            let path = self.path.clone();
            return Err(CertificateError::AuthorityExpired { path });
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        write(directory, stem, &certificate.pem(), &key)
    }
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

/// Returns the parameters of a certificate for the node `name`, which clients reach at `hosts`.
fn node_parameters(
    name: &str,
    hosts: &[String],
    days: u32,
) -> Result<CertificateParams, CertificateError> {
    let is_a_nodes = |host: &&String| {
        let host = host.to_ascii_lowercase();
        host.trim_end_matches('.').ends_with(NODE_DOMAIN) || host.contains('*')
    };
    if let Some(host) = hosts.iter().find(is_a_nodes) {
        return Err(CertificateError::NodeName(host.clone()));
    }
    let is_none = |host: &&String| ServerName::try_from(host.as_str()).is_err();
    if let Some(host) = hosts.iter().find(is_none) {
        return Err(CertificateError::Host(host.clone()));
    }
    let mut params = parameters(name, days)?;
    let names: Vec<String> = [&[name.to_owned()], hosts].concat();
    params.subject_alt_names = CertificateParams::new(names)?.subject_alt_names;
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    Ok(params)
}

fn parameters(common_name: &str, days: u32) -> Result<CertificateParams, CertificateError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    let now = OffsetDateTime::now_utc();
    params.not_before = now - BACKDATED;
    let end = now.checked_add(Duration::days(days.into()));
    params.not_after = end
        .filter(|end| end.year() < 9_999)
        .ok_or(CertificateError::Days(days))?;
    Ok(params)
}

fn paths(directory: &Path, stem: &str) -> Written {
    Written {
        certificate: directory.join(format!("{stem}.pem")),
        key: directory.join(format!("{stem}-key.pem")),
    }
}

/// Returns a function that converts an I/O error to one that names `action` and `path`.
fn cannot(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> CertificateError {
    move |cause| CertificateError::File {
        action,
        path: path.to_owned(),
        cause,
    }
}

fn read(path: &Path) -> Result<String, CertificateError> {
    fs::read_to_string(path).map_err(cannot("read", path))
}

fn write(
    directory: &Path,
    stem: &str,
    certificate_pem: &str,
    key: &KeyPair,
) -> Result<Written, CertificateError> {
    fs::create_dir_all(directory).map_err(cannot("write", directory))?;
    let to = paths(directory, stem);
    create(&to.key, &key.serialize_pem(), true).map_err(cannot("write", &to.key))?;
    create(&to.certificate, certificate_pem, false).map_err(cannot("write", &to.certificate))?;
    Ok(to)
}

/// Writes a new file, and fails if the file exists.
fn create(path: &Path, text: &str, is_secret: bool) -> io::Result<()> {
    let mut options = fs::OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    {
        use std::os::unix::fs::OpenOptionsExt as _;
        options.mode(if is_secret { 0o600 } else { 0o644 });
    }
    let mut file = options.open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_their_owners_alone_and_files_are_not_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let written = make_authority(dir.path(), "demo", 10).expect("an authority");
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt as _;
            let mode = fs::metadata(&written.key).expect("a file").permissions();
            assert_eq!(mode.mode() & 0o777, 0o600);
        }
        let before = fs::read(&written.certificate).expect("a file");
        let again = make_authority(dir.path(), "demo", 10).expect_err("it is there");
        assert!(again.to_string().contains("ca-key.pem"), "{again}");
        assert_eq!(fs::read(&written.certificate).expect("a file"), before);
        let authority = Authority::load(dir.path()).expect("an authority");
        assert!(!format!("{authority:?}").contains("PRIVATE"));
    }

    #[test]
    fn no_host_gets_the_name_of_a_node() {
        let dir = tempfile::tempdir().expect("a directory");
        make_authority(dir.path(), "demo", 10).expect("an authority");
        let authority = Authority::load(dir.path()).expect("an authority");
        for host in [
            "node-2.demo.replicad",
            "NODE-2.demo.Replicad.",
            "*.demo.replicad",
            "*",
        ] {
            let made = authority.make_node(dir.path(), "demo", NodeId(1), &[host.into()], 10);
            assert!(matches!(made, Err(CertificateError::NodeName(_))), "{host}");
        }
        let made = authority.make_node(dir.path(), "demo", NodeId(1), &[], u32::MAX);
        assert!(matches!(made, Err(CertificateError::Days(_))));
    }

    #[test]
    fn loading_an_invalid_authority_fails() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(matches!(
            Authority::load(dir.path()),
            Err(CertificateError::File { .. })
        ));
        fs::write(dir.path().join("ca.pem"), "nonsense").expect("written");
        fs::write(dir.path().join("ca-key.pem"), "nonsense").expect("written");
        assert!(matches!(
            Authority::load(dir.path()),
            Err(CertificateError::Refused(_))
        ));
    }

    #[test]
    fn authority_with_another_key_or_without_a_ca_certificate_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let own = make_authority(dir.path(), "demo", 10).expect("an authority");
        let authority = Authority::load(dir.path()).expect("an authority");
        let other = authority
            .make_client(dir.path(), "app", 10)
            .expect("a certificate");
        fs::copy(&other.key, &own.key).expect("copied");
        let refused = Authority::load(dir.path());
        assert!(
            matches!(refused, Err(CertificateError::WrongKey { .. })),
            "{refused:?}"
        );
        fs::copy(&other.certificate, &own.certificate).expect("copied");
        let refused = Authority::load(dir.path());
        assert!(
            matches!(refused, Err(CertificateError::NotAnAuthority { .. })),
            "{refused:?}"
        );
    }

    #[test]
    fn a_host_is_a_name_or_an_address() {
        let directory = tempfile::tempdir().expect("a directory");
        make_authority(directory.path(), "demo", 1).expect("an authority");
        let authority = Authority::load(directory.path()).expect("an authority");
        let make =
            |hosts: &[String]| authority.make_node(directory.path(), "demo", NodeId(1), hosts, 1);
        for host in ["127.0.0.1:7001", "db:7001", "[::1]", "a b", ""] {
            assert!(
                matches!(make(&[host.into()]), Err(CertificateError::Host(_))),
                "{host}"
            );
        }
        make(&["db", "db-1.example.org", "10.0.0.1", "::1"].map(String::from))
            .expect("all are hosts");
    }
}
