//! Looks up the addresses of peers.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time;

use super::error::LinkError;
use crate::net::BoxFuture;

/// Timeout of a DNS lookup. By default, glibc tries up to three name servers twice and waits about
/// 5 s for each.
const DNS_TIMEOUT: Duration = Duration::from_secs(30);

/// A lookup in progress.
pub(super) type Lookup = BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

/// Turns a host and a port into socket addresses.
pub(super) struct Resolver {
    pub(super) look_up: Box<dyn Fn(String) -> Lookup + Send + Sync>,
    pub(super) timeout: Duration,
}

impl Resolver {
    /// Returns the operating system's resolver.
    pub(super) fn system() -> Self {
        let look_up = |address| -> Lookup {
            Box::pin(async { Ok(tokio::net::lookup_host(address).await?.collect()) })
        };
        Self {
            look_up: Box::new(look_up),
            timeout: DNS_TIMEOUT,
        }
    }

    /// Returns at least one socket address for `address`.
    pub(super) async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, LinkError> {
        let lookup = (self.look_up)(address.to_owned());
        let cause = match time::timeout(self.timeout, lookup).await {
            Ok(Ok(found)) if !found.is_empty() => return Ok(found),
            Ok(Ok(_)) => "the host name has no address".to_owned(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no reply within {:?}", self.timeout),
        };
        let address = address.to_owned();
        Err(LinkError::Dns { address, cause })
    }
}
