//! How `load` handles a server that refuses commands for a while.

use super::*;
use bytes::BytesMut;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use redis_protocol::resp2::decode::decode_bytes_mut;
use std::sync::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The value of a key: its type, its fields, and its deadline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Entry {
    kind: &'static str,
    fields: BTreeMap<String, String>,
    deadline: Option<String>,
}

/// A plain model of a store.
#[derive(Debug, Default, PartialEq, Eq)]
struct Model(BTreeMap<String, Entry>);

impl Model {
    /// Executes a command, and returns `false` if the key has the wrong type.
    fn apply(&mut self, line: &str) -> bool {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["SET", key, _, "NX"] if self.0.contains_key(key) => {}
            ["SET", key, value, ..] => {
                self.0.remove(key);
                return self.put(key, "string", &["", value]);
            }
            ["MSET", ref pairs @ ..] => {
                for pair in pairs.chunks(2) {
                    self.apply(&format!("SET {} {}", pair[0], pair[1]));
                }
            }
            ["DEL", ref keys @ ..] => self.0.retain(|key, _| !keys.contains(&&**key)),
            ["FLUSHALL"] => self.0.clear(),
            ["HSET", key, ref pairs @ ..] => return self.put(key, "hash", pairs),
            ["SADD", key, ref members @ ..] => {
                return members.iter().all(|it| self.put(key, "set", &[it, ""]));
            }
            ["INCRBY", key, amount] => {
                let sum = self.0.get(key).and_then(|it| it.fields.get("sum"));
                let number = |text: &str| text.parse::<u64>().expect("a number");
                let sum = sum.map_or(0, |it| number(it)) + number(amount);
                return self.put(key, "counter", &["sum", &sum.to_string()]);
            }
            ["PEXPIREAT", key, time] => {
                if let Some(entry) = self.0.get_mut(key) {
                    entry.deadline = Some(time.into());
                }
            }
            _ => panic!("the model lacks {line}"),
        }
        true
    }

    fn put(&mut self, key: &str, kind: &'static str, pairs: &[&str]) -> bool {
        let new = Entry {
            kind,
            ..Entry::default()
        };
        let entry = self.0.entry(key.into()).or_insert(new);
        if entry.kind == kind {
            let pairs = pairs.chunks(2).map(|it| (it[0].into(), it[1].into()));
            entry.fields.extend(pairs);
        }
        entry.kind == kind
    }
}

/// What the server does with a command.
#[derive(Clone, Copy)]
enum Fate {
    Executed,
    Refused(&'static str),
    ExecutedButUncertain,
    Unanswered,
}

struct Server {
    model: Model,
    info: &'static str,
    fate: Box<dyn FnMut(&str) -> Fate + Send>,
}

const REPLICA: &str = "conflict:hybrid\nstores_all_keys:1";
const FORWARDER: &str = "conflict:hybrid\nstores_all_keys:0";

impl Server {
    fn reply(&mut self, line: &str) -> String {
        if line.starts_with("INFO") {
            let text = format!("max_value_bytes:8\n{}", self.info);
            return format!("${}\r\n{text}\r\n", text.len());
        }
        if line.starts_with("R.LEVEL") {
            return "+OK\r\n".into();
        }
        match (self.fate)(line) {
            Fate::Executed if line.starts_with("EXISTS") || self.model.apply(line) => {
                ":0\r\n".into()
            }
            Fate::Executed => "-WRONGTYPE another type\r\n".into(),
            Fate::Refused(code) => format!("-{code} not now\r\n"),
            Fate::ExecutedButUncertain => {
                self.model.apply(line);
                "-UNCERTAIN too late\r\n".into()
            }
            Fate::Unanswered => String::new(),
        }
    }
}

async fn converse(mut stream: TcpStream, server: Arc<Mutex<Server>>) {
    stream.set_nodelay(true).expect("a TCP socket");
    let mut input = BytesMut::new();
    while stream.read_buf(&mut input).await.is_ok_and(|read| read > 0) {
        let mut output = String::new();
        while let Some((frame, ..)) = decode_bytes_mut(&mut input).expect("a command") {
            let words = Value::from(frame).strings().expect("strings");
            let line = String::from_utf8(words.join(&b' ')).expect("ASCII");
            output += &server.lock().expect("no panic").reply(&line);
        }
        let _client_ended = stream.write_all(output.as_bytes()).await;
    }
}

/// Loads commands into a new server, and returns the outcome and the server's final state.
async fn load_into(
    info: &'static str,
    input: impl std::io::Read + Send + 'static,
    flags: &[&str],
    fate: impl FnMut(&str) -> Fate + Send + 'static,
) -> (load::Outcome, Model) {
    let server = Arc::new(Mutex::new(Server {
        model: Model::default(),
        info,
        fate: Box::new(fate),
    }));
    let listener = bind(0).await.expect("some port is free");
    let port = listener.local_addr().expect("an address").port();
    let shared = Arc::clone(&server);
    let accepting = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(converse(stream, Arc::clone(&shared)));
        }
    });
    let options = load_options(port, &[&["-", "--format", "commands"], flags].concat());
    let loading = load::load_stream(input, &options);
    let outcome = tokio::time::timeout(Duration::from_secs(90), loading).await;
    accepting.abort();
    let model = std::mem::take(&mut server.lock().expect("no panic").model);
    (outcome.expect("it ends").expect("it begins"), model)
}

