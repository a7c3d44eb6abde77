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

mod channel;
mod connection;
mod http;
mod limits;
mod output;
mod reader;
mod session;
mod socket;
mod tokens;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, Uri};
use crdt::Causal;
use crdt::document::cluster::DocumentType;
use crdt::encoding::Shape as _;
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::{fmt, io};
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore};

pub use axum;
pub use limits::Limits;

use crate::documents::Documents;
use crate::net::BoxFuture;
use crate::node::Node;
use crate::node::documents::{Registry, Resources, Served, Types};
use crate::system::lock;
use http::Gate;
use tokens::Tokens;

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

/// A request to open a document, which the hook of [`Node::sync_server`] authorises. The token,
/// the name, the headers and the URI come from an untrusted device.
#[derive(Clone)]
#[non_exhaustive]
pub struct AccessRequest {
    /// The device's token.
    pub token: String,
    /// The name of the document.
    pub document: String,
    /// The HTTP request that has opened the connection.
    upgrade: Arc<Parts>,
}

/// Serves the documents of one node to devices. See the [module documentation](self).
#[must_use = "call `serve` or `routes`"]
pub struct Server {
    node: Node<Documents>,
    authorise: Box<dyn Fn(AccessRequest) -> BoxFuture<'static, Access> + Send + Sync>,
    types: Arc<Types>,
    origins: Vec<String>,
    limits: Limits,
    /// Once the server has started, these have a permit for each free byte of long incoming
    /// changes and opens. A reader can send only opens, and so cannot delay a change.
    change_bytes: Arc<Semaphore>,
    open_bytes: Arc<Semaphore>,
    /// The output that waits for all devices.
    output_bytes: Arc<AtomicUsize>,
    /// The number of connections that the hook has never granted access.
    unauthorised: Arc<AtomicUsize>,
    /// Notified when the server has too many connections, or too many of those.
    is_full: Notify,
    tokens: Tokens,
}

impl AccessRequest {
    /// Returns the headers of the HTTP request that has opened the connection, such as `Cookie`.
    /// They stay the same for as long as the connection lasts.
    pub fn headers(&self) -> &HeaderMap {
        &self.upgrade.headers
    }

    /// Returns the URI of the HTTP request, without the prefix under which the routes are nested.
    pub fn uri(&self) -> &Uri {
        &self.upgrade.uri
    }

    /// Returns the values that your axum middleware has added to the HTTP request.
    pub fn extensions(&self) -> &Extensions {
        &self.upgrade.extensions
    }

    /// Returns the address of the socket's other end, which may be a proxy.
    ///
    /// With [`Server::routes`], this is `None` unless you serve the router with
    /// `into_make_service_with_connect_info::<SocketAddr>()`.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        let peer = self.extensions().get::<ConnectInfo<SocketAddr>>();
        peer.map(|it| it.0)
    }
}

// Programs may rely on these traits, which the extensions alone lack.
impl UnwindSafe for AccessRequest {}
impl RefUnwindSafe for AccessRequest {}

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
            types: self.engine.documents().add_server(),
            origins: Vec::new(),
            limits: Limits::for_documents_of(self.engine.config.max_value_bytes),
            change_bytes: Arc::new(Semaphore::new(0)),
            open_bytes: Arc::new(Semaphore::new(0)),
            output_bytes: Arc::default(),
            unauthorised: Arc::default(),
            is_full: Notify::new(),
            tokens: Tokens::default(),
        }
    }
}

impl Server {
    /// Serves the documents whose names start with `prefix`, as type `T`. If several registered
    /// prefixes match a name, the longest decides the type, and `""` matches all names.
    ///
    /// From now on, [`Node::document`] on this node refuses to create such a document with
    /// another type.
    pub fn documents<T: DocumentType + Send>(self, prefix: impl Into<String>) -> Self {
        let served = Served {
            shape: Causal::<T>::SHAPE,
            join: Registry::join::<T>,
        };
        lock(&self.types.0).insert(prefix.into(), served);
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
    /// Your HTTP server, or a proxy, must time out sockets that never finish their request.
    pub fn routes<S: Clone + Send + Sync + 'static>(self) -> Router<S> {
        Gate::new(self).routes()
    }

    /// Accepts devices at `ws://ADDRESS/` until the future is dropped. When the node stops, its
    /// devices reconnect to another node.
    ///
    /// On a public network, put a proxy in front that provides TLS. A socket has ten seconds for
    /// its HTTP request, and less while many others are sending theirs. The request may take up
    /// to 64 KiB.
    ///
    /// For load balancers, a plain `GET /` has the status 200 while the node is
    /// [ready](Node::ready), and otherwise 503. The same holds for [`routes`](Self::routes).
    ///
    /// # Errors
    /// None at present: the server retries if it cannot accept a socket.
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        match Gate::new(self).serve(listener).await {}
    }

    fn resources(&self) -> &Arc<Resources> {
        &self.node.engine.documents().resources
    }

    /// Returns the number of permits for long messages, within what a semaphore takes.
    fn input_limit(&self) -> usize {
        let most = Semaphore::MAX_PERMITS.min(u32::MAX as usize);
        self.limits.total_buffer_bytes.clamp(1, most)
    }
}

impl fmt::Debug for AccessRequest {
    /// Leaves out the token and the HTTP request, which can hold secrets too.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessRequest")
            .field("document", &self.document)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("prefixes", &lock(&self.types.0).keys())
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}
