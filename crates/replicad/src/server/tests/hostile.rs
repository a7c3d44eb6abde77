//! Clients that are slow, silent, greedy or talk nonsense, and what the others notice of them.

use super::*;
use bytes::BytesMut;
use proptest::prelude::*;
use tokio::io::DuplexStream;

/// Limits that make a still connection end soon.
fn impatient() -> Limits {
    Limits {
        stall_timeout: Duration::from_millis(50),
        ..Limits::default()
    }
}

async fn ends(stream: &mut TcpStream) -> String {
    let mut answer = String::new();
    // A connection that is cut off may be reset.
    let _reset = within(stream.read_to_string(&mut answer)).await;
    answer
}

#[tokio::test]
async fn half_a_command_is_not_waited_for_forever() {
    let served = Served::new(impatient()).await;
    let mut other = served.client().await;
    for half in ["*2\r\n$3\r\nGET\r\n$100\r\nabc", "*1000\r\n", "PIN"] {
        let mut stream = served.raw().await;
        stream.write_all(half.as_bytes()).await.expect("sent");
        assert_eq!(ends(&mut stream).await, "", "{half}");
        assert_eq!(within(other.call(&[b"PING"])).await.unwrap(), text("PONG"));
    }
}

#[tokio::test]
async fn a_connection_at_rest_stays_unless_it_is_limited() {
    let served = Served::new(impatient()).await;
    let mut client = served.client().await;
    time::sleep(Duration::from_millis(200)).await;
    assert_eq!(within(client.call(&[b"PING"])).await.unwrap(), text("PONG"));

    let limits = Limits {
        idle_timeout: Some(Duration::from_millis(50)),
        ..Limits::default()
    };
    let served = Served::new(limits).await;
    let mut stream = served.raw().await;
    stream.write_all(b"PING\r\n").await.expect("sent");
    assert_eq!(ends(&mut stream).await, "+PONG\r\n");
}

#[tokio::test]
async fn a_client_that_waits_for_its_answer_is_not_idle() {
    let limits = Limits {
        idle_timeout: Some(Duration::from_millis(20)),
        ..Limits::default()
    };
    let served = Served::new(limits).await;
    served.fake.state().holding = true;
    let mut stream = served.raw().await;
    stream.write_all(b"SET a 1\r\n").await.expect("sent");
    until(|| served.fake.state().held.len() == 1).await;
    time::sleep(Duration::from_millis(200)).await;
    assert!(served.fake.release(), "the connection is there");
    assert_eq!(ends(&mut stream).await, "+OK\r\n");
}

#[tokio::test]
async fn a_client_that_never_reads_is_cut_off_and_gives_its_memory_back() {
    let limits = Limits {
        output_buffer_bytes: 1000,
        max_pipeline_bytes: 10_000,
        max_connections: 2,
        ..impatient()
    };
    let served = Served::new(limits).await;
    let value = Bytes::from(vec![b'v'; 1024 * 1024]);
    served.fake.state().values.insert("big".into(), value);
    let mut greedy = served.raw().await;
    let mut other = served.client().await;
    other.call(&[b"PING"]).await.expect("there is room for two");
    let flood = b"GET big\r\n".repeat(100_000);
    let cut = within(async {
        // Fails when the server has closed the connection.
        while greedy.write_all(&flood).await.is_ok() {}
    });
    cut.await;
    within(async { while served.client().await.call(&[b"PING"]).await.is_err() {} }).await;
    assert_eq!(within(other.call(&[b"PING"])).await.unwrap(), text("PONG"));
}

