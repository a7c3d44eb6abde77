//! A WebSocket server through which devices edit the [`Documents`] of a cluster.
//!
//! It needs the feature `websocket`. Devices use the crate `crdt-client` or its npm package.
//!
//! ```no_run
//! use replica_runtime::crdt::Text;
//! use replica_runtime::sync::{Access, AccessRequest};
//! use replica_runtime::{Documents, Node};
//!
//! async fn authorise(request: AccessRequest) -> Access {
//!     if request.token == "secret" { Access::Write } else { Access::Denied }
//! }
//!
//! # async fn run(node: Node<Documents>) -> std::io::Result<()> {
//! let server = node.sync_server(authorise).documents::<Text>("notes/");
//! server.serve(tokio::net::TcpListener::bind("127.0.0.1:8080").await?).await
//! # }
//! ```

mod connection;
mod limits;
mod output;
mod session;

use axum::Router;
use axum::extract::{State, WebSocketUpgrade};
use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::serve::ListenerExt as _;
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::{MAX_FRAME_BYTES, PROTOCOL};
use crdt::{Causal, Shape as _};
use replica::policies::chunks::Chunks;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

pub use axum;
pub use limits::Limits;

use crate::documents::Documents;
use crate::net::BoxFuture;
use crate::node::documents::{Applicant, Membership, Registry};
use crate::node::{Engine, Node};

/// The size of a connection's read buffer. The library's default would dominate its memory.
const READ_BUFFER_BYTES: usize = 2 << 10;

/// The most long messages that arrive at once from devices that may have no valid token.
const MAX_UNAUTHORISED_BUFFERS: usize = 32;

/// A device's permission for one document, as returned by the hook of [`Node::sync_server`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// The device may not open the document.
    Denied,
    /// The device may read the document, and publish presence data such as its cursor.
    Read,
    /// The device may also create the document, and change or erase any part of it.
    Write,
    /// The hook cannot decide now, for example because its database is down. The device gets no
    /// access, and tries again later.
    Undecided,
}

/// A request to open a document, which the hook of [`Node::sync_server`] authorises. Both fields
/// come from an untrusted device.
#[derive(Clone)]
#[non_exhaustive]
pub struct AccessRequest {
    /// The device's token.
    pub token: String,
    /// The name of the document.
    pub document: String,
}

/// Serves the documents of one node to devices. See the [module documentation](self).
#[must_use = "call `serve` or `routes`"]
pub struct Server {
    node: Node<Documents>,
    authorise: Box<dyn Fn(AccessRequest) -> BoxFuture<'static, Access> + Send + Sync>,
    /// The type of the documents under each prefix.
    types: BTreeMap<String, Served>,
    origins: Vec<String>,
    limits: Limits,
    /// Lets connections without an open document buffer a long message.
    unauthorised_buffers: Semaphore,
}

struct Served {
    shape: u32,
    join: fn(&Arc<Engine<Chunks>>, &str, Applicant) -> Membership,
}

impl Node<Documents> {
    /// Returns a WebSocket server through which devices edit this node's documents. Register the
    /// document types that it serves with [`Server::documents`].
    ///
    /// The server calls `authorise` whenever a device opens a document, and again at the interval
    /// [`Limits::reauthorise`]. If `authorise` then returns a different [`Access`], the server
    /// closes the document, and the device opens it again with a fresh
    /// [token](AccessRequest::token).
    pub fn sync_server<F: Future<Output = Access> + Send + 'static>(
        &self,
        authorise: impl Fn(AccessRequest) -> F + Send + Sync + 'static,
    ) -> Server {
        Server {
            node: self.clone(),
            authorise: Box::new(move |request| Box::pin(authorise(request))),
            types: BTreeMap::new(),
            origins: Vec::new(),
            limits: Limits::default(),
            unauthorised_buffers: Semaphore::new(MAX_UNAUTHORISED_BUFFERS),
        }
    }
}

