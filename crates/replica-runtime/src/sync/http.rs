//! The HTTP side of a connection: accepting its socket, and upgrading it to a WebSocket.

use axum::extract::{ConnectInfo, FromRequestParts as _, Request, State, WebSocketUpgrade};
use axum::http::header::{
    CONNECTION, HOST, ORIGIN, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    UPGRADE,
};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::serve::Listener;
use axum::{Extension, Router};
use crdt::document::cluster::internal::PROTOCOL;
use futures_util::FutureExt as _;
use hyper::server::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{self, Instant};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_util::task::AbortOnDropHandle;

use super::{Server, connection};
use crate::net::descriptors;
use crate::system::lock;

/// The file descriptors for the node's peers: two connections each way with each of 16 peers, as
/// many that are being replaced, and 64 unauthenticated ones.
const PEER_DESCRIPTORS: usize = 8 * 16 + 64;

/// The sockets that may be sending their HTTP request, if the server is full and if it is not.
const MIN_REQUESTS: usize = 32;
const MAX_REQUESTS: usize = 1024;

const MAX_REQUEST_BYTES: usize = 64 << 10;

/// The time for an HTTP request while other sockets wait to be accepted, and otherwise.
const MIN_REQUEST_TIME: Duration = Duration::from_millis(500);
const MAX_REQUEST_TIME: Duration = Duration::from_secs(10);

/// The least time between two warnings about refused origins.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A server that has started.
pub(super) struct Gate {
    server: Arc<Server>,
    /// Has a permit for each further connection.
    slots: Arc<Semaphore>,
    next_warning: Mutex<Instant>,
}

impl Gate {
    pub(super) fn new(mut server: Server) -> Arc<Self> {
        let wanted = server.limits.connections.min(Semaphore::MAX_PERMITS);
        let allowed = descriptors::room_for(wanted, PEER_DESCRIPTORS + MIN_REQUESTS);
        if allowed < wanted {
            tracing::warn!(
                "the open-file limit allows only {allowed} devices, but `Limits::connections` is \
                 {wanted}; raise the hard limit (LimitNOFILE in systemd)"
            );
        }
        server.limits.connections = allowed;
        server.change_bytes.add_permits(server.input_limit());
        server.open_bytes.add_permits(server.input_limit());
        Arc::new(Self {
            server: Arc::new(server),
            slots: Arc::new(Semaphore::new(allowed)),
            next_warning: Mutex::new(Instant::now()),
        })
    }

    pub(super) fn routes<S: Clone + Send + Sync + 'static>(self: Arc<Self>) -> Router<S> {
        Router::new().route("/", get(respond)).with_state(self)
    }

    /// Accepts sockets. Unlike [`axum::serve()`], bounds those that have not been upgraded yet.
    pub(super) async fn serve(self: Arc<Self>, mut listener: TcpListener) -> Infallible {
        let routes: Router = Arc::clone(&self).routes();
        let mut requests = VecDeque::new();
        loop {
            let (socket, peer) = Listener::accept(&mut listener).await;
            let _unchanged = socket.set_nodelay(true);
            let routes = routes.clone().layer(Extension(ConnectInfo(peer)));
            let request = http1::Builder::new()
                .max_buf_size(MAX_REQUEST_BYTES)
                .serve_connection(TokioIo::new(socket), TowerToHyperService::new(routes))
                .with_upgrades();
            let request = tokio::spawn(time::timeout(MAX_REQUEST_TIME, request));
            requests.push_back((Instant::now(), AbortOnDropHandle::new(request)));
            loop {
                requests.retain(|(_, request)| !request.is_finished());
                let free = MIN_REQUESTS + self.slots.available_permits();
                if requests.len() < free.min(MAX_REQUESTS) {
                    break;
                }
                let (accepted, oldest) = &mut requests[0];
                if accepted.elapsed() < MIN_REQUEST_TIME {
                    time::sleep(Duration::from_millis(1)).await;
                } else {
                    oldest.abort();
                    let _closed = oldest.await;
                }
            }
        }
    }

    /// Checks that a browser's page comes from this server or from an allowed origin.
    fn check_origin(&self, request: &Parts) -> Result<(), String> {
        let header = |name| Some(request.headers.get(name)?.to_str().unwrap_or_default());
        let Some(origin) = header(ORIGIN) else {
            return Ok(());
        };
        let host = header(HOST).unwrap_or_default();
        let own = origin.split_once("://");
        let is_own = own.is_some_and(|(_, it)| !it.is_empty() && it.eq_ignore_ascii_case(host));
        let mut allowed = self.server.origins.iter();
        if is_own || allowed.any(|it| it.eq_ignore_ascii_case(origin)) {
            return Ok(());
        }
        let reason = format!(
            "the page's origin `{origin:.200}` does not match the Host header `{host:.200}`; pass \
             the origin to `Server::allow_origin`, or let the proxy forward Host with its port"
        );
        // A browser hides the response from the page.
        let mut next_warning = lock(&self.next_warning);
        if Instant::now() >= *next_warning {
            *next_warning = Instant::now() + WARNING_INTERVAL;
            tracing::warn!("refused a device: {reason}");
        }
        Err(reason)
    }
}

