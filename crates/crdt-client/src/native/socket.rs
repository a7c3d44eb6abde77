//! One WebSocket connection to a node.

use crdt::document::cluster::internal::{Bytes, MAX_FRAME_BYTES, PROTOCOL};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::http::Uri;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message};

use super::Error;

/// The size of the read buffer. The library clears all of it before each read.
const READ_BUFFER_BYTES: usize = 4 << 10;

pub(super) fn parse_url(url: &str) -> Result<Uri, Error> {
    let is_supported = |uri: &Uri| match uri.scheme_str() {
        Some("wss") => cfg!(feature = "tls"),
        scheme => scheme == Some("ws"),
    };
    let parsed = url.trim().parse().ok().filter(is_supported);
    parsed.ok_or_else(|| Error::Url(url.into()))
}

/// Connects, and exchanges frames until the connection ends. Returns the reason for the end.
pub(super) async fn run(
    url: Uri,
    outgoing: mpsc::UnboundedReceiver<Bytes>,
    receive: impl Fn(&[u8]),
) -> String {
    match exchange(url.clone(), outgoing, receive).await {
        Ok(()) => format!("{url} closed the connection"),
        Err(tungstenite::Error::Http(response)) => {
            let body = String::from_utf8_lossy(response.body().as_deref().unwrap_or_default());
            format!("{url} replied {} {body}", response.status())
        }
        Err(error) => format!("{url}: {error}"),
    }
}

async fn exchange(
    url: Uri,
    mut outgoing: mpsc::UnboundedReceiver<Bytes>,
    receive: impl Fn(&[u8]),
) -> tungstenite::Result<()> {
    let request = ClientRequestBuilder::new(url.clone()).with_sub_protocol(PROTOCOL);
    let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER_BYTES);
    let config = Some(config.max_message_size(Some(MAX_FRAME_BYTES)));
    #[cfg(feature = "tls")]
    let connecting =
        tokio_tungstenite::connect_async_tls_with_config(request, config, true, tls(&url));
    #[cfg(not(feature = "tls"))]
    let connecting = tokio_tungstenite::connect_async_with_config(request, config, true);
    let (mut sink, mut frames) = connecting.await?.0.split();
    let reading = async {
        while let Some(frame) = frames.next().await {
            if let Message::Binary(frame) = frame? {
                receive(&frame);
            }
        }
        Ok(())
    };
    let writing = async {
        while let Some(frame) = outgoing.recv().await {
            sink.send(Message::Binary(frame)).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = reading => result,
        result = writing => result,
    }
}

/// Names the cryptography, because the library's default panics in a program with two providers.
#[cfg(feature = "tls")]
fn tls(url: &Uri) -> Option<tokio_tungstenite::Connector> {
    use std::sync::{Arc, LazyLock};
    use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::ring};

    static CONFIG: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let config = ClientConfig::builder_with_provider(ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .expect("the default provider has the default versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.into()
    });
    (url.scheme_str() == Some("wss")).then(|| tokio_tungstenite::Connector::Rustls(CONFIG.clone()))
}
