//! Five times more commands than a cluster can serve.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;
use system_tests::link::Link;
use system_tests::load::{Load, Results, assert_rate_is_kept};

use super::Cluster;
use super::slow_links::{DEFAULT_SETTINGS, cluster_with_link};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);

/// Enough connections that their pipeline limits do not hold the load back.
const CONNECTIONS: usize = 12;

/// Opens a connection that sends commands without waiting for their replies.
fn connect(port: u16, results: Arc<Results>) -> mpsc::Sender<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_nodelay(true).expect("a socket");
    let replies = BufReader::new(stream.try_clone().expect("a socket"));
    thread::spawn(move || {
        for reply in replies.lines().map_while(Result::ok) {
            let count = match reply.split(' ').next() {
                Some("+OK") => &results.completed,
                Some("-UNCERTAIN") => &results.wasted,
                _ => &results.rejected,
            };
            count.fetch_add(1, Relaxed);
        }
    });

    let (sender, commands) = mpsc::channel::<String>();
    thread::spawn(move || {
        while let Ok(mut batch) = commands.recv() {
            batch.extend(commands.try_iter());
            stream.write_all(batch.as_bytes()).expect("the node reads");
        }
    });
    sender
}

fn set_command(number: usize, value: &str) -> String {
    let bytes = value.len();
    format!("*3\r\n$3\r\nSET\r\n$16\r\n{number:016}\r\n${bytes}\r\n{value}\r\n")
}

/// Returns a load of `SET` commands through `ports`.
fn load(ports: &[u16], value_bytes: usize) -> Load<impl FnMut(usize)> {
    let results = Arc::<Results>::default();
    let ports = ports.iter().cycle().take(CONNECTIONS);
    let connections: Vec<_> = ports
        .map(|port| connect(*port, Arc::clone(&results)))
        .collect();
    let value = "v".repeat(value_bytes);
    Load::new(results, move |number| {
        connections[number % CONNECTIONS]
            .send(set_command(number, &value))
            .expect("the connection is open");
    })
}

/// The link sets the capacity, so the test needs little CPU time.
#[test]
fn overloaded_node_answers_every_command_and_recovers() {
    let link = Link::default();
    let cluster = cluster_with_link(2, &link, "[timeouts]\nrequest_ms = 3000\n").begin();
    link.limit(600_000);
    load(&[cluster.port(0)], 1_000).assert_recovers(600, Duration::from_secs(1));
}

/// The link needs over three timeouts for each pipeline.
#[test]
fn pipelining_client_is_slowed_down_and_not_refused() {
    for (count, value_bytes) in [(200, 100_000), (2_000, 10_000)] {
        let link = Link::default();
        let cluster = cluster_with_link(2, &link, "[timeouts]\nrequest_ms = 3000\n").begin();
        link.limit(2_000_000);
        let stream = TcpStream::connect(("127.0.0.1", cluster.port(0))).expect("the node listens");
        let value = "v".repeat(value_bytes);
        let replies: Vec<_> = thread::scope(|scope| {
            scope.spawn(|| {
                for number in 0..count {
                    let command = set_command(number, &value);
                    (&stream)
                        .write_all(command.as_bytes())
                        .expect("the node reads");
                }
            });
            let lines = BufReader::new(&stream).lines().take(count);
            lines.map(|line| line.expect("a reply")).collect()
        });
        assert_eq!(replies.len(), count);
        assert_eq!(replies.iter().find(|reply| *reply != "+OK"), None);
    }
}

#[test]
#[ignore = "measures rates, on an otherwise idle machine"]
fn overloaded_node_executes_few_writes_that_time_out() {
    let link = Link::default();
    let cluster = cluster_with_link(2, &link, "[timeouts]\nrequest_ms = 3000\n").begin();
    link.limit(600_000);
    load(&[cluster.port(0)], 1_000).assert_little_is_wasted(600, Duration::from_secs(1));
}

#[test]
#[ignore = "measures rates, on an otherwise idle machine"]
fn overloaded_link_keeps_its_rate_of_writes() {
    let link = Link::default();
    let cluster = cluster_with_link(2, &link, DEFAULT_SETTINGS).begin();
    link.limit(1_250_000);
    assert_rate_is_kept(&[load(&[cluster.port(0)], 1_000).measure_rates(DEFAULT_TIMEOUT)]);
}

#[test]
#[ignore = "measures rates, on an otherwise idle machine"]
fn overloaded_cluster_keeps_its_rate_of_writes() {
    let cluster = Cluster::of(3, DEFAULT_SETTINGS).begin();
    assert_rate_is_kept(&[load(cluster.ports(), 64).measure_rates(DEFAULT_TIMEOUT)]);
}
