use super::*;
use crate::backend::Backend;
use crate::cli::keys::Keys;
use crate::cli::tests::Served;
use crate::cli::{Cli, Command};
use crate::limits::Limits;
use clap::Parser;
use replica::Config;
use std::fs;

const ADD: &str = "plan --add 4=db4:7400 --replication-factor 4";

fn parse(line: &str) -> Result<LayoutOptions, clap::Error> {
    let words = ["replicad", "layout"].into_iter().chain(line.split(' '));
    match Cli::try_parse_from(words)?.command {
        Some(Command::Layout(options)) => Ok(options),
        other => panic!("{other:?}"),
    }
}

fn change_args(line: &str) -> ChangeArgs {
    match parse(line).expect("a valid command line").action {
        Action::Plan { change, .. } => change,
        other => panic!("{other:?}"),
    }
}

async fn run(served: &Served, line: &str) -> Result<(), String> {
    let options = parse(&format!("{line} --port {}", served.port)).expect("a valid command line");
    layout(&options).await.map_err(|error| error.to_string())
}

fn version(served: &Served) -> u32 {
    served.fake.layout().expect("a layout").version()
}

/// Returns a plan of a cluster with three nodes and four partitions.
fn planned(change: &Change) -> Plan {
    let mut config = Config::new(NodeId(1), 3);
    config.partitions = 4;
    Layout::first(&config).plan(change).expect("a valid change")
}

#[test]
fn every_option_of_plan_becomes_part_of_the_change() {
    let arguments = change_args(
        "plan --add 4 --add 5=[::1]:7 --remove 1 --replace 2=6 --dead 3 --address 6=db:7 --address \
         db1:6379 --zone 4=a=b --weight 5=200 --replication-factor 3 --write-quorum 3 \
         --read-quorum 1 --copy-rate 2MiB --accept-loss",
    );
    let nodes = Change::new().add(4).add(5).remove(1).replace(2, 6).dead(3);
    let members = nodes.address(5, "[::1]:7").address(6, "db:7");
    let members = members.zone(4, "a=b").weight(5, 200);
    let quorums = members.replication_factor(3).write_quorum(3).read_quorum(1);
    let expected = quorums.copy_bytes_per_second(2 << 20).accept_loss();
    assert_eq!(arguments.change(), expected);
    let address = arguments.client_address().expect("one address");
    assert_eq!(address.as_deref(), Some("db1:6379"));
    let two = change_args("plan --address a:1 --address b:1");
    assert!(two.client_address().is_err());
}

