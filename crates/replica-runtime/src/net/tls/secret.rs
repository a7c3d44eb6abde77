//! Certificates that follow from a shared secret.
//!
//! HKDF derives the Ed25519 key of a certificate authority from the secret. Each node signs a fresh
//! certificate for all nodes of its cluster with that key. From there on, this is the usual mutual
//! TLS.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PKCS_ED25519,
};
use ring::hkdf::{HKDF_SHA256, Salt};
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use tokio_rustls::rustls;

use super::{Cause, MIN_SECRET_BYTES, PeerTls, TlsError, Trusted};

/// The bytes that precede the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

impl PeerTls {
    /// Returns the TLS settings of a node that authenticates with `secret`, and also accepts peers
    /// that authenticate with one of `others`.
    pub(crate) fn from_secrets(
        secret: &[u8],
        others: &[Vec<u8>],
        cluster_name: &str,
    ) -> Result<Self, TlsError> {
        let all = std::iter::once(secret).chain(others.iter().map(Vec::as_slice));
        // A secret from a file usually ends with a newline, but the same secret from an environment
        // variable does not.
        let all: Vec<&[u8]> = all
            .map(|it| str::from_utf8(it).map_or(it, |text| text.trim_ascii().as_bytes()))
            .collect();
        if let Some(short) = all.iter().find(|it| it.len() < MIN_SECRET_BYTES) {
            return Err(TlsError::ShortSecret { bytes: short.len() });
        }
        derive(&all, cluster_name).map_err(|cause| TlsError::Underivable {
            cluster_name: cluster_name.to_owned(),
            cause: cause.to_string(),
        })
    }
}

/// Derives a certificate authority from each secret. The first one signs this node's certificate.
fn derive(secrets: &[&[u8]], cluster_name: &str) -> Result<PeerTls, Cause> {
    if ServerName::try_from(format!("node.{cluster_name}.replicad")).is_err() {
        return Err("the name may have only ASCII letters, digits, '-', '_' and '.'".into());
    }
    let authorities = secrets.iter().map(|secret| authority(secret));
    let authorities = authorities.collect::<Result<Vec<_>, _>>()?;
    let trusted = Trusted {
        roots: authorities.iter().map(|it| it.der().clone()).collect(),
        revoked: Vec::new(),
    };
    // The default validity spans millennia, so a wrong clock locks nobody out.
    let key = KeyPair::generate()?;
    let own = CertificateParams::new([format!("*.{cluster_name}.replicad")])?;
    let own = own.signed_by(&key, &authorities[0])?;
    PeerTls::derived(&trusted, own.into(), key.into())
}

fn authority(secret: &[u8]) -> Result<CertifiedIssuer<'static, KeyPair>, Cause> {
    let mut seed = [0; 32];
    let extracted = Salt::new(HKDF_SHA256, b"replica-runtime").extract(secret);
    let expanded = extracted.expand(&[b"certificate authority 1"], HKDF_SHA256);
    let filled = expanded.and_then(|bytes| bytes.fill(&mut seed));
    filled.map_err(|_| "HKDF has failed")?;
    let key = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, &seed].concat());
    let key = KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519)?;
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "shared secret");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    Ok(CertifiedIssuer::self_signed(params, key)?)
}
