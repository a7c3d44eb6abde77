//! What `load` writes to a server, and what it refuses to write.

use super::*;
use crate::backend::fake::Typed;
use std::io::Write as _;

const BEGIN: &str = "*2\r\n$4\r\nECHO\r\n$20\r\nreplicad dump begins\r\n";
const END: &str = "*2\r\n$4\r\nECHO\r\n$31\r\nreplicad dump ends; commands: 6\r\n";

impl Served {
    async fn load_file(&self, name: &str, bytes: &[u8], flags: &[&str]) -> Result<Summary, String> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(name);
        std::fs::write(&path, bytes).expect("written");
        let options = self.load_options(&[&[path.to_str().expect("UTF-8")], flags].concat());
        flatten(load::load_file(&options).await)
    }

    async fn load_pipe(&self, bytes: &[u8], flags: &[&str]) -> Result<Summary, String> {
        let options = self.load_options(&[&["-"], flags].concat());
        flatten(load::load_stream(Cursor::new(bytes.to_vec()), &options).await)
    }

    fn counter(&self, key: &str) -> Option<i64> {
        let state = self.fake.state();
        state
            .records
            .get(key.as_bytes())
            .and_then(|record| record.counter)
    }
}

fn flatten(outcome: Result<load::Outcome, CliError>) -> Result<Summary, String> {
    let summary = outcome.and_then(|(summary, result)| result.map(|()| summary));
    summary.map_err(|error| error.to_string())
}

async fn mixed_dump() -> String {
    let dump = mixed(ConflictPolicy::Hybrid)
        .await
        .dump(Format::Commands)
        .await;
    String::from_utf8(dump).expect("its data is ASCII")
}

#[tokio::test]
async fn dump_of_commands_is_enclosed_in_markers() {
    let dump = mixed_dump().await;
    assert!(dump.starts_with(BEGIN) && dump.ends_with(END), "{dump:?}");
}

#[tokio::test]
async fn dump_that_fails_has_no_end_marker() {
    let from = mixed(ConflictPolicy::Hybrid).await;
    from.fake
        .state()
        .failures
        .insert(b'b', RequestError::NodeFailed(NodeId(1)));
    let keys = Keys::of_node(from.client().await).await.expect("keys");
    let mut output = Vec::new();
    let dumped = dump::dump_rows(
        &Target::local(from.port),
        keys,
        Format::Commands,
        &mut output,
    )
    .await;
    assert!(dumped.is_err());
    let to = Served::new(Limits::default()).await;
    let error = to.load_pipe(&output, &[]).await.expect_err("incomplete");
    assert!(error.contains("end marker is missing"), "{error}");
}

#[tokio::test]
async fn dump_file_that_is_cut_at_any_byte_loads_nothing() {
    let dump = mixed_dump().await;
    let to = Served::new(Limits::default()).await;
    for length in 1..dump.len() {
        let loaded = to
            .load_file("dump.resp", &dump.as_bytes()[..length], &[])
            .await;
        let error = loaded.expect_err("incomplete");
        assert!(error.contains("incomplete"), "{length}: {error}");
    }
    let state = to.fake.state();
    assert!(state.values.is_empty() && state.records.is_empty());
}

#[tokio::test]
async fn dump_whose_counters_exist_is_refused_unless_the_flag_is_given() {
    let marked = mixed_dump().await;
    let unmarked = &marked[BEGIN.len()..marked.len() - END.len()];
    for dump in [marked.as_bytes(), unmarked.as_bytes()] {
        let to = Served::new(Limits::default()).await;
        let first = to.load_file("dump.resp", dump, &[]).await;
        assert_eq!(first.expect("loaded").loaded, 6);
        to.fake.state().values.clear();

        let error = to
            .load_file("dump.resp", dump, &[])
            .await
            .expect_err("refused");
        assert!(error.contains("counter 'n' already exists"), "{error}");
        assert!(to.fake.state().values.is_empty(), "nothing is loaded");
        let error = to.load_pipe(dump, &[]).await.expect_err("refused");
        assert!(error.contains("--add-to-counters"), "{error}");
        assert_eq!(to.counter("n"), Some(-5));

        let flag = ["--add-to-counters"];
        to.load_file("dump.resp", dump, &flag)
            .await
            .expect("loaded");
        to.load_pipe(dump, &flag).await.expect("loaded");
        assert_eq!(to.counter("n"), Some(-15));
    }
}

