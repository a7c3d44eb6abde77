//! A minimal Redis client (RESP2) with pipelining and TLS. The `replicad` subcommands use it.

use bytes::{Bytes, BytesMut};
use redis_protocol::resp2::{decode::decode_bytes_mut, types::BytesFrame};
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, pki_types::ServerName};
use tokio_util::io::{poll_read_buf, poll_write_buf};

/// Bytes of one reply that are accepted; nothing that the subcommands ask for is longer.
const MAX_REPLY_BYTES: usize = 512 * 1024 * 1024;
const READ_BYTES: usize = 64 * 1024;

/// The reason why a connection or a command failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// Nothing accepted the connection.
    #[error("cannot connect to {address}: {cause}; is `replicad` running?")]
    Connect {
        /// The address tried.
        address: String,
        /// The I/O error.
        #[source]
        cause: io::Error,
    },
    /// The connection broke. Commands without a reply may or may not have taken effect.
    #[error("lost the connection to {address}: {cause}")]
    Lost {
        /// The address of the server.
        address: String,
        /// The I/O error.
        #[source]
        cause: io::Error,
    },
    /// The TLS handshake failed.
    #[error("cannot establish a TLS connection to {address}: {cause}")]
    Tls {
        /// The address of the server.
        address: String,
        /// The error of the handshake.
        #[source]
        cause: io::Error,
    },
    /// The reply is not valid in the Redis protocol. The server may require TLS.
    #[error(
        "{address} did not send a valid Redis protocol reply: {reason}; if the node uses TLS, \
         pass --tls-ca"
    )]
    Protocol {
        /// The address of the server.
        address: String,
        /// The flaw in the reply.
        reason: String,
    },
    /// The server refused a command.
    #[error("{0}")]
    Refused(String),
    /// The reply has a form that does not match the command.
    #[error("unexpected reply to {command}: {reply}")]
    Unexpected {
        /// The command.
        command: &'static str,
        /// The start of the reply, as text.
        reply: String,
    },
}

/// One reply of the server.
#[derive(Clone, PartialEq, Eq)]
pub enum Value {
    /// A simple string such as `OK`, or a bulk string.
    Bytes(Bytes),
    /// A number.
    Integer(i64),
    /// The null reply, as for a missing key.
    Null,
    /// An array of replies.
    Array(Vec<Value>),
    /// An error message. It starts with its error code, unless that is the generic `ERR`.
    Error(String),
}

impl Value {
    /// Turns an error reply into `Err`, and returns any other reply unchanged.
    ///
    /// # Errors
    ///
    /// [`ClientError::Refused`] if the reply is [`Value::Error`].
    pub fn accepted(self) -> Result<Self, ClientError> {
        match self {
            Self::Error(message) => Err(ClientError::Refused(message)),
            other => Ok(other),
        }
    }

    /// Creates the error that reports this value as an unexpected reply to `command`.
    pub fn unexpected(&self, command: &'static str) -> ClientError {
        let reply = format!("{self:?}").chars().take(200).collect();
        ClientError::Unexpected { command, reply }
    }

    /// Splits the reply to a scan into its cursor and its items.
    pub(crate) fn page(&self) -> Option<(Bytes, Vec<Bytes>)> {
        let Self::Array(parts) = self else {
            return None;
        };
        let [Self::Bytes(cursor), items] = &parts[..] else {
            return None;
        };
        Some((cursor.clone(), items.strings()?))
    }

    /// Returns the items of an array of strings.
    pub(crate) fn strings(&self) -> Option<Vec<Bytes>> {
        let Self::Array(items) = self else {
            return None;
        };
        let string = |item: &Self| match item {
            Self::Bytes(bytes) => Some(bytes.clone()),
            _ => None,
        };
        items.iter().map(string).collect()
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => bytes.fmt(f),
            Self::Integer(number) => number.fmt(f),
            Self::Null => f.write_str("null"),
            Self::Array(items) => items.fmt(f),
            Self::Error(message) => write!(f, "error {message}"),
        }
    }
}

impl From<BytesFrame> for Value {
    fn from(frame: BytesFrame) -> Self {
        match frame {
            BytesFrame::SimpleString(bytes) | BytesFrame::BulkString(bytes) => Self::Bytes(bytes),
            BytesFrame::Integer(number) => Self::Integer(number),
            BytesFrame::Null => Self::Null,
            BytesFrame::Array(items) => Self::Array(items.into_iter().map(Self::from).collect()),
            BytesFrame::Error(message) => {
                Self::Error(message.strip_prefix("ERR ").unwrap_or(&message).to_owned())
            }
        }
    }
}

/// Appends a command as it is sent.
pub(crate) fn encode(words: &[&[u8]], output: &mut BytesMut) {
    use std::fmt::Write;
    // Writing to a buffer in memory cannot fail.
    let _ = write!(output, "*{}\r\n", words.len());
    for word in words {
        let _ = write!(output, "${}\r\n", word.len());
        output.extend_from_slice(word);
        output.extend_from_slice(b"\r\n");
    }
}

