//! The status page: its embedded files, and the JSON that its script polls.

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use bytes::Bytes;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

use crate::model::BoxFuture;

/// The path, the media type and the contents of each file.
const FILES: [(&str, &str, &str); 4] = [
    (
        "/",
        "text/html; charset=utf-8",
        include_str!("page/index.html"),
    ),
    (
        "/page.css",
        "text/css; charset=utf-8",
        include_str!("page/page.css"),
    ),
    (
        "/page.js",
        "text/javascript; charset=utf-8",
        include_str!("page/page.js"),
    ),
    (
        "/plots.js",
        "text/javascript; charset=utf-8",
        include_str!("page/plots.js"),
    ),
];

/// Forbids inline scripts and everything from other origins.
pub(super) const SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'";

/// How long an overview is reused. The port needs no password, and each overview queries every node.
const MAX_AGE: Duration = Duration::from_millis(500);

/// Serves the status page of one cluster.
pub(crate) struct Page {
    collect: Box<dyn Fn() -> BoxFuture<String> + Send + Sync>,
    latest: Mutex<Option<(Instant, Bytes)>>,
}

impl Page {
    /// Creates a page whose data `collect` returns as JSON.
    pub(crate) fn new(collect: impl Fn() -> BoxFuture<String> + Send + Sync + 'static) -> Self {
        Self {
            collect: Box::new(collect),
            latest: Mutex::default(),
        }
    }

    /// Returns the routes of the files and of the JSON.
    pub(super) fn into_router(self) -> Router {
        let page = Arc::new(self);
        let overview =
            move || async move { ([(CONTENT_TYPE, "application/json")], page.overview().await) };
        let mut router = Router::new().route("/overview.json", get(overview));
        for (path, media_type, text) in FILES {
            router = router.route(path, get(([(CONTENT_TYPE, media_type)], text)));
        }
        router
    }

    async fn overview(&self) -> Bytes {
        let mut latest = self.latest.lock().await;
        if let Some((_, json)) = latest.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return json.clone();
        }
        let json = Bytes::from((self.collect)().await);
        *latest = Some((Instant::now(), json.clone()));
        json
    }
}
