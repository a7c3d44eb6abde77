//! The metrics port: the status page, `/metrics`, `/health` and `/ready`, over HTTP/1.1.

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{self, JoinHandle};
use tokio::time;

use super::rebinding;
use crate::model::BoxFuture;
use crate::telemetry::page::{Page, SECURITY_POLICY};

/// The most open connections. A further one replaces the oldest that has sent no request, or else
/// the oldest.
const MAX_CONNECTIONS: usize = 16;

/// How long a connection may last.
const PATIENCE: Duration = Duration::from_secs(30);

/// Bytes of the head of a request.
const MAX_HEAD_BYTES: usize = 16 << 10;

/// How long to wait after the system refused a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The source of the replies to `/metrics`, `/health` and `/ready`.
pub trait Watched: Send + Sync + 'static {
    /// Returns the metrics as OpenMetrics text.
    fn figures(&self) -> BoxFuture<String>;

    /// Checks that the node does not need a restart.
    ///
    /// # Errors
    /// Returns the reason why the node must be restarted.
    fn health(&self) -> Result<(), String>;

    /// Checks that the node is ready for clients.
    ///
    /// # Errors
    /// Returns the reason why clients should use another node.
    fn readiness(&self) -> Result<(), String>;
}

/// What a port serves.
#[derive(Default)]
pub(crate) struct Routes {
    pub(crate) watched: Option<Arc<dyn Watched>>,
    pub(crate) page: Option<Page>,
    /// The configured `host:port`. Browsers may use its host name.
    pub(crate) address: Option<String>,
}