fn script(lines: &[impl AsRef<str>]) -> Cursor<String> {
    let lines: Vec<&str> = lines.iter().map(AsRef::as_ref).collect();
    Cursor::new(lines.join("\n"))
}

fn model_of(lines: &[impl AsRef<str>]) -> Model {
    let mut model = Model::default();
    for line in lines {
        model.apply(line.as_ref());
    }
    model
}

/// Applies `fate` to the first command, and executes the others.
fn at_first(fate: Fate) -> impl FnMut(&str) -> Fate {
    let mut fate = Some(fate);
    move |_| fate.take().unwrap_or(Fate::Executed)
}

/// Returns commands that often come in runs of one kind on one key.
fn random_lines(random: &mut StdRng, rows: usize, keys: u32) -> Vec<String> {
    let mut kind = 0;
    let mut key = 0;
    let line = |row: usize| {
        if random.random_bool(0.5) {
            kind = random.random_range(0..100);
            key = random.random_range(0..keys);
        }
        let other = random.random_range(0..keys);
        let [a, b, c] = [(); 3].map(|()| random.random_range(0..4));
        match kind {
            0..20 => format!("SET k{key} {row}"),
            20..25 => format!("SET k{key} {row} NX"),
            25..45 => format!("HSET k{key} f{a} {row} f{b} {row}b f{c} {row}c"),
            45..55 => format!("SADD k{key} m{row}a m{row}b m{a}"),
            55..65 => format!("INCRBY k{key} {row}"),
            65..80 => format!("PEXPIREAT k{key} 9{row:012}"),
            80..85 => format!("MSET k{key} {row} k{other} {row}b"),
            99 if row < rows / 2 => "FLUSHALL".into(),
            _ => format!("DEL k{key} k{other}"),
        }
    };
    (0..rows).map(line).collect()
}

async fn check_random_refusals(seed: u64, rows: usize, keys: u32) {
    let mut random = StdRng::seed_from_u64(seed);
    let lines = random_lines(&mut random, rows, keys);
    let share = (20.0 / rows as f64).min(0.3);
    let fate = move |line: &str| {
        let is_idempotent = !["INCRBY", "NX", "FLUSH"].iter().any(|it| line.contains(it));
        if !random.random_bool(share) {
            return Fate::Executed;
        }
        match random.random_range(0..if is_idempotent { 6 } else { 4 }) {
            5 => Fate::ExecutedButUncertain,
            code => {
                Fate::Refused(["TRYAGAIN", "DEADLINE", "NOREPLICAS", "LOADING", "UNCERTAIN"][code])
            }
        }
    };
    let ((summary, result), found) = load_into(REPLICA, script(&lines), &[], fate).await;
    let case = format!("seed {seed}, {rows} rows, {keys} keys");
    result.expect(&case);
    let mut expected = Model::default();
    let loaded = lines.iter().filter(|line| expected.apply(line)).count();
    assert_eq!(found, expected, "{case}");
    let counts = (summary.loaded as usize, summary.refused as usize);
    assert_eq!(counts, (loaded, rows - loaded), "{case}");
}

