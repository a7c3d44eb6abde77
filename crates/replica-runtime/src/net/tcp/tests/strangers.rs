//! What is refused, and what hostile or broken peers can do.

use super::*;
use crate::cluster::ConflictPolicy;
use crate::cluster::StoreTerms;
use crate::net::tcp::accept::Handshakes;
use crate::net::tcp::handshake::{Answer, Hello};
use crate::net::tcp::stream::{read_frame, write_frame};
use bytes::BytesMut;
use std::net::IpAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// Node 1 of three, whose peers are played by the test.
async fn node_one(
    change: impl Fn(&mut TransportOptions),
) -> (TcpTransport, Records, Vec<TcpListener>) {
    let (mut listeners, nodes) = listeners(3).await;
    let mut options = options(1, &nodes);
    change(&mut options);
    let (handler, records) = recorder();
    let own = listeners.remove(0);
    let transport = TcpTransport::start_on(own, options, handler).expect("it starts");
    (transport, records, listeners)
}

pub(super) fn hello() -> Hello {
    Hello {
        address: None,
        idle_delay_ms: 0,
        purpose: handshake::Purpose::Own,
        node: NodeId(2),
        to: NodeId(1),
        lane: Lane::Small,
        cluster_name: "demo".into(),
        cluster: None,
        nonce: 5,
        process: 6,
        terms: None,
    }
}

/// Says hello to a node. Its connection, or why not.
pub(super) async fn greet(to: &TcpTransport, hello: &Hello) -> Result<TcpStream, String> {
    let mut stream = TcpStream::connect(to.address()).await.expect("it listens");
    let bytes = handshake::encode(hello);
    write_frame(&mut stream, &bytes).await.expect("it reads");
    let mut buffer = BytesMut::new();
    let answer = read_frame(&mut stream, &mut buffer, 1024).await;
    let answer = answer.map_err(|error| error.to_string())?;
    let welcome = Answer::decode(&answer).map_err(|error| error.to_string())?;
    assert_eq!((welcome.node, welcome.nonce), (NodeId(1), hello.nonce));
    Ok(stream)
}

/// Completes when the other side has closed.
pub(super) async fn is_closed(stream: &mut TcpStream) {
    let mut rest = [0; 1024];
    let closed = async { while !matches!(stream.read(&mut rest).await, Ok(0) | Err(_)) {} };
    time::timeout(LIMIT, closed).await.expect("it closes");
}

#[tokio::test]
async fn rejected_node_receives_the_reason() {
    let (one, _records, _peers) = node_one(|options| options.cluster = Some(ClusterId(1))).await;
    let refused = async |change: &dyn Fn(&mut Hello)| {
        let mut hello = hello();
        change(&mut hello);
        greet(&one, &hello).await.expect_err("refused")
    };
    let reasons = [
        (
            refused(&|h| h.node = NodeId(9)).await,
            "node 9, which is not in the accepting node's list of nodes",
        ),
        (
            refused(&|h| h.node = NodeId(1)).await,
            "which is the accepting node's id: two processes have the same id",
        ),
        (
            refused(&|h| h.to = NodeId(3)).await,
            "meant for node 3 but reached node 1",
        ),
        (
            refused(&|h| h.cluster_name = "other".into()).await,
            "cluster name mismatch: the refusing node has \"demo\", the refused node has \"other\"",
        ),
        (
            refused(&|h| h.cluster = Some(ClusterId(2))).await,
            "cluster id mismatch: the refusing node has 00000000000000000000000000000001, the \
             refused node has 00000000000000000000000000000002",
        ),
    ];
    for (reason, expected) in &reasons {
        assert!(
            reason.starts_with("the peer refused: ") && reason.contains(expected),
            "{reason}"
        );
    }
    assert_eq!(one.counters().refused.load(Relaxed), 5);
    assert!(greet(&one, &hello()).await.is_ok());
}

#[tokio::test]
async fn nodes_that_differ_about_their_store_do_not_connect() {
    let ours = StoreTerms::new(ConflictPolicy::Hybrid, &replica::Config::new(NodeId(1), 3));
    let (one, _records, _peers) = node_one(|options| options.terms = Some(ours)).await;
    let greet_with = async |terms: StoreTerms| {
        let terms = Some(terms);
        greet(&one, &Hello { terms, ..hello() }).await
    };
    let partitions = ours.partitions / 2;
    let other = StoreTerms { partitions, ..ours };
    let reason = greet_with(other).await.expect_err("refused");
    let expected = format!(
        "the peer refused: all nodes of a cluster must have the same store settings, but \
         store.partitions is {} here and {partitions} there",
        ours.partitions
    );
    assert_eq!(reason, expected);
    let write_quorum = 1;
    let lax = StoreTerms {
        write_quorum,
        ..ours
    };
    assert!(greet_with(lax).await.is_err());
    assert!(greet_with(ours).await.is_ok());
}

