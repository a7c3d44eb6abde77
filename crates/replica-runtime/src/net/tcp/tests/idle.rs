//! The idle lanes of a node with many peers.

use super::strangers::{greet, hello, is_closed};
use super::*;
use crate::net::tcp::addresses::Addresses;
use crate::net::tcp::handshake::{Answer, Hello, Welcome};
use crate::net::tcp::stream::{read_frame, write_frame};
use bytes::BytesMut;
use tokio::net::TcpStream;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

/// Lists nodes 1 to `count`. Only the configured nodes have an address, so no other is dialled.
fn list(transport: &TcpTransport, count: u32) {
    let nodes: Vec<_> = (1..=count).map(|id| (NodeId(id), None)).collect();
    transport.set_peers(&nodes);
}

/// Starts node 1 of 1,000, and returns it with the listener of node 2.
async fn one_of_a_thousand(heartbeat: Duration, dead: Duration) -> (TcpTransport, TcpListener) {
    let (listeners, nodes) = listeners(2).await;
    let [own, other]: [TcpListener; 2] = listeners.try_into().expect("two");
    let mut options = options(1, &nodes);
    options.timeouts.heartbeat = heartbeat;
    options.timeouts.dead = dead;
    let one = TcpTransport::start_on(own, options, recorder().0).expect("it starts");
    list(&one, 1_000);
    (one, other)
}

/// Accepts the small lane of node 1 , and replies to one heartbeat.
async fn accept_idle_lane(listener: &TcpListener) -> TcpStream {
    loop {
        let (mut stream, _) = listener.accept().await.expect("node 1 dials");
        let frame = read_frame(&mut stream, &mut BytesMut::new(), 1024).await;
        let hello = Hello::decode(&frame.expect("a frame")).expect("a hello");
        if hello.lane == Lane::Large {
            continue;
        }
        let welcome = Answer::Welcome(Welcome {
            node: TWO,
            cluster: None,
            nonce: hello.nonce,
        });
        let sent = write_frame(&mut stream, &handshake::encode(&welcome)).await;
        sent.expect("node 1 reads");
        reply_to_heartbeat(&mut stream, &mut BytesMut::new()).await;
        return stream;
    }
}

async fn reply_to_heartbeat(stream: &mut TcpStream, buffer: &mut BytesMut) {
    let frame = read_frame(stream, buffer, 1024).await;
    assert!(frame.expect("a heartbeat").is_empty());
    write_frame(stream, &[]).await.expect("node 1 reads");
}

#[tokio::test]
async fn peer_becomes_idle_without_an_outage_when_the_cluster_grows_and_data_ends_that() {
    let ([a, b], [at_a, at_b]) = pair_with(|options| options.timeouts.dead = LIMIT).await;
    assert!(at_a.idle.try_recv().is_err());
    list(&a, 1_000);
    assert_eq!(next(&at_a.idle).await, (TWO, true));

    a.send(TWO, Bytes::from_static(b"data"));
    assert_eq!(next(&at_a.idle).await, (TWO, false));
    assert_eq!(next(&at_b.messages).await, (ONE, Bytes::from("data")));
    assert_eq!(next(&at_a.idle).await, (TWO, true));

    assert!(at_b.idle.try_recv().is_err(), "node 2 has few peers");
    assert!(at_a.reachable.try_recv().is_err() && at_b.reachable.try_recv().is_err());
    drop(b);
}

#[tokio::test]
async fn receiver_with_few_peers_allows_the_requested_silence_and_no_more() {
    let (listeners, nodes) = listeners(3).await;
    let [own, _two, _three]: [TcpListener; 3] = listeners.try_into().expect("three");
    let mut options = options(1, &nodes);
    options.timeouts.heartbeat = Duration::from_millis(10);
    options.timeouts.dead = Duration::from_millis(30);
    let (handler, records) = recorder();
    let one = TcpTransport::start_on(own, options, handler).expect("it starts");
    let connect = async |node, idle_delay_ms| {
        let hello = Hello {
            node,
            idle_delay_ms,
            ..hello()
        };
        greet(&one, &hello).await.expect("a welcome")
    };

    let mut patient = connect(TWO, u32::MAX).await;
    is_closed(&mut connect(NodeId(3), 100).await).await;
    write_frame(&mut patient, b"late").await.expect("it reads");
    assert_eq!(next(&records.messages).await, (TWO, Bytes::from("late")));
}

