//! Verifies a member whose node ID the dialling node does not know.

use replica::NodeId;
use replica::api::MAX_NODES;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use std::sync::Arc;
use tokio_rustls::rustls;

use super::node_name;

/// Accepts a certificate if the usual verifier accepts it for some node of the cluster.
#[derive(Debug)]
pub(super) struct AnyNode {
    pub(super) verifier: Arc<WebPkiServerVerifier>,
    pub(super) cluster_name: String,
}

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let name = (1..=MAX_NODES)
            .filter_map(|id| ServerName::try_from(node_name(NodeId(id), &self.cluster_name)).ok())
            .find(|name| verify_server_name(&parsed, name).is_ok())
            .ok_or(CertificateError::NotValidForName)?;
        self.verifier
            .verify_server_cert(certificate, intermediates, &name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