/// Whether they are read beside the others or past them, as at level `ONE`.
#[tokio::test]
async fn answers_that_are_not_read_are_bounded_in_bytes_and_come_in_order() {
    const MIB: usize = 1024 * 1024;
    const VALUES: u8 = 64;
    for reads_here in [false, true] {
        let limits = Limits {
            max_pipeline_bytes: 4 * MIB,
            ..Limits::default()
        };
        let served = Served::new(limits).await;
        {
            let mut state = served.fake.state();
            state.reads_here = reads_here;
            state.holding = !reads_here;
            for fill in 0..VALUES {
                let key = format!("v{fill}");
                let value = vec![fill; MIB];
                state.values.insert(key.into(), value.into());
            }
        }
        // What the node holds beside its store: four MiB, one answer that goes beyond, and the one that is sent.
        let is_bounded = || {
            let state = served.fake.state();
            let held = state.values.values().filter(|value| !value.is_unique());
            let held = held.count();
            assert!(held <= 6, "{held} MiB wait");
        };
        let mut greedy = served.client().await;
        greedy.queue(&[b"R.LEVEL", b"ONE"]);
        for fill in 0..VALUES {
            greedy.queue(&[b"GET", format!("v{fill}").as_bytes()]);
        }
        assert_eq!(within(greedy.receive()).await.unwrap(), text("OK"));
        if !reads_here {
            until(|| served.fake.state().submitted.len() == usize::from(VALUES)).await;
            served.fake.state().holding = false;
            while served.fake.release() {}
            is_bounded();
        }
        let mut other = served.client().await;
        let value = within(other.call(&[b"GET", b"v7"])).await.unwrap();
        assert_eq!(value, Value::Bytes(vec![7; MIB].into()));
        for fill in 0..VALUES {
            is_bounded();
            let value = within(greedy.receive()).await.unwrap();
            assert_eq!(value, Value::Bytes(vec![fill; MIB].into()));
        }
    }
}

#[tokio::test]
async fn a_client_that_sends_everything_before_it_reads_does_not_wait_for_itself() {
    const MIB: usize = 1024 * 1024;
    let limits = Limits {
        max_pipeline_bytes: 4 * MIB,
        ..Limits::default()
    };
    let served = Served::new(limits).await;
    let value = Bytes::from(vec![b'v'; MIB]);
    served.fake.state().values.insert("big".into(), value);
    let mut client = served.raw().await;
    let mut commands = b"GET big\r\n".repeat(64);
    commands.extend_from_slice(b"SET last 1\r\n");
    client.write_all(&commands).await.expect("sent");
    until(|| served.fake.state().values.contains_key(&b"last"[..])).await;
}