async fn respond(State(gate): State<Arc<Gate>>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    if [UPGRADE, SEC_WEBSOCKET_KEY]
        .iter()
        .any(|name| request.headers.contains_key(name))
    {
        return upgrade(&gate, request).await;
    }
    match gate.server.node.ready().now_or_never() {
        Some(Ok(())) => (StatusCode::OK, "ready\n").into_response(),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n").into_response(),
    }
}

/// Lets axum check the request, but takes over the stream, because axum would hide its fragments.
async fn upgrade(gate: &Gate, mut request: Parts) -> Response {
    let stream = request.extensions.get::<OnUpgrade>().cloned();
    let socket = match WebSocketUpgrade::from_request_parts(&mut request, &()).await {
        Ok(socket) => socket,
        Err(rejection) => return rejection.into_response(),
    };

    let server = Arc::clone(&gate.server);
    let refuse = |status: StatusCode, cause, reason: String| {
        gate.server.resources().count_refusal(cause);
        (status, [(CONNECTION, "close")], reason).into_response()
    };
    if let Err(reason) = gate.check_origin(&request) {
        return refuse(StatusCode::FORBIDDEN, "origin", reason);
    }
    let socket = socket.protocols([PROTOCOL]);
    let Some(protocol) = socket.selected_protocol() else {
        let reason = format!(
            "this server speaks only the subprotocol {PROTOCOL}; if the device offers an older \
             one, upgrade its crdt-client"
        );
        return refuse(StatusCode::BAD_REQUEST, "subprotocol", reason);
    };
    let Ok(slot) = Arc::clone(&gate.slots).try_acquire_owned() else {
        server.is_full.notify_waiters();
        let limit = server.limits.connections;
        let reason = format!("this node has reached its limit of {limit} connections");
        return refuse(StatusCode::SERVICE_UNAVAILABLE, "connections", reason);
    };

    // The parts of the request would keep the whole read buffer of the HTTP connection alive.
    for value in request.headers.values_mut() {
        *value = HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone());
    }
    request.uri = request.uri.to_string().parse().unwrap_or(request.uri);

    let key = request
        .headers
        .get(SEC_WEBSOCKET_KEY)
        .map(HeaderValue::as_bytes);
    let accept = [(
        SEC_WEBSOCKET_ACCEPT,
        derive_accept_key(key.unwrap_or_default()),
    )];
    tokio::spawn(async move {
        if let Some(stream) = stream
            && let Ok(stream) = stream.await
        {
            connection::run(server, stream, request).await;
        }
        drop(slot);
    });
    let switch = [(CONNECTION, "upgrade"), (UPGRADE, "websocket")];
    (
        StatusCode::SWITCHING_PROTOCOLS,
        switch,
        accept,
        [(SEC_WEBSOCKET_PROTOCOL, protocol)],
    )
        .into_response()
}
