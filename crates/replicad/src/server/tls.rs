//! TLS on the client port, with certificates that can be replaced while the server runs.

use replica_runtime::net::tls::Verifier;
use std::io;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// The node's certificate, and the trust in client certificates.
#[derive(Clone)]
pub(crate) struct ClientTls {
    pub(crate) acceptor: TlsAcceptor,
    /// Checks established connections again, if clients need certificates.
    pub(crate) verifier: Option<Verifier>,
}

impl From<TlsAcceptor> for ClientTls {
    fn from(acceptor: TlsAcceptor) -> Self {
        Self {
            acceptor,
            verifier: None,
        }
    }
}

/// Completes when a later configuration rejects the certificates that a client has presented.
pub(super) async fn rejected(
    mut later: watch::Receiver<ClientTls>,
    chain: Vec<CertificateDer<'static>>,
) -> io::Error {
    while later.changed().await.is_ok() {
        let verifier = later.borrow_and_update().verifier.clone();
        if let Some(cause) = verifier.and_then(|verifier| verifier.objection_to(&chain)) {
            return io::Error::other(cause);
        }
    }
    std::future::pending().await
}
