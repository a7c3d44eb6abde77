//! `replicad import` from `redis-server`. An independent client reads both sides back.

use crate::common::{Process, complaint, free_ports, run, sample};
use crate::comparison::Redis;
use redis::{Connection, Value, cmd, pipe};
use std::process::Output;

type Test = fn() -> Result<(), String>;

pub(crate) const TESTS: [(&str, Test); 8] = [
    ("import_refuses_a_replica_whose_link_is_down", stale_replica),
    (
        "import_without_info_says_what_it_could_not_check",
        without_info,
    ),
    ("import_of_mixed_keys_reads_back_equal", mixed_keys),
    (
        "import_lists_what_it_skips_and_overwrites_only_on_request",
        conflicts,
    ),
    (
        "import_completes_an_interrupted_collection_and_never_writes_an_oversized_one",
        large_collections,
    ),
    (
        "repeated_import_keeps_the_removal_of_an_item_from_a_large_collection",
        removed_items,
    ),
    (
        "import_uses_the_user_password_and_database_of_its_url",
        credentials,
    ),
    (
        "import_from_a_wrong_source_names_the_cause_and_writes_nothing",
        wrong_sources,
    ),
];

/// A deadline in the year 2100.
const LATE_MS: u64 = 4_102_444_800_000;

/// A Redis server and a cluster, with a connection to each.
struct Pair {
    source: Connection,
    cluster: Connection,
    redis: Redis,
    process: Process,
    _directory: tempfile::TempDir,
}

impl Pair {
    fn start() -> Result<Self, String> {
        let redis = Redis::start()?;
        let directory = tempfile::tempdir().expect("a directory");
        let process = Process::start(directory.path());
        let connect = |port| {
            let client = redis::Client::open(format!("redis://127.0.0.1:{port}"));
            client
                .and_then(|it| it.get_connection())
                .expect("connected")
        };
        Ok(Self {
            source: connect(redis.address.port()),
            // The import writes through node 1.
            cluster: connect(process.port + 1),
            redis,
            process,
            _directory: directory,
        })
    }

    fn import_from(&self, url: &str, flags: &[&str]) -> Output {
        run(&[
            &["import", url, "--port", &self.process.port.to_string()],
            flags,
        ]
        .concat())
    }

    /// Imports, and checks the summary and the exit status. Returns standard error.
    fn import(&self, flags: &[&str], [copied, present, skipped]: [usize; 3]) -> String {
        let output = self.import_from(&format!("redis://{}", self.redis.address), flags);
        let summary = format!("{copied} keys copied, {present} already present, {skipped} skipped");
        assert!(output.stdout.starts_with(summary.as_bytes()), "{output:?}");
        assert_eq!(output.status.code(), Some(i32::from(skipped > 0)));
        complaint(&output)
    }

    /// Checks that the keys have the same contents and deadlines on both sides.
    fn assert_equal(&mut self, keys: &[(&str, impl AsRef<[u8]>)]) {
        for keys in keys.chunks(50) {
            let mut reads = pipe();
            for (command, key) in keys {
                reads.cmd(command).arg(key.as_ref());
            }
            for (_, key) in keys {
                reads.cmd("PEXPIRETIME").arg(key.as_ref());
            }
            let [source, cluster] = [&mut self.source, &mut self.cluster]
                .map(|side| reads.query::<Vec<Value>>(side).expect("replies"));
            for ((command, key), (a, b)) in keys.iter().cycle().zip(source.into_iter().zip(cluster))
            {
                let key = key.as_ref().escape_ascii();
                let width = 1 + usize::from(*command == "HGETALL");
                assert!(a != Value::Nil && a != Value::Int(-2), "{key} is missing");
                assert!(sorted(a, width) == sorted(b, width), "{key} differs");
            }
        }
    }
}

/// Returns the items of a reply in groups of `width`, independently of their order.
fn sorted(reply: Value, width: usize) -> Vec<Vec<Vec<u8>>> {
    let bytes = |item: &Value| match item {
        Value::BulkString(bytes) => bytes.clone(),
        other => format!("{other:?}").into_bytes(),
    };
    let items = reply.into_sequence().unwrap_or_else(|single| vec![single]);
    let mut groups = Vec::from_iter(items.chunks(width).map(|it| it.iter().map(bytes).collect()));
    groups.sort();
    groups
}

