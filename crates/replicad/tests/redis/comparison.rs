//! Sends the same commands to `redis-server` and to one of our nodes, and compares the replies.
//!
//! [`DIFFERENT`] lists the intended differences. Beyond those, the comparison ignores the text of an
//! error after its code, the order of members and fields, and the time that passes between replies.

use bytes::{Buf as _, BytesMut};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use super::generator::{ABSOLUTE_SECONDS, Generator, NAMES, Words};
use super::scripts::{ALIKE, DIFFERENT};

/// The two forms of replies, each with what decodes it.
mod resp2 {
    pub(super) use redis_protocol::resp2::{decode::decode, types::OwnedFrame};
}
mod resp3 {
    pub(super) use redis_protocol::resp3::{decode::complete::decode, types::OwnedFrame};
}

/// How long a server may take to start, and for a reply; far more than it needs.
const PATIENCE: Duration = Duration::from_secs(60);

/// How far two times may differ that depend on when a command ran. Far more than a test takes.
const SLACK_SECONDS: i64 = 3_600;

/// A `redis-server` of a test, killed at the end.
pub(crate) struct Redis {
    child: Child,
    pub(crate) address: SocketAddr,
}

impl Redis {
    /// Starts a server, or says why it cannot be started.
    pub(crate) fn start() -> Result<Self, String> {
        let probe = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = probe.local_addr().expect("an address");
        drop(probe);
        let port = address.port().to_string();
        let options = [
            "--port",
            &port,
            "--bind",
            "127.0.0.1",
            "--save",
            "",
            "--appendonly",
            "no",
        ];
        let mut command = Command::new("redis-server");
        command
            .args(options)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let child = command
            .spawn()
            .map_err(|error| format!("redis-server does not start: {error}"))?;
        let redis = Self { child, address };
        let start = Instant::now();
        while TcpStream::connect(address).is_err() {
            assert!(start.elapsed() < PATIENCE, "redis-server does not listen");
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(redis)
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ended = self.child.kill();
        let _ended = self.child.wait();
    }
}

/// Which form replies have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resp {
    Two,
    Three,
}

/// A reply as it is spelled, but of an error only its first word, and of a set no order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Reply {
    Status(String),
    Error(String),
    Text(Vec<u8>),
    Integer(i64),
    Null,
    List(Vec<Reply>),
    Set(BTreeSet<Reply>),
    Map(BTreeMap<Reply, Reply>),
    /// Whatever else, as it shows itself.
    Other(String),
}

impl Reply {
    fn status(text: &[u8]) -> Self {
        Self::Status(String::from_utf8_lossy(text).into_owned())
    }

    fn error(message: &str) -> Self {
        Self::Error(message.split(' ').next().unwrap_or_default().to_owned())
    }

    fn of_two(frame: resp2::OwnedFrame) -> Self {
        use resp2::OwnedFrame as Frame;
        match frame {
            Frame::SimpleString(text) => Self::status(&text),
            Frame::Error(message) => Self::error(&message),
            Frame::Integer(number) => Self::Integer(number),
            Frame::BulkString(text) => Self::Text(text),
            Frame::Array(items) => Self::List(items.into_iter().map(Self::of_two).collect()),
            Frame::Null => Self::Null,
        }
    }

    fn of_three(frame: resp3::OwnedFrame) -> Self {
        use resp3::OwnedFrame as Frame;
        match frame {
            Frame::SimpleString { data, .. } => Self::status(&data),
            Frame::SimpleError { data, .. } => Self::error(&data),
            Frame::Number { data, .. } => Self::Integer(data),
            Frame::BlobString { data, .. } => Self::Text(data),
            Frame::Array { data, .. } => Self::List(data.into_iter().map(Self::of_three).collect()),
            Frame::Set { data, .. } => Self::Set(data.into_iter().map(Self::of_three).collect()),
            Frame::Map { data, .. } => {
                let pair = |(name, value)| (Self::of_three(name), Self::of_three(value));
                Self::Map(data.into_iter().map(pair).collect())
            }
            Frame::Null => Self::Null,
            other => Self::Other(format!("{other:?}")),
        }
    }

    /// Sorts the lists whose order the command does not define.
    fn sorted(self, name: &str) -> Self {
        let Self::List(mut items) = self else {
            return self;
        };
        match (name, &mut items[..]) {
            ("SMEMBERS" | "HKEYS" | "HVALS" | "KEYS", all) => all.sort(),
            ("HGETALL", all) => all.as_chunks_mut::<2>().0.sort(),
            ("SSCAN", [_, page]) => *page = page.clone().sorted("SMEMBERS"),
            ("HSCAN", [_, page]) => *page = page.clone().sorted("HGETALL"),
            _ => {}
        }
        Self::List(items)
    }

