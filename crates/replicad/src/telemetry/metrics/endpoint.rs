//! The metrics port: the status page, `/metrics`, `/health` and `/ready`, over HTTP/1.1.

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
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

/// Serves `/metrics`, `/health` and `/ready` until `shutdown` holds `true` or its sender is gone.
pub async fn serve(
    listener: TcpListener,
    watched: Arc<dyn Watched>,
    shutdown: watch::Receiver<bool>,
) {
    let routes = Routes {
        watched: Some(watched),
        ..Routes::default()
    };
    serve_routes(listener, routes, shutdown).await;
}

/// Serves `routes` like [`serve`].
pub(crate) async fn serve_routes(
    listener: TcpListener,
    routes: Routes,
    mut shutdown: watch::Receiver<bool>,
) {
    let routes = Arc::new(routes);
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
                connections.push(Connection::start(stream, Arc::clone(&routes)));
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
    fn start(stream: TcpStream, routes: Arc<Routes>) -> Self {
        let has_asked = Arc::default();
        let conversation = converse(stream, routes, Arc::clone(&has_asked));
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

async fn converse(stream: TcpStream, routes: Arc<Routes>, has_asked: Arc<AtomicBool>) {
    let Ok(local) = stream.local_addr() else {
        return;
    };
    let service = service_fn(move |request| {
        has_asked.store(true, Relaxed);
        let routes = Arc::clone(&routes);
        async move { Ok::<_, Infallible>(answer(&request, local, &routes).await) }
    });
    let served = http1::Builder::new()
        .max_buf_size(MAX_HEAD_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = served.await {
        tracing::debug!(%error, "a metrics connection was lost");
    }
}

async fn answer(
    request: &Request<Incoming>,
    local: SocketAddr,
    routes: &Routes,
) -> Response<Full<Bytes>> {
    const TEXT: &str = "text/plain; charset=utf-8";
    const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let text = "only GET is supported\n".to_owned();
        return response(StatusCode::METHOD_NOT_ALLOWED, TEXT, text);
    }
    if rebinding::is_suspected(request, local, routes.address.as_deref()) {
        let text = "on loopback, use localhost, an IP address or the host name in metrics.listen\n";
        return response(StatusCode::FORBIDDEN, TEXT, text);
    }
    let verdict = |found: Result<(), String>, well: &str| match found {
        Ok(()) => response(StatusCode::OK, TEXT, format!("{well}\n")),
        Err(reason) => response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{reason}\n")),
    };
    let path = request.uri().path();
    if let Some(page) = &routes.page
        && let Some((media_type, body)) = page.get(path).await
    {
        return response(StatusCode::OK, media_type, body);
    }
    let not_found = |text: &'static str| response(StatusCode::NOT_FOUND, TEXT, text);
    let Some(watched) = &routes.watched else {
        return not_found("not found; a cluster in one process has only the status page at /\n");
    };
    match path {
        "/metrics" => response(StatusCode::OK, OPEN_METRICS, watched.figures().await),
        "/health" => verdict(watched.health(), "alive"),
        "/ready" => verdict(watched.readiness(), "ready"),
        _ => not_found("not found; the available paths are /, /metrics, /health and /ready\n"),
    }
}

fn response(
    status: StatusCode,
    media_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_SECURITY_POLICY, SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    response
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

    #[tokio::test]
    async fn each_path_has_its_answer_and_bad_requests_get_theirs() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (_stop, shutdown) = watch::channel(false);
        tokio::spawn(serve(listener, Arc::new(Draining), shutdown));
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
        tokio::spawn(serve_routes(listener, routes, shutdown));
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
        tokio::spawn(serve(listener, Arc::new(Draining), shutdown));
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
