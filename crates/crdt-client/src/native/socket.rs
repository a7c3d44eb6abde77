//! One WebSocket connection to a node.

use crdt::document::cluster::internal::{Bytes, MAX_FRAME_BYTES, PROTOCOL};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::http::Uri;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder, Message};

#[cfg(feature = "tls")]
use {std::io, std::sync::Arc, tokio_rustls::rustls::ClientConfig, tokio_tungstenite::Connector};

use super::Error;
use super::dial::dial;

/// The size of the read buffer. The library clears all of it before each read.
const READ_BUFFER_BYTES: usize = 4 << 10;

/// The nodes of a cluster, and the way to connect to them.
pub(super) struct Nodes {
    pub(super) urls: Vec<Uri>,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<Arc<ClientConfig>>,
}

impl Nodes {
    /// Connects, and exchanges frames until the connection ends. Returns the reason for the end.
    pub(super) async fn run(
        &self,
        index: u32,
        outgoing: mpsc::UnboundedReceiver<Bytes>,
        receive: impl Fn(&[u8]),
    ) -> String {
        let url = &self.urls[index as usize % self.urls.len()];
        match self.exchange(url, outgoing, receive).await {
            Ok(()) => format!("{url} closed the connection"),
            Err(tungstenite::Error::Http(response)) => {
                let body = String::from_utf8_lossy(response.body().as_deref().unwrap_or_default());
                format!("{url} replied {} {body}", response.status())
            }
            Err(error) => format!("{url}: {error}"),
        }
    }

    async fn exchange(
        &self,
        url: &Uri,
        mut outgoing: mpsc::UnboundedReceiver<Bytes>,
        receive: impl Fn(&[u8]),
    ) -> tungstenite::Result<()> {
        let request = ClientRequestBuilder::new(url.clone()).with_sub_protocol(PROTOCOL);
        let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER_BYTES);
        let config = Some(config.max_message_size(Some(MAX_FRAME_BYTES)));
        #[cfg(feature = "tls")]
        let connector = self.connector(url)?;

        let socket = dial(url).await?;
        #[cfg(feature = "tls")]
        let connecting =
            tokio_tungstenite::client_async_tls_with_config(request, socket, config, connector);
        #[cfg(not(feature = "tls"))]
        let connecting = tokio_tungstenite::client_async_with_config(request, socket, config);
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

    #[cfg(feature = "tls")]
    fn connector(&self, url: &Uri) -> io::Result<Option<Connector>> {
        if url.scheme_str() != Some("wss") {
            return Ok(None);
        }
        let config = self.tls.clone().or_else(system_tls).ok_or_else(|| {
            io::Error::other(
                "the system has no root certificates; pass TLS settings to `ClientBuilder::tls`",
            )
        })?;
        Ok(Some(Connector::Rustls(config)))
    }
}

pub(super) fn parse_urls(urls: &[String]) -> Result<Vec<Uri>, Error> {
    if urls.is_empty() {
        return Err(Error::NoUrl);
    }
    urls.iter().map(|url| parse_url(url)).collect()
}

fn parse_url(url: &str) -> Result<Uri, Error> {
    let is_supported = |uri: &Uri| match uri.scheme_str() {
        Some("wss") => cfg!(feature = "tls"),
        scheme => scheme == Some("ws"),
    };
    let parsed = url.trim().parse().ok().filter(is_supported);
    parsed.ok_or_else(|| Error::Url(url.into()))
}

/// Names the cryptography, because the library's default panics in a program with two providers.
#[cfg(feature = "tls")]
fn system_tls() -> Option<Arc<ClientConfig>> {
    use std::sync::LazyLock;
    use tokio_rustls::rustls::{RootCertStore, crypto::ring};

    static CONFIG: LazyLock<Option<Arc<ClientConfig>>> = LazyLock::new(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            return None;
        }
        #[expect(clippy::allow_attributes, reason = "only newer rustls warns")]
        #[allow(
            deprecated,
            reason = "the post-quantum provider needs a large C library"
        )]
        let provider = ring::default_provider();
        let config = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .expect("the default provider has the default versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        Some(config.into())
    });
    CONFIG.clone()
}
