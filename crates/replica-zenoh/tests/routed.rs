//! Runs nodes whose sessions connect only to zenoh routers on loopback.

use replica_runtime::crdt::lattice::SetUnion;
use replica_runtime::net::{Handler, Transport as _};
use replica_runtime::{Bytes, JoinError, LastWriterWins, Node, NodeId, testing};
use replica_zenoh::{Error, Network, ZenohTransport};
use std::io::{self, Read as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};
use zenoh::{Config, Session, Wait as _};

type Visitors = SetUnion<u32>;

/// Returns a loopback endpoint that is free now.
fn free_endpoint() -> String {
    let socket = TcpListener::bind("127.0.0.1:0").expect("a free port");
    format!("tcp/{}", socket.local_addr().expect("an address"))
}

async fn open(mode: &str, listen: &[&str], connect: &[&str]) -> Session {
    let config = Config::from_json5(&format!(
        r#"{{
            mode: "{mode}",
            listen: {{ endpoints: {listen:?} }},
            connect: {{ endpoints: {connect:?} }},
            scouting: {{ multicast: {{ enabled: false }}, gossip: {{ enabled: false }} }},
        }}"#
    ));
    let session = zenoh::open(config.expect("a valid configuration")).await;
    session.expect("the session opens")
}

/// Opens a session that has no link except the one to the router.
async fn client(router: &str) -> Network {
    Network::new(open("client", &[], &[router]).await, "test").expect("a valid name")
}