/// A connection, plain or in TLS.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// A connection to one node.
///
/// [`call`](Self::call) runs one command. To pipeline commands, [`queue`](Self::queue) them and
/// then [`receive`](Self::receive) their replies in the same order.
pub struct Client {
    address: String,
    stream: Box<dyn Stream>,
    output: BytesMut,
    /// Whether the stream was flushed after the latest write. TLS buffers its output.
    is_flushed: bool,
    input: BytesMut,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

async fn open(address: &str) -> Result<TcpStream, ClientError> {
    let connected = async {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    };
    connected.await.map_err(|cause| ClientError::Connect {
        address: address.to_owned(),
        cause,
    })
}

impl Client {
    /// Connects to a port on loopback.
    ///
    /// # Errors
    ///
    /// Fails if no TCP connection can be established.
    pub async fn connect(port: u16) -> Result<Self, ClientError> {
        Self::connect_to(&format!("{}:{port}", Ipv4Addr::LOCALHOST)).await
    }

    /// Connects to an address, as `host:port`.
    ///
    /// # Errors
    ///
    /// Fails if no TCP connection can be established.
    pub async fn connect_to(address: &str) -> Result<Self, ClientError> {
        let stream = open(address).await?;
        Ok(Self::over(address.to_owned(), Box::new(stream)))
    }

    /// Connects to `host:port` with TLS. The server's certificate must be valid for `name`.
    ///
    /// # Errors
    ///
    /// Fails if no TCP connection can be established, or if the TLS handshake fails.
    pub async fn connect_in_tls(
        address: &str,
        name: &str,
        config: Arc<ClientConfig>,
    ) -> Result<Self, ClientError> {
        let stream = open(address).await?;
        let spoken = async {
            let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
            TlsConnector::from(config).connect(name, stream).await
        };
        let stream = spoken.await.map_err(|cause| ClientError::Tls {
            address: address.to_owned(),
            cause,
        })?;
        Ok(Self::over(address.to_owned(), Box::new(stream)))
    }

    fn over(address: String, stream: Box<dyn Stream>) -> Self {
        Self {
            address,
            stream,
            output: BytesMut::new(),
            is_flushed: true,
            input: BytesMut::new(),
        }
    }

    /// Queues a command, given its name and arguments. [`receive`](Self::receive) sends it.
    pub fn queue(&mut self, words: &[&[u8]]) {
        encode(words, &mut self.output);
    }

    /// Returns how many bytes of the queued commands have not been sent yet.
    pub fn unsent_bytes(&self) -> usize {
        self.output.len()
    }

    /// Waits for the next reply, sending queued commands meanwhile. No reply is lost if the returned
    /// future is dropped.
    ///
    /// # Errors
    ///
    /// Fails if the connection breaks, or if the reply is not valid in the Redis protocol.
    pub async fn receive(&mut self) -> Result<Value, ClientError> {
        loop {
            if let Some(value) = self.decode()? {
                return Ok(value);
            }
            self.input.reserve(READ_BYTES);
            match poll_fn(|context| self.advance(context)).await {
                Ok(0) => return Err(self.lost(io::ErrorKind::UnexpectedEof.into())),
                Ok(_) => {}
                Err(cause) => return Err(self.lost(cause)),
            }
        }
    }

    /// Sends one command and waits for its reply.
    ///
    /// # Errors
    ///
    /// Fails like [`receive`](Self::receive), and also if the server replies with an error.
    pub async fn call(&mut self, words: &[&[u8]]) -> Result<Value, ClientError> {
        self.queue(words);
        self.receive().await?.accepted()
    }

    /// Sends queued bytes, and reads. Returns the number of bytes read, or 0 at the end of input.
    fn advance(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut stream = Pin::new(&mut *self.stream);
        while !self.output.is_empty() {
            self.is_flushed = false;
            match poll_write_buf(stream.as_mut(), context, &mut self.output)? {
                Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(_) => {}
                Poll::Pending => break,
            }
        }
        if self.output.is_empty() && !self.is_flushed {
            self.is_flushed = stream.as_mut().poll_flush(context)?.is_ready();
        }
        poll_read_buf(stream, context, &mut self.input)
    }

    /// Takes a whole reply off the input, if there is one.
    pub(crate) fn decode(&mut self) -> Result<Option<Value>, ClientError> {
        if self.input.is_empty() {
            return Ok(None);
        }
        match decode_bytes_mut(&mut self.input) {
            Ok(Some((frame, _, _))) => Ok(Some(frame.into())),
            Ok(None) if self.input.len() > MAX_REPLY_BYTES => {
                Err(self.protocol(format!("the reply exceeds {MAX_REPLY_BYTES} bytes")))
            }
            Ok(None) => Ok(None),
            Err(error) => Err(self.protocol(error.to_string())),
        }
    }

    fn lost(&self, cause: io::Error) -> ClientError {
        ClientError::Lost {
            address: self.address.clone(),
            cause,
        }
    }

    fn protocol(&self, reason: String) -> ClientError {
        ClientError::Protocol {
            address: self.address.clone(),
            reason,
        }
    }
}