    /// Compares two replies to a command. `queued` holds the commands of the block that it ends.
    fn agrees_with(&self, other: &Self, words: &[String], queued: &[&Words]) -> bool {
        let name = words[0].to_uppercase();
        let per_second = if name.starts_with('P') { 1_000 } else { 1 };
        match (name.as_str(), self, other) {
            ("EXEC", Self::List(ours), Self::List(theirs)) => {
                let mut all = ours.iter().zip(theirs).zip(queued);
                ours.len() == theirs.len()
                    && all.all(|((ours, theirs), words)| ours.agrees_with(theirs, words, &[]))
            }
            ("EXPIRETIME" | "PEXPIRETIME", _, Self::Integer(time))
                if *time >= per_second * ABSOLUTE_SECONDS as i64 =>
            {
                self == other
            }
            (
                "TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME",
                Self::Integer(ours @ 0..),
                Self::Integer(theirs @ 0..),
            ) => (ours - theirs).abs() <= per_second * SLACK_SECONDS,
            _ => self.clone().sorted(&name) == other.clone().sorted(&name),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Text(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            other => panic!("not a string: {other:?}"),
        }
    }
}

/// A client that sees the replies as they are spelled.
struct Client {
    stream: TcpStream,
    resp: Resp,
    input: BytesMut,
}

impl Client {
    fn connect(address: SocketAddr, resp: Resp) -> Self {
        let stream = TcpStream::connect(address).expect("the server listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        stream.set_nodelay(true).expect("an option");
        let input = BytesMut::new();
        let mut client = Self {
            stream,
            resp,
            input,
        };
        if resp == Resp::Three {
            // What each says of itself differs.
            let greeted = client.ask(&["HELLO", "3"].map(str::to_owned));
            assert!(matches!(greeted, Reply::Map(_)), "{greeted:?}");
        }
        client
    }

    fn send(&mut self, commands: &[Vec<String>]) {
        let mut bytes = String::new();
        for words in commands {
            bytes += &format!("*{}\r\n", words.len());
            for word in words {
                bytes += &format!("${}\r\n{word}\r\n", word.len());
            }
        }
        self.stream.write_all(bytes.as_bytes()).expect("sent");
    }

    fn receive(&mut self, to: &[String]) -> Reply {
        loop {
            let read = match self.resp {
                Resp::Two => resp2::decode(&self.input)
                    .map(|read| read.map(|(frame, length)| (Reply::of_two(frame), length))),
                Resp::Three => resp3::decode(&self.input)
                    .map(|read| read.map(|(frame, length)| (Reply::of_three(frame), length))),
            };
            if let Some((reply, length)) = read.expect("a reply") {
                self.input.advance(length);
                return reply;
            }
            let mut piece = [0; 4096];
            let read = self.stream.read(&mut piece).expect("answered");
            assert!(read > 0, "the server has closed the connection at {to:?}");
            self.input.extend_from_slice(&piece[..read]);
        }
    }

    fn ask(&mut self, words: &[String]) -> Reply {
        self.send(&[words.to_vec()]);
        self.receive(words)
    }

    /// Follows a scan to its end in small pages, and returns its items of `width` words each.
    fn scan(&mut self, command: &[&str], options: &[&str], width: usize) -> BTreeSet<Words> {
        let mut items = BTreeSet::new();
        let mut cursor = "0".to_owned();
        loop {
            let words = [command, &[&cursor, "COUNT", "3"], options].concat();
            let reply = self.ask(&Vec::from_iter(words.into_iter().map(str::to_owned)));
            let Reply::List(page) = reply else {
                panic!("{command:?} returns no page: {reply:?}")
            };
            let [next, Reply::List(found)] = &page[..] else {
                panic!("a page is a cursor and items: {page:?}")
            };
            items.extend(
                found
                    .chunks(width)
                    .map(|item| item.iter().map(Reply::text).collect()),
            );
            cursor = next.text();
            if cursor == "0" {
                return items;
            }
        }
    }
}

/// The most commands that are sent before their replies are read.
const PIPELINE: u64 = 24;

/// The seeds of a test: the fixed ones, and one that nobody has chosen, or the one that
/// `REPLICAD_DIFFERENTIAL_SEED` asks for.
pub(crate) fn seeds(fixed: &[u64]) -> Vec<u64> {
    if let Ok(text) = std::env::var("REPLICAD_DIFFERENTIAL_SEED") {
        return vec![
            text.parse()
                .expect("REPLICAD_DIFFERENTIAL_SEED is a number"),
        ];
    }
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let random = u64::from(since.subsec_nanos()) << 16 ^ since.as_secs();
    let seeds: Vec<u64> = fixed.iter().copied().chain([random]).collect();
    println!(
        "compared with Redis from the seeds {seeds:?}; REPLICAD_DIFFERENTIAL_SEED repeats one"
    );
    seeds
}

/// Sends a pipeline to our node and to Redis. Returns the replies, or the first disagreement.
fn exchange(clients: &mut [Client; 2], pipeline: &[Words]) -> Result<Vec<Reply>, String> {
    clients.iter_mut().for_each(|client| client.send(pipeline));
    let mut replies = Vec::new();
    let mut queued = Vec::new();
    for words in pipeline {
        let [ours, theirs] = clients.each_mut().map(|client| client.receive(words));
        if !ours.agrees_with(&theirs, words, &queued) {
            return Err(format!(
                "{words:?} returns {ours:?}, but in Redis {theirs:?}; it is command {} of {pipeline:?}",
                replies.len()
            ));
        }
        match (words[0].as_str(), &theirs) {
            ("EXEC" | "DISCARD", _) => queued.clear(),
            (_, Reply::Status(status)) if status == "QUEUED" => queued.push(words),
            _ => {}
        }
        replies.push(theirs);
    }
    Ok(replies)
}

/// Runs the fixed scripts. Each starts with `FLUSHDB`.
pub(crate) fn compare_scripts(ours: SocketAddr, theirs: SocketAddr, resp: Resp) {
    let connect = || [ours, theirs].map(|address| Client::connect(address, resp));
    let parse = |script: &str| -> Vec<Words> {
        let lines = ["FLUSHDB"].into_iter().chain(script.split("; "));
        lines
            .map(|line| line.split(' ').map(str::to_owned).collect())
            .collect()
    };
    let run = |script: &&str| exchange(&mut connect(), &parse(script)).err();
    let disagreements: Vec<String> = ALIKE.iter().filter_map(run).collect();
    assert!(disagreements.is_empty(), "{}", disagreements.join("\n"));
    for (script, expected) in DIFFERENT {
        let [ours, theirs] = connect().map(|mut client| {
            let replies: Vec<Reply> = parse(script)
                .iter()
                .map(|words| client.ask(words))
                .collect();
            format!("{:?}", replies.last().expect("a script has commands"))
        });
        assert_eq!(ours, *expected, "{script}");
        assert_ne!(ours, theirs, "{script} is no longer a difference");
    }
}

/// Compares the replies to random commands in pipelines of random length, and then all data. Each
/// pipeline goes to a random one of our nodes.
pub(crate) fn compare(
    ours: &[SocketAddr],
    theirs: SocketAddr,
    resp: Resp,
    seed: u64,
    commands: usize,
) {
    let connect = |node: &SocketAddr| [*node, theirs].map(|address| Client::connect(address, resp));
    let mut clients: Vec<_> = ours.iter().map(connect).collect();
    let mut generator = Generator::new(seed, format!(":{resp:?}:{seed}"));
    let again = format!("with RESP {resp:?}; REPLICAD_DIFFERENTIAL_SEED={seed} repeats it");
    let mut answered = BTreeSet::new();
    let mut number = 0;
    while number < commands {
        let length = 1 + generator.below(PIPELINE);
        let pipeline: Vec<Words> = (0..length).flat_map(|_| generator.commands()).collect();
        let node = generator.below(ours.len() as u64) as usize;
        let replies = exchange(&mut clients[node], &pipeline);
        let replies = replies.unwrap_or_else(|found| panic!("{found}\n{again}"));
        for (words, reply) in pipeline.iter().zip(replies) {
            if reply != Reply::status(b"QUEUED") {
                answered.insert((words[0].clone(), matches!(reply, Reply::Error(_))));
            }
        }
        number += pipeline.len();
    }
    compare_data(&mut clients[0], &again);
    if commands >= 2_000 {
        let names = NAMES.split(' ').chain(["MULTI", "EXEC"]);
        for name in names.filter(|name| *name != "NONSENSE") {
            let has_succeeded = answered.contains(&(name.to_owned(), false));
            assert!(has_succeeded, "{name} never succeeded {again}");
        }
        let failed = answered.iter().filter(|(_, is_error)| *is_error).count();
        assert!(failed > 25, "only {failed} commands ever failed {again}");
    }
}

/// Compares the listings of keys, and the deadline and the pages of each key.
fn compare_data(clients: &mut [Client; 2], again: &str) {
    let mut scan = |command: &[&str], options: &[&str], width| {
        let [ours, theirs] = clients
            .each_mut()
            .map(|it| it.scan(command, options, width));
        assert_eq!(ours, theirs, "{command:?} {options:?} {again}");
        theirs
    };
    for pattern in [
        "v*",
        "?1:*",
        "[sn][0-2]*",
        "[^v]*:*",
        "*[4-3]:*",
        r"\s*",
        "v1",
    ] {
        scan(&["SCAN"], &["MATCH", pattern], 1);
    }
    for name in ["string", "list"] {
        scan(&["SCAN"], &["TYPE", name], 1);
    }
    for (name, command, width) in [("set", "SSCAN", 1), ("hash", "HSCAN", 2)] {
        for key in scan(&["SCAN"], &["TYPE", name], 1) {
            scan(&[command, &key[0]], &[], width);
        }
    }
    let keys = scan(&["SCAN"], &["MATCH", "*"], 1).into_iter();
    let deadlines = keys.map(|key| [vec!["PEXPIRETIME".to_owned()], key].concat());
    let pipeline: Vec<Words> = deadlines.chain([vec!["DBSIZE".to_owned()]]).collect();
    if let Err(found) = exchange(clients, &pipeline) {
        panic!("{found}\n{again}");
    }
}
