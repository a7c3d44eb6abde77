//! A connection, with or without TLS: opening it, and exchanging single frames.

use bytes::BytesMut;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time;
use tokio_util::codec::Decoder as _;

use super::error::LinkError;
use super::receiving::codec;

/// Reads and writes bytes.
pub(super) trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

/// A plain or TLS connection.
pub(super) type Stream = Box<dyn Io>;

/// Connects to the first address that accepts a connection in time.
pub(super) async fn connect_to_one(
    name: &str,
    limit: Duration,
    addresses: impl IntoIterator<Item = SocketAddr>,
) -> Result<TcpStream, LinkError> {
    let mut failed = LinkError::Connect {
        address: name.to_owned(),
        cause: io::Error::other("the host name resolves to no address"),
    };
    for candidate in addresses {
        let address = name.to_owned();
        failed = match time::timeout(limit, TcpStream::connect(candidate)).await {
            Ok(Ok(tcp)) => return Ok(tcp),
            Ok(Err(cause)) => LinkError::Connect { address, cause },
            Err(_) => LinkError::ConnectTimeout {
                address,
                after: limit,
            },
        };
    }
    Err(failed)
}

/// Reads one frame of at most `max_bytes`. Any further bytes stay in `buffer`.
pub(super) async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    max_bytes: usize,
) -> Result<BytesMut, LinkError> {
    let mut codec = codec(max_bytes);
    loop {
        match codec.decode(buffer) {
            Ok(Some(frame)) => return Ok(frame),
            Ok(None) => {}
            // A TLS alert or handshake record starts with its type and the major version 3.
            Err(_) if matches!(buffer[..], [21 | 22, 3, ..]) => {
                return Err(LinkError::Malformed("it uses TLS, and this node does not"));
            }
            Err(_) => return Err(LinkError::Malformed("its first frame is too large")),
        }
        if stream.read_buf(buffer).await? == 0 {
            return Err(LinkError::Closed);
        }
    }
}

/// Writes and flushes one frame.
pub(super) async fn write_frame(
    stream: &mut (impl AsyncWrite + Unpin),
    frame: &[u8],
) -> io::Result<()> {
    let mut bytes = (frame.len() as u32).to_be_bytes().to_vec();
    bytes.extend_from_slice(frame);
    stream.write_all(&bytes).await?;
    stream.flush().await
}

/// Awaits a read or a write. Fails if the peer does not let it complete within `dead`.
pub(super) async fn unless_dead<T>(
    dead: Duration,
    transfer: impl Future<Output = io::Result<T>>,
) -> Result<T, LinkError> {
    let done = time::timeout(dead, transfer).await;
    Ok(done.map_err(|_| LinkError::Dead(dead))??)
}
