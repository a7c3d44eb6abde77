//! Every serialisable type in every common serde format, alone and inside the containers that make
//! serde buffer its input.

mod erased;
mod values;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crdt::causal::Dot;
use crdt::register::LwwRegister;
use crdt::store::LwwCell;
use crdt::{ReplicaId, Timestamp};
use erased::Erased;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::error::Error;
use std::fmt::Debug;
use values::Numbers;

/// The bytes that version 0.1.0 wrote for [`RELEASED_NUMBERS`], as lines of row, format and Base64.
const RELEASED: &str = include_str!("formats/released.txt");
const RELEASED_NUMBERS: Numbers = Numbers {
    writers: [ReplicaId(3), ReplicaId(10), ReplicaId((1 << 60) + 1)],
    n: (1 << 55) + 1,
};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Format {
    Json,
    Cbor,
    MessagePack,
    NamedMessagePack,
    ReadableMessagePack,
    Bincode,
    Postcard,
}

impl Format {
    const ALL: [Self; 7] = [
        Self::Json,
        Self::Cbor,
        Self::MessagePack,
        Self::NamedMessagePack,
        Self::ReadableMessagePack,
        Self::Bincode,
        Self::Postcard,
    ];

    /// Serde supports `tag`, `untagged` and `flatten` only in such formats.
    fn is_self_describing(self) -> bool {
        !matches!(self, Self::Bincode | Self::Postcard)
    }

    fn encode(self, value: &dyn erased_serde::Serialize) -> Result<Vec<u8>, Box<dyn Error>> {
        let mut bytes = Vec::new();
        match self {
            Self::Json => bytes = serde_json::to_vec(value)?,
            Self::Cbor => ciborium::into_writer(value, &mut bytes)?,
            Self::MessagePack => bytes = rmp_serde::to_vec(value)?,
            Self::NamedMessagePack => bytes = rmp_serde::to_vec_named(value)?,
            Self::ReadableMessagePack => {
                Serialize::serialize(
                    value,
                    &mut rmp_serde::Serializer::new(&mut bytes).with_human_readable(),
                )?;
            }
            Self::Bincode => bytes = bincode::serialize(value)?,
            Self::Postcard => bytes = postcard::to_stdvec(value)?,
        }
        Ok(bytes)
    }

    fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, Box<dyn Error>> {
        Ok(match self {
            Self::Json => serde_json::from_slice(bytes)?,
            Self::Cbor => ciborium::from_reader(bytes)?,
            Self::MessagePack | Self::NamedMessagePack => {
                T::deserialize(&mut rmp_serde::Deserializer::new(bytes))?
            }
            Self::ReadableMessagePack => {
                T::deserialize(&mut rmp_serde::Deserializer::new(bytes).with_human_readable())?
            }
            Self::Bincode => bincode::deserialize(bytes)?,
            Self::Postcard => postcard::from_bytes(bytes)?,
        })
    }

