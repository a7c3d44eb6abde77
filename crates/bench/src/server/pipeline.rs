//! One pipeline whose consecutive commands use the same key, beside the same commands grouped.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use super::systems::{Setup, System};
use super::throughput::VALUE;
use super::wire::{command, key};
use crate::Fallible;
use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

const NAME: &str = "pipeline: 1,000 pairs of HSET and EXPIRE, on disk";
const PAIRS: u64 = 1_000;

pub fn rows(report: &mut Report, program: &Path) {
    if report.wants(NAME) {
        match measure(program, if report.options.quick { 3 } else { 9 }) {
            Ok(row) => report.add(&row),
            Err(error) => eprintln!("left out: {NAME}: {error}"),
        }
    }
}

fn measure(program: &Path, rounds: u64) -> Fallible<Row> {
    let system = System::ours(program, Setup::ON_DISK)?;
    let stream = TcpStream::connect(system.addresses[0])?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    let hset = |number| command(&["HSET", &key(number), "field", VALUE]);
    let expire = |number| command(&["EXPIRE", &key(number), "3600"]);
    let keys = |run| run * PAIRS..(run + 1) * PAIRS;
    let mut paired = Vec::new();
    let mut grouped = Vec::new();
    for round in 0..rounds {
        let pairs = keys(round).flat_map(|number| [hset(number), expire(number)]);
        paired.push(milliseconds(&stream, pairs)?);
        let keys = keys(rounds + round);
        let groups = keys.clone().map(hset).chain(keys.map(expire));
        grouped.push(milliseconds(&stream, groups)?);
    }
    Ok(Row::new(NAME, Unit::Milliseconds)
        .with(Side::Ours, median(&mut paired))
        .with(Side::System("ours, grouped".into()), median(&mut grouped))
        .target(Target::AtMostTimesBest(1.5)))
}

/// Sends the commands at once and returns the time until the last reply.
fn milliseconds(mut stream: &TcpStream, commands: impl Iterator<Item = Vec<u8>>) -> Fallible<f64> {
    let bytes: Vec<u8> = commands.flatten().collect();
    let start = Instant::now();
    stream.write_all(&bytes)?;
    let mut replies = BufReader::new(stream).lines();
    for _ in 0..2 * PAIRS {
        let reply = replies.next().ok_or("the node closed the connection")??;
        if reply != ":1" {
            return Err(format!("a command replied {reply:?}, expected \":1\"").into());
        }
    }
    Ok(start.elapsed().as_secs_f64() * 1e3)
}
