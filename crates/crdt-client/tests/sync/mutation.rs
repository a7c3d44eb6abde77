//! Arbitrary and damaged bytes at each place that takes bytes from the network.

use crdt::document::cluster::internal::{Action, Bytes, Decoder, Syncable as _, ToDevice, ToNode};
use crdt::view::View as _;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use std::sync::LazyLock;

use crate::support::*;

/// Damage does not produce this replica ID. A device refuses changes that claim its own.
const DEVICE_ID: u64 = 0x0123_4567_89ab_cdef;

/// The deltas of successive edits.
static DELTAS: LazyLock<Vec<Bytes>> = LazyLock::new(|| {
    let mut note = blank::<RichNote>(1);
    let deltas = RICH_EDITS.map(|edit| {
        let before = note.summary().unwrap();
        edit(&mut note).unwrap();
        note.missing_from(&before).unwrap().0
    });
    deltas.into()
});

#[derive(Debug, Clone)]
enum Damage {
    Add(Index, i8),
    Insert(Index, u8),
    Remove(Index),
    Replace(Vec<u8>),
}

impl Damage {
    fn apply(&self, bytes: &[u8]) -> Vec<u8> {
        let len = bytes.len();
        let mut bytes = bytes.to_vec();
        match self {
            Self::Add(at, amount) => {
                let byte = at.get_mut(&mut bytes);
                *byte = byte.wrapping_add_signed(*amount);
            }
            Self::Insert(at, byte) => bytes.insert(at.index(len), *byte),
            Self::Remove(at) => drop(bytes.remove(at.index(len))),
            Self::Replace(other) => bytes.clone_from(other),
        }
        bytes
    }
}

/// Prefers small steps, after which the bytes often still decode.
fn damage() -> impl Strategy<Value = Damage> {
    prop_oneof![
        6 => (any::<Index>(), -3..=3_i8).prop_map(|(at, amount)| Damage::Add(at, amount)),
        2 => any::<(Index, i8)>().prop_map(|(at, amount)| Damage::Add(at, amount)),
        1 => any::<(Index, u8)>().prop_map(|(at, byte)| Damage::Insert(at, byte)),
        1 => any::<Index>().prop_map(Damage::Remove),
        1 => vec(any::<u8>(), 0..64).prop_map(Damage::Replace),
    ]
}

fn damaged_deltas() -> impl Strategy<Value = Vec<(usize, Damage)>> {
    vec((0..RICH_EDITS.len(), damage()), 1..6)
}

/// Returns the messages of a stream, and whether an error has ended it.
fn decode(stream: &[u8], frame_bytes: usize) -> (Vec<(u64, ToNode)>, bool) {
    let mut decoder = Decoder::default();
    let mut messages = Vec::new();
    for frame in stream.chunks(frame_bytes) {
        decoder.push(frame);
        while let Some(message) = decoder.take(1_000).transpose() {
            match message {
                Ok(message) => messages.push(message),
                Err(_) => return (messages, true),
            }
        }
    }
    (messages, false)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn decoder_gives_one_result_however_a_damaged_stream_is_split(
        damage in damage(),
        frame_bytes in 1..40_usize,
    ) {
        let change = ToNode::Change(1, DELTAS[2].clone());
        let messages = [open_request(NAME, "token"), change, ToNode::Close];
        let stream = damage.apply(&messages.map(|it| frame(1, &it)).concat());
        prop_assert_eq!(decode(&stream, frame_bytes), decode(&stream, usize::MAX));
    }

    #[test]
    fn changes_that_a_cache_accepts_load_into_new_caches_and_devices(
        intact in 0..RICH_EDITS.len(),
        damaged in damaged_deltas(),
    ) {
        let mut node = TestCache::new(Vec::new());
        let damaged = damaged.iter().map(|(index, it)| it.apply(&DELTAS[*index]).into());
        for (index, bytes) in DELTAS[..intact].iter().cloned().chain(damaged).enumerate() {
            let member = index as u64;
            node.open(member)?;
            let before = node.cache.read::<RichNote>(member).cloned();
            node.cache.change(member, 1, &bytes);
            if !node.settle()?.contains(&(member, ToDevice::Stored(1))) {
                prop_assert!(index >= intact);
                node.open(100 + member)?;
                prop_assert_eq!(node.cache.read(100 + member), before.as_ref());
            }
        }
        node.open(200)?;
        let expected = node.cache.read::<RichNote>(200).unwrap();
        let mut chunks = node.chunks;
        for stage in ["appended", "compacted"] {
            let mut new = TestCache::new(chunks);
            let mut device = TestDevice::opening(DEVICE_ID);
            device.receive(&new.open(1)?[0].1);
            let note = device.note.borrow();
            prop_assert_eq!(note.status().error, None, "{}", stage);
            prop_assert_eq!(note.document.to_json().ok(), expected.to_json().ok());
            new.compact(1)?;
            chunks = new.chunks;
        }
    }

    #[test]
    fn device_that_gets_damaged_frames_can_still_edit_save_and_reopen(
        damaged in damaged_deltas(),
        ping_damage in damage(),
    ) {
        let TestDevice { mut device, note, .. } = TestDevice::online(DEVICE_ID);
        let changes = damaged.iter().map(|(index, damage)| {
            damage.apply(&frame(1, &ToDevice::Change(DELTAS[*index].clone())))
        });
        for bytes in changes.chain([ping_damage.apply(&frame(0, &PING))]) {
            device.handle_frame(&bytes, 1);
            note.borrow_mut().document.change(|it| it.body().push_str("!"));
            device.touch(NAME.into());
            let actions: Vec<Action> = std::iter::from_fn(|| device.poll(1)).take(100).collect();
            prop_assert!(actions.len() < 100);
        }
        let document = &note.borrow().document;
        let reopened = crdt::Document::<RichNote>::open(&document.save()?)?;
        prop_assert_eq!(reopened.to_json().ok(), document.to_json().ok());
    }
}
