//! Peers whose host names resolve slowly or not at all. No test asks a real name server.

use super::*;
use crate::net::tcp::resolver::Lookup;
use std::io;
use std::sync::atomic::AtomicBool;

const NAME: &str = "peer.invalid:1";

const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

/// Starts two nodes. Node 1 knows node 2 as [`NAME`]; `look_up` is given node 2's real address.
async fn pair_by_name(
    timeout: Duration,
    look_up: impl Fn(SocketAddr) -> Lookup + Send + Sync + 'static,
) -> [TcpTransport; 2] {
    let (listeners, nodes) = listeners(2).await;
    let [first, second] = <[_; 2]>::try_from(listeners).expect("two");
    let address = second.local_addr().expect("an address");
    let mut by_name = options(1, &nodes);
    by_name.peers[0].1 = NAME.into();
    by_name.timeouts.connect = CONNECT_TIMEOUT;
    let look_up = Box::new(move |_| look_up(address));
    let resolver = Resolver { look_up, timeout };
    let one = TcpTransport::start_with(first, by_name, recorder().0, resolver, Role::Closed);
    let two = TcpTransport::start_on(second, options(2, &nodes), recorder().0);
    [one, two].map(|started| started.expect("it starts"))
}

async fn until_trouble(transport: &TcpTransport, text: &str) {
    let is_named = |trouble: String| trouble.contains(text);
    until(text, || transport.trouble(NodeId(2)).is_some_and(is_named)).await;
}

#[tokio::test]
async fn lookup_that_takes_longer_than_the_connect_timeout_still_connects() {
    let [one, _two] = pair_by_name(Resolver::system().timeout, |address| {
        Box::pin(async move {
            time::sleep(3 * CONNECT_TIMEOUT).await;
            Ok(vec![address])
        })
    })
    .await;
    until("connected", || one.is_reachable(NodeId(2))).await;
}

#[tokio::test]
async fn lookup_that_never_ends_is_reported_as_a_dns_failure() {
    let timeout = Duration::from_millis(1);
    let [one, _two] = pair_by_name(timeout, |_| Box::pin(std::future::pending())).await;
    until_trouble(
        &one,
        "the DNS lookup of peer.invalid:1 failed: no reply within 1ms",
    )
    .await;
}

#[tokio::test]
async fn node_reconnects_to_the_last_good_address_while_dns_fails() {
    let fails = Arc::new(AtomicBool::new(false));
    let is_failing = Arc::clone(&fails);
    let [one, two] = pair_by_name(LIMIT, move |address| {
        Box::pin(std::future::ready(if is_failing.load(Relaxed) {
            Err(io::Error::other("no name server"))
        } else {
            Ok(vec![address])
        }))
    })
    .await;
    until("connected", || one.is_reachable(NodeId(2))).await;
    let connects = || {
        let counters = &one.shared.peers.configured[&NodeId(2)].counters;
        Lane::ALL.map(|lane| counters.lane(lane).connects.load(Relaxed))
    };
    let before = connects();
    fails.store(true, Relaxed);
    // This makes node 1 replace its connections.
    one.set_cluster(ClusterId(7));
    until("reconnected", || {
        connects()
            .iter()
            .zip(before)
            .all(|(now, before)| *now > before)
    })
    .await;
    two.stop().await;
    until_trouble(&one, "no name server; the last good address failed too").await;
}
