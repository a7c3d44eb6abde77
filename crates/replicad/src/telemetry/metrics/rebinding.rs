//! Keeps web sites from reading a loopback port through the operator's browser (DNS rebinding).
//!
//! Such a site points its own name at loopback, so its requests carry that name and this port in
//! `Host`. Scrapers, health checks and reverse proxies also use names that the node does not know,
//! and must be served.

use hyper::Request;
use hyper::header::{ACCEPT_LANGUAGE, CONNECTION, HOST, VIA};
use hyper::http::uri::Authority;
use std::net::{Ipv4Addr, SocketAddr};

/// Returns whether a request that arrived at `local` may come from another site's script.
/// `configured` is the `host:port` that the node listens on.
pub(super) fn is_suspected<B>(
    request: &Request<B>,
    local: SocketAddr,
    configured: Option<&str>,
) -> bool {
    let headers = request.headers();
    let is_protected = match request.uri().path() {
        "/health" | "/ready" => false,
        // Browsers send this header, and scrapers do not.
        "/metrics" => headers.contains_key(ACCEPT_LANGUAGE),
        _ => true,
    };
    // A script can set neither header, unlike `X-Forwarded-For`.
    let is_proxied =
        headers.contains_key(VIA) || headers.get(CONNECTION).is_some_and(|it| it == "close");
    let host = headers.get(HOST).and_then(|it| it.to_str().ok());
    let Some(host) = host.and_then(|it| it.parse::<Authority>().ok()) else {
        return false;
    };
    let name = host.host().to_ascii_lowercase();
    let is_own = name.starts_with('[')
        || name.parse::<Ipv4Addr>().is_ok()
        || name.rsplit('.').next() == Some("localhost")
        || configured.is_some_and(|address| host == address);
    let is_direct = !is_proxied && host.port_u16().unwrap_or(80) == local.port();
    local.ip().to_canonical().is_loopback() && is_protected && is_direct && !is_own
}