#[tokio::test]
async fn load_with_random_refusals_ends_in_the_state_of_a_serial_execution() {
    let mut cases = Vec::new();
    for rows in [1, 2, 5, 30, 200, 600, 3_000] {
        for keys in [1, 3, 40, 1_000] {
            let seed = cases.len() as u64;
            cases.push(tokio::spawn(check_random_refusals(seed, rows, keys)));
        }
    }
    for case in cases {
        case.await.expect("the case passes");
    }
}

#[tokio::test]
async fn refused_write_does_not_override_a_later_one_that_has_succeeded() {
    for lines in [["SET k 1", "SET k 2"], ["HSET k a 1 b 1", "HSET k a 2"]] {
        let fate = at_first(Fate::Refused("TRYAGAIN"));
        let ((summary, _), found) = load_into(REPLICA, script(&lines), &[], fate).await;
        assert_eq!((summary.loaded, found), (2, model_of(&lines)));
    }
}

#[tokio::test]
async fn uncertain_write_is_not_repeated_if_that_could_change_the_result() {
    let siblings = "conflict:siblings\nstores_all_keys:0";
    for (info, line) in [
        (REPLICA, "INCRBY k 2"),
        (REPLICA, "SET k 1 NX"),
        (REPLICA, "FLUSHALL"),
        (siblings, "SET k 1"),
    ] {
        let fate = at_first(Fate::ExecutedButUncertain);
        let ((summary, _), found) = load_into(info, script(&[line]), &[], fate).await;
        assert_eq!((summary.refused, found), (1, model_of(&[line])), "{line}");
    }
}

#[tokio::test]
async fn row_is_reported_if_an_uncertain_forwarded_write_could_still_override_it() {
    for (lines, in_doubt) in [
        (["SET k 1", "SET k 2"], 1),
        (["SET k 1", "SET other 2"], 0),
        (["SET k 1", "PEXPIREAT k 9000000000000"], 1),
        (["DEL a k", "SADD k m"], 1),
        (["HSET k a 1", "HSET k a 2"], 1),
        (["HSET k a 1", "HSET k b 2"], 0),
        (["SADD k a", "SADD k b"], 0),
        (["SADD k a", "DEL k"], 1),
        (["SADD k a", "PEXPIREAT k 9000000000000"], 0),
    ] {
        for (info, refused) in [(FORWARDER, in_doubt), (REPLICA, 0)] {
            let fate = at_first(Fate::Refused("UNCERTAIN"));
            let ((summary, _), found) = load_into(info, script(&lines), &[], fate).await;
            let expected = (refused, model_of(&lines));
            assert_eq!((summary.refused, found), expected, "{lines:?}");
        }
    }
}

#[tokio::test]
async fn check_of_a_dumped_counter_outlasts_a_refusal() {
    let dump = Cursor::new("*3\r\n$6\r\nINCRBY\r\n$1\r\nn\r\n$1\r\n2\r\n");
    let fate = at_first(Fate::Refused("NOREPLICAS"));
    let ((_, result), found) = load_into(REPLICA, dump, &[], fate).await;
    result.expect("loaded");
    assert_eq!(found, model_of(&["INCRBY n 2"]));
}

#[tokio::test]
async fn load_without_progress_ends_and_says_where_it_stopped() {
    let lines: Vec<_> = (0..100_000).map(|row| format!("SET k{row} 1")).collect();
    for fate in [Fate::Refused("NOREPLICAS"), Fate::Unanswered] {
        let flags = ["--stall-timeout-seconds", "1"];
        let ((summary, result), _) =
            load_into(REPLICA, script(&lines), &flags, move |_| fate).await;
        let error = result.expect_err("it gives up").to_string();
        let end = format!("the rows after line {} ", summary.refused);
        assert!(error.contains("no progress"), "{error}");
        assert!(error.contains(&end) && summary.loaded == 0, "{error}");
    }
}
