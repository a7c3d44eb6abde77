//! The presence of handles, within a node and across nodes.

use crdt::document::cluster::internal::{
    Action, Announcement, Bytes, Entry, Member, ToDevice, ToNode,
};
use crdt_client::{Error, SharedDocument, SyncError};

use crate::support::*;

#[tokio::test]
async fn presence_crosses_nodes_reaches_newcomers_ends_with_its_handle_and_is_not_stored()
-> TestResult {
    let cluster = cluster(3).await;
    let before = read_key(cluster.node(1), NAME).await?;
    let client = client(&serve(cluster.node(1)).url, "write").await;
    let first = open(&client, NAME).await?;
    let second = device(&serve(cluster.node(2)).url, "read").await?;
    first.set_presence("first")?;
    second.set_presence("second")?;
    until(|| others(&first) == ["second"] && others(&second) == ["first"]).await;
    let newcomer = device(&serve(cluster.node(3)).url, "read").await?;
    until(|| others(&newcomer) == ["first", "second"]).await;
    drop(first);
    until(|| others(&newcomer) == ["second"]).await;
    let oversized = second.set_presence(letters(4_097));
    assert_matches!(oversized, Err(Error::Sync(SyncError::OverLimit { .. })));
    second.set_presence("")?;
    until(|| others(&newcomer).is_empty()).await;
    assert_eq!(read_key(cluster.node(1), NAME).await?, before);
    Ok(())
}

#[tokio::test]
async fn presence_goes_while_offline_and_returns_under_the_same_id_on_another_node() -> TestResult {
    let cluster = cluster(2).await;
    let proxy = Proxy::to(&serve(cluster.node(1)));
    let other = serve(cluster.node(2));
    let mover = device(&proxy.url, "write").await?;
    let watcher = device(&other.url, "read").await?;
    mover.set_presence("mover")?;
    watcher.set_presence("watcher")?;
    until(|| others(&watcher) == ["mover"] && others(&mover) == ["watcher"]).await;
    let before = watcher.presence();
    proxy.cut();
    until(|| others(&watcher).is_empty() && others(&mover).is_empty()).await;
    proxy.lead_to(&other);
    until(|| watcher.presence() == before && others(&mover) == ["watcher"]).await;
    Ok(())
}

#[test]
fn presence_of_a_closed_handle_goes_without_a_tick() -> TestResult {
    let (mut home, mut remote) = watched_handle()?;
    home.cache.leave(1);
    assert_eq!(announce(&mut home, &mut remote)?, [removal()]);
    Ok(())
}

#[test]
fn presence_lasts_while_its_node_repeats_it_and_expires_after_that_node_dies() -> TestResult {
    let (mut home, mut remote) = watched_handle()?;
    for _ in 0..10 {
        home.cache.tick();
        remote.cache.tick();
        assert_eq!(announce(&mut home, &mut remote)?, []);
    }
    for expected in [vec![], vec![], vec![removal()]] {
        remote.cache.tick();
        assert_eq!(remote.settle()?, expected);
    }
    Ok(())
}

#[test]
fn presence_of_a_reconnected_handle_survives_its_old_connection() -> TestResult {
    let (mut home, mut remote) = watched_handle()?;
    remote.open(2)?;
    remote.cache.set_presence(2, entry(2, Some("new")))?;
    assert_eq!(
        remote.settle()?,
        [(1, ToDevice::Presence(entry(2, Some("new"))))]
    );
    home.cache.tick();
    home.cache.leave(1);
    assert_eq!(announce(&mut home, &mut remote)?, []);
    Ok(())
}

#[test]
fn presence_that_changes_quickly_is_delayed_and_only_its_last_value_is_sent() -> TestResult {
    let mut device = TestDevice::online(7);
    let sent = |entry| Some(Action::Send(frame(1, &ToNode::Presence(entry)).into()));
    for (value, action) in [("a", sent(entry(1, Some("a")))), ("b", None), ("c", None)] {
        device.note.borrow_mut().set_presence(Some(value.into()))?;
        device.device.touch(NAME.into());
        assert_eq!(device.device.poll(0), action);
    }
    assert_eq!(device.next_action(), sent(entry(2, Some("c"))));
    assert_eq!(device.now_ms, 30);
    Ok(())
}

#[test]
fn newcomer_to_a_crowded_document_gets_a_thousand_entries() -> TestResult {
    let mut node = TestCache::new(Vec::new());
    let mut crowd = Announcement::default();
    let present = |handle| Entry {
        handle,
        ..entry(1, Some("here"))
    };
    crowd.entries.extend((0..1_100).map(present));
    node.cache.handle_announcement(&crowd);
    assert_matches!(&node.open(1)?[..], [_opened, entries @ ..] if entries.len() == 1_000);
    Ok(())
}

/// Returns the caches of a handle with presence, and of a newcomer that saw it without a tick.
fn watched_handle() -> TestResult<(TestCache, TestCache)> {
    let [mut home, mut remote] = [vec![], vec![]].map(TestCache::new);
    home.open(1)?;
    home.cache.set_presence(1, entry(1, Some("old")))?;
    home.settle()?;
    home.announcements.clear();
    remote.open(1)?;
    announce(&mut remote, &mut home)?;
    let seen = announce(&mut home, &mut remote)?;
    assert_eq!(seen, [(1, ToDevice::Presence(entry(1, Some("old"))))]);
    Ok((home, remote))
}

/// Delivers announcements, and returns the messages that the receiver sends to its devices.
fn announce(from: &mut TestCache, to: &mut TestCache) -> TestResult<Vec<(Member, ToDevice)>> {
    from.settle()?;
    for announcement in from.announcements.drain(..) {
        to.cache.handle_announcement(&announcement);
    }
    Ok(to.settle()?)
}

fn entry(version: u64, value: Option<&'static str>) -> Entry {
    Entry {
        handle: 7,
        version,
        value: value.map(Bytes::from),
    }
}

fn removal() -> (Member, ToDevice) {
    (1, ToDevice::Presence(entry(1, None)))
}

fn others(note: &SharedDocument<Note>) -> Vec<String> {
    let values = note.presence().into_values();
    let mut values: Vec<_> = values.map(|it| String::from_utf8(it).unwrap()).collect();
    values.sort();
    values
}
