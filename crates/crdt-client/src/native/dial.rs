//! Opens a TCP connection to a host that may have several addresses.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::time;
use tokio_tungstenite::tungstenite::http::Uri;

/// The time after which the next address is tried beside those that have not answered.
const HEAD_START: Duration = Duration::from_millis(250);

pub(super) async fn dial(url: &Uri) -> io::Result<TcpStream> {
    let host = url.host().unwrap_or_default();
    let default_port = if url.scheme_str() == Some("wss") {
        443
    } else {
        80
    };
    let port = url.port_u16().unwrap_or(default_port);
    let socket = connect_to_any(lookup_host(format!("{host}:{port}")).await?).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

async fn connect_to_any(mut addresses: impl Iterator<Item = SocketAddr>) -> io::Result<TcpStream> {
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::other("the host name has no address");
    loop {
        attempts.extend(addresses.next().map(TcpStream::connect));
        match time::timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(socket))) => return Ok(socket),
            Ok(Some(Err(error))) => failure = error,
            Ok(None) => return Err(failure),
            Err(_elapsed) => {}
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};

    #[tokio::test]
    async fn address_that_drops_packets_is_passed_over() -> io::Result<()> {
        // Linux drops the packets for a listener whose backlog is full.
        let silent = TcpSocket::new_v4()?;
        silent.bind(([127, 0, 0, 1], 0).into())?;
        let silent = silent.listen(0)?;
        let _queued = TcpStream::connect(silent.local_addr()?).await?;
        let working = TcpListener::bind("127.0.0.1:0").await?;

        let connecting = connect_to_any([silent.local_addr()?, working.local_addr()?].into_iter());
        let socket = time::timeout(Duration::from_secs(60), connecting).await??;
        assert_eq!(socket.peer_addr()?, working.local_addr()?);
        Ok(())
    }
}
