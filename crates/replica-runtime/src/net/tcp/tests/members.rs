//! Peers that are added, removed or moved, and requests to join.

use super::*;
use crate::cluster::JoinError;
use crate::net::tcp::handshake::{Answer, Hello};
use crate::net::tcp::stream::{read_frame, write_frame};
use bytes::BytesMut;
use tokio::net::TcpStream;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// Starts a node that accepts unlisted nodes and lists `peers`.
async fn open(node: u32, peers: &[&TcpTransport]) -> TcpTransport {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let own = listener.local_addr().expect("an address").to_string();
    let peers = peers.iter();
    let peers = peers.map(|peer| (peer.shared.options.node, peer.address().to_string()));
    let options = TransportOptions::new(NodeId(node), "demo", "", peers.collect());
    TcpTransport::start_open(listener, options, recorder().0, own).expect("it starts")
}

#[tokio::test]
async fn peers_are_added_and_removed_while_the_transport_runs() {
    let (listeners, nodes) = listeners(2).await;
    let mut started = (1..).zip(listeners).map(|(node, listener)| {
        let options = TransportOptions::new(NodeId(node), "demo", "", Vec::new());
        TcpTransport::start_on(listener, options, recorder().0).expect("it starts")
    });
    let [one, two] = [(); 2].map(|()| started.next().expect("two nodes"));
    let all: Vec<_> = nodes.into_iter().map(|(id, at)| (id, Some(at))).collect();
    for _ in 0..2 {
        one.set_peers(&all);
        two.set_peers(&all);
        until("they connect", || {
            one.is_reachable(TWO) && two.is_reachable(ONE)
        })
        .await;
        one.set_peers(&[]);
        until("the removed node is refused", || {
            let trouble = two.trouble(ONE).unwrap_or_default();
            trouble.contains("not in the accepting node's list") && is_disconnected(&one, TWO)
        })
        .await;
        assert_eq!(one.peers().count(), 0);
    }
}

#[tokio::test]
async fn second_process_with_a_connected_id_is_refused_until_the_first_stops() {
    let one = open(1, &[]).await;
    let first = open(2, &[&one]).await;
    until("the first connects", || one.is_reachable(TWO)).await;
    let second = open(2, &[&one]).await;
    let refusal = format!("node 2 is already connected from {}", first.address());
    until("the second is refused", || {
        second.trouble(ONE).is_some_and(|it| it.contains(&refusal))
    })
    .await;
    assert_eq!(one.address_of(TWO), Some(first.address().to_string()));

    first.stop().await;
    until("the second connects", || second.is_reachable(ONE)).await;
    until("its address is known", || {
        one.address_of(TWO) == Some(second.address().to_string())
    })
    .await;
}

#[tokio::test]
async fn guests_are_limited_and_one_that_disconnects_frees_its_place() {
    let elsewhere = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (mut listeners, nodes) = listeners(1).await;
    let mut options = options(1, &nodes);
    options.timeouts.dead = LIMIT;
    let own = nodes[0].1.clone();
    let one = TcpTransport::start_open(listeners.remove(0), options, recorder().0, own);
    let one = one.expect("it starts");
    one.set_peers(&[(NodeId(500), None)]);
    let connect = async |node| {
        let hello = Hello {
            idle_delay_ms: 0,
            purpose: handshake::Purpose::Own,
            node: NodeId(node),
            to: ONE,
            lane: Lane::Small,
            cluster_name: "demo".into(),
            cluster: None,
            nonce: 0,
            process: 0,
            terms: None,
            address: elsewhere.local_addr().ok().map(|it| it.to_string()),
        };
        let mut stream = TcpStream::connect(one.address()).await?;
        write_frame(&mut stream, &handshake::encode(&hello)).await?;
        let answer = read_frame(&mut stream, &mut BytesMut::new(), 1024).await?;
        Answer::decode(&answer).map(|_| stream)
    };
    let mut guests = Vec::new();
    for node in (2..).take(MAX_GUESTS) {
        guests.push(connect(node).await.expect("there is a place"));
    }
    let refused = connect(400).await.expect_err("all places are taken");
    assert!(refused.to_string().contains("64 such nodes"), "{refused}");
    let _member = connect(500).await.expect("a member needs no place");
    guests.pop();
    until("the guest is dropped", || one.peers().count() == MAX_GUESTS).await;
    connect(400).await.expect("a place is free");
}

#[tokio::test]
async fn joining_names_an_old_seed_another_cluster_name_and_a_silent_seed() {
    let (mut listeners, nodes) = listeners(3).await;
    let mut joiner = TransportOptions::new(NodeId(4), "demo", "", Vec::new());
    tokio::spawn(refuse_as_wire_7(listeners.remove(0)));
    let joined = join(&nodes[0].1, &joiner, None, LIMIT).await;
    assert!(
        matches!(&joined, Err(JoinError::Refused { reason, .. }) if reason.contains("older wire version")),
        "{joined:?}"
    );

    let other = TransportOptions::new(TWO, "other", "", Vec::new());
    let _other = TcpTransport::start_on(listeners.remove(0), other, recorder().0);
    let joined = join(&nodes[1].1, &joiner, None, LIMIT).await;
    assert!(
        matches!(&joined, Err(JoinError::Refused { reason, .. }) if reason.contains("cluster name")),
        "{joined:?}"
    );

    joiner.timeouts.handshake = Duration::from_millis(20);
    let joined = join(&nodes[2].1, &joiner, None, Duration::ZERO).await;
    assert!(
        matches!(joined, Err(JoinError::Unreachable { .. })),
        "{joined:?}"
    );
}
