//! Looks up the addresses of peers.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::thread;
use std::time::Duration;
use tokio::sync::oneshot;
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
            Box::pin(look_up_with(address, |it| {
                Ok(it.to_socket_addrs()?.collect())
            }))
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

/// Runs a blocking lookup on a thread of its own. A runtime that ends would wait for one of its own
/// threads, for as long as DNS does not answer.
async fn look_up_with(
    address: String,
    look_up: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let (sender, found) = oneshot::channel();
    let thread = thread::Builder::new().name("replica-dns".into());
    thread.spawn(move || sender.send(look_up(&address)))?;
    found.await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn runtime_ends_while_a_lookup_hangs() {
        let (started, has_started) = mpsc::channel();
        let (_never_answered, answer) = mpsc::channel::<()>();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.spawn(look_up_with("seed:1".into(), move |_| {
            started.send(()).expect("the test waits");
            answer.recv().map(|()| Vec::new()).map_err(io::Error::other)
        }));
        has_started.recv().expect("the lookup starts");
        drop(runtime);
    }
}