#[tokio::test]
async fn older_peer_is_refused_and_both_nodes_learn_what_to_do() {
    let (one, _records, mut listeners) = node_one(|_| ()).await;
    tokio::spawn(refuse_as_wire_7(listeners.remove(0)));
    until("the node names the cause", || {
        let trouble = one.trouble(NodeId(2)).unwrap_or_default();
        trouble.contains("an older wire version (7) than this node (8); stop all nodes")
    })
    .await;

    let mut stream = TcpStream::connect(one.address()).await.expect("it listens");
    let sent = write_frame(&mut stream, b"replicad\x04\x07any hello").await;
    sent.expect("it reads");
    let answer = read_frame(&mut stream, &mut BytesMut::new(), 1024).await;
    let reason = Answer::decode(&answer.expect("a reply"))
        .expect_err("refused")
        .to_string();
    assert!(
        reason.contains("a newer wire version (8) than this node (7); stop all nodes"),
        "{reason}"
    );
    is_closed(&mut stream).await;
}

#[tokio::test]
async fn bytes_that_are_no_handshake_close_the_connection_and_nothing_else() {
    let (one, records, _peers) = node_one(|_| {}).await;
    let mut noise = vec![0; 5_000];
    getrandom::fill(&mut noise).expect("randomness");
    let streams: [&[u8]; 6] = [
        b"*1\r\n$4\r\nPING\r\n",
        b"GET / HTTP/1.1\r\n\r\n",
        &[0xff; 64],
        &[0, 0, 0, 0],
        &[0, 0, 0, 8, b'r', b'e', b'p', b'l', b'i', b'c', b'a', b'd'],
        &noise,
    ];
    for bytes in streams {
        let mut stream = TcpStream::connect(one.address()).await.expect("it listens");
        // It may close before it has read everything.
        let _closed = stream.write_all(bytes).await;
        let _closed = stream.shutdown().await;
        is_closed(&mut stream).await;
    }
    until("all are counted", || {
        one.counters().refused.load(Relaxed) == 6
    })
    .await;
    let mut good = greet(&one, &hello()).await.expect("welcome");
    write_frame(&mut good, b"message").await.expect("it reads");
    assert_eq!(
        next(&records.messages).await,
        (NodeId(2), Bytes::from_static(b"message"))
    );
}

/// Opens connections that never finish their handshake.
async fn idle(to: &TcpTransport, count: usize) -> Vec<TcpStream> {
    let mut idle = Vec::new();
    for _ in 0..count {
        let mut stream = TcpStream::connect(to.address()).await.expect("it listens");
        // It may be closed already.
        let _closed = stream.write_all(&[0, 0]).await;
        idle.push(stream);
    }
    idle
}

#[tokio::test]
async fn half_a_handshake_is_given_up() {
    let (one, _records, _peers) = node_one(|options| {
        options.timeouts.handshake = Duration::from_millis(100);
    })
    .await;
    for stream in &mut idle(&one, 3).await {
        is_closed(stream).await;
    }
    until("all are counted", || {
        one.counters().refused.load(Relaxed) == 3
    })
    .await;
}

#[tokio::test]
async fn connections_that_say_nothing_keep_no_peer_out() {
    // With two peers there is room for four all the same.
    let (one, _records, _peers) = node_one(|options| {
        options.limits.max_handshakes = 1;
        options.timeouts.handshake = 10 * LIMIT;
    })
    .await;
    let mut idle = idle(&one, 7).await;
    assert!(greet(&one, &hello()).await.is_ok());
    for stream in &mut idle[..4] {
        is_closed(stream).await;
    }
    assert_eq!(one.counters().crowded.load(Relaxed), 4);
}

#[test]
fn address_with_the_most_handshakes_is_evicted_first() {
    let address = |last| IpAddr::from([10, 0, 0, last]);
    let mut handshakes = Handshakes::default();
    let mut places: Vec<_> = [1, 2, 2, 3]
        .map(|last| handshakes.enter(address(last), 4))
        .into();
    let open = |places: &mut Vec<oneshot::Receiver<()>>| -> Vec<bool> {
        let is_open =
            |place: &mut oneshot::Receiver<()>| place.try_recv() == Err(TryRecvError::Empty);
        places.iter_mut().map(is_open).collect()
    };
    places.push(handshakes.enter(address(1), 4));
    assert_eq!(open(&mut places), [true, false, true, true, true]);
    // Who has finished needs no place.
    drop(places.remove(3));
    places.push(handshakes.enter(address(4), 4));
    assert_eq!(open(&mut places), [true, false, true, true, true]);
    places.push(handshakes.enter(address(4), 4));
    assert_eq!(open(&mut places), [false, false, true, true, true, true]);
}

