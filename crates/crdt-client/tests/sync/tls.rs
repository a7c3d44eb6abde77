//! `wss://` URLs.

#![cfg(feature = "tls")]

use crdt_client::Client;
use crdt_client::rustls::pki_types::PrivateKeyDer;
use crdt_client::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto::ring};
use std::sync::Arc;
use tokio::io;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::support::*;

/// Starts a TLS proxy with a self-signed certificate. Returns its URL, and settings that trust it.
async fn proxy(endpoint: &Endpoint) -> TestResult<(String, ClientConfig)> {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let key = PrivateKeyDer::try_from(identity.signing_key.serialize_der())?;
    let provider = Arc::new(ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key)?;
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("wss://{}", listener.local_addr()?);
    let address = endpoint.address;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let accepted = acceptor.accept(socket);
            tokio::spawn(async move {
                let mut device = accepted.await?;
                io::copy_bidirectional(&mut device, &mut TcpStream::connect(address).await?).await
            });
        }
    });
    let mut roots = RootCertStore::empty();
    roots.add(identity.cert.der().clone())?;
    let trusting = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok((url, trusting))
}

#[tokio::test]
async fn certificate_error_reaches_the_status_and_own_settings_avoid_it() -> TestResult {
    let cluster = cluster(1).await;
    let (url, trusting) = proxy(&serve(cluster.node(1))).await?;
    let note = client(&url, "write").await.document(NAME).await?;
    until(|| is_unavailable(&note, "certificate")).await;
    let client = Client::builder([url], "write").tls(trusting).open().await?;
    assert_eq!(body(&open(&client, NAME).await?), page(""));
    Ok(())
}
