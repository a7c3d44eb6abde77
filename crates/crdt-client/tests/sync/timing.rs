//! Heartbeats, back-off and retries.

use crdt::document::cluster::internal::{Action, CONNECTION, Decoder, ToDevice, ToNode};
use crdt_client::SyncError;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::support::*;

#[test]
fn device_stays_connected_while_idle_and_leaves_after_three_missed_heartbeats() {
    let mut device = TestDevice::online(1);
    for _ in 0..360 {
        device.now_ms += HEARTBEAT_MS;
        assert_eq!(device.ping(), [ToNode::Pong]);
    }
    let heard_ms = device.now_ms;
    assert_eq!(device.next_action(), Some(Action::Disconnect));
    assert_eq!(device.now_ms - heard_ms, 3 * HEARTBEAT_MS);
    assert!(!device.note.borrow().status().is_online);
    assert_matches!(device.next_action(), Some(Action::Connect(_)));
}

#[test]
fn device_gives_up_on_a_token_after_ten_seconds() {
    let mut device = TestDevice::online(1);
    device.fail();
    let start_ms = device.now_ms;
    device.deliver(CONNECTION, &PING);
    assert_eq!(device.next_action(), Some(Action::FetchToken));
    device.await_disconnect();
    assert_eq!(device.now_ms - start_ms, 10_000);
}

#[test]
fn device_tries_another_node_within_three_seconds_of_an_unanswered_request() {
    let mut connecting = TestDevice::online(1);
    connecting.fail();
    let mut editing = TestDevice::online(1);
    editing.now_ms += 5_000;
    editing.push("!");
    for mut device in [connecting, TestDevice::opening(1), editing] {
        let start_ms = device.now_ms;
        device.await_disconnect();
        assert!(!device.note.borrow().status().is_online);
        assert_matches!(device.next_action(), Some(Action::Connect(_)));
        assert!((2_500..=3_000).contains(&(device.now_ms - start_ms)));
    }
}

#[test]
fn device_that_keeps_typing_still_leaves_a_silent_node() {
    let mut device = TestDevice::online(1);
    while device.now_ms < 2_700 {
        device.push("!");
        device.now_ms += 100;
    }
    device.await_disconnect();
    assert!(device.now_ms <= 3_000);
}

#[test]
fn device_that_has_always_had_a_change_in_flight_still_leaves_a_silent_node() {
    let mut device = TestDevice::online(1);
    for number in 0..100 {
        device.push(&page(""));
        device.receive(&ToDevice::Stored(number));
    }
    device.await_disconnect();
    assert!(device.now_ms <= 3_000);
}

#[test]
fn device_waits_longer_after_each_silence_until_a_node_replies_quickly() {
    let mut device = TestDevice::opening(1);
    let wait = |device: &mut TestDevice| {
        let start_ms = device.now_ms;
        device.await_disconnect();
        let seconds = (device.now_ms - start_ms) / 1_000;
        assert_matches!(device.next_action(), Some(Action::Connect(_)));
        device.ping();
        seconds
    };
    assert_eq!([(); 5].map(|()| wait(&mut device)), [2, 5, 10, 20, 30]);
    device.receive(&opened());
    device.push("!");
    assert_eq!(wait(&mut device), 2);
}

#[test]
fn device_stays_with_a_busy_node_and_gives_a_long_upload_its_time() {
    let mut device = TestDevice::online(1);
    device.push("!");
    for _ in 0..20 {
        device.now_ms += 2_000;
        assert_eq!(device.ping(), [ToNode::Pong]);
    }
    let start_ms = device.now_ms;
    device.push(&letters(320_000));
    device.await_disconnect();
    assert!(device.now_ms - start_ms > 10_000);
}

#[test]
fn device_that_was_suspended_reads_the_waiting_reply_before_it_leaves() {
    let mut device = TestDevice::online(1);
    device.push("!");
    device.now_ms += 20_000;
    assert_eq!(device.sent(), []);
    device.receive(&ToDevice::Stored(1));
    device.now_ms += 1_000;
    assert_eq!(device.sent(), []);
}

#[tokio::test]
async fn node_keeps_a_device_that_answers_heartbeats_and_drops_a_silent_or_unused_one() {
    let cluster = cluster(1).await;
    let heartbeat = Duration::from_secs(1);
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| it.heartbeat = heartbeat));
    let answer = async |mut raw: RawSocket| {
        for _ in 0..7 {
            match raw.receive_any().bounded().await {
                (_, ToDevice::Closed(error)) => return Some(error.to_string()),
                _ => raw.send(CONNECTION, &ToNode::Pong).await,
            }
        }
        None
    };
    let (live, unused, silent) = tokio::join!(
        async { answer(RawSocket::open(&endpoint).await).await },
        async { answer(RawSocket::connect(&endpoint).await).await },
        async { RawSocket::open(&endpoint).await.closed().await },
    );
    assert_eq!(live, None);
    assert_matches!(unused, Some(reason) if reason.contains("no open document"));
    assert_eq!(silent, SyncError::unavailable("the device was silent"));
}