#[tokio::test]
async fn a_peer_that_announces_too_much_or_falls_silent_is_disconnected() {
    let (one, records, _peers) = node_one(|options| {
        options.limits.max_frame_bytes = 1_000;
        options.timeouts.dead = Duration::from_millis(400);
    })
    .await;
    let mut huge = greet(&one, &hello()).await.expect("welcome");
    huge.write_all(&[0xff, 0xff, 0xff, 0xff, 1, 2, 3])
        .await
        .expect("written");
    is_closed(&mut huge).await;
    let mut silent = greet(&one, &hello()).await.expect("welcome");
    silent
        .write_all(&[0, 0, 0, 100, 1, 2, 3])
        .await
        .expect("written");
    is_closed(&mut silent).await;
    assert!(
        records.messages.try_recv().is_err(),
        "half a frame is no message"
    );
}

#[tokio::test]
async fn a_later_connection_takes_the_place_of_an_earlier() {
    let (one, records, _peers) = node_one(|_| {}).await;
    let mut first = greet(&one, &hello()).await.expect("welcome");
    write_frame(&mut first, b"1").await.expect("it reads");
    next(&records.messages).await;
    let mut second = greet(&one, &hello()).await.expect("welcome");
    is_closed(&mut first).await;
    write_frame(&mut second, b"2").await.expect("it reads");
    assert_eq!(next(&records.messages).await.1, b"2"[..]);
}

/// Accepts what node 1 dials, and shakes hands as node 2 .
pub(super) async fn play_node_two(listener: &TcpListener) -> (TcpStream, Hello) {
    let (mut stream, _) = listener.accept().await.expect("it dials");
    let mut buffer = BytesMut::new();
    let frame = read_frame(&mut stream, &mut buffer, 1024)
        .await
        .expect("it greets");
    let hello = Hello::decode(&frame).expect("it greets");
    let welcome = handshake::Welcome {
        node: NodeId(2),
        cluster: None,
        nonce: hello.nonce,
    };
    let answer = handshake::encode(&Answer::Welcome(welcome));
    write_frame(&mut stream, &answer).await.expect("it reads");
    (stream, hello)
}

/// The same for both lanes.
async fn play_both_lanes(one: &TcpTransport, listener: &TcpListener) -> [(TcpStream, Hello); 2] {
    let lanes = [play_node_two(listener).await, play_node_two(listener).await];
    let (_, counted) = one.peers().next().expect("a peer");
    until("both lanes are connected", || {
        Lane::ALL.map(|lane| counted.lane(lane).connects.load(Relaxed)) == [1, 1]
    })
    .await;
    lanes
}

/// Waits until node 1 has given up a lane to node 2.
async fn until_given_up(one: &TcpTransport) {
    let (_, counted) = one.peers().next().expect("a peer");
    let failures = || Lane::ALL.map(|lane| counted.lane(lane).failures.load(Relaxed));
    until("it is given up", || failures() != [0, 0]).await;
}

/// Its answers would come on the lanes that it connects itself.
#[tokio::test]
async fn a_peer_that_does_not_connect_to_this_node_is_not_reachable() {
    let (one, records, peers) = node_one(|_| {}).await;
    let mut lanes = play_both_lanes(&one, &peers[0]).await;
    let trouble = one.trouble(NodeId(2));
    assert_eq!(
        trouble.as_deref(),
        Some("the peer has not connected to this node")
    );
    one.send(NodeId(2), Bytes::from_static(b"all the same"));
    let small = lanes
        .iter_mut()
        .find(|(_, hello)| hello.lane == Lane::Small);
    let (stream, _) = small.expect("one of the two");
    let mut buffer = BytesMut::new();
    while read_frame(stream, &mut buffer, 1024)
        .await
        .expect("a frame")
        != b"all the same"[..]
    {}
    assert!(!one.is_reachable(NodeId(2)));
    let greet_on = async |lane| {
        let greeted = greet(&one, &Hello { lane, ..hello() }).await;
        greeted.expect("welcome")
    };
    let _small = greet_on(Lane::Small).await;
    assert!(!one.is_reachable(NodeId(2)), "one lane is not enough");
    let large = greet_on(Lane::Large).await;
    assert_eq!(next(&records.reachable).await, (NodeId(2), true));
    assert_eq!(one.trouble(NodeId(2)), None);
    drop(large);
    assert_eq!(next(&records.reachable).await, (NodeId(2), false));
}