#[tokio::test]
async fn script_that_is_not_a_dump_increments_existing_counters() {
    let increment = "*3\r\n$6\r\nINCRBY\r\n$1\r\nn\r\n$1\r\n2\r\n";
    for (script, sum) in [
        ("INCRBY n 2\n".to_owned(), 3),
        ("*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n".to_owned(), 2),
        (format!("*2\r\n$3\r\nDEL\r\n$1\r\nx\r\n{increment}"), 3),
    ] {
        let to = Served::new(Limits::default()).await;
        let one = Typed {
            counter: Some(1),
            members: None,
        };
        to.fake.state().records.insert("n".into(), one);
        to.load_file("script.resp", script.as_bytes(), &[])
            .await
            .expect("loaded");
        assert_eq!(to.counter("n"), Some(sum), "{script:?}");
    }
}

#[tokio::test]
async fn file_with_a_flaw_near_its_end_loads_nothing() {
    let long = "v".repeat(1_000);
    let rows = |row: &str, last: &[u8]| [row.repeat(100).as_bytes(), last].concat();
    for (name, bytes, cause) in [
        (
            "a.tsv",
            rows(&format!("k\t{long}\n"), b"caf\xe9\t1\n"),
            "line 101 is not valid UTF-8",
        ),
        (
            "a.aof",
            rows(&format!("SET k {long}\n"), b"SELECT 1\n"),
            "--database",
        ),
        ("a.json", br#"{"a": "1", "b": "2""#.to_vec(), "invalid JSON"),
    ] {
        let to = Served::new(Limits::default()).await;
        let error = to.load_file(name, &bytes, &[]).await.expect_err(name);
        assert!(
            error.contains(cause) && error.ends_with("nothing was loaded"),
            "{error}"
        );
        assert!(to.fake.state().submitted.is_empty(), "{name}");
    }
}

#[tokio::test]
async fn row_from_a_pipe_is_written_before_the_pipe_ends() {
    let to = Served::new(Limits::default()).await;
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    let fake = Arc::clone(&to.fake);
    let producer = std::thread::spawn(move || {
        writer.write_all(b"a\t1\n").expect("written");
        (0..6_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            !fake.state().values.is_empty()
        })
    });
    let options = to.load_options(&["-", "--format", "tsv"]);
    flatten(load::load_stream(reader, &options).await).expect("loaded");
    assert!(
        producer.join().expect("no panic"),
        "the row waited for the end"
    );
}

#[tokio::test]
async fn dumped_rows_that_resemble_a_header_or_an_empty_row_are_loaded_back() {
    for rows in [
        &[("key", "value")][..],
        &[("A", ""), ("Value", " KEY"), ("z", "1")],
        &[("", "")],
        &[("sep=", ""), ("z", "1")],
    ] {
        let from = Served::new(Limits::default()).await;
        let to = Served::new(Limits::default()).await;
        from.fake.state().values = rows.iter().map(|&(k, v)| (k.into(), v.into())).collect();
        to.load("tsv", from.dump(Format::Tsv).await).await;
        assert_eq!(to.fake.state().values, from.fake.state().values);
    }
}

#[tokio::test]
async fn set_over_the_value_limit_is_loaded_in_pieces_and_counts_as_one_row() {
    let limits = Limits {
        max_value_bytes: 4,
        ..Limits::default()
    };
    let to = Served::new(limits).await;
    let script = "SADD s aa bb cc dd ee\nSADD t aa oversized bb\n";
    let summary = to.load("commands", script.into()).await;
    assert_eq!((summary.loaded, summary.refused), (1, 1));
    let members = to.client().await.call(&[b"SCARD", b"s"]).await;
    assert_eq!(members.expect("counted"), Value::Integer(5));
}
