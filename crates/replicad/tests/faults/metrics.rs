//! What a node says that it has counted.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::cluster::ip;

/// The sum of a metric over its labels.
pub(crate) fn counted(node: u32, metric: &str) -> u64 {
    let mut connection = TcpStream::connect((ip(node).as_str(), 7201)).expect("it listens");
    let request = b"GET /metrics HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n";
    connection.write_all(request).expect("it reads");
    let mut text = String::new();
    connection.read_to_string(&mut text).expect("it answers");
    assert!(text.contains(metric), "there is no {metric}");
    let counts = text
        .lines()
        .filter(|line| line.contains(metric) && !line.starts_with('#'));
    let count = |line: &str| line.rsplit(' ').next().and_then(|n| n.parse::<u64>().ok());
    counts.filter_map(count).sum()
}