#[tokio::test]
async fn idle_lane_stays_silent_until_data_reveals_that_the_peer_is_dead() {
    // The next heartbeat of the idle lane is due only after `LIMIT`.
    let dead = Duration::from_secs(1);
    let (one, listener) = one_of_a_thousand(dead / 2, dead).await;
    let mut stream = accept_idle_lane(&listener).await;
    let mut buffer = BytesMut::new();
    let silence = time::timeout(dead * 3 / 2, read_frame(&mut stream, &mut buffer, 1024)).await;
    assert!(silence.is_err(), "{silence:?}");

    one.send(TWO, Bytes::from_static(b"data"));
    let frame = read_frame(&mut stream, &mut buffer, 1024).await;
    assert_eq!(frame.expect("the connection is open"), b"data"[..]);
    is_closed(&mut stream).await;
}

/// Connects two nodes that each list 16 others, and waits until their lanes have begun to rest.
async fn resting_pair() -> ([TcpTransport; 2], [Records; 2]) {
    let (transports, records) = pair_with(|options| {
        options.timeouts.heartbeat = Duration::from_millis(20);
        options.timeouts.dead = Duration::from_secs(1);
    })
    .await;
    transports.iter().for_each(|it| list(it, 17));
    until("one connection is left", || {
        incoming(&transports) == [[0, 0], [1, 0]]
    })
    .await;
    (transports, records)
}

/// Returns the connections that each of two nodes has accepted from the other, by lane.
fn incoming([one, two]: &[TcpTransport; 2]) -> [[usize; 2]; 2] {
    [(one, TWO), (two, ONE)].map(|(at, from)| at.shared.peers.get(from).expect("a peer").incoming())
}

#[tokio::test]
async fn unused_lanes_close_without_an_outage_and_open_for_their_next_frame() {
    let (transports, records) = resting_pair().await;
    let [one, two] = &transports;
    let mut control = Frame::from(vec![7]);
    control.is_control = true;
    for (from, to, at) in [(one, TWO, &records[1]), (two, ONE, &records[0])] {
        assert!(from.is_reachable(to));
        from.send(to, control.clone());
        assert_eq!(next(&at.messages).await.1, [7][..]);
    }
    assert_eq!(incoming(&transports), [[0, 0], [1, 0]]);

    for (from, to, at) in [(one, TWO, &records[1]), (two, ONE, &records[0])] {
        for bytes in [10, 100_000] {
            from.send(to, vec![1; bytes]);
            assert_eq!(next(&at.messages).await.1.len(), bytes);
        }
    }
    assert!(records.iter().all(|it| it.reachable.try_recv().is_err()));
}

#[tokio::test]
async fn either_end_of_a_resting_link_notices_that_the_other_stops_and_returns() {
    for (stays, goes) in [(0, 1), (1, 0)] {
        let (transports, records) = resting_pair().await;
        let options = transports[goes].shared.options.clone();
        let stayer = transports[stays].shared.node();
        let goer = options.node;
        transports[goes].stop().await;
        assert_eq!(next(&records[stays].reachable).await, (goer, false));

        let listener = TcpListener::bind(transports[goes].address()).await;
        let (handler, returned) = recorder();
        let started = TcpTransport::start_on(listener.expect("the port is free"), options, handler);
        let _returned = started.expect("it starts");
        assert_eq!(next(&records[stays].reachable).await, (goer, true));
        assert_eq!(next(&returned.reachable).await, (stayer, true));
    }
}

#[tokio::test]
async fn frames_sent_over_a_resting_link_before_a_stop_arrive() {
    let ([_one, two], records) = resting_pair().await;
    let mut control = Frame::from(vec![7]);
    control.is_control = true;
    two.send(ONE, control);
    two.send(ONE, vec![1; 10]);
    two.stop().await;
    let mut lengths = [
        next(&records[0].messages).await.1.len(),
        next(&records[0].messages).await.1.len(),
    ];
    lengths.sort_unstable();
    assert_eq!(lengths, [1, 10]);
}

#[tokio::test]
async fn lane_that_cannot_end_its_rest_makes_both_ends_unreachable() {
    let ([_one, two], records) = resting_pair().await;
    // This listener accepts no connection, so the handshake times out.
    let (_silent, addresses) = listeners(1).await;
    let peer = two.shared.peers.get(ONE).expect("a peer");
    *peer.addresses() = Addresses::new(Some(addresses[0].1.clone()));
    two.send(ONE, vec![1]);
    assert_eq!(next(&records[1].reachable).await, (ONE, false));
    assert_eq!(next(&records[0].reachable).await, (TWO, false));
}