/// Runs commands that are separated by semicolons.
fn script(side: &mut Connection, commands: &str) {
    for line in commands.split("; ") {
        let mut words = line.split(' ');
        let mut command = cmd(words.next().expect("a name"));
        command.arg(Vec::from_iter(words)).exec(side).expect(line);
    }
}

/// `tests/deploy/run` sets `FULL_TESTS`, and uses a release build.
fn mixed_keys() -> Result<(), String> {
    let count: u32 = sample(2_000, 100_000);
    let mut pair = Pair::start()?;
    let mut keys = Vec::new();
    let mut writes = pipe();
    for n in 0..count {
        // Keys and values include bytes that are not UTF-8, line ends and empty strings.
        let key = [b"k\r\n\xff", &n.to_le_bytes()[..]].concat();
        let value = |n: u32| n.to_be_bytes().repeat(n as usize % 9);
        let items = if n % 20_000 < 10 { 5_000 } else { 1 + n % 4 };
        let read = match n % 10 {
            0 | 1 => {
                let fields = Vec::from_iter((0..items).map(|i| (i, value(n + i))));
                writes.cmd("HSET").arg(&key).arg(fields);
                "HGETALL"
            }
            2 | 3 => {
                let members = Vec::from_iter((0..items).map(|i| i.to_le_bytes().to_vec()));
                writes.cmd("SADD").arg(&key).arg(members).arg(value(n));
                "SMEMBERS"
            }
            4 => {
                writes.cmd("INCRBY").arg(&key).arg(i64::from(n) - 50_000);
                "GET"
            }
            _ => {
                writes.cmd("SET").arg(&key).arg(value(n));
                "GET"
            }
        };
        if n % 3 == 0 {
            writes
                .cmd("PEXPIREAT")
                .arg(&key)
                .arg(LATE_MS + u64::from(n));
        }
        keys.push((read, key));
    }
    writes.exec(&mut pair.source).expect("written");
    let output = pair.import_from(&format!("redis://{}", pair.redis.address), &[]);
    assert!(output.status.success(), "{output:?}");
    pair.assert_equal(&keys);
    let stored = pair.process.ask(1, &[b"DBSIZE"]);
    assert_eq!(stored, replicad::client::Value::Integer(count.into()));
    Ok(())
}

fn conflicts() -> Result<(), String> {
    let mut pair = Pair::start()?;
    let big = "x".repeat((1 << 20) + 1);
    script(
        &mut pair.source,
        &format!(
            "SET s new; HSET h a 1; SADD m a b; SET t 1 PXAT {LATE_MS}; SET n 7; HSET free f v; \
         RPUSH list\x1b[2J a; ZADD z 1 a; SET big {big}; HSET wide f {big}; SET {} v",
            &big[..70_000]
        ),
    );
    script(
        &mut pair.cluster,
        "HSET s f old; HSET h a 0 b 0; SADD m a; SET t 1; INCRBY n 7",
    );
    let listed = pair.import(&[], [1, 1, 9]);
    for line in [
        r#""list\u{1b}[2J": the type list is not supported"#,
        r#""z": the type zset is not supported"#,
        r#""big": a value is larger than limits.max_value_bytes (1048576)"#,
        r#""wide": a value is larger"#,
        r#"xxx"...: the key is longer than limits.max_key_bytes"#,
        r#""m": the cluster has other contents"#,
        r#""t": the cluster has other contents"#,
    ] {
        assert!(listed.contains(line), "{line} is not in {listed}");
    }
    let kept = cmd("HGET").arg("s").arg("f").query(&mut pair.cluster);
    assert_eq!(kept.ok(), Some("old".to_owned()));
    pair.import(&["--replace"], [4, 2, 5]);
    pair.import(&[], [0, 6, 5]);
    pair.assert_equal(&[
        ("GET", "s"),
        ("HGETALL", "h"),
        ("SMEMBERS", "m"),
        ("GET", "t"),
        ("GET", "n"),
    ]);
    Ok(())
}

