//! The bytes of files and messages, and the input that is refused.

use crdt::Text;
use crdt::document::{DocumentError, MAX_DOCUMENT_BYTES};
use crdt::encoding::EnvelopeError;

use super::*;
use crate::compatible;

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn envelope_error<T: std::fmt::Debug>(result: Result<T, DocumentError>) -> EnvelopeError {
    match result {
        Err(DocumentError::Envelope(error)) => error,
        other => panic!("{other:?}"),
    }
}

fn unhex(text: &str) -> Vec<u8> {
    let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

/// These bytes are in files. They must always open.
#[test]
fn compatible_file_with_frozen_bytes_opens() {
    let frozen = "43524454036000f5d9f4ce0701016b0101010101780101010000adbbd271";
    let mut doc = Doc::new_with_random(ID, 1);
    add(&mut doc, "k", "x");
    assert_eq!(save(&open(&unhex(frozen))), save(&doc));
    assert_eq!(hex(&compatible::save(&doc)), frozen);
}

#[test]
fn compatible_message_is_refused_with_the_remedy_and_changes_nothing() {
    let message = "43524454036100f5d9f4ce0701010201000101010101000001010100000101016b\
        01010101017801010100002b4db2fe";
    let mut doc = Doc::new_with_random(ID, 2);
    let before = format!("{doc:?}");
    let error = doc.receive("peer", &unhex(message)).unwrap_err();
    assert_eq!(error, DocumentError::NeedsCompactFormat);
    assert!(error.to_string().contains("upgrade the peer"), "{error}");
    assert_eq!(format!("{doc:?}"), before);
}

/// A compact handle of 0.1.5 sends such a message in place of every 16th unanswered packet.
#[test]
fn compatible_message_of_a_compact_peer_is_ignored() {
    let message = "43524454036100f5d9f4ce070101028100000101010101000001010100000101016b\
        0101010101780101010000e26033a9";
    let mut doc = Doc::new_with_random(ID, 2);
    let before = save(&doc);
    assert_eq!(doc.receive("peer", &unhex(message)), Ok(Vec::new()));
    assert_eq!(save(&doc), before);
}

#[test]
fn every_truncation_and_bit_flip_is_refused_and_changes_nothing() {
    let (mut a, mut b) = pair();
    let before = save(&b);
    remove(&mut a, "base");
    add(&mut a, "new", "x");
    let damaged = |bytes: Vec<u8>| {
        let cut = (0..bytes.len()).map(|len| bytes[..len].to_vec());
        let flipped = (0..8 * bytes.len()).map(|bit| {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        });
        cut.chain(flipped).collect::<Vec<_>>()
    };
    for bytes in damaged(message(&mut a)) {
        envelope_error(b.receive("peer", &bytes));
    }
    for bytes in compatible::both_files(&a).into_iter().flat_map(damaged) {
        envelope_error(b.merge(&bytes));
        envelope_error(Doc::open(&bytes));
    }
    assert_eq!((save(&b), poll(&mut b, "peer")), (before, None));
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["new"]);
}

#[test]
fn data_of_another_type_or_kind_is_refused() {
    let mut doc = empty();
    let mut other = Document::<Text>::new_with_random(ID, 1);
    let file = other.save().expect("the document is small");
    let hello = other.sync_message("peer").ok().flatten().expect("unsynced");
    for error in [
        envelope_error(Doc::open(&file)),
        envelope_error(doc.merge(&file)),
        envelope_error(doc.receive("peer", &hello)),
    ] {
        assert!(matches!(error, EnvelopeError::WrongShape { .. }), "{error}");
    }
    let error = envelope_error(doc.receive("peer", &save(&doc))).to_string();
    assert!(error.contains("found a saved document"), "{error}");
    let error = envelope_error(Doc::open(&message(&mut doc))).to_string();
    assert!(error.contains("found a sync message"), "{error}");
}

#[test]
fn input_above_the_size_limit_is_refused() {
    let size = MAX_DOCUMENT_BYTES + 1;
    let limit = MAX_DOCUMENT_BYTES;
    let bytes = vec![0; size];
    let too_large = EnvelopeError::TooLarge { size, limit };
    assert_eq!(envelope_error(Doc::open(&bytes)), too_large);
    assert_eq!(envelope_error(empty().merge(&bytes)), too_large);
    assert_eq!(envelope_error(empty().receive("peer", &bytes)), too_large);
}
