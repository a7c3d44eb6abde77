use super::*;
use crate::backend::fake::Fake;
use crate::backend::{Backend, ClusterStatus, NodeState};
use crate::client::Client;
use crate::limits::Limits;
use crate::model::store::ConflictPolicy;
use crate::server::{Access, bind, serve};
use bytes::Bytes;
use clap::CommandFactory;
use crdt::Timestamp;
use dump::LeftOut;
use keys::Keys;
use load::{LoadOptions, Summary};
use proptest::prelude::*;
use replica::{NodeId, RequestError};
use status::HEAD;
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

#[path = "dump_tests.rs"]
mod dumping;
#[path = "load_tests.rs"]
mod loading;
#[path = "outage_tests.rs"]
mod outages;

pub(super) struct Served {
    pub(super) fake: Arc<Fake>,
    pub(super) port: u16,
    _stop: watch::Sender<bool>,
}

impl Served {
    pub(super) async fn new(limits: Limits) -> Self {
        let fake = Arc::new(Fake::new(limits));
        let listener = bind(0).await.expect("some port is free");
        let port = listener
            .local_addr()
            .expect("a listener has an address")
            .port();
        let (stop, stopped) = watch::channel(false);
        tokio::spawn(serve(
            listener,
            Arc::clone(&fake) as Arc<dyn Backend>,
            Access::default(),
            stopped,
        ));
        Self {
            fake,
            port,
            _stop: stop,
        }
    }

    pub(super) async fn client(&self) -> Client {
        Client::connect(self.port)
            .await
            .expect("the server listens")
    }

    /// Parses the arguments of a `load` into this server.
    fn load_options(&self, arguments: &[&str]) -> LoadOptions {
        load_options(self.port, arguments)
    }

    async fn load(&self, format: &str, text: Vec<u8>) -> Summary {
        let options = self.load_options(&["-", "--format", format, "--timestamp", "7"]);
        let outcome = load::load_stream(Cursor::new(text), &options).await;
        let (summary, result) = outcome.expect("the load begins");
        result.expect("the connection holds");
        summary
    }

    async fn dump(&self, format: Format) -> Vec<u8> {
        let (output, left_out) = self.try_dump(format).await.expect("dumped");
        assert_eq!(left_out, LeftOut::default());
        output
    }

    async fn try_dump(&self, format: Format) -> Result<(Vec<u8>, LeftOut), CliError> {
        let keys = Keys::of_node(self.client().await).await?;
        let mut output = Vec::new();
        let left_out =
            dump::dump_rows(&Target::local(self.port), keys, format, &mut output).await?;
        Ok((output, left_out))
    }
}

fn load_options(port: u16, arguments: &[&str]) -> LoadOptions {
    let port = port.to_string();
    let line = [&["replicad", "load", "--port", &port], arguments].concat();
    match Cli::try_parse_from(line).expect("valid").command {
        Some(Command::Load(options)) => options,
        other => panic!("{other:?}"),
    }
}

fn awkward() -> BTreeMap<Bytes, Bytes> {
    let fields: Vec<&[u8]> = vec![
        b"",
        b"plain",
        b"tab\there",
        b"line\nend",
        b"\r\n",
        b"\n\r\n",
        b"ends in \r",
        b"\"quoted\"",
        b"\"",
        b"in \" the middle",
        b"base64:",
        b"base64:AAAA",
        b"\xff\xfe\x00",
        b"\xff\t\n\"",
        b"\0\x01\x7f",
        "h\u{e9}llo \u{1f600}".as_bytes(),
        "\u{feff}mark".as_bytes(),
        b" spaces ",
        b"{\"key\": 1}",
        b"\\",
    ];
    let pairs = fields
        .iter()
        .flat_map(|key| fields.iter().map(move |value| (key, value)));
    let numbered = pairs.enumerate().map(|(number, (key, value))| {
        let key = [key, number.to_string().as_bytes()].concat();
        (Bytes::from(key), Bytes::copy_from_slice(value))
    });
    let bare = fields
        .iter()
        .map(|field| (Bytes::from_static(field), Bytes::from_static(field)));
    numbered.chain(bare).collect()
}

