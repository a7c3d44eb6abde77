//! Pipelined writes that read their key first, such as DEL and SREM.

use super::*;
use crate::model::store::Steps;
use proptest::prelude::*;

/// Sends a pipeline, and returns the requests that the node gets in each round trip.
pub(super) async fn rounds(limits: Limits, setup: &str, pipeline: &str) -> Vec<usize> {
    let fake = Arc::new(Fake::new(limits));
    converse(&fake, setup).await;
    fake.state().holding = true;
    let mut rounds = Vec::new();
    let node = async {
        loop {
            // The connection runs in this task, so it has submitted all it can after some polls.
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
            let held = fake.state().held.len();
            rounds.extend((held > 0).then_some(held));
            (0..held).for_each(|_| assert!(fake.release()));
        }
    };
    tokio::select! {
        replies = converse(&fake, pipeline) => assert!(!replies.contains('-'), "{replies}"),
        () = node => {}
    }
    rounds
}

/// Returns the replies to commands that all arrive at once.
pub(super) async fn converse(fake: &Arc<Fake>, commands: &str) -> String {
    let shared = Arc::new(Shared::new(Arc::clone(fake) as Arc<dyn Backend>, None));
    let (_stop, stopped) = watch::channel(false);
    let mut replies = Vec::new();
    let input = commands.as_bytes();
    let served = connection::run(input, &mut replies, shared, Queue::default(), stopped);
    within(served).await.expect("memory does not fail");
    String::from_utf8(replies).expect("text")
}

pub(super) fn repeated(template: &str) -> String {
    let lines = (0..100).map(|n| template.replace('#', &n.to_string()) + "\n");
    lines.collect()
}

#[tokio::test]
async fn pipelined_removals_take_one_round_of_reads_and_one_of_writes() {
    for (template, expected) in [
        ("DEL k#", [100, 100]),
        ("UNLINK k# l#", [200, 200]),
        ("SREM s# a", [100, 100]),
        ("DEL k#\nSET l# v", [100, 200]),
    ] {
        let rounds = rounds(Limits::default(), "", &repeated(template)).await;
        assert_eq!(rounds, expected, "{template}");
    }
}

#[tokio::test]
async fn removals_do_not_repeat_reads_that_exceed_the_reply_budget() {
    let limits = Limits {
        max_pipeline_bytes: 30_000,
        ..Limits::default()
    };
    let value = "v".repeat(2_000);
    for (setup, removal, reads) in [("SET k#", "DEL k#", 100), ("SADD s#", "SREM s# a", 200)] {
        let setup = repeated(&format!("{setup} {value}"));
        let rounds = rounds(limits.clone(), &setup, &repeated(removal)).await;
        assert_eq!(rounds, [reads, 100], "{removal}");
    }
}

#[tokio::test]
async fn pipelined_srems_of_existing_sets_share_their_rounds() {
    for (setup, removal) in [("SADD s m# n#", "SREM s m#"), ("SADD s# a", "SREM s# a")] {
        let rounds = rounds(Limits::default(), &repeated(setup), &repeated(removal)).await;
        assert_eq!(rounds, [200, 100], "{removal}");
    }
}

#[tokio::test]
async fn pipelined_srems_of_two_keys_keep_their_order() {
    let fake = Arc::new(Fake::default());
    converse(&fake, "SADD b x y\n").await;
    fake.state().submitted_steps.clear();
    converse(&fake, "SREM a x\nSREM b x\n").await;
    let state = fake.state();
    let writes = state
        .submitted_steps
        .iter()
        .filter(|it| it.steps.is_write());
    assert!(writes.clone().all(|it| it.has_read));
    assert_eq!(writes.map(|it| &it.key).collect::<Vec<_>>(), ["a", "b"]);
}

#[tokio::test]
async fn mixed_pipelined_writes_share_their_rounds() {
    for (template, expected) in [
        ("INCR a#\nSADD b# x\nSET c# v", vec![200, 300]),
        ("INCR a\nSADD b x#\nSET c v", vec![200, 300]),
        ("DEL a#\nHSET b# f v", vec![200, 200]),
    ] {
        let rounds = rounds(Limits::default(), "", &repeated(template)).await;
        assert_eq!(rounds, expected, "{template}");
    }
}