#[test]
fn malformed_options_are_rejected_with_the_expected_form() {
    for (line, expected) in [
        ("plan --add 0", "from 1 to 1023"),
        ("plan --add db4:7400", "from 1 to 1023"),
        ("plan --address x=db:1", "from 1 to 1023"),
        ("plan --add 4=db4", "a host and a port"),
        ("plan --address 4=", "a host and a port"),
        ("dead 1024", "from 1 to 1023"),
        ("plan --replace 2", "then '='"),
        ("plan --weight 2=-1", "a weight is a whole number"),
        ("plan --copy-rate 1MB", "KiB, MiB, GiB"),
        ("plan --copy-rate 99999999999GiB", "below 2^64"),
        ("apply plan.json --timeout-seconds 1", "--wait"),
    ] {
        let error = parse(line).expect_err(line).to_string();
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[tokio::test]
async fn plan_over_the_argument_limit_is_applied_once_and_then_stale() {
    let limits = Limits {
        max_key_bytes: 100,
        max_value_bytes: 400,
        ..Limits::default()
    };
    let served = Served::new(limits).await;
    let directory = tempfile::tempdir();
    let path = directory.as_ref().expect("a directory").path().join("plan");
    let planned = run(&served, &format!("{ADD} --out {}", path.display())).await;
    assert_eq!((planned, version(&served)), (Ok(()), 0));
    let plan = file::read(&path).and_then(|file| file.plan_for(""));
    assert!(
        serde_json::to_vec(&plan.expect("a plan"))
            .expect("JSON")
            .len()
            > 800
    );

    let apply = format!("apply {}", path.display());
    assert_eq!((run(&served, &apply).await, version(&served)), (Ok(()), 1));
    let error = run(&served, &apply).await.expect_err("the plan is stale");
    assert!(error.contains("the cluster is at layout 1"), "{error}");
    let error = run(&served, "status --wait --timeout-seconds 0").await;
    assert!(error.is_err_and(|error| error.contains("not complete after 0 s")));
}

#[test]
fn saved_plan_survives_an_editor_but_not_an_edit() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("plan.json");
    let read = |bytes: &[u8], cluster| {
        fs::write(&path, bytes).expect("written");
        let plan = file::read(&path).and_then(|file| file.plan_for(cluster));
        plan.map_err(|error| error.to_string())
    };
    let plan = planned(&Change::new().add(4).zone(4, "zürich"));
    file::write(&path, "ours", &plan).expect("written");
    let text = fs::read_to_string(&path).expect("UTF-8");

    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let value: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    for bytes in [windows.into_bytes(), utf16, value.to_string().into_bytes()] {
        assert_eq!(read(&bytes, "ours").as_ref(), Ok(&plan));
    }

    for (edited, expected) in [
        (String::new(), "is empty or truncated"),
        (text[..text.len() - 9].to_owned(), "is empty or truncated"),
        ("[node]\nid = 1".to_owned(), "is not a plan file"),
        (summary(&plan).to_string(), "is not a plan file"),
        (text.replace("plan\": 1", "plan\": 2"), "has format 2"),
        (text.replace("zürich", "bern"), "checksum does not match"),
        (text.replace("ours", "theirs"), "checksum does not match"),
        (text.replace("\"members\"", "\"x\""), "edited or damaged"),
    ] {
        let error = read(edited.as_bytes(), "ours").expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
    let error = read(text.as_bytes(), "theirs").expect_err("another cluster");
    assert!(error.contains("made for cluster ours"), "{error}");
}

#[test]
fn show_lists_each_member_with_its_state_and_escapes_its_zone() {
    let change = Change::new().replace(3, 4).address(4, "db4:7400");
    let plan = planned(&change.zone(4, "\u{202e}b"));
    let expected = "\
NODE  ADDRESS   ZONE       WEIGHT  PARTITIONS  STATE
1     -         -          100     4           member
2     -         -          100     4           member
3     -         -          100     4           leaving
4     db4:7400  \\u{202e}b  100     0           member
layout 1: 4 partitions, replication factor 3, write quorum 2, read quorum 2, copy rate 16 MiB/s
a change is running; `replicad layout status` shows its progress
";
    assert_eq!(show::text(plan.layout()), expected);
    let json = show::json(plan.layout());
    assert_eq!(json["nodes"][3]["zone"], "\u{202e}b");
    assert_eq!(json["partitions"][0]["stage"], "copying");
}

#[test]
fn status_has_one_line_for_each_node_and_reason() {
    let silent = json!({ "silent": { "for_ms": 240_000 } });
    let copying = (0..9).map(|n| json!({ "partition": n, "node": 4, "reason": "copying" }));
    let mut waits = Vec::from_iter(copying);
    waits.extend([5, 7].map(|n| json!({ "partition": n, "node": 2, "reason": silent })));
    waits.push(json!({ "partition": u32::MAX, "node": 5, "reason": "not_serving" }));
    let status = json!({
        "version": 8, "is_changing": true, "settled": 3, "copying": 9, "switched": 0,
        "percent": 61, "waits": waits,
    });
    let expected = "\
layout 8: 3 partitions settled, 9 copying, 0 switched (61 % done)
waiting for node 2 (silent for 240 s): partitions 5, 7; if it is gone for good: replicad layout dead 2
waiting for node 4 (copying): 9 partitions
waiting for node 5 (not serving yet): the partition that stores the layout";
    let status = serde_json::from_value(status).expect("a status");
    assert_eq!(progress::text(&status), expected);
}

#[tokio::test]
async fn malformed_layout_commands_are_refused() {
    let served = Served::new(Limits::default()).await;
    let mut client = served.client().await;
    for (line, expected) in [
        ("REPLICAD LAYOUT", "wrong number of arguments"),
        ("REPLICAD LAYOUT SHOW x", "wrong number of arguments"),
        ("REPLICAD LAYOUT APPLY", "wrong number of arguments"),
        ("REPLICAD LAYOUT GROW", "subcommand 'GROW'"),
        ("REPLICAD LAYOUT PLAN {", "is not a change"),
        ("REPLICAD LAYOUT APPLY {} x", "is not a plan"),
    ] {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let error = client.call(&words).await.expect_err(line).to_string();
        assert!(error.contains(expected), "{line}: {error}");
    }
    assert_eq!(version(&served), 0);
}

#[tokio::test]
async fn listing_keys_fails_if_the_layout_changes_before_the_last_page() {
    let served = Served::new(Limits::default()).await;
    for key in 0..300 {
        let key = format!("k{key}").into();
        served.fake.state().values.insert(key, "v".into());
    }
    let mut keys = Keys::of_node(served.client().await).await.expect("a page");
    served.fake.state().layout = Some(planned(&Change::new().add(4)).layout().clone());
    let error = keys.next(300).await.expect_err("keys may be missing");
    assert!(error.to_string().contains("the layout changed"), "{error}");
}
