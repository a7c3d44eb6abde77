//! The compact format of documents, and the files in the compatible format that they also read.

use crdt::document::{DocumentError, Format};
use crdt::encoding::{EnvelopeError, Shape};
use crdt::json::JsonError;
use crdt::undo::History;
use crdt::{CausalReplica, Crdt, Document, ObjectId, OrJson, Register, ReplicaId, Text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::compatible;
use crate::samples::is_full;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

trait Stored: Crdt + Shape + Serialize + DeserializeOwned {}
impl<T: Crdt + Shape + Serialize + DeserializeOwned> Stored for T {}

/// Returns a document whose IDs are as large as random ones.
fn document<T: Stored>(writer: u64) -> Document<T> {
    let random = writer.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Document::<T>::new_with_random(ObjectId(u64::MAX), random)
}

fn sync<A: Stored, B: Stored>(
    a: &mut Document<A>,
    b: &mut Document<B>,
) -> Result<(), DocumentError> {
    for _ in 0..4 {
        if let Some(message) = a.sync_message("b")? {
            b.receive("a", &message)?;
        }
        if let Some(message) = b.sync_message("a")? {
            a.receive("b", &message)?;
        }
    }
    Ok(())
}

/// Returns a document with every kind of run, from two writers.
fn sample() -> Outcome<Document<OrJson>> {
    let [mut a, mut b] = [1, 2].map(document::<OrJson>);
    a.change(|json| json.set("", &json!({"list": [-1, 0.5, {"list": [true]}]})))?;
    a.change(|json| json.set_text("/text", "hello"))?;
    b.merge(&a.save()?)?;
    b.change(|json| json.move_item("/list", 2, 0))?;
    b.change(|json| json.splice("/text", 1..3, "é"))?;
    a.merge(&b.save()?)?;
    assert_eq!(a.save()?, b.save()?);
    Ok(a)
}

/// Returns a compact file of `OrJson` with valid checksums.
fn framed(payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_le_bytes();
    let header = [
        &b"CRDT\x04\x60"[..],
        &length,
        &crdt::Causal::<OrJson>::SHAPE.to_le_bytes(),
    ]
    .concat();
    let checksum = |bytes| crc32fast::hash(bytes).to_le_bytes();
    [&header[..], &checksum(&header), payload, &checksum(payload)].concat()
}

/// These bytes are in files. They must never change.
#[test]
fn compact_file_has_frozen_bytes_that_the_envelope_decoder_refuses() -> Outcome {
    let frozen = "\
        43524454046092000000f55341ed510f01ae21ffffffffffffffff11157c4a7fb979379e0426386c6973\
        74710407122af894fe72f36e3c74ff0d1b00041b0e171f040103030805030309000003030a0a731f0747\
        11473001477114710474000000000000e03f144712476011134770104716170100077114710411487465\
        787471040800208987af0f000431081430040103110801030312c3a9686c6f92a178f1370f198dfba8ba";
    let byte = |at: usize| u8::from_str_radix(&frozen[at..at + 2], 16).unwrap();
    let file = Vec::from_iter((0..frozen.len()).step_by(2).map(byte));
    let opened = Document::<OrJson>::open(&file)?;
    assert_eq!(opened.save()?, file);
    // The sample differs only in the times of its first writes.
    assert_eq!(opened.to_value(), sample()?.to_value());
    assert_eq!(sample()?.save()?.len(), file.len());

    let unknown = EnvelopeError::UnknownVersion { version: 4 };
    assert_eq!(
        crdt::encoding::decode::<Text>(&file, file.len()),
        Err(unknown)
    );
    Ok(())
}

#[test]
fn file_of_either_format_opens_and_merges_as_a_compact_document() -> Outcome {
    let sample = sample()?;
    for file in compatible::both_files(&sample) {
        let opened = Document::<OrJson>::open(&file)?.with_format(Format::Compact);
        assert_eq!(opened.save()?, sample.save()?);
        let mut other = document::<OrJson>(3);
        other.merge(&file)?;
        assert_eq!(other.save()?, sample.save()?);
    }
    Ok(())
}

#[test]
fn copies_of_a_compatible_file_undo_sync_merge_and_restore() -> Outcome {
    let mut stored = sample()?;
    let version = compatible::save(&stored);
    stored.change(|json| json.set("/later", &json!(1)))?;
    let later = compatible::save(&stored);

    let mut a = Document::<OrJson>::open(&version)?;
    let mut history = History::new(&a)?;
    history.change(&mut a, |json| json.splice("/text", 0..3, ""))?;
    assert!(history.undo(&mut a));
    a.change(|json| json.set("/deep", &nested("/k", 30)))?;
    let mut b = Document::<OrJson>::open(&later)?;
    sync(&mut a, &mut b)?;
    assert_eq!(a.save()?, b.save()?);
    assert_eq!(b.get("/text"), stored.get("/text"));
    assert!(a.get("/later").is_some() && b.get("/deep").is_some());
    assert!(a.merge(&later)?.is_empty() && b.merge(&version)?.is_empty());

    b.restore_version(&version)?;
    assert_eq!(b.to_value(), sample()?.to_value());
    Ok(())
}

#[test]
fn first_chunk_replaces_a_compatible_file() -> Outcome {
    let file = compatible::save(&sample()?);
    let mut opened = Document::<OrJson>::open(&file)?;
    let saved = opened.resume_saving(&file)?;
    opened.change(|json| json.set("/later", &json!(1)))?;
    let chunk = opened.changes_since(saved, file.len() as u64)?;
    let chunk = chunk.ok_or("no chunk")?;
    assert!(chunk.is_whole);
    assert_eq!(*Document::<OrJson>::open(&chunk.bytes)?, *opened);
    Ok(())
}

#[test]
fn thousand_json_records_take_at_most_104_kb() -> Outcome {
    let cards = (0..1_000).map(|number| {
        let card = json!({
            "title": format!("The title of card {number}"),
            "done": number % 3 == 0,
            "votes": number % 10,
            "tags": ["backend", "urgent", format!("team-{}", number % 7)],
            "owner": { "name": format!("user-{}", number % 50), "active": true },
        });
        (format!("card-{number:04}"), card)
    });
    let mut board = document::<OrJson>(1);
    board.change(|json| json.set("/cards", &cards.collect()))?;
    let file = board.save()?;
    assert!(file.len() <= 104_000, "{} bytes", file.len());
    assert!(*Document::<OrJson>::open(&file)? == *board);
    Ok(())
}

#[test]
fn damaged_compact_file_is_refused_and_changes_nothing() -> Outcome {
    let file = sample()?.save()?;
    let mut other = document::<OrJson>(3);
    for bit in 0..8 * file.len() {
        let mut flipped = file.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        for damaged in [&flipped, &file[..bit / 8]] {
            assert!(matches!(
                other.merge(damaged),
                Err(DocumentError::Envelope(_))
            ));
        }
        // With valid checksums the damage reaches the decoder, and can give another valid state.
        if let Ok(opened) = Document::<OrJson>::open(&framed(&flipped[18..file.len() - 4])) {
            assert_eq!(*Document::<OrJson>::open(&opened.save()?)?, *opened);
        }
    }
    assert_eq!(*other, OrJson::default());
    assert_eq!(framed(&file[18..file.len() - 4]), file);
    let error = Document::<Register<Awkward>>::open(&file).unwrap_err();
    assert!(matches!(
        error,
        DocumentError::Envelope(EnvelopeError::WrongShape { .. })
    ));
    Ok(())
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Done,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Awkward {
    Plain,
    Tagged(Tagged),
    Flattened {
        #[serde(flatten)]
        inner: Tagged,
    },
    Skipped {
        #[serde(skip_serializing_if = "Option::is_none")]
        inner: Option<u8>,
        next: Option<(u8, u8)>,
    },
}

impl Shape for Awkward {
    const SHAPE: u32 = 1;
}

#[test]
fn value_that_cannot_be_read_back_is_neither_saved_nor_sent() -> Outcome {
    for value in [
        Awkward::Tagged(Tagged::Done),
        Awkward::Flattened {
            inner: Tagged::Done,
        },
        Awkward::Skipped {
            inner: None,
            next: None,
        },
    ] {
        let [mut a, mut b] = [1, 2].map(document::<Register<Awkward>>);
        a.change(|register| register.set(value));
        for error in [a.save().unwrap_err(), sync(&mut a, &mut b).unwrap_err()] {
            let text = error.to_string();
            assert!(
                matches!(error, DocumentError::UnsupportedValue { .. }),
                "{text}"
            );
            assert!(text.contains("#[derive(Value)]") && text.contains("Cbor<T>"));
        }
        a.change(|register| register.set(Awkward::Plain));
        sync(&mut a, &mut b)?;
        assert_eq!(a.save()?, b.save()?);
    }
    Ok(())
}

#[derive(Crdt)]
struct Note {
    added: Text,
    retyped: Text,
    status: Register<Status>,
}

mod older {
    use super::{Awkward, Crdt, Deserialize, Register, Serialize, Shape};

    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
    pub(super) enum Status {
        Open,
    }

    impl Shape for Status {
        const SHAPE: u32 = super::Status::SHAPE;
    }

    #[derive(Crdt)]
    pub(super) struct Note {
        retyped: Register<Awkward>,
        status: Register<Status>,
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Status {
    Open,
    Done,
}

impl Shape for Status {
    const SHAPE: u32 = 2;
}

#[test]
fn data_of_a_newer_struct_is_refused_with_its_cause() {
    let refusal = |change: fn(&mut crdt::Edit<'_, Note>)| {
        let mut new = document::<Note>(1);
        let mut old = document::<older::Note>(2);
        new.change(change);
        let error = old.merge(&new.save().unwrap()).unwrap_err();
        assert_eq!(sync(&mut new, &mut old).as_ref(), Err(&error));
        let compatible = old.merge(&compatible::save(&new)).unwrap_err();
        if matches!(error, DocumentError::UnknownField { .. }) {
            assert_eq!(compatible, error);
        } else {
            let cause = postcard::Error::SerdeDeCustom;
            assert_eq!(compatible, EnvelopeError::Invalid { cause }.into());
        }
        error
    };
    match refusal(|note| note.added().push_str("x")) {
        DocumentError::UnknownField { name, field, .. } => {
            assert_eq!([name, field], ["Note", "added"]);
        }
        other => panic!("{other:?}"),
    }
    for (error, cause) in [
        (
            refusal(|note| note.retyped().push_str("x")),
            "\"retyped\" of `Note`",
        ),
        (refusal(|note| note.status().set(Status::Done)), "variant"),
    ] {
        assert!(matches!(error, DocumentError::Incompatible { .. }));
        assert!(error.to_string().contains(cause), "{error}");
    }
}

/// Returns a value that has a number at the pointer `step.repeat(levels)`.
fn nested(step: &str, levels: usize) -> Value {
    (0..levels).fold(json!(1), |inner, _| match step {
        "/0" => Value::from_iter([inner]),
        _ => Value::from_iter([("k", inner)]),
    })
}

fn on_small_stack(test: impl FnOnce() -> Outcome + Send + 'static) -> Outcome {
    let thread = std::thread::Builder::new().stack_size(2 << 20);
    thread.spawn(test)?.join().expect("the test passes")
}

fn use_deepest_json(step: &str) -> Outcome {
    let value = nested(step, 128);
    let leaf = &step.repeat(128);
    let mut a = document::<OrJson>(1);
    a.change(|json| json.set("", &value))?;
    let mut b = Document::<OrJson>::open(&a.save()?)?;
    assert_eq!(b.to_value(), value);
    assert!(b.merge(&a.save()?)?.is_empty());
    a.change(|json| json.set(leaf, &json!(2)))?;
    b.try_change(|json| json.set_text(leaf, "deep"))?;
    // A merge takes time cubic in the depth of a difference: seconds for these arrays.
    if step == "/k" || is_full() {
        a.merge(&b.save()?)?;
    }
    sync(&mut a, &mut b)?;
    assert!(OrJson::clone(&a) == *b && a.get(leaf).is_some());
    assert_eq!(a.conflicts().len(), 1);
    assert!(format!("{a:?}").contains("deep"));

    let too_deep = Err(JsonError::TooDeep { limit: 128 });
    assert_eq!(a.change(|json| json.set("", &nested(step, 129))), too_deep);
    assert_eq!(a.change(|json| json.set(leaf, &json!([1]))), too_deep);
    assert_eq!(
        a.change(|json| json.set_text(&step.repeat(129), "")),
        too_deep
    );
    a.change(|json| json.set("", &value))?;
    a.change(|json| json.remove(step))?;
    b.merge(&a.save()?)?;
    assert!(*a == *b);
    Ok(())
}

#[test]
fn compact_json_holds_128_nested_arrays() -> Outcome {
    on_small_stack(|| use_deepest_json("/0"))
}

#[test]
fn compact_json_holds_128_nested_objects() -> Outcome {
    on_small_stack(|| use_deepest_json("/k"))
}

#[test]
fn bytes_of_deeper_json_are_refused() -> Outcome {
    on_small_stack(|| {
        let open = |level: &[u8], count| {
            // The document's ID, the levels, a place that holds null, and a context with its dot.
            let codes = [
                &[0],
                &level.repeat(count)[..],
                &[1, 1, 2, 2, 0, 0],
                &[1, 2, 1, 0, 0],
            ]
            .concat();
            let bytes: Vec<u8> = codes.chunks(2).map(|pair| pair[0] | pair[1] << 4).collect();
            Document::<OrJson>::open(&framed(&bytes)).map(drop)
        };
        for level in [&[2, 0, 1, 0][..], &[3, 0, 0, 0, 0, 1, 2, 2, 0]] {
            open(level, 128)?;
            for count in [130, 148] {
                let error = open(level, count).unwrap_err().to_string();
                assert!(error.contains("the limit is 128"), "{error}");
            }
            assert_eq!(
                open(level, 10_000),
                Err(EnvelopeError::TooDeep { limit: 300 }.into())
            );
        }
        Ok(())
    })
}

#[test]
fn replica_outside_a_document_does_not_write_deep_json() {
    let mut replica = CausalReplica::<OrJson>::new(ObjectId(1), ReplicaId(1));
    let _delta = replica.change(|json| {
        let too_deep = Err(JsonError::TooDeep { limit: 20 });
        assert_eq!(json.set("", &nested("/k", 21)), too_deep);
        assert_eq!(json.set("", &nested("/k", 20)), Ok(()));
    });
}

#[test]
fn document_refuses_a_skipped_field_that_a_plain_envelope_accepts() {
    // Without its first field, this value has the bytes of `Some(5)` and `None`.
    let value = Awkward::Skipped {
        inner: None,
        next: Some((5, 0)),
    };
    let mut a = document::<Register<Awkward>>(1);
    a.change(|register| register.set(value));
    assert!(a.save().is_err() && crdt::encoding::encode(&*a).is_ok());
}
