//! Opens a listening socket.

use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpSocket, ToSocketAddrs, lookup_host};

/// The length of the accept queue. The system may have a lower limit (`net.core.somaxconn`). A
/// connection that finds the queue full retries after a second.
const BACKLOG: u32 = 4096;

/// Listens on the first resolved address that can be bound.
///
/// # Errors
/// Returns the error of the last address, or of the name lookup.
pub async fn listen(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let mut refused = io::Error::new(
        io::ErrorKind::NotFound,
        "the host name did not resolve to any address",
    );
    for address in lookup_host(address).await? {
        match listen_on(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // On other platforms, this option would let two programs listen on one port.
    if cfg!(unix) {
        socket.set_reuseaddr(true)?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::net::TcpStream;
    use tokio::time::timeout;

    #[tokio::test]
    async fn many_may_connect_before_the_first_is_accepted() {
        let listener = listen("localhost:0").await.expect("some port is free");
        let address = listener.local_addr().expect("an address");
        let mut connected = Vec::new();
        for _ in 0..300 {
            let stream = timeout(Duration::from_secs(30), TcpStream::connect(address)).await;
            connected.push(stream.expect("there is room").expect("it listens"));
        }
    }
}
