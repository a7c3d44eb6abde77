//! Tests of the model on small histories. They need no cluster.

use std::time::Duration;

use super::super::checks::linearizable_part;
use super::super::history::{DiskLoss, Partition};
use super::super::messages::{Consistency, Reply, Request};
use super::*;
use crate::history::DelCounts;
use crate::porcupine;

pub(crate) const ALL: &[(&str, fn())] = tests![
    model_rejects_invented_and_refused_values,
    model_rejects_stale_reads_only_where_the_store_forbids_them,
    model_rejects_a_session_that_returns_to_an_older_value,
    model_lets_the_highest_timestamp_win,
    model_excuses_only_writes_that_depended_on_a_lost_disk,
    model_requires_the_siblings_from_both_sides_of_a_partition,
    porcupine_judges_the_linearizable_requests_of_a_store,
];

/// Parses consecutive requests of the form `verb node [found]`, which get the IDs 1, 2 and so on.
/// A verb in capitals runs in the session. Later requests have lower timestamps.
fn parse(script: &str) -> History {
    let origin = Instant::now();
    let mut history = History::default();
    for (id, line) in (1..).zip(script.split(';')) {
        let mut words = line.split_whitespace();
        let verb = words.next().expect("a verb");
        let node = words.next().expect("a node").parse().expect("a number");
        let values = words.map(|id| id.parse().expect("a number")).collect();
        let action = match &verb.to_lowercase()[..] {
            "get" => Action::Get,
            "delete" => Action::Delete,
            _ => Action::Put { bytes: 64 },
        };
        let reply = match verb {
            "refused" => Reply::Failed {
                error: verb.into(),
                may_take_effect: false,
            },
            _ => Reply::Done {
                values,
                token: None,
            },
        };
        let invoked = origin + Duration::from_secs(id as u64);
        let record = Record {
            id,
            node,
            request: Request {
                key: "key".into(),
                action,
                consistency: Consistency::Default,
                timestamp: 100 - id as u64,
            },
            session: verb.starts_with(char::is_uppercase).then_some(1),
            invoked,
            reply: Some((invoked + Duration::from_millis(1), reply)),
        };
        history.records.insert(id, record);
    }
    history
}

fn accepts(store: Store, history: &History, last: &[Id]) -> bool {
    let contents = Contents::from([("key".into(), last.to_vec())]);
    check(Shape { store, nodes: 3 }, history, &contents).is_ok()
}

fn whole_run(history: &History) -> std::ops::Range<Instant> {
    let start = history.records[&1].invoked;
    start..start + Duration::from_secs(100)
}

fn model_rejects_invented_and_refused_values() {
    assert!(accepts(Store::Gossip, &parse("put 1; get 2 1"), &[1]));
    assert!(!accepts(Store::Gossip, &parse("put 1; get 2 7"), &[1]));
    assert!(!accepts(Store::Gossip, &parse("get 2 2; put 1"), &[2]));
    assert!(!accepts(Store::Gossip, &parse("refused 1"), &[1]));
}

fn model_rejects_stale_reads_only_where_the_store_forbids_them() {
    let stale = parse("put 1; put 2; get 3 1");
    assert!(accepts(Store::Causal, &stale, &[2]));
    assert!(!accepts(Store::Majority, &stale, &[2]));
    assert!(!accepts(Store::Causal, &parse("PUT 1; GET 2"), &[1]));
    assert!(!accepts(Store::Causal, &parse("PUT 1; DELETE 2"), &[1]));
    assert!(!accepts(Store::Causal, &parse("DELETE 1; PUT 2"), &[]));
    assert!(!accepts(Store::Sibling, &parse("PUT 1; PUT 2"), &[1, 2]));
}

fn model_rejects_a_session_that_returns_to_an_older_value() {
    let forwards = "put 1; put 2; GET 3 1; GET 3 2";
    assert!(accepts(Store::Causal, &parse(forwards), &[2]));
    assert!(!accepts(Store::Causal, &parse(forwards), &[1]));
    let back = parse(&format!("{forwards}; GET 1 1"));
    assert!(!accepts(Store::Causal, &back, &[2]));
}

fn model_lets_the_highest_timestamp_win() {
    assert!(accepts(Store::Timestamped, &parse("put 1; put 1"), &[1]));
    assert!(!accepts(Store::Timestamped, &parse("put 1; put 1"), &[2]));
    assert!(!accepts(Store::Timestamped, &parse("put 1; delete 1"), &[]));
}

fn model_excuses_only_writes_that_depended_on_a_lost_disk() {
    let mut history = parse("put 1");
    assert!(!accepts(Store::Gossip, &history, &[]));
    for node in [1, 2] {
        let unreplicated = whole_run(&history);
        history.disk_loss = Some(DiskLoss { node, unreplicated });
        assert_eq!(accepts(Store::Gossip, &history, &[]), node == 1);
        assert!(!accepts(Store::Majority, &history, &[]));
    }
}

fn model_requires_the_siblings_from_both_sides_of_a_partition() {
    let mut history = parse("put 1; put 2");
    assert!(accepts(Store::Sibling, &history, &[2]));
    assert!(!accepts(Store::Sibling, &history, &[1]));
    history.partition = Some(Partition {
        side: vec![1],
        during: whole_run(&history),
    });
    assert!(accepts(Store::Sibling, &history, &[1, 2]));
    assert!(!accepts(Store::Sibling, &history, &[2]));
}

fn porcupine_judges_the_linearizable_requests_of_a_store() {
    let is_linearizable = |script| {
        let mut history = parse(script);
        for record in history.records.values_mut() {
            record.request.consistency = Consistency::Linearizable;
        }
        porcupine::check(&linearizable_part(&history), &DelCounts::new()).is_ok()
    };
    assert!(is_linearizable(
        "put 1; refused 2; get 3 1; delete 1; get 2"
    ));
    assert!(!is_linearizable("put 1; put 2; get 3 1"));
    assert!(!is_linearizable("put 1; delete 2; get 3 1"));
}