fn large_collections() -> Result<(), String> {
    let mut pair = Pair::start()?;
    let value = "x".repeat(900_000);
    for (key, fields) in [("fits", 3), ("huge", 20), ("absent", 20)] {
        for field in 0..fields {
            script(&mut pair.source, &format!("HSET {key} {field} {value}"));
        }
    }
    script(
        &mut pair.cluster,
        &format!("HSET fits 0 {value}; INCRBY huge 3"),
    );
    let listed = pair.import(&[], [1, 0, 2]);
    assert!(
        listed.contains(r#""absent": the set or hash needs"#),
        "{listed}"
    );
    pair.assert_equal(&[("HGETALL", "fits")]);
    pair.import(&["--replace"], [0, 1, 2]);
    let after = pipe().get("huge").exists("absent").query(&mut pair.cluster);
    assert_eq!(after.ok(), Some((3, false)));
    // Writing the old value back would have turned the counter into a string.
    let port = pair.process.port.to_string();
    let dump = run(&["dump", "--format", "commands", "--port", &port]);
    assert!(String::from_utf8_lossy(&dump.stdout).contains("INCRBY"));
    Ok(())
}

fn removed_items() -> Result<(), String> {
    let mut pair = Pair::start()?;
    let words = Vec::from_iter((0..6_000).map(|n| n.to_string())).join(" ");
    script(&mut pair.source, &format!("SADD s {words}; HSET h {words}"));
    pair.import(&[], [2, 0, 0]);
    script(&mut pair.cluster, "SREM s 4; HDEL h 4");
    pair.import(&[], [0, 0, 2]);
    let sizes = pipe().scard("s").hlen("h").query(&mut pair.cluster);
    assert_eq!(sizes.ok(), Some((5_999, 2_999)));
    pair.import(&["--replace"], [2, 0, 0]);
    pair.assert_equal(&[("SMEMBERS", "s"), ("HGETALL", "h")]);
    Ok(())
}

fn credentials() -> Result<(), String> {
    let mut pair = Pair::start()?;
    script(
        &mut pair.source,
        "SET other 0; SELECT 2; SET k v; SET déni v; CONFIG SET requirepass secret",
    );
    script(
        &mut pair.source,
        "ACL SETUSER reader on >p@ss ~k* +@read +select +info",
    );
    let address = pair.redis.address;
    for (user, expected) in [("", "it needs a password"), (":hunter2@", "WRONGPASS")] {
        let error = complaint(&pair.import_from(&format!("redis://{user}{address}"), &[]));
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{error}"
        );
    }
    let output = pair.import_from(&format!("redis://reader:p%40ss@{address}/2"), &[]);
    assert!(output.stdout.starts_with(b"1 keys copied"), "{output:?}");
    assert!(complaint(&output).contains("database 0 (keys=1) is not imported"));
    assert!(complaint(&output).contains(r#"skipped "déni": NOPERM"#));
    pair.assert_equal(&[("GET", "k")]);
    Ok(())
}

fn wrong_sources() -> Result<(), String> {
    let mut pair = Pair::start()?;
    script(&mut pair.source, "SET k v");
    let redis = pair.redis.address;
    let own = pair.process.port;
    for (url, expected) in [
        (
            format!("redis://127.0.0.1:{}", free_ports()),
            "Connection refused",
        ),
        (format!("redis://127.0.0.1:{own}"), "it is a replicad node"),
        (format!("redis://{redis}/99"), "DB index is out of range"),
        (format!("{redis}"), "not a URL like redis://"),
    ] {
        let output = pair.import_from(&url, &[]);
        assert!(
            !output.status.success() && complaint(&output).contains(expected),
            "{output:?}"
        );
    }
    assert_eq!(cmd("DBSIZE").query(&mut pair.cluster).ok(), Some(0));
    Ok(())
}

fn stale_replica() -> Result<(), String> {
    let mut pair = Pair::start()?;
    let silent_primary = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = silent_primary.local_addr().expect("an address").port();
    script(
        &mut pair.source,
        &format!("SET k v; REPLICAOF 127.0.0.1 {port}"),
    );
    let output = pair.import_from(&format!("redis://{}", pair.redis.address), &[]);
    assert!(
        !output.status.success() && complaint(&output).contains("--allow-stale"),
        "{output:?}"
    );
    pair.import(&["--allow-stale"], [1, 0, 0]);
    Ok(())
}

fn without_info() -> Result<(), String> {
    let mut pair = Pair::start()?;
    script(&mut pair.source, "SET k v");
    assert_eq!(pair.import(&[], [1, 0, 0]), "");
    script(&mut pair.source, "ACL SETUSER default -info");
    let notes = pair.import(&[], [0, 1, 0]);
    for part in ["could not check", "shard", "replica", "databases", "+info"] {
        assert!(notes.contains(part), "{part} is not in {notes:?}");
    }
    Ok(())
}