#[tokio::test]
async fn pipelined_writes_keep_their_order_if_their_reads_complete_in_reverse() {
    let fake = Arc::new(Fake::default());
    fake.state().holding = true;
    fake.state()
        .failures
        .insert(b'x', replica::RequestError::Preempted);
    let node = async {
        loop {
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
            fake.state().held.make_contiguous().reverse();
            fake.release();
            fake.state().held.make_contiguous().reverse();
        }
    };
    let pipeline = "INCR a\nINCR x\nSADD b m\nSET c v\nDEL d\nSREM e m\nDEL f\nSET g v NX\n\
                    SET h v EX 9\nMULTI\nHSET i f v\nEXEC\nMSET j v k v\n";
    tokio::select! {
        _ = converse(&fake, pipeline) => {}
        () = node => {}
    }
    assert_eq!(fake.state().written_keys.concat(), b"abcdefghijk");
}

#[tokio::test]
async fn a_failed_connection_submits_no_more_writes_but_a_closed_one_does() {
    for first in ["DEL b", "INCR b"] {
        let pipeline = format!("PING\nSET a v\n{first}\nSET c v\nSET d v EX 9\nINCR e\n");
        for end in ["", "QUIT\n"] {
            let fake = Arc::new(Fake::default());
            converse(&fake, &format!("{pipeline}{end}")).await;
            assert_eq!(fake.state().written_keys.concat(), b"abcde");
        }
        let fake = Arc::new(Fake::default());
        fake.state().holding = true;
        let shared = Arc::new(Shared::new(Arc::clone(&fake) as Arc<dyn Backend>, None));
        let (_stop, stopped) = watch::channel(false);
        let (output, client) = tokio::io::duplex(1);
        let served = connection::run(
            pipeline.as_bytes(),
            output,
            shared,
            Queue::default(),
            stopped,
        );
        let reset = async {
            tokio::task::yield_now().await;
            drop(client);
        };
        assert!(tokio::join!(served, reset).0.is_err());
        // Each queued write holds the node.
        until(|| !fake.release() && Arc::strong_count(&fake) == 1).await;
        assert_eq!(fake.state().written_keys, ["a"], "{first}");
    }
}

const COMMANDS: [&str; 17] = [
    "DEL #",
    "DEL # b",
    "SREM # x",
    "SREM # x y",
    "SADD # x y",
    "SET # v",
    "SET # 1",
    "INCR #",
    "GET #",
    "SMEMBERS #",
    "EXISTS #",
    "DBSIZE",
    "DEL",
    "MULTI",
    "DISCARD",
    "R.SESSION ON",
    "NONSENSE",
];

/// Removes the reads of a string. An `INCR` checks the key's type in the request that writes, or in
/// an earlier one if it waits behind another write.
fn without_reads(steps: &Steps) -> Steps {
    let mut steps = steps.clone();
    if let Steps::String(steps) = &mut steps {
        steps.retain(|step| !step.is_read());
    }
    steps
}

/// Asserts that `commands` have the same replies and writes in a pipeline as one at a time.
fn check_pipeline(commands: &str, forwards: bool) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.expect("a runtime");
    let [pipelined, serial] = [4096, 1].map(|max_pipeline| {
        let fake = Arc::new(Fake::new(Limits {
            max_pipeline,
            ..Limits::default()
        }));
        fake.state().forwards = forwards;
        let replies = runtime.block_on(converse(&fake, commands));
        let state = fake.state();
        let writes = state
            .submitted
            .iter()
            .filter(|request| request.operation.is_write());
        // A node that forwards may reorder the writes of different keys.
        let writes: Vec<_> = writes.filter(|_| !forwards).cloned().collect();
        let steps = state
            .submitted_steps
            .iter()
            .filter(|it| it.steps.is_write() && !forwards);
        let steps: Vec<_> = steps
            .map(|it| (it.key.clone(), without_reads(&it.steps)))
            .collect();
        let order = (!forwards).then(|| state.written_keys.clone());
        (
            replies,
            writes,
            steps,
            order,
            state.values.clone(),
            state.records.clone(),
        )
    });
    assert_eq!(pipelined, serial);
}

#[test]
fn increment_behind_a_waiting_write_of_another_key_writes_like_one_at_a_time() {
    let commands = "SET b 1\nSREM b x\nSREM a x\nINCR b\n";
    check_pipeline(commands, false);
}

proptest! {
    #[test]
    fn a_pipeline_replies_and_writes_like_its_commands_one_at_a_time(
        commands in prop::collection::vec((0..COMMANDS.len(), "[abc]"), 1..24),
        forwards: bool,
    ) {
        let lines = commands.iter().map(|(n, key)| COMMANDS[*n].replace('#', key) + "\n");
        check_pipeline(&lines.collect::<String>(), forwards);
    }
}