/// Serves `routes` until `shutdown` holds `true` or its sender is gone.
pub(crate) async fn serve(
    listener: TcpListener,
    routes: Routes,
    mut shutdown: watch::Receiver<bool>,
) {
    let router = routes.into_router();
    let mut connections: Vec<Connection> = Vec::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = async { drop(shutdown.wait_for(|&stop| stop).await) } => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _)) => {
                connections.retain(|connection| !connection.task.is_finished());
                if connections.len() >= MAX_CONNECTIONS {
                    let silent = connections.iter().position(|c| !c.has_asked.load(Relaxed));
                    connections.remove(silent.unwrap_or(0));
                }
                connections.push(Connection::start(stream, router.clone()));
                // Let this connection be read before a burst of new ones can evict it.
                task::yield_now().await;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a metrics connection");
                time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// A connection, which is closed when this is dropped.
struct Connection {
    task: JoinHandle<()>,
    has_asked: Arc<AtomicBool>,
}

impl Connection {
    fn start(stream: TcpStream, router: Router) -> Self {
        let has_asked = Arc::default();
        let conversation = converse(stream, router, Arc::clone(&has_asked));
        let task = tokio::spawn(async {
            let _late = time::timeout(PATIENCE, conversation).await;
        });
        Self { task, has_asked }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn converse(stream: TcpStream, router: Router, has_asked: Arc<AtomicBool>) {
    let Ok(local) = stream.local_addr() else {
        return;
    };
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<_>| {
        has_asked.store(true, Relaxed);
        request.extensions_mut().insert(local);
        router.call(request)
    });
    let served = http1::Builder::new()
        .max_buf_size(MAX_HEAD_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = served.await {
        tracing::debug!(%error, "a metrics connection was lost");
    }
}

impl Routes {
    fn into_router(self) -> Router {
        let page = self.page.map(Page::into_router).unwrap_or_default();
        let (router, not_found) = match self.watched {
            Some(watched) => (
                page.merge(monitoring(watched)),
                "not found; the available paths are /, /metrics, /health and /ready\n",
            ),
            None => (
                page,
                "not found; a cluster in one process has only the status page at /\n",
            ),
        };
        router
            .fallback((StatusCode::NOT_FOUND, not_found))
            .method_not_allowed_fallback((
                StatusCode::METHOD_NOT_ALLOWED,
                "only GET is supported\n",
            ))
            .layer(middleware::from_fn_with_state(self.address, guard))
    }
}

/// Returns the routes for scrapers and health checks.
fn monitoring(watched: Arc<dyn Watched>) -> Router {
    const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    type Node = State<Arc<dyn Watched>>;
    let metrics = async |node: Node| ([(header::CONTENT_TYPE, OPEN_METRICS)], node.figures().await);
    let health = async |node: Node| verdict(node.health(), "alive");
    let ready = async |node: Node| verdict(node.readiness(), "ready");
    Router::new()
        .route("/metrics", get(metrics))
        .route("/health", get(health))
        .route("/ready", get(ready))
        .with_state(watched)
}

fn verdict(check: Result<(), String>, success: &str) -> (StatusCode, String) {
    match check {
        Ok(()) => (StatusCode::OK, format!("{success}\n")),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

/// Refuses a request that may come from DNS rebinding, and adds the security headers to each reply.
async fn guard(
    State(configured): State<Option<String>>,
    Extension(local): Extension<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let response = if rebinding::is_suspected(&request, local, configured.as_deref()) {
        let text = "on loopback, use localhost, an IP address or the host name in metrics.listen\n";
        (StatusCode::FORBIDDEN, text).into_response()
    } else {
        next.run(request).await
    };
    let headers = [
        (header::CONTENT_SECURITY_POLICY, SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, response).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    struct Draining;

    impl Watched for Draining {
        fn figures(&self) -> BoxFuture<String> {
            Box::pin(async { "one 1\n".to_owned() })
        }

        fn health(&self) -> Result<(), String> {
            Ok(())
        }

        fn readiness(&self) -> Result<(), String> {
            Err("the node is stopping".into())
        }
    }

    fn draining() -> Routes {
        Routes {
            watched: Some(Arc::new(Draining)),
            ..Routes::default()
        }
    }

    #[tokio::test]
    async fn each_path_has_its_answer_and_bad_requests_get_theirs() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (_stop, shutdown) = watch::channel(false);
        tokio::spawn(serve(listener, draining(), shutdown));
        for (request, status, body) in [
            ("GET /metrics HTTP/1.1\r\nhost: n\r\n\r\n", "200", "one 1\n"),
            ("GET /health HTTP/1.1\r\nhost: n\r\n\r\n", "200", "alive\n"),
            (
                "GET /ready HTTP/1.1\r\nhost: n\r\n\r\n",
                "503",
                "the node is stopping\n",
            ),
            ("GET /else HTTP/1.1\r\nhost: n\r\n\r\n", "404", "/ready\n"),
            (
                "POST /metrics HTTP/1.1\r\nhost: n\r\n\r\n",
                "405",
                "only GET is supported\n",
            ),
            ("nonsense\r\n\r\n", "400", ""),
        ] {
            let mut stream = TcpStream::connect(address).await.expect("connected");
            stream.write_all(request.as_bytes()).await.expect("sent");
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.expect("text");
            let first = answer.lines().next().expect("a line");
            assert!(first.contains(status), "{request:?}: {first}");
            assert!(answer.ends_with(body), "{request:?}: {answer}");
        }
    }

    #[tokio::test]
    async fn page_under_a_foreign_name_is_refused_but_scrapers_and_proxies_are_served() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (_stop, shutdown) = watch::channel(false);
        let routes = Routes {
            watched: Some(Arc::new(Draining)),
            page: Some(Page::new(|| Box::pin(async { "{}".to_owned() }))),
            address: Some(format!("db1:{}", address.port())),
        };
        tokio::spawn(serve(listener, routes, shutdown));
        const BROWSER: &str = "connection: keep-alive\r\naccept-language: en\r\n";
        for (path, host, headers, status) in [
            ("/overview.json", "other.test:#", BROWSER, "403"),
            ("/overview.json", "other.test:#", "", "403"),
            ("/", "localhost.other.test:#", BROWSER, "403"),
            ("/metrics", "other.test:#", BROWSER, "403"),
            // A script can set this header.
            ("/", "other.test:#", "x-forwarded-for: 127.0.0.1\r\n", "403"),
            ("/", "localhost:#", BROWSER, "200"),
            ("/", "node-1.localhost:#", BROWSER, "200"),
            ("/", "127.0.0.1:#", BROWSER, "200"),
            ("/", "[::1]:#", BROWSER, "200"),
            ("/", "DB1:#", BROWSER, "200"),
            ("/metrics", "other.test:#", "", "200"),
            ("/health", "other.test:#", BROWSER, "200"),
            ("/", "proxy.test", BROWSER, "200"),
            ("/", "proxy.test:1", BROWSER, "200"),
            ("/", "proxy.test:#", "via: 1.1 proxy\r\n", "200"),
            ("/", "proxy.test:#", "connection: close\r\n", "200"),
        ] {
            let host = host.replace('#', &address.port().to_string());
            let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n{headers}\r\n");
            let mut stream = TcpStream::connect(address).await.expect("connected");
            stream.write_all(request.as_bytes()).await.expect("sent");
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.expect("text");
            assert_eq!(answer.split(' ').nth(1), Some(status), "{request}");
        }
    }

    #[tokio::test]
    async fn idle_connections_do_not_block_a_health_check() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (_stop, shutdown) = watch::channel(false);
        tokio::spawn(serve(listener, draining(), shutdown));
        let mut idle = Vec::new();
        for _ in 0..5 * MAX_CONNECTIONS {
            idle.push(TcpStream::connect(address).await.expect("connected"));
        }
        let mut stream = TcpStream::connect(address).await.expect("connected");
        let request = b"GET /health HTTP/1.1\r\nhost: n\r\n\r\n";
        stream.write_all(request).await.expect("sent");
        let mut answer = String::new();
        let answered = time::timeout(PATIENCE / 2, stream.read_to_string(&mut answer)).await;
        answered.expect("it gets a place").expect("text");
        assert!(answer.contains("200"), "{answer}");
        assert_eq!(
            idle[0].read(&mut [0]).await.ok(),
            Some(0),
            "the oldest has made room"
        );
        let youngest = idle.last_mut().expect("there are some");
        youngest.write_all(request).await.expect("sent");
        assert!(youngest.read(&mut [0]).await.is_ok_and(|read| read > 0));
    }
}
