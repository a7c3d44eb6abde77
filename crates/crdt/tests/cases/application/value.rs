//! `#[derive(Value)]` and `Cbor`.
#![expect(clippy::disallowed_types, reason = "`Cbor` must accept hash maps")]

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::IpAddr;

use crdt::encoding::{Cbor, EnvelopeError, Shape, decode, encode};
use crdt::lattice::Max;
use crdt::{AddWinsSet, Crdt, Document, Float, GSet, MvCell, Register};
use crdt::{RemoveWinsSet, Value, laws};
use serde::de::DeserializeOwned;
use serde::de::value::{self, EnumAccessDeserializer, SeqDeserializer, StrDeserializer};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

trait Stored: Clone + Debug + Ord + Shape + Serialize + DeserializeOwned {}

impl<T: Clone + Debug + Ord + Shape + Serialize + DeserializeOwned> Stored for T {}

/// Writes `value` into an envelope, and reads it as `B`.
fn read_as<B: Stored>(value: &impl Stored) -> Result<B, EnvelopeError> {
    let read: Max<B> = decode(&encode(&Max::of(value.clone()))?, usize::MAX)?;
    Ok(read.get().unwrap().clone())
}

#[track_caller]
fn assert_round_trip<T: Stored>(value: &T, json: &str) {
    assert_eq!(read_as::<T>(value).as_ref(), Ok(value));
    assert_eq!(serde_json::to_string(value).unwrap(), json);
    assert_eq!(&serde_json::from_str::<T>(json).unwrap(), value);
}

#[track_caller]
fn assert_refused(result: Result<impl Debug, EnvelopeError>, cause: &str) {
    let error = result.unwrap_err();
    assert!(
        matches!(error, EnvelopeError::InvalidValue { .. }),
        "{error}"
    );
    assert!(error.to_string().contains(cause), "{error}");
}

#[derive(Value, Copy, Default)]
enum Status {
    #[default]
    Open,
    Done,
}

#[derive(Value)]
#[crdt(rename = "Status", crate = ::crdt)]
enum NewStatus {
    Open,
    Blocked,
    #[serde(rename = "Done")]
    Resolved,
}

#[derive(Value)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Event {
    Done,
    Moved { to: Status, by: Uuid, cost: Float },
}

#[derive(Value)]
#[serde(untagged)]
enum Loose {
    Nothing,
    Event(Event),
    Host(IpAddr),
    Text(String),
    Many(Vec<Self>),
}

#[derive(Crdt)]
struct Task {
    last: Register<Event>,
    status: MvCell<Status>,
    seen: AddWinsSet<Cbor<f64>>,
    allowed: RemoveWinsSet<Status>,
}

fn moved() -> Event {
    Event::Moved {
        to: Status::Done,
        by: Uuid::nil(),
        cost: Float(f64::NAN),
    }
}

#[test]
fn document_with_a_tagged_enum_reopens_and_obeys_the_laws() {
    let mut task = Document::<Task>::new().unwrap();
    task.change(|task| {
        task.last().set(Event::Done);
        task.seen().add(Cbor::new(&0.1).unwrap());
        task.allowed().add(Status::Open);
        task.allowed().add(Status::Done);
    });
    assert_eq!(
        *Document::<Task>::open(&task.save().unwrap()).unwrap(),
        *task
    );
    laws::check::<Register<(Event, Cbor<f64>)>>().unwrap();
}

#[test]
fn stored_form_is_frozen() {
    let bytes = postcard::to_stdvec(&Event::Done).unwrap();
    assert_eq!(bytes, b"\x0e\xd9\xd9\xf7\xa1\x64type\x64done");
    assert_eq!(Status::SHAPE, crdt::encoding::shape_of("value Status", &[]));
    assert_eq!(Cbor::<()>::SHAPE, crdt::encoding::shape_of("cbor", &[]));
}