async fn until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !is_true().await {
        assert!(started.elapsed().as_secs() < 120, "never: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until every node has exactly the `expected` visitors under `key`.
async fn until_all_have(nodes: &[Node<Visitors>], key: &str, expected: &[u32]) {
    for node in nodes {
        until(&format!("{} has {expected:?}", node.id()), async || {
            let visitors = node.get(key).await.expect("a local read");
            visitors.unwrap_or_default().iter().eq(expected)
        })
        .await;
    }
}

async fn visit(node: &Node<Visitors>, key: &str) {
    let id = node.id().0;
    let written = node.update(key, move |visitors| visitors.insert(id)).await;
    written.expect("a local write");
}

fn reachable_peers(node: &Node<Visitors>) -> usize {
    let peers = node.status().peers.into_iter();
    peers.filter(|peer| peer.is_reachable).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn transport_passes_the_conformance_suite_through_a_router() {
    let endpoint = free_endpoint();
    let _router = open("router", &[&endpoint], &[]).await;
    let mut networks = Vec::new();
    for _ in 1..=4 {
        networks.push(client(&endpoint).await);
    }
    let networks = Arc::new(networks);
    testing::transport::check(move |node, _, handler| {
        networks[node.0 as usize - 1].transport(node, handler)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gossip_store_of_20_nodes_converges_across_routers_and_after_an_outage() {
    // Ten nodes at each of two sites, and a third router as the only path between the sites.
    let east = free_endpoint();
    let west = free_endpoint();
    let _sites = [
        open("router", &[&east], &[]).await,
        open("router", &[&west], &[]).await,
    ];
    let link = open("router", &[], &[&east, &west]).await;
    let mut nodes = Vec::new();
    for id in 1..=20 {
        let network = client(if id <= 10 { &east } else { &west }).await;
        let node = network
            .node(id, 1..=20)
            .in_memory()
            .insecure()
            .gossip(3)
            .start::<Visitors>()
            .await;
        nodes.push(node.expect("the node starts"));
    }
    let all = Vec::from_iter(1..=20);
    for node in &nodes {
        visit(node, "before").await;
    }
    until_all_have(&nodes, "before", &all).await;

    link.close().await.expect("the router stops");
    for node in &nodes {
        until("the other site is gone", async || {
            reachable_peers(node) == 9
        })
        .await;
        visit(node, "during").await;
    }
    until_all_have(&nodes[..10], "during", &all[..10]).await;
    until_all_have(&nodes[10..], "during", &all[10..]).await;

    let _link = open("router", &[], &[&east, &west]).await;
    until_all_have(&nodes, "during", &all).await;
    for node in &nodes {
        until("all are reachable", async || reachable_peers(node) == 19).await;
    }

    let network = client(&west).await;
    let found = network.discover().await.expect("the session is open");
    assert!(found.iter().eq(&all), "{found:?}");
    let newcomer = network
        .node(21, found)
        .in_memory()
        .insecure()
        .gossip(3)
        .start()
        .await;
    nodes.push(newcomer.expect("the node starts"));
    visit(&nodes[20], "after").await;
    until_all_have(&nodes, "before", &all).await;
    until_all_have(&nodes, "after", &[21]).await;
    for node in nodes {
        node.shutdown().await.ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_joins_a_quorum_cluster_with_an_invitation_from_the_network() {
    type Number = LastWriterWins<u32>;
    let endpoint = free_endpoint();
    let _router = open("router", &[&endpoint], &[]).await;
    let here = client(&endpoint).await;
    let there = client(&endpoint).await;
    let alone = there.invitation(2).await.expect_err("no node runs");
    assert!(matches!(alone, Error::Join(JoinError::Unreachable { .. })));

    let first = here
        .node(1, [])
        .in_memory()
        .insecure()
        .start::<Number>()
        .await
        .expect("it starts");
    first.put("answer", &42).await.expect("it serves");
    until("node 1 invites", async || there.invitation(2).await.is_ok()).await;
    let taken = there.invitation(1).await.expect_err("node 1 runs");
    assert!(matches!(taken, Error::Join(JoinError::InUse(NodeId(1)))));

    let invitation = there.invitation(2).await.expect("node 1 invites");
    let second = there
        .node(2, [])
        .in_memory()
        .insecure()
        .invitation(invitation)
        .start::<Number>();
    let second = second.await.expect("it starts");
    second.ready().await.expect("it joins");
    assert_eq!(second.get("answer").await.expect("it forwards"), Some(42));
}

/// Returns an endpoint that passes one connection on to `router`, at about 1 MB/s in each direction.
fn slow_link(router: &str) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let endpoint = format!("tcp/{}", socket.local_addr().expect("an address"));
    let far = TcpStream::connect(router.trim_start_matches("tcp/")).expect("the router listens");
    let pass = |from: &TcpStream, mut to: &TcpStream| {
        while io::copy(&mut from.take(10_000), &mut to).is_ok_and(|bytes| bytes > 0) {
            std::thread::sleep(Duration::from_millis(10));
        }
    };
    std::thread::spawn(move || {
        let (near, _) = socket.accept().expect("a connection");
        std::thread::scope(|scope| {
            scope.spawn(|| pass(&near, &far));
            pass(&far, &near);
        });
    });
    endpoint
}

#[derive(Default)]
struct FirstFrame(OnceLock<Bytes>);

impl Handler for FirstFrame {
    fn message(&self, _: NodeId, frame: Bytes) {
        self.0.get_or_init(|| frame);
    }

    fn reachable(&self, _: NodeId, _: bool) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn frame_of_16_mb_crosses_a_link_of_1_mb_per_second() -> io::Result<()> {
    let endpoint = free_endpoint();
    let _router = open("router", &[&endpoint], &[]).await;
    let here = client(&slow_link(&endpoint)).await;
    let there = client(&endpoint).await;
    let received = Arc::<FirstFrame>::default();
    let sender = here.transport(NodeId(1), Arc::<FirstFrame>::default())?;
    let _receiver = there.transport(NodeId(2), received.clone())?;
    until("node 2 runs", async || sender.trouble(NodeId(2)).is_none()).await;
    let frame = Vec::from_iter((0..=250u8).cycle().take(16_000_000));
    sender.send(NodeId(2), frame.clone().into());
    until("the frame arrives", async || received.0.get().is_some()).await;
    assert!(received.0.get().is_some_and(|bytes| *bytes == frame));
    Ok(())
}

/// Waits for zenoh's pending replays of known tokens, and holds up later ones until the result is
/// dropped. zenoh has one thread for them. The session must know the token `marker`.
fn pause_replays(session: &Session) -> zenoh::Result<mpsc::Receiver<()>> {
    let (sender, pause) = mpsc::sync_channel(0);
    let block = move |_| while sender.send(()).is_ok() {};
    let marker = session.liveliness().declare_subscriber("marker");
    let _marker = marker.history(true).callback(block).wait()?;
    pause.recv_timeout(Duration::from_secs(120))?;
    Ok(pause)
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_that_stops_while_a_node_starts_is_unreachable_until_it_returns() -> zenoh::Result<()>
{
    let endpoint = free_endpoint();
    let _router = open("router", &[&endpoint], &[]).await;
    let session = open("client", &[], &[&endpoint]).await;
    let here = Network::new(session.clone(), "test")?;
    let there = client(&endpoint).await;
    let start = |network: &Network, id| network.transport(NodeId(id), Arc::<FirstFrame>::default());
    let has_peer = |node: &ZenohTransport| node.trouble(NodeId(3)).is_none();
    // A session knows only the tokens that it subscribes to.
    let _known = session.liveliness().declare_subscriber("marker").await?;
    let _marker = session.liveliness().declare_token("marker").await?;
    let first = start(&here, 1)?;
    let peer = start(&there, 3)?;
    until("the session knows the peer", async || has_peer(&first)).await;

    // The withdrawal of the peer's token would overtake zenoh's replay to the second node.
    let pause = pause_replays(&session)?;
    let second = start(&here, 2)?;
    peer.stop().await;
    for node in [&first, &second] {
        until("the peer is gone", async || !has_peer(node)).await;
    }
    drop(pause);
    drop(pause_replays(&session)?);
    assert_eq!(second.trouble(NodeId(1)), None);
    assert!(!has_peer(&second));
    assert_eq!(here.discover().await?, [1, 2].into());

    drop((first, here));
    let peer = start(&there, 3)?;
    until("the peer is back", async || has_peer(&second)).await;
    peer.stop().await;
    until("the peer is gone again", async || !has_peer(&second)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn discover_finds_the_peers_that_a_running_node_knows() -> zenoh::Result<()> {
    let endpoint = free_endpoint();
    let _router = open("router", &[&endpoint], &[]).await;
    let here = client(&endpoint).await;
    let there = client(&endpoint).await;
    let node = here.transport(NodeId(1), Arc::<FirstFrame>::default())?;
    let _peer = there.transport(NodeId(2), Arc::<FirstFrame>::default())?;
    until("node 2 runs", async || node.trouble(NodeId(2)).is_none()).await;
    // zenoh loses a reply only if the querying thread is descheduled at the wrong moment.
    for _ in 0..2000 {
        assert_eq!(here.discover().await?, [1, 2].into());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn discover_finds_more_nodes_than_a_zenoh_channel_holds() -> zenoh::Result<()> {
    let session = open("router", &[&free_endpoint()], &[]).await;
    let mut tokens = Vec::new();
    for id in 1..=300 {
        let token = format!("replica/test/node/{id}/session");
        tokens.push(session.liveliness().declare_token(token).await?);
    }
    let found = Network::new(session, "test")?.discover().await?;
    assert_eq!(found, (1..=300).collect());
    Ok(())
}
