//! The frozen bytes. A failure here means that deployed devices, nodes or stored data would break.

use crdt::ReplicaId;
use crdt::causal::{Digest, Dot};
use crdt::document::cluster::internal::{
    Announcement, Bytes, Decoder, Entry, Open, Operation, PROTOCOL, Reply, Syncable as _, ToDevice,
    ToNode, object_id,
};
use crdt_client::SyncError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

use crate::support::*;

const AB: Bytes = Bytes::from_static(b"ab");

const ENTRY: Entry = Entry {
    handle: 300,
    version: 2,
    value: Some(AB),
};

#[test]
fn messages_to_a_node_have_frozen_bytes() {
    let open = |digest: Option<Digest>| {
        ToNode::Open(Box::new(Open {
            token: "t".into(),
            name: "n".into(),
            shape: 300,
            digest: digest.into(),
        }))
    };
    assert_eq!(PROTOCOL, "crdt-sync.2");
    assert_message(&ToNode::Pong, "02 09 00");
    assert_message(&open(None), "09 09 01 0174 016e ac02 00");
    assert_message(&ToNode::Change(5, AB), "06 09 02 05 026162");
    assert_message(&ToNode::Presence(ENTRY), "09 09 03 ac02 02 01026162");
    assert_message(&ToNode::Close, "02 09 04");
    assert_message(
        &open(Some(digest())),
        "15 09 01 0174 016e ac02 01 010702000001000107010002",
    );
}

#[test]
fn messages_to_a_device_have_frozen_bytes() {
    let opened = ToDevice::Opened {
        can_write: true,
        digest: digest().into(),
        delta: AB,
    };
    assert_message(&PING, "07 09 00 904e 808040");
    assert_message(&ToDevice::Change(AB), "05 09 02 026162");
    assert_message(&ToDevice::Stored(5), "03 09 03 05");
    assert_message(&ToDevice::Refused(5, SyncError::ReadOnly), "04 09 04 05 02");
    assert_message(&ToDevice::Presence(Entry::default()), "05 09 05 00 00 00");
    assert_message(&ToDevice::Replicas(vec![(1, 300)]), "06 09 08 01 01ac02");
    assert_message(&ToDevice::Protocol2, "02 09 09");
    assert_message(&ToDevice::Difference(None), "03 09 0a 00");
    assert_message(&ToDevice::Expired, "02 09 06");
    assert_message(&ToDevice::Closed(SyncError::Denied), "03 09 07 01");
    assert_message(&opened, "12 09 01 01 010702000001000107010002 026162");
}

#[test]
fn errors_have_frozen_bytes() {
    let over_limit = SyncError::check_limit("ab", 3, 2).unwrap_err();
    assert_value(&SyncError::unavailable("ab"), "00 026162");
    assert_value(&SyncError::Denied, "01");
    assert_value(&SyncError::ReadOnly, "02");
    assert_value(&SyncError::Deleted, "03");
    assert_value(&SyncError::WrongType, "04");
    assert_value(&too_large(3, 2), "05 03 02");
    assert_value(&SyncError::too_many_documents(2), "06 02");
    assert_value(&over_limit, "07 026162 03 02");
    assert_value(&SyncError::incompatible("ab"), "08 026162");
}

#[test]
fn messages_between_nodes_have_frozen_bytes() {
    let first = Dot::new(ReplicaId(1), 2);
    let second = Dot::new(ReplicaId(3), 4);
    let operation = Operation {
        known: vec![first],
        changes: Some(AB),
        compaction: Some((vec![second], AB)),
        deletes: true,
    };
    let reply = Reply {
        chunks: vec![AB],
        frontier: vec![first],
        to_compact: vec![(second, AB)],
        is_deleted: true,
    };
    let announcement = Announcement {
        entries: vec![ENTRY],
        wants_reply: true,
    };
    assert_value(&operation, "010102 01026162 01010304026162 01");
    assert_value(&reply, "01026162 010102 010304026162 01");
    assert_value(&announcement, "01 ac02 02 01026162 01");
}

#[test]
fn stored_chunks_have_frozen_bytes_and_an_unknown_kind_is_refused() -> TestResult {
    const SHAPE_AND_DELTA: &str = "78f150c2 f103626f6479ff428b11b9e1425401167465611e40";
    let mut node = TestCache::new(Vec::new());
    node.open(1)?;
    node.cache.change(1, 1, &delta(7, "tea"));
    node.settle()?;
    for kind in ["00", "01"] {
        assert_hex(&node.chunks.concat(), &format!("{kind} {SHAPE_AND_DELTA}"));
        node = TestCache::new(node.chunks);
        node.open(1)?;
        node.compact(1)?;
        let note = node.cache.read::<RichNote>(1).unwrap();
        assert_eq!(note.body.to_string(), "tea");
    }
    let newer = [&[2], &node.chunks[0][1..]].concat();
    let opened = TestCache::new(vec![newer.into()]).open(1);
    assert_matches!(opened, Err(SyncError::Incompatible { .. }));
    Ok(())
}

#[test]
fn names_have_frozen_object_ids() {
    let ids = ["", "notes/🍵"].map(|name| format!("{:016x}", object_id(name).0));
    assert_eq!(ids, ["2d06800538d394c2", "bfc7a47ea4afef21"]);
}

/// Returns a digest with live and removed dots.
fn digest() -> Digest {
    let mut note = blank::<Note>(7);
    note.change(|it| it.tags().extend(["a", "b", "c"].map(String::from)));
    note.change(|it| it.tags().remove("b"));
    note.summary().unwrap()
}

/// Checks a message on channel 9, with its length.
#[track_caller]
fn assert_message<M: Serialize + DeserializeOwned + Clone + Eq + Debug>(message: &M, hex: &str) {
    let bytes = frame(9, message);
    let mut decoder = Decoder::default();
    assert_hex(&bytes, hex);
    decoder.push(&bytes);
    assert_eq!(decoder.take(bytes.len()), Ok(Some((9, message.clone()))));
}

#[track_caller]
fn assert_value<V: Serialize + DeserializeOwned + Eq + Debug>(value: &V, hex: &str) {
    let bytes = postcard::to_allocvec(value).unwrap();
    assert_hex(&bytes, hex);
    assert_eq!(postcard::from_bytes::<V>(&bytes).as_ref(), Ok(value));
}

#[track_caller]
fn assert_hex(bytes: &[u8], expected: &str) {
    let digits: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(digits.concat(), expected.replace(' ', ""));
}