#[test]
fn sorted_set_opens_after_variants_are_inserted_renamed_or_reordered() {
    #[derive(Value)]
    #[crdt(rename = "Status")]
    #[repr(u8)]
    enum Reordered {
        Done = 7,
        Open,
    }
    assert_eq!(read_as(&Status::Done), Ok(NewStatus::Resolved));
    let file = encode(&GSet::from_iter([Status::Open, Status::Done])).unwrap();
    assert_eq!(
        decode(&file, 99),
        Ok(GSet::from_iter([NewStatus::Open, NewStatus::Resolved]))
    );
    assert_eq!(
        decode(&file, 99),
        Ok(GSet::from_iter([Reordered::Open, Reordered::Done]))
    );
}

#[derive(Value)]
struct Point {
    x: u8,
    y: u8,
}

#[derive(Value, Default)]
#[crdt(rename = "Point")]
#[serde(default)]
struct NewPoint {
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<String>,
    y: u8,
    x: u8,
}

#[derive(Value, Copy)]
struct Wrapper<T = u8>(T)
where
    T: Sized;

#[test]
fn sorted_keys_open_after_fields_are_added_or_reordered() {
    #[derive(Value)]
    #[crdt(rename = "Point")]
    struct Unskipped {
        y: u8,
        x: u8,
        label: Option<String>,
    }
    let old = [(1, 2), (2, 1)].map(|(x, y)| Point { x, y });
    let new = [(1, 2), (2, 1)].map(|(x, y)| NewPoint { x, y, label: None });
    assert_eq!(
        encode(&GSet::from_iter(old.clone())),
        encode(&GSet::from_iter(new.clone()))
    );
    let old = Wrapper(BTreeMap::from(old.map(|point| (point, ()))));
    let between: Wrapper<BTreeMap<Unskipped, ()>> = read_as(&old).unwrap();
    assert_eq!(
        read_as(&between),
        Ok(Wrapper(BTreeMap::from(new.map(|point| (point, ())))))
    );
}

#[test]
fn old_program_names_the_variant_or_field_that_it_would_drop() {
    #[derive(Value)]
    #[serde(tag = "type")]
    enum Lenient {
        #[serde(other)]
        Other,
    }
    assert_refused(
        read_as::<Status>(&NewStatus::Blocked),
        "unknown variant `Blocked`",
    );
    let labelled = NewPoint {
        label: Some("a".into()),
        ..NewPoint::default()
    };
    assert_refused(read_as::<Point>(&labelled), "unknown field `label`");
    assert!(serde_json::from_value::<Point>(json!(labelled)).is_err());
    let newer = Wrapper(Cbor::new(&json!([{"type": "done", "when": 5}])).unwrap());
    assert_refused(read_as::<Wrapper<Loose>>(&newer), "`when`");
    assert_refused(read_as::<Wrapper<Lenient>>(&Wrapper(Event::Done)), "`done`");
}

