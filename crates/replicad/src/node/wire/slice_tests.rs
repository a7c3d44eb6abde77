//! Decoding messages whose large value stays in the frame.

use super::*;
use proptest::prelude::*;
use replica::protocol::NodeMessage;
use replica::{Command, Level, Lww, MultiValue, Request};

use crate::model::policies::StorePolicy;
use crate::model::store::{Operation, StoreRequest};

/// A forwarded request.
fn forward<P: StorePolicy>(key: &Bytes, operation: Operation) -> MessageOf<P> {
    let request = StoreRequest::new(key.clone(), operation).at(Level::One);
    NodeMessage::Forward {
        number: 1,
        asker: 2,
        life: None,
        request: P::request(request),
    }
}

/// Whether a message was read with a slice, which it must not differ by.
fn is_sliced<S: StringPolicy + PartialEq>(message: KeyspaceMessage<S>) -> bool {
    let message = PeerMessage::Space(message);
    let frame = message.encode();
    assert_eq!(PeerMessage::decode(&frame).as_ref(), Ok(&message));
    match wire::decode_sliced::<PeerMessage<S>>(&frame) {
        Some(read) => {
            assert_eq!(read, message);
            true
        }
        None => false,
    }
}

fn puts<S: StringPolicy + PartialEq>(key: usize, value: usize) -> bool {
    let value = Operation::put(Bytes::from(vec![7; value]));
    let message = forward::<S>(&Bytes::from(vec![8; key]), value);
    is_sliced::<S>(KeyspaceMessage::Strings(message))
}

#[test]
fn only_a_value_that_is_most_of_the_frame_is_left_in_it() {
    fn check<S: StringPolicy + PartialEq>() {
        assert!(puts::<S>(3, 1_000));
        assert!(puts::<S>(400, 400), "nothing is left out");
        assert!(!puts::<S>(1_000, 0), "a key, and the value is empty");
        assert!(!puts::<S>(1_000, 1), "a key, and no value is empty");
        assert!(!puts::<S>(0, 1_000), "the key is empty too");
    }
    check::<Lww>();
    check::<MultiValue>();
}

#[test]
fn members_of_sets_are_read_in_the_plain_way() {
    let of = |bytes: usize| Operation::Add {
        members: vec![Bytes::from(vec![7; bytes]), Bytes::from_static(b"tea")],
    };
    let key = Bytes::from_static(b"key");
    for (bytes, is_read) in [(1_000, false), (2, true)] {
        let message = forward::<Records>(&key, of(bytes));
        assert_eq!(is_sliced::<Lww>(KeyspaceMessage::Records(message)), is_read);
    }
}

/// A message with a value that is most of its frame.
fn put_forwarded() -> PeerMessage<Lww> {
    let key = Bytes::from_static(b"k");
    let value = Bytes::from(vec![7; 300]);
    let request = Request::new(Command::put(key, value), Level::One);
    PeerMessage::Space(KeyspaceMessage::Strings(NodeMessage::Forward {
        number: 1,
        asker: 2,
        life: None,
        request,
    }))
}

#[test]
fn malformed_frame_is_not_decoded() {
    let message = put_forwarded();
    let whole = message.encode();
    for end in 0..whole.len() {
        assert!(
            wire::decode_sliced::<PeerMessage<Lww>>(&whole.slice(..end)).is_none(),
            "{end} bytes"
        );
    }
    let more = Bytes::from([&whole[..], &[0]].concat());
    assert!(
        wire::decode_sliced::<PeerMessage<Lww>>(&more).is_none(),
        "a byte too many"
    );
    assert_eq!(wire::decode_sliced(&whole), Some(message));
}

proptest! {
    #[test]
    fn whatever_the_bytes_are_they_are_read_as_in_the_plain_way(
        changes in proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 0..3),
        end in any::<proptest::sample::Index>(),
        is_cut in proptest::bool::weighted(0.2),
    ) {
        let mut bytes = put_forwarded().encode().to_vec();
        for (at, with) in changes {
            let at = at.index(bytes.len());
            bytes[at] ^= with;
        }
        if is_cut {
            bytes.truncate(end.index(bytes.len()));
        }
        let frame = Bytes::from(bytes);
        let plain = PeerMessage::<Lww>::decode(&frame);
        if let Some(sliced) = wire::decode_sliced(&frame) {
            prop_assert_eq!(Ok(sliced), plain);
        }
    }
}
