//! Opening a document again: for a fresh token, and for the latest contents.

use crdt::document::cluster::internal::{Entry, ToDevice, ToNode};
use crdt_client::{SyncError, Token};
use std::future::ready;

use crate::support::*;

fn presence(handle: u64) -> ToDevice {
    ToDevice::Presence(Entry {
        handle,
        version: 1,
        value: Some("here".into()),
    })
}

#[test]
fn renewal_keeps_the_document_online_and_drops_only_the_presence_that_is_not_repeated() {
    let mut device = TestDevice::online(1);
    let others =
        |device: &TestDevice| Vec::from_iter(device.note.borrow().others().keys().copied());
    device.receive(&presence(7));
    device.receive(&presence(8));
    let status = device.note.borrow().status();
    for message in [ToDevice::Expired, ToDevice::Closed(SyncError::Denied)] {
        assert_matches!(&device.receive(&message)[..], [ToNode::Open(_)]);
        assert_eq!(device.note.borrow().status(), status);
    }
    device.receive(&opened());
    assert_eq!(others(&device), [7, 8]);
    device.receive(&presence(8));
    device.now_ms += 1_000;
    device.sent();
    assert_eq!(others(&device), [8]);
}

#[test]
fn refresh_waits_for_a_channel_that_was_opened_after_the_call() {
    let mut device = TestDevice::opening(1);
    let ticket = device.note.borrow_mut().refresh();
    assert_matches!(&device.receive(&opened())[..], [ToNode::Open(_)]);
    assert_eq!(device.note.borrow().refreshed(ticket), None);
    assert_eq!(device.receive(&opened()), []);
    assert_eq!(device.note.borrow().refreshed(ticket), Some(Ok(())));
}

#[test]
fn refreshes_and_edits_take_turns() {
    let mut device = TestDevice::online(1);
    device.push("1");
    device.note.borrow_mut().refresh();
    assert_eq!(device.push("2"), []);
    assert_matches!(&device.receive(&ToDevice::Stored(1))[..], [ToNode::Open(_)]);
    assert_matches!(&device.receive(&opened())[..], [ToNode::Change(..)]);
}

#[tokio::test]
async fn one_token_that_only_reads_does_not_withhold_the_edit_of_a_writer() -> TestResult {
    let cluster = cluster(1).await;
    let network = Proxy::offline();
    let mut first = Some("read");
    let fetch = move || ready(Ok::<_, String>(first.take().unwrap_or("write").to_owned()));
    let note = client(&network.url, Token::from_fn(fetch)).await;
    let note = note.document(NAME).await?;
    push(&note, "!");
    network.lead_to(&serve(cluster.node(1)));
    assert_eq!(verdict(note.stored()).await, Ok(()));
    Ok(())
}

#[tokio::test]
async fn refresh_shows_each_edit_that_another_device_has_stored() -> TestResult {
    let cluster = cluster(3).await;
    let writer = device(&serve(cluster.node(1)).url, "write").await?;
    let reader = device(&serve(cluster.node(2)).url, "read").await?;
    for _ in 0..20 {
        store(&writer, "!").await?;
        reader.refresh().bounded().await?;
        assert_eq!(body(&reader), body(&writer));
    }
    Ok(())
}

#[tokio::test]
async fn token_function_is_asked_again_after_expired_tokens() -> TestResult {
    let cluster = cluster(1).await;
    let url = serve(cluster.node(1)).url;
    for (expired, first) in [(1, Ok(())), (2, Err(SyncError::Denied))] {
        let mut tokens = std::iter::repeat_n("expired", expired);
        let fetch = move || ready(Ok::<_, String>(tokens.next().unwrap_or("write").to_owned()));
        let note = client(&url, Token::from_fn(fetch)).await;
        let note = note.document::<Note>(NAME).await?;
        assert_eq!(verdict(note.synced()).await, first);
        until(|| note.status().is_online && note.status().error.is_none()).await;
    }
    Ok(())
}

#[test]
fn edits_are_stored_under_every_short_period_of_broken_connections() -> TestResult {
    // A lost message ends its connection. Each connection of a period carries this many before.
    const ENOUGH: usize = 4;
    let lengths = || 0..=ENOUGH;
    for period in lengths().flat_map(|first| lengths().map(move |second| [first, second, ENOUGH])) {
        let mut device = TestDevice::opening(1);
        let mut node = TestCache::new(Vec::new());
        for (member, mut messages) in (1..).zip(period.repeat(3)) {
            device.fail().expect("the device connects again");
            device.push("x");
            let mut passes = || {
                messages
                    .checked_sub(1)
                    .map(|left| messages = left)
                    .is_some()
            };
            let mut to_node = std::collections::VecDeque::from(device.ping());
            while let Some(message) = to_node.pop_front() {
                match message {
                    ToNode::Open(open) if passes() => node.cache.open(member, open.digest, true),
                    ToNode::Change(number, delta) if passes() => {
                        node.cache.change(member, number, &delta);
                    }
                    _ => {}
                }
                for (_, reply) in node.settle()?.into_iter().filter(|_| passes()) {
                    to_node.extend(device.receive(&reply));
                }
            }
            node.cache.leave(member);
        }
        let note = device.note.borrow();
        assert!(note.status().is_stored, "{period:?}");
        assert_eq!(note.document.body.to_string(), "x".repeat(9));
    }
    Ok(())
}