#[test]
fn nested_values_round_trip_under_tag_untagged_and_flatten() {
    #[derive(Value)]
    #[serde(tag = "is")]
    struct Flat {
        r#in: u8,
    }
    #[derive(Value)]
    struct Outer {
        #[serde(flatten)]
        point: Point,
        #[serde(flatten)]
        event: Event,
    }
    #[derive(Value)]
    struct Unit;
    let host = Loose::Host([10, 0, 0, 1].into());
    let many = Loose::Many(vec![Loose::Nothing, host, Loose::Event(moved())]);
    let event = format!(
        r#"{{"type":"moved","to":"Done","by":"{}","cost":"NaN"}}"#,
        Uuid::nil()
    );
    assert_round_trip(&many, &format!(r#"[null,"10.0.0.1",{event}]"#));
    assert_round_trip(&Flat { r#in: 1 }, r#"{"is":"Flat","in":1}"#);
    assert_round_trip(&Wrapper(Ok::<_, u8>(Unit)), r#"{"Ok":null}"#);
    let outer = Outer {
        point: Point { x: 1, y: 2 },
        event: Event::Done,
    };
    assert_round_trip(&outer, r#"{"x":1,"y":2,"type":"done"}"#);
    assert_eq!(
        format!("{:?}", Wrapper(outer)),
        "Wrapper(Outer { point: Point { x: 1, y: 2 }, event: Done })"
    );
}

#[test]
fn values_round_trip_in_other_binary_formats() {
    let both = (moved(), Cbor::new(&"long".repeat(2_000)).unwrap());
    assert_eq!(
        both,
        rmp_serde::from_slice(&rmp_serde::to_vec(&both).unwrap()).unwrap()
    );
    assert_eq!(
        both,
        bincode::deserialize(&bincode::serialize(&both).unwrap()).unwrap()
    );
}

#[test]
fn recursive_values_round_trip() {
    #[derive(Value)]
    #[serde(tag = "t", content = "c")]
    enum Chain<T> {
        End(T),
        Link(Box<Self>),
    }
    #[derive(Value)]
    struct Even(#[crdt(recursive)] Vec<Odd>);
    #[derive(Value)]
    struct Odd(Vec<Even>);
    assert_round_trip(&Even(vec![Odd(vec![])]), "[[]]");
    let chain = Chain::Link(Box::new(Chain::End(1_u8)));
    assert_round_trip(&chain, r#"{"t":"Link","c":{"t":"End","c":1}}"#);
}

#[test]
fn value_that_would_be_read_as_another_is_not_written() {
    assert_refused(encode(&Max::of(Wrapper(Some(None::<u8>)))), "another value");
    assert_refused(encode(&Max::of(Loose::Text("::1".into()))), "another value");
}

#[test]
fn one_depth_limit_covers_nested_values() {
    let nested = |depth| (0..depth).fold(Loose::Nothing, |inner, _| Loose::Many(vec![inner]));
    assert_eq!(read_as(&nested(128)), Ok(nested(128)));
    assert_refused(encode(&Max::of(nested(129))), "128 levels");
    assert_refused(Cbor::new(&nested(129)), "128 levels");
}

#[test]
fn malformed_bytes_are_refused_with_little_memory() {
    let framed = |cbor: &[u8]| postcard::to_stdvec(&[b"\xd9\xd9\xf7", cbor].concat()).unwrap();
    assert_eq!(postcard::from_bytes(&framed(b"\xf6")), Ok(Loose::Nothing));
    let deep = [0x81, 0xa1, 0xc6].map(|opening| vec![opening; 100_000]);
    let long = [0x5a, 0x7a, 0x9a, 0xba].map(|kind| vec![kind, 0xff, 0xff, 0xff, 0xff]);
    let other = [
        &b""[..],
        b"\xf6\xf6",
        b"\x81\x44\xd9\xd9\xf7\xf6",
        b"\xd8\x1f\xf6",
    ]
    .map(Vec::from);
    for bytes in deep.iter().chain(&long).chain(&other).map(|it| framed(it)) {
        let heap = allocation_counter::measure(|| {
            assert!(postcard::from_bytes::<Loose>(&bytes).is_err());
            assert!(postcard::from_bytes::<Cbor<Loose>>(&bytes).is_err());
        });
        assert!(heap.bytes_max < 10_000, "{heap:?}");
    }
}

#[test]
fn damaged_value_is_refused_or_can_be_written_again() {
    let intact = postcard::to_stdvec(&moved()).unwrap();
    for (at, byte) in (0..intact.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        let mut bytes = intact.clone();
        bytes[at] = byte;
        if let Ok(read) = postcard::from_bytes::<Loose>(&bytes) {
            assert_eq!(read_as(&read), Ok(read));
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Foreign {
    weights: HashMap<u32, f32>,
    tags: HashSet<i8>,
    #[serde(flatten)]
    hosts: HashMap<String, IpAddr>,
}

#[test]
fn cbor_stores_a_foreign_type_alone_and_inside_a_value() {
    let foreign = |tags| Foreign {
        weights: (0..50).map(|key| (key, 0.1)).collect(),
        tags: (0..tags).collect(),
        hosts: (0..50).map(|it| (it.to_string(), [it; 4].into())).collect(),
    };
    assert_eq!(
        Cbor::new(&foreign(1)).unwrap(),
        Cbor::new(&foreign(1)).unwrap()
    );
    let wrapped = Cbor::new(&foreign(50)).unwrap();
    assert_eq!(*read_as::<Cbor<Foreign>>(&wrapped).unwrap(), foreign(50));
    assert_eq!(
        *serde_json::from_value::<Cbor<Foreign>>(json!(wrapped)).unwrap(),
        foreign(50)
    );
    let inside = Wrapper((wrapped, Cbor::new(&f64::NAN).unwrap()));
    assert_eq!(read_as(&inside), Ok(inside));
}

#[test]
fn cbor_keeps_numbers_exact() {
    let numbers = (
        u128::MAX,
        i128::MIN,
        -(1_i128 << 64),
        i64::MIN,
        1_048_576.125,
    );
    let wrapped = Wrapper(Cbor::new(&numbers).unwrap());
    assert_eq!(*wrapped.0, numbers);
    assert_eq!(
        serde_json::to_string(&wrapped).unwrap(),
        serde_json::to_string(&numbers).unwrap()
    );
    assert_eq!(read_as(&wrapped), Ok(wrapped));
}

#[test]
fn cbor_passes_on_unknown_fields() {
    let newer = Cbor::new(&json!({"type": "done", "when": 5})).unwrap();
    let older: Cbor<Event> = read_as(&newer).unwrap();
    assert_eq!(*older, Event::Done);
    assert_round_trip(&older, r#"{"type":"done","when":5}"#);
    assert_eq!(read_as(&older), Ok(newer));
}

#[test]
fn cbor_refuses_a_type_that_cannot_read_its_own_output() {
    #[derive(Debug, Serialize, Deserialize)]
    enum Lossy {
        Unwritten {
            #[serde(skip_serializing)]
            _count: u8,
        },
        Unread {
            #[serde(skip_deserializing)]
            text: String,
        },
    }
    assert_refused(Cbor::new(&Lossy::Unwritten { _count: 1 }), "missing field");
    assert_refused(
        Cbor::new(&Lossy::Unread { text: "a".into() }),
        "another value",
    );
}

#[test]
fn cbor_refuses_a_tag_of_a_readable_format() {
    let tag = || EnumAccessDeserializer::new(StrDeserializer::<value::Error>::new("Open"));
    let alone = Cbor::<Status>::deserialize(tag());
    let nested = Cbor::<Vec<Status>>::deserialize(SeqDeserializer::new([tag()].into_iter()));
    for error in [alone.unwrap_err(), nested.unwrap_err()] {
        assert!(error.to_string().contains("a map with one key"), "{error}");
    }
}

#[test]
fn recursion_that_consumes_no_input_is_refused() {
    #[derive(Value)]
    #[crdt(rename = "Wrapper")]
    struct Endless(Option<Box<Self>>);
    assert_refused(read_as::<Endless>(&Wrapper(0_u8)), "128 levels");
}

#[test]
fn untagged_float_differs_from_a_string() {
    #[derive(Value)]
    #[serde(untagged)]
    enum Entry {
        Text(String),
        Number(Float),
    }
    let numbers = [0.1, -0.0, 2.0, 5e-324, f64::MAX].map(|it| Entry::Number(Float(it)));
    for entry in numbers.into_iter().chain([Entry::Text("0.1".into())]) {
        assert_eq!(read_as(&entry), Ok(entry));
    }
}

#[test]
fn documents_of_both_formats_give_the_error_of_an_envelope() {
    let document = |text: &str| {
        let mut document = Document::<Register<Wrapper<Loose>>>::new().unwrap();
        document.change(|register| register.set(Wrapper(Loose::Text(text.into()))));
        document
    };
    let error =
        |text: &str| read_as::<Wrapper<Status>>(&Wrapper(Loose::Text(text.into()))).unwrap_err();
    assert_eq!(document("::1").save(), Err(error("::1").into()));
    for file in crate::compatible::both_files(&document("Blocked")) {
        let opened = Document::<Register<Wrapper<Status>>>::open(&file);
        assert_eq!(opened.unwrap_err(), error("Blocked").into());
    }
}