#[tokio::test]
async fn a_peer_that_never_reads_costs_no_more_than_its_queue() {
    const FRAME: usize = 10_000;
    let (one, _records, peers) = node_one(|options| {
        options.limits.queue_bytes = 50 * FRAME;
        options.limits.large_frame_bytes = 1 << 20;
        options.timeouts.dead = Duration::from_secs(5);
    })
    .await;
    let held = play_both_lanes(&one, &peers[0]).await;
    let (_, counted) = one.peers().next().expect("a peer");
    let mut most = 0;
    let started = std::time::Instant::now();
    let is_up = || counted.small.dropped_down.load(Relaxed) == 0;
    while counted.small.dropped_full.load(Relaxed) < 1_000 && is_up() {
        assert!(started.elapsed() < LIMIT, "the queue never fills");
        one.send(NodeId(2), vec![1; FRAME]);
        most = most.max(counted.small.queued_bytes.load(Relaxed));
        tokio::task::yield_now().await;
    }
    assert!(counted.small.dropped_full.load(Relaxed) > 0);
    assert!(most > 0 && most <= 50 * FRAME, "{most} bytes were queued");
    // In the end it is given up, and nothing is held for it any more.
    until_given_up(&one).await;
    until("nothing is queued", || {
        counted.small.queued_bytes.load(Relaxed) == 0
    })
    .await;
    drop(held);
}

/// A socket that is closed takes such an answer for an error, and throws away what it has not sent yet.
#[tokio::test]
async fn a_late_answer_to_a_heartbeat_costs_nothing_that_was_sent_before_a_stop() {
    // More than the receiver's socket takes, and less than both do.
    const FRAMES: usize = 500;
    const FRAME: usize = 2_000;
    let (one, _records, peers) = node_one(|options| {
        options.timeouts.dead = LIMIT;
        options.timeouts.stop = LIMIT;
    })
    .await;
    let held = play_both_lanes(&one, &peers[0]).await;
    let (_, counted) = one.peers().next().expect("a peer");
    (0..FRAMES).for_each(|_| one.send(NodeId(2), vec![1; FRAME]));
    let peer = async {
        let small = held
            .into_iter()
            .find(|(_, hello)| hello.lane == Lane::Small);
        let (mut stream, _) = small.expect("one of two");
        // Where sockets are smaller the node is still writing after this time.
        let is_written = || counted.small.frames_sent.load(Relaxed) == FRAMES as u64;
        let _late = time::timeout(Duration::from_secs(1), until("written", is_written)).await;
        stream.write_all(&[0; 4]).await.expect("it is open");
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.expect("no reset");
        all.into_iter().filter(|byte| *byte == 1).count()
    };
    assert_eq!(tokio::join!(one.stop(), peer).1, FRAMES * FRAME);
}

#[tokio::test]
async fn a_peer_that_answers_no_heartbeat_is_given_up() {
    let (one, _records, peers) = node_one(|options| {
        options.timeouts.heartbeat = Duration::from_millis(50);
        options.timeouts.dead = Duration::from_millis(300);
    })
    .await;
    let mut held = play_both_lanes(&one, &peers[0]).await;
    assert_ne!(held[0].1.lane, held[1].1.lane);
    assert_eq!(held[0].1.process, held[1].1.process);
    for (stream, _) in &mut held {
        is_closed(stream).await;
    }
    until_given_up(&one).await;
}

#[tokio::test]
async fn a_peer_that_talks_out_of_turn_is_disconnected() {
    let (one, records, peers) = node_one(|_| {}).await;
    let mut held = play_both_lanes(&one, &peers[0]).await;
    held[0].0.write_all(b"surprise").await.expect("written");
    until("the reason is known", || {
        one.trouble(NodeId(2))
            .is_some_and(|trouble| trouble.contains("other than heartbeat replies"))
    })
    .await;
    assert!(records.messages.try_recv().is_err());
}

#[tokio::test]
async fn control_frame_overtakes_the_data_that_the_peer_has_not_read() {
    let (one, records, peers) = node_one(|options| options.timeouts.dead = LIMIT).await;
    let mut held = play_both_lanes(&one, &peers[0]).await;
    let mut back = greet(&one, &hello()).await.expect("welcome");
    write_frame(&mut back, b"ready").await.expect("it reads");
    assert_eq!(next(&records.messages).await.1, b"ready"[..]);

    (0..1_000).for_each(|_| one.send(NodeId(2), vec![1; 10_000]));
    let mut control = Frame::from(vec![2]);
    control.is_control = true;
    one.send(NodeId(2), control);
    let mut buffer = BytesMut::new();
    let arrival =
        async { while read_frame(&mut back, &mut buffer, 9).await.expect("open") != [2][..] {} };
    time::timeout(LIMIT, arrival).await.expect("it arrives");

    write_frame(&mut held[0].0, b"reply")
        .await
        .expect("it reads");
    assert_eq!(next(&records.messages).await, (NodeId(2), "reply".into()));
}