impl Server {
    /// Serves the documents whose names start with `prefix`, as type `T`. If several registered
    /// prefixes match a name, the longest decides the type, and `""` matches all names.
    pub fn documents<T: DocumentType + Send>(mut self, prefix: impl Into<String>) -> Self {
        let (shape, join) = (Causal::<T>::SHAPE, Registry::join::<T>);
        self.types.insert(prefix.into(), Served { shape, join });
        self
    }

    /// Accepts browsers whose page comes from `origin`, such as `https://app.example.com`.
    ///
    /// A page from the server's own host and port needs no entry. Neither does a client that sends
    /// no `Origin` header, as the Rust client does.
    pub fn allow_origin(mut self, origin: impl AsRef<str>) -> Self {
        self.origins
            .push(origin.as_ref().trim_end_matches('/').into());
        self
    }

    /// Changes the limits on devices.
    pub fn limits(mut self, change: impl FnOnce(&mut Limits)) -> Self {
        change(&mut self.limits);
        self.limits.clamp();
        self
    }

    /// Returns a router that accepts devices at `/`, to nest in your own axum router.
    ///
    /// Set `TCP_NODELAY` on your listener with axum's `tap_io`, or an edit can wait for 40 ms.
    pub fn routes<S: Clone + Send + Sync + 'static>(self) -> Router<S> {
        let slots = Semaphore::new(self.limits.connections.min(Semaphore::MAX_PERMITS));
        let state = (Arc::new(self), Arc::new(slots));
        Router::new().route("/", get(upgrade)).with_state(state)
    }

    /// Accepts devices at `ws://ADDRESS/` until the future is dropped. When the node stops, its
    /// devices reconnect to another node.
    ///
    /// On a public network, put a proxy in front. It must provide TLS, and time out connections
    /// that never finish their HTTP request.
    ///
    /// # Errors
    /// The error of [`axum::serve()`].
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let listener = listener.tap_io(|socket| drop(socket.set_nodelay(true)));
        axum::serve(listener, self.routes()).await
    }

    fn type_of(&self, name: &str) -> Option<&Served> {
        let longest = self.types.iter().rfind(|(it, _)| name.starts_with(*it));
        longest.map(|(_, served)| served)
    }

    fn allows(&self, origin: &str, host: Option<&str>) -> bool {
        let own = origin.split_once("://").zip(host);
        own.is_some_and(|((_, theirs), host)| theirs.eq_ignore_ascii_case(host))
            || self
                .origins
                .iter()
                .any(|it| it.eq_ignore_ascii_case(origin))
    }
}

async fn upgrade(
    State((server, slots)): State<(Arc<Server>, Arc<Semaphore>)>,
    headers: HeaderMap,
    request: WebSocketUpgrade,
) -> Response {
    let header = |name| Some(headers.get(name)?.to_str().unwrap_or_default());
    if let Some(origin) = header(ORIGIN).filter(|it| !server.allows(it, header(HOST))) {
        // A browser hides the response from the page.
        let reason = "the origin of the page is not allowed; see `Server::allow_origin`";
        tracing::info!(?origin, "{reason}");
        return (StatusCode::FORBIDDEN, reason).into_response();
    }
    let request = request.protocols([PROTOCOL]);
    if request.selected_protocol().is_none() {
        let reason = format!("this server speaks only the subprotocol {PROTOCOL}");
        return (StatusCode::BAD_REQUEST, reason).into_response();
    }
    let Ok(slot) = slots.try_acquire_owned() else {
        let limit = server.limits.connections;
        let reason = format!("this node has reached its limit of {limit} connections");
        return (StatusCode::SERVICE_UNAVAILABLE, reason).into_response();
    };
    request
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_frame_size(MAX_FRAME_BYTES)
        .max_message_size(MAX_FRAME_BYTES)
        .on_upgrade(|socket| async move {
            connection::run(&server, socket).await;
            drop(slot);
        })
}

impl fmt::Debug for AccessRequest {
    /// Leaves out the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessRequest")
            .field("document", &self.document)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("prefixes", &self.types.keys())
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}