#[tokio::test]
async fn dumped_data_can_be_loaded() {
    for (dumped, loaded) in [
        (Format::Tsv, "tsv"),
        (Format::Jsonl, "jsonl"),
        (Format::Commands, "commands"),
    ] {
        let from = Served::new(Limits::default()).await;
        let to = Served::new(Limits::default()).await;
        let values = awkward();
        from.fake.state().values = values.clone();
        let summary = to.load(loaded, from.dump(dumped).await).await;
        assert_eq!(
            (summary.loaded, summary.bad),
            (values.len() as u64, 0),
            "{dumped:?}"
        );
        assert_eq!(to.fake.state().values, values, "{dumped:?}");
        assert_eq!(to.dump(dumped).await, from.dump(dumped).await);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_rows_survive_a_dump_and_a_load(
        values in proptest::collection::btree_map(field(), field(), 0..20),
        tsv in any::<bool>(),
    ) {
        let (dumped, loaded) = if tsv {
            (Format::Tsv, "tsv")
        } else {
            (Format::Jsonl, "jsonl")
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let copy = runtime.block_on(async {
            let from = Served::new(Limits::default()).await;
            let to = Served::new(Limits::default()).await;
            from.fake.state().values = values.clone();
            to.load(loaded, from.dump(dumped).await).await;
            to.fake.state().values.clone()
        });
        prop_assert_eq!(copy, values);
    }
}

fn field() -> impl Strategy<Value = Bytes> {
    let byte = prop_oneof![any::<u8>(), proptest::sample::select(b"\t\n\r\"a".to_vec())];
    let text = proptest::sample::select(b"\t\n\r\"abse64:".to_vec());
    prop_oneof![
        proptest::collection::vec(byte, 0..8).prop_map(Bytes::from),
        proptest::collection::vec(text, 0..12).prop_map(Bytes::from),
    ]
}

#[tokio::test]
async fn a_byte_order_mark_at_the_start_of_a_dump_is_kept() {
    let served = Served::new(Limits::default()).await;
    served
        .fake
        .state()
        .values
        .insert("\u{feff}a".into(), "1".into());
    let dumped = served.dump(Format::Tsv).await;
    let other = Served::new(Limits::default()).await;
    other.load("tsv", dumped).await;
    assert_eq!(other.fake.state().values, served.fake.state().values);
}

/// Two strings with timestamps, a set, a counter, and one that is 0.
async fn mixed(conflict: ConflictPolicy) -> Served {
    let served = Served::new(Limits::default()).await;
    served.fake.state().conflict = conflict;
    let mut client = served.client().await;
    for words in [
        &[&b"INCRBY"[..], b"n", b"-5"][..],
        &[b"INCRBY", b"zero", b"0"],
        &[b"SADD", b"s", b"\0\r\n", b"b"],
    ] {
        client.call(words).await.expect("written");
    }
    let mut state = served.fake.state();
    for (key, time) in [("a", 30), ("b", 40)] {
        state.values.insert(key.into(), "\r\n".into());
        state.times.insert(key.into(), Timestamp(time));
    }
    drop(state);
    served
}

#[tokio::test]
async fn rows_leave_out_what_commands_carry_and_a_dump_says_so() {
    let from = mixed(ConflictPolicy::Caller).await;
    let (rows, left_out) = from.try_dump(Format::Tsv).await.expect("dumped");
    assert_eq!(rows.iter().filter(|byte| **byte == b'\t').count(), 2);
    let all = LeftOut {
        counters: 2,
        sets: 1,
        timestamps: 2,
        ..LeftOut::default()
    };
    assert_eq!(left_out, all);
    assert!(
        left_out
            .to_string()
            .contains("counters: 2, sets: 1, timestamps: 2;")
    );
    let to = Served::new(Limits::default()).await;
    to.fake.state().conflict = ConflictPolicy::Caller;
    let commands = from.dump(Format::Commands).await;
    let summary = to.load("commands", commands).await;
    assert_eq!((summary.loaded, summary.refused), (6, 0));
    let from = from.fake.state();
    let to = to.fake.state();
    assert_eq!(
        (&from.values, &from.records, &from.times),
        (&to.values, &to.records, &to.times)
    );
}

#[tokio::test]
async fn loaded_rows_fit_the_conflict_policy_of_their_store() {
    let caller = ConflictPolicy::Caller;
    let hybrid = ConflictPolicy::Hybrid;
    for (before, after, time) in [(caller, hybrid, None), (hybrid, caller, Some(Timestamp(7)))] {
        let from = mixed(before).await;
        let to = Served::new(Limits::default()).await;
        to.fake.state().conflict = after;
        let commands = from.dump(Format::Commands).await;
        let summary = to.load("commands", commands).await;
        assert_eq!(summary.refused, 0, "{after:?}");
        let from = from.fake.state();
        let to = to.fake.state();
        assert_eq!(from.values, to.values);
        assert_eq!(to.times.get(&b"a"[..]).copied(), time);
    }
}

#[tokio::test]
async fn rows_leave_out_a_key_with_siblings_and_go_on() {
    let served = Served::new(Limits::default()).await;
    served.fake.state().values.insert("a".into(), "1".into());
    let siblings = vec!["2".into()];
    served.fake.state().siblings.insert("a".into(), siblings);
    served.fake.state().values.insert("b".into(), "3".into());
    let (rows, left_out) = served.try_dump(Format::Tsv).await.expect("dumped");
    assert_eq!(rows, b"b\t3\n");
    assert!(left_out.to_string().contains("keys with siblings: 1;"));
}

#[tokio::test]
async fn bad_and_refused_rows_are_counted_and_the_rest_is_loaded() {
    let served = Served::new(Limits {
        max_value_bytes: 10,
        ..Limits::default()
    })
    .await;
    let error = RequestError::NodeFailed(NodeId(1));
    served.fake.state().failures.insert(b'x', error);
    let text = "a\t1\nbad\nb\tover ten bytes\nx\t1\nc\t22\n";
    let summary = served.load("tsv", text.into()).await;
    assert_eq!(
        summary,
        Summary {
            loaded: 2,
            bad: 1,
            refused: 2,
            bytes: 5,
            ..Summary::default()
        }
    );
    let keys: Vec<_> = served.fake.state().values.keys().cloned().collect();
    assert_eq!(keys, ["a", "c"]);
}

#[tokio::test]
async fn many_rows_are_loaded_through_the_window() {
    let served = Served::new(Limits::default()).await;
    let text: String = (0..20_000)
        .map(|number| format!("word{number}\n"))
        .collect();
    let summary = served.load("lines", text.into()).await;
    assert_eq!(summary.loaded, 20_000);
    assert_eq!(served.fake.state().values[&b"word41"[..]], "42");
}

#[tokio::test]
async fn the_status_is_a_table_with_a_verdict() {
    let served = Served::new(Limits::default()).await;
    let mut client = served.client().await;
    let status = status::cluster_status(&mut client).await.expect("a status");
    let text = status::table(&status);
    let lines: Vec<_> = text.lines().collect();
    assert_eq!(lines[0].split_whitespace().collect::<Vec<_>>(), HEAD);
    assert_eq!(
        lines[1],
        "1     127.0.0.1:7001  up     1.0  0     0           <1:500, 2:20>  nothing  00ff"
    );
    assert_eq!(lines[0].find("LACKS"), lines[1].find("nothing"));
    assert_eq!(
        lines[5],
        "the checksums of the 3 nodes that are up are equal"
    );
    let mut other = status.clone();
    other.nodes[0].checksum = Some("01".into());
    assert!(status::table(&other).contains("DIFFER"));
    other.replication_factor = 2;
    let text = status::table(&other);
    assert!(!text.contains("DIFFER"), "{text}");
    assert!(text.contains("on 2 of 3, and `replicad verify`"), "{text}");
    served.fake.state().failed.push(NodeId(2));
    served.fake.state().recovering = true;
    let status = status::cluster_status(&mut client).await.expect("a status");
    assert_eq!(status.nodes[1].state, NodeState::Failed);
    let text = status::table(&status);
    assert!(text.contains("5 of node 1"), "{text}");
    assert!(text.ends_with(
        "one node is up; there is nothing to compare; node 2 has failed; node 3 is recovering\n"
    ));
    let mut stuck = status;
    stuck.nodes[1].state = NodeState::Recovering;
    assert!(status::table(&stuck).contains("--accept-loss"));
}

/// Returns a status in which nodes 2 and 3 are stopped and have no known address.
async fn status_with_stopped_peers() -> ClusterStatus {
    let served = Served::new(Limits::default()).await;
    let mut client = served.client().await;
    let mut status = status::cluster_status(&mut client).await.expect("a status");
    for node in &mut status.nodes[1..] {
        node.state = NodeState::Unreachable;
        node.checksum = None;
        node.address.clear();
        node.incarnation.clear();
    }
    status
}

#[tokio::test]
async fn status_prints_a_dash_for_an_unknown_address_and_incarnation() {
    let text = status::table(&status_with_stopped_peers().await);
    let row = text.lines().nth(2).expect("a row for node 2");
    let cells: Vec<_> = row.split_whitespace().collect();
    assert_eq!(cells.join(" "), "2 - unreachable - - - - - -");
}

#[tokio::test]
async fn a_refused_recovery_says_how_to_go_on() {
    let served = Served::new(Limits::default()).await;
    served.fake.state().failed = vec![NodeId(2), NodeId(3)];
    let wait = Duration::from_secs(1);
    let error = node::recover(&Target::local(served.port), 3, false, wait)
        .await
        .expect_err("too few nodes");
    assert!(
        error
            .to_string()
            .contains("`replicad node recover 3 --accept-loss`"),
        "{error}"
    );
}

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
    let parse = |line: &str| Cli::try_parse_from(line.split(' '));
    let run = parse("replicad --port 9000 --nodes 5 --max-value-bytes 10")
        .expect("valid")
        .run;
    assert_eq!(
        (run.port, run.nodes, run.limits().max_value_bytes),
        (9000, 5, 10)
    );
    for line in [
        "replicad",
        "replicad load - --format lines --port 7002",
        "replicad dump --format jsonl",
        "replicad dump --format commands",
        "replicad load - --format commands --timestamp 5",
        "replicad status --json",
        "replicad node fail 3 --port 7002",
        "replicad node recover 3 --accept-loss --timeout-seconds 5",
    ] {
        parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
    for line in [
        "replicad --nodes 0",
        "replicad --port 0",
        "replicad --max-value-bytes 99999999999",
        "replicad --port 1 status",
        "replicad load",
        "replicad load - --header --no-header",
        "replicad load - --key-column 0",
        "replicad load - --separator ab",
        "replicad load - --encoding unknown",
        "replicad node fail x",
        "replicad dump --format lines",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}