#[tokio::test]
async fn stalled_client_over_the_unread_limit_is_disconnected_early_and_blocks_no_other_client() {
    const BYTES: usize = 16 << 20;
    let deaf = async |max_unread_bytes| {
        let served = Served::new(Limits {
            max_unread_bytes,
            ..Limits::default()
        });
        let served = served.await;
        let value = Bytes::from(vec![b'v'; BYTES]);
        served.fake.state().values.insert("big".into(), value);
        let mut stream = served.raw().await;
        stream.write_all(b"GET big\r\n").await.expect("sent");
        (served, stream)
    };
    let (_roomy, mut slow) = deaf(2 * BYTES).await;
    let (crowded, mut cut) = deaf(1 << 20).await;
    let mut other = crowded.client().await;
    let read = within(other.call(&[b"GET", b"big"])).await;
    assert!(matches!(read, Ok(Value::Bytes(value)) if value.len() == BYTES));
    within(async {
        loop {
            let told = other.call(&[b"INFO", b"clients"]).await;
            if format!("{told:?}").contains("connected_clients:1\\r") {
                break;
            }
            time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    assert!(ends(&mut cut).await.len() < BYTES);
    slow.shutdown().await.expect("half closed");
    assert!(ends(&mut slow).await.len() > BYTES);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs all of 127.0.0.0/8")]
async fn one_address_has_a_limit_of_its_own() {
    let limits = Limits {
        max_connections_per_address: 1,
        ..Limits::default()
    };
    let served = Served::new(limits).await;
    let mut first = served.client().await;
    first.call(&[b"PING"]).await.expect("the first is served");
    let refused = "-ERR max number of clients reached\r\n";
    assert_eq!(ends(&mut served.raw().await).await, refused);
    let connect = |from: [u8; 4]| async move {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket
            .bind((IpAddr::from(from), 0).into())
            .expect("a loopback address");
        socket
            .connect(served.address)
            .await
            .expect("the server listens")
    };
    let mut elsewhere = connect([127, 0, 0, 2]).await;
    elsewhere
        .write_all(b"PING\r\nQUIT\r\n")
        .await
        .expect("sent");
    assert_eq!(ends(&mut elsewhere).await, "+PONG\r\n+OK\r\n");
}

#[tokio::test]
async fn commands_that_are_half_sent_are_bounded_together_and_short_ones_pass() {
    let fake = Fake::new(Limits {
        max_unfinished_bytes: 300_000,
        ..Limits::default()
    });
    let shared = Arc::new(Shared::new(Arc::new(fake), None));
    let (_stop, shutdown) = watch::channel(false);
    let [mut first, mut second] = [(); 2].map(|()| {
        let (client, server) = tokio::io::duplex(1024);
        let (reader, writer) = tokio::io::split(server);
        let shared = Arc::clone(&shared);
        let queue = Queue::default();
        tokio::spawn(connection::run(
            reader,
            writer,
            shared,
            queue,
            shutdown.clone(),
        ));
        client
    });
    let ask = async |client: &mut DuplexStream, bytes: &[u8]| {
        let mut reply = Vec::with_capacity(1024);
        within(client.write_all(bytes)).await.expect("sent");
        within(client.read_buf(&mut reply)).await.expect("a reply");
        String::from_utf8(reply).expect("text")
    };
    let set = encode(&[b"SET".to_vec(), b"k".to_vec(), LONG.to_vec()]);
    let (most, rest) = set.split_at(set.len() - 10);
    first.write_all(most).await.expect("sent");
    let refused = ask(&mut second, &set).await;
    assert!(
        refused.starts_with("-TRYAGAIN") && refused.contains("300000"),
        "{refused}"
    );
    assert_eq!(ask(&mut second, b"SET short v\r\n").await, "+OK\r\n");
    assert_eq!(ask(&mut first, rest).await, "+OK\r\n");
    assert_eq!(ask(&mut second, &set).await, "+OK\r\n");
}

/// How many of 100 connections with one command are done before a last one with another.
async fn done_before(first: &[&[u8]], last: &[&[u8]]) -> usize {
    let shared = Arc::new(Shared::new(Arc::new(Fake::new(Limits::default())), None));
    let (_stop, shutdown) = watch::channel(false);
    let serve = |words: &[&[u8]], is_last: bool| {
        let words: Vec<_> = words.iter().map(|word| word.to_vec()).collect();
        let reader = io::Cursor::new(encode(&words));
        let writer = tokio::io::sink();
        let shared = Arc::clone(&shared);
        let queue = Queue::default();
        let served = connection::run(reader, writer, shared, queue, shutdown.clone());
        async move { served.await.map(|()| is_last).expect("it ends in order") }
    };
    serve(&[b"SET", b"long", &LONG], false).await;
    let mut all: JoinSet<_> = (0..100).map(|_| serve(first, false)).collect();
    all.spawn(serve(last, true));
    let in_turn = all.join_all().await;
    in_turn.iter().take_while(|is_last| !**is_last).count()
}

static LONG: [u8; 256 << 10] = [0; 256 << 10];

#[tokio::test]
async fn a_short_command_overtakes_the_long_ones_of_other_connections() {
    let done = done_before(&[b"SET", b"long", &LONG], &[b"SET", b"short", b"v"]).await;
    assert!(done < 20, "{done} came first");
}

#[tokio::test]
async fn a_short_reply_overtakes_the_long_ones_of_other_connections() {
    let done = done_before(&[b"GET", b"long"], &[b"GET", b"short"]).await;
    assert!(done < 20, "{done} came first");
}

/// A connection in memory to a fake node, served until its end.
fn in_memory() -> (DuplexStream, tokio::task::JoinHandle<io::Result<()>>) {
    let fake = Arc::new(Fake::new(Limits {
        max_value_bytes: 100,
        max_key_bytes: 20,
        ..Limits::default()
    }));
    let shared = Arc::new(Shared::new(fake as Arc<dyn Backend>, None));
    let (client, server) = tokio::io::duplex(64);
    let task = tokio::spawn(async move {
        let (reader, writer) = tokio::io::split(server);
        // The sender lives as long as the connection.
        let (_stop, shutdown) = watch::channel(false);
        connection::run(reader, writer, shared, Queue::default(), shutdown).await
    });
    (client, task)
}

/// Everything that is answered to these pieces, sent one by one.
async fn converse(pieces: Vec<Vec<u8>>) -> Vec<u8> {
    let (client, task) = in_memory();
    let (mut reader, mut writer) = tokio::io::split(client);
    let sending = async move {
        for piece in pieces {
            // The server may have closed the connection over what came before.
            if writer.write_all(&piece).await.is_err() {
                break;
            }
            tokio::task::yield_now().await;
        }
        let _closed = writer.shutdown().await;
    };
    let mut answers = Vec::new();
    let (_, read) = within(async { tokio::join!(sending, reader.read_to_end(&mut answers)) }).await;
    read.expect("the connection ends in order");
    let _lost = within(task).await.expect("the connection does not panic");
    answers
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
}

/// How many whole replies there are, and whether that is all.
fn replies(answers: &[u8]) -> (usize, bool) {
    let mut rest = BytesMut::from(answers);
    let mut count = 0;
    loop {
        match redis_protocol::resp2::decode::decode_bytes_mut(&mut rest) {
            Ok(Some(_)) => count += 1,
            Ok(None) => return (count, rest.is_empty()),
            Err(error) => panic!("not a reply: {error}"),
        }
    }
}

/// A command, or something like one.
fn command() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let names = crate::commands::names();
    let word = prop_oneof![
        4 => proptest::sample::select(vec!["a", "b", "1", "-7", "TYPE", "COUNT", "ONE", "ON", "0", "LEVEL"])
            .prop_map(|word| word.as_bytes().to_vec()),
        1 => proptest::collection::vec(any::<u8>(), 0..120),
    ];
    let name = prop_oneof![
        9 => proptest::sample::select(names).prop_map(|name| name.as_bytes().to_vec()),
        1 => proptest::collection::vec(any::<u8>(), 0..10),
    ];
    let words = proptest::collection::vec(word, 0..6);
    (name, words).prop_map(|(name, words)| [vec![name], words].concat())
}

fn encode(command: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", command.len()).into_bytes();
    for word in command {
        bytes.extend(format!("${}\r\n", word.len()).into_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// What changes the connection itself, or tells the time, the process or a random cursor.
fn is_steady(command: &[Vec<u8>]) -> bool {
    let unsteady = [
        "QUIT",
        "HELLO",
        "INFO",
        "TIME",
        "SCAN",
        "R.EXPLAIN",
        "R.SESSION",
        "REPLICAD",
    ];
    !unsteady
        .iter()
        .any(|name| command[0].eq_ignore_ascii_case(name.as_bytes()))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn every_command_is_answered_once_however_the_stream_is_cut(
        commands in proptest::collection::vec(command(), 0..12),
        cuts in proptest::collection::vec(any::<proptest::sample::Index>(), 0..30),
    ) {
        let commands: Vec<_> = commands.into_iter().filter(|command| is_steady(command)).collect();
        let stream: Vec<u8> = commands.iter().flat_map(|command| encode(command)).collect();
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(stream.len() + 1)).collect();
        cuts.extend([0, stream.len()]);
        cuts.sort_unstable();
        let pieces = cuts.windows(2).map(|cut| stream[cut[0]..cut[1]].to_vec()).collect();
        let runtime = runtime();
        let whole = runtime.block_on(converse(vec![stream]));
        prop_assert_eq!(replies(&whole), (commands.len(), true));
        let cut = runtime.block_on(converse(pieces));
        prop_assert_eq!(&cut, &whole);
    }

    #[test]
    fn noise_ends_a_connection_in_order(
        commands in proptest::collection::vec(command(), 0..3),
        noise in proptest::collection::vec(
            prop_oneof![any::<u8>(), proptest::sample::select(b"*$:\r\n0123456789 ".to_vec())],
            0..200,
        ),
    ) {
        let mut pieces: Vec<_> = commands.iter().map(|command| encode(command)).collect();
        pieces.push(noise);
        let answers = runtime().block_on(converse(pieces));
        // HELLO 3 may have changed the spelling.
        if !answers.contains(&b'%') && !answers.contains(&b'_') && !answers.contains(&b'~') {
            let (_, is_whole) = replies(&answers);
            prop_assert!(is_whole, "the last reply is cut");
        }
    }
}

/// A socket that is closed with bytes unread is reset, and what the client has not read yet is gone.
#[tokio::test]
async fn replies_before_the_last_one_arrive_whatever_is_sent_behind_it() {
    const READS: usize = 50;
    let served = Served::new(Limits::default()).await;
    let value = "v".repeat(100_000);
    let mut client = served.client().await;
    client.queue(&[b"SET", b"a", value.as_bytes()]);
    assert_eq!(client.receive().await.expect("answered"), text("OK"));
    let mut stream = served.raw().await;
    let commands = "GET a\r\n".repeat(READS) + "QUIT\r\n" + &"GET a\r\n".repeat(4_000);
    stream.write_all(commands.as_bytes()).await.expect("sent");
    time::sleep(Duration::from_millis(100)).await;
    let mut answer = Vec::new();
    within(stream.read_to_end(&mut answer))
        .await
        .expect("closed in order");
    let reply = format!("${}\r\n{value}\r\n", value.len());
    assert_eq!(answer.len(), READS * reply.len() + "+OK\r\n".len());
}