    fn round_trip<T>(self, value: &T) -> Result<(), String>
    where
        T: Serialize + DeserializeOwned + PartialEq + Debug,
    {
        match self
            .encode(value)
            .and_then(|bytes| self.decode::<T>(&bytes))
        {
            Ok(decoded) if decoded == *value => Ok(()),
            other => Err(format!("{self:?}: {value:?} decodes as {other:?}")),
        }
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Field {
    field: Erased,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Struct { field: Erased },
    Newtype(Erased),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Newtype(Erased),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flattened<T> {
    #[serde(flatten)]
    inner: T,
}

fn round_trips(format: Format, value: &Erased) -> Vec<Result<(), String>> {
    value.expect_this_type();
    let mut results = vec![format.round_trip(value)];
    if !format.is_self_describing() {
        return results;
    }
    let field = || value.clone();
    let inner = Field { field: field() };
    results.push(format.round_trip(&Flattened { inner }));
    results.push(format.round_trip(&Tagged::Struct { field: field() }));
    results.push(format.round_trip(&Untagged::Newtype(field())));
    // Serde can merge only structs and maps with the fields around them.
    let newtype = Tagged::Newtype(field());
    let is_object = serde_json::to_value(value).is_ok_and(|json| json.is_object());
    if is_object && Format::Json.encode(&newtype).is_ok() {
        results.push(format.round_trip(&newtype));
    }
    results
}

/// Rounds every number to a 64-bit float, as `JSON.parse` does.
fn through_javascript(json: &mut Value) {
    match json {
        Value::Number(number) => {
            let rounded = number.as_f64().expect("a finite number");
            *number = format!("{rounded:.0}").parse().expect("a JSON number");
        }
        Value::Array(items) => items.iter_mut().for_each(through_javascript),
        Value::Object(fields) => fields.values_mut().for_each(through_javascript),
        _ => {}
    }
}

fn numbers() -> impl Strategy<Value = Numbers> {
    let number = || prop_oneof![1_u64..300, 1_u64 << 53..=1 << 62];
    ([number(), number(), number()], number()).prop_map(|([a, b, c], n)| Numbers {
        writers: [a, a + b, a + b + c].map(ReplicaId),
        n,
    })
}

fn check_round_trips(numbers: Numbers) {
    let mut failures = Vec::new();
    for (name, value) in numbers.rows() {
        let results = Format::ALL.map(|format| round_trips(format, &value));
        let errors = results.into_iter().flatten().filter_map(Result::err);
        failures.extend(errors.map(|error| format!("{name} in {error}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn every_type_with_large_numbers_survives_javascript() {
    for (name, value) in RELEASED_NUMBERS.rows() {
        value.expect_this_type();
        let mut json = serde_json::to_value(&value).expect("values encode");
        through_javascript(&mut json);
        let decoded = Format::Json.decode::<Erased>(json.to_string().as_bytes());
        assert_eq!(decoded.ok(), Some(value), "{name}: {json}");
    }
}

#[test]
fn every_type_round_trips_in_every_format_and_container() {
    crate::samples::check_values([2, 256], &numbers(), &|numbers| {
        check_round_trips(numbers);
        Ok(())
    });
}

#[test]
fn every_type_with_large_numbers_round_trips_in_every_format_and_container() {
    check_round_trips(RELEASED_NUMBERS);
}

#[test]
fn numbers_are_strings_only_above_two_to_the_53() {
    let json = |n| serde_json::to_string(&Timestamp(n)).expect("values encode");
    assert_eq!(json(1 << 53), "9007199254740992");
    assert_eq!(json((1 << 53) + 1), r#""9007199254740993""#);
    let read = serde_json::from_str::<Timestamp>;
    assert_eq!(read(r#""7""#).ok(), Some(Timestamp(7)));
    for invalid in [
        "-1",
        "1.5",
        r#""-1""#,
        r#""x""#,
        r#""18446744073709551616""#,
    ] {
        let error = read(invalid).expect_err(invalid).to_string();
        assert!(error.contains("expected an integer"), "{invalid}: {error}");
    }
}

/// `erased_serde` cannot flatten an `Option`, which is how these two types are serialised.
#[test]
fn registers_round_trip_when_they_are_flattened_themselves() {
    let mut register = LwwRegister::default();
    let _delta = register.write(Timestamp(u64::MAX), 7_u8);
    let cell = LwwCell::<()>::entry(Dot::new(ReplicaId(3), 1), Timestamp(5), None);
    let both = (Flattened { inner: register }, Flattened { inner: cell });
    let mut bytes = Vec::new();
    ciborium::into_writer(&both, &mut bytes).expect("values encode");
    assert_eq!(ciborium::from_reader(bytes.as_slice()).ok(), Some(both));
}

#[test]
fn released_bytes_decode_to_the_same_value_and_postcard_and_bincode_are_unchanged() {
    let rows = RELEASED_NUMBERS.rows();
    assert!(RELEASED.lines().count() > 400, "the file is complete");
    for line in RELEASED.lines() {
        let [name, format, bytes] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("not a row, a format and bytes: {line}");
        };
        let (_, value) = rows.iter().find(|row| row.0 == name).expect("a row");
        let mut formats = Format::ALL.into_iter();
        let format = formats.find(|f| format!("{f:?}") == format);
        let format = format.expect("a format");
        let bytes = BASE64_STANDARD.decode(bytes).expect("Base64");
        value.expect_this_type();
        let decoded = format.decode::<Erased>(&bytes).map_err(|e| e.to_string());
        assert_eq!(decoded.as_ref(), Ok(value), "{line}");
        if !format.is_self_describing() {
            assert_eq!(format.encode(value).ok(), Some(bytes), "{line}");
        }
    }
}
