//! The parts of a `host:port` address.

use std::net::IpAddr;

/// Returns the host, without the brackets of an IPv6 address.
pub(crate) fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

pub(crate) fn port(address: &str) -> &str {
    address.rsplit_once(':').map_or("", |(_, port)| port)
}

/// Joins a host and a port, with brackets around an IPv6 address.
pub(crate) fn join(host: &str, port: impl std::fmt::Display) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// Returns whether only this machine can connect to an address.
pub(crate) fn is_loopback(address: &str) -> bool {
    let host = host(address);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Returns whether a listener on this address accepts connections on all interfaces.
pub(crate) fn is_wildcard(address: &str) -> bool {
    let ip = host(address).parse::<IpAddr>();
    ip.is_ok_and(|ip| ip.is_unspecified())
}