#[test]
fn ten_thousand_devices_return_spread_over_time_after_their_node_restarts() {
    let mut arrivals = BTreeMap::<u64, u32>::new();
    for random in 1..=10_000 {
        let (pause_ms, _) = TestDevice::online(random).fail().unwrap();
        *arrivals.entry(pause_ms / 10).or_default() += 1;
    }
    assert!(arrivals.values().all(|count| *count < 200), "{arrivals:?}");
}

#[test]
fn back_off_grows_across_connections_and_resets_only_after_a_sync() {
    let mut device = TestDevice::opening(1);
    let longest_pauses_ms = [1_000, 2_000, 4_000, 8_000, 16_000, 16_000, 16_000];
    for (longest_ms, next_node) in longest_pauses_ms.into_iter().zip(2..) {
        let (pause_ms, node) = device.fail().unwrap();
        assert!((longest_ms / 4..=longest_ms).contains(&pause_ms));
        assert_eq!(node, next_node);
        assert_matches!(&device.ping()[..], [ToNode::Pong, ToNode::Open(_)]);
    }
    device.receive(&opened());
    assert_matches!(device.fail(), Some((..=1_000, _)));
}

#[test]
fn device_whose_document_cannot_be_served_neither_asks_again_nor_reconnects() {
    for error in [SyncError::Deleted, SyncError::WrongType] {
        let mut device = TestDevice::opening(1);
        assert_eq!(device.receive(&ToDevice::Closed(error)), []);
        assert_sends_no_edit(&mut device);
        assert_eq!(device.fail(), None);
    }
}

#[test]
fn denied_device_asks_again_at_once_and_then_ever_more_rarely() {
    let mut device = TestDevice::opening(1);
    let denied = ToDevice::Closed(SyncError::Denied);
    assert_matches!(&device.receive(&denied)[..], [ToNode::Open(_)]);
    assert_eq!(device.note.borrow().synced(), None);
    assert_eq!(device.receive(&denied), []);
    assert_eq!(device.note.borrow().synced(), Some(Err(SyncError::Denied)));
    let mut attempts = 0;
    for _ in 0..360 {
        device.now_ms += HEARTBEAT_MS;
        if device.ping().len() > 1 {
            attempts += 1;
            device.receive(&denied);
        }
    }
    assert!((14..=60).contains(&attempts), "{attempts}");
}

#[test]
fn device_with_a_refused_change_sends_nothing_while_the_cause_remains() {
    for error in [SyncError::ReadOnly, too_large(1_001, 1_000)] {
        let mut device = TestDevice::online(1);
        assert_matches!(&device.push(&page(""))[..], [ToNode::Change(1, _)]);
        assert_eq!(device.receive(&ToDevice::Refused(1, error)), []);
        assert_sends_no_edit(&mut device);
    }
}

#[test]
fn device_joins_the_edits_for_a_slow_node_and_sends_them_after_a_confirmation() {
    let mut device = TestDevice::online(1);
    assert_eq!((0..100).flat_map(|_| device.push("!")).count(), 16);
    assert_matches!(
        &device.receive(&ToDevice::Stored(16))[..],
        [ToNode::Change(100, _)]
    );
    assert!(!device.note.borrow().status().is_stored);
    device.receive(&ToDevice::Stored(100));
    assert!(device.note.borrow().status().is_stored);
}

#[test]
fn refusal_of_a_later_change_does_not_fail_the_wait_for_an_earlier_one() {
    let mut device = TestDevice::online(1);
    let error = too_large(1_001, 1_000);
    device.push("!");
    device.push(&page(""));
    device.receive(&ToDevice::Refused(2, error.clone()));
    assert_eq!(device.note.borrow().stored(1), None);
    device.receive(&ToDevice::Stored(1));
    assert_eq!(device.note.borrow().stored(1), Some(Ok(())));
    assert_eq!(device.note.borrow().stored(2), Some(Err(error)));
}

#[test]
fn unavailable_document_interrupts_an_online_one_ever_more_rarely() {
    let mut device = TestDevice::online(1);
    device.add("unavailable");
    let mut decoder = Decoder::default();
    let mut failures = 0;
    let mut moves = Vec::new();
    while failures < 40 {
        match device.next_action().unwrap() {
            Action::Disconnect => moves.push(failures),
            Action::Connect(_) => device.deliver(CONNECTION, &PING),
            Action::FetchToken => device.device.handle_token("token"),
            Action::Send(frame) => decoder.push(&frame),
            Action::Run(job) => panic!("a device without storage runs {job:?}"),
        }
        while let Some((channel, message)) = decoder.take(usize::MAX).unwrap() {
            match message {
                ToNode::Open(open) if open.name == NAME => device.deliver(channel, &opened()),
                ToNode::Open(_) => {
                    failures += 1;
                    device.deliver(
                        channel,
                        &ToDevice::Closed(SyncError::unavailable("no quorum")),
                    );
                }
                _ => {}
            }
        }
    }
    assert_eq!(moves, [1, 2, 4, 8, 16, 32]);
}

/// Types for ten minutes.
fn assert_sends_no_edit(device: &mut TestDevice) {
    for _ in 0..60 {
        assert_eq!(device.push("!"), []);
        device.now_ms += HEARTBEAT_MS;
        assert_eq!(device.ping(), [ToNode::Pong]);
    }
}
