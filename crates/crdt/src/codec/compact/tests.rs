use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use super::*;
use crate::codec::budget::Budget;

const ID: u64 = 0x8877_6655_4433_2211;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Any {
    Unit,
    Number(u128),
    Text(String),
    Scalars(bool, char, u8, i8, u16, i128),
    Empty { option: Option<()> },
    List(Vec<Any>),
    Map(BTreeMap<u64, Any>),
}

fn values() -> impl Strategy<Value = Any> {
    let number = || {
        prop_oneof![
            0..20_u64,
            LARGE - 2..LARGE + 2,
            u64::MAX - 1..,
            any::<u64>()
        ]
    };
    let leaf = prop_oneof![
        Just(Any::Unit),
        number().prop_map(|number| Any::Number(number.into())),
        any::<u128>().prop_map(Any::Number),
        prop_oneof![0..4_usize, 39..42_usize].prop_map(|len| Any::Text("x".repeat(len))),
        any::<(bool, char, u8, i8, u16, i128)>()
            .prop_map(|(a, b, c, d, e, f)| Any::Scalars(a, b, c, d, e, f)),
        any::<Option<()>>().prop_map(|option| Any::Empty { option }),
    ];
    leaf.prop_recursive(3, 60, 8, move |inner| {
        let map = btree_map(number(), inner.clone(), 0..8).prop_map(Any::Map);
        prop_oneof![map, vec(inner, 0..8).prop_map(Any::List)]
    })
}

fn encoded(value: &impl Serialize, tables: &mut Tables) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(value, tables, &mut bytes).expect("the value encodes");
    bytes
}

proptest! {
    #[test]
    fn payloads_that_share_tables_round_trip(values in vec(values(), 1..6), most in 0..8_usize) {
        let mut writer = Tables::new(most);
        let mut reader = Tables::new(most);
        let bytes: Vec<u8> = values.iter().flat_map(|value| encoded(value, &mut writer)).collect();
        let mut rest = &bytes[..];
        for value in &values {
            let decoded: Any;
            (decoded, rest) = decode(rest, &mut reader, &mut Budget::unlimited())?;
            prop_assert_eq!(&decoded, value);
            prop_assert!(reader.followers.len().max(reader.strings.entries.len()) <= most);
        }
        prop_assert!(rest.is_empty());
        prop_assert_eq!(encoded(&values, &mut reader), encoded(&values, &mut writer));
    }

    #[test]
    fn damaged_postcard_decodes_as_in_postcard(value in values(), at: usize, byte: u8) {
        let mut bytes = postcard::to_allocvec(&value)?;
        prop_assert_eq!(decode_postcard(&bytes, &mut Budget::unlimited())?, (value, 0));
        let at = at % bytes.len();
        bytes[at] = byte;
        let budget = &mut Budget::unlimited();
        let ours = decode_postcard::<Any>(&bytes, budget).map_err(|fault| match fault {
            Fault::Format(cause) => cause,
            _ => postcard::Error::SerdeDeCustom,
        });
        let theirs = postcard::take_from_bytes(&bytes).map(|(value, rest)| (value, rest.len()));
        prop_assert_eq!(ours, theirs);
    }
}

#[test]
fn repeated_ids_and_keys_have_frozen_short_forms() {
    let tables = &mut Tables::new(8);
    let first = encoded(&(ID, 100_u64, "key"), tables);
    assert_eq!(
        first,
        b"\xf1\x11\x22\x33\x44\x55\x66\x77\x88\x81\x03\x06key"
    );
    assert_eq!(encoded(&(ID, 101_u64, "key"), tables), [0x45, 0x01]);
}

#[test]
fn unsigned_integer_decodes_as_any_width_that_fits() {
    let bytes = encoded(&(ID, 7_u16), &mut Tables::new(0));
    let wider = decode::<(u128, u64)>(&bytes, &mut Tables::new(0), &mut Budget::unlimited());
    assert_eq!(wider.expect("both fit").0, (ID.into(), 7));
    assert!(decode::<(u32, u16)>(&bytes, &mut Tables::new(0), &mut Budget::unlimited()).is_err());
}

#[test]
fn list_of_units_round_trips_but_cannot_be_endless() {
    let bytes = encoded(&(&[(); 3][..], true), &mut Tables::new(0));
    let decoded = decode::<(Vec<()>, bool)>(&bytes, &mut Tables::new(0), &mut Budget::unlimited());
    assert_eq!(decoded.expect("the list ends").0, ([(); 3].to_vec(), true));
    let bytes = [0x0f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    assert!(decode::<Vec<()>>(&bytes, &mut Tables::new(0), &mut Budget::unlimited()).is_err());
}

#[test]
fn encoder_and_decoder_have_the_same_depth_limit() {
    let tables = &mut Tables::new(0);
    let deepest = (0..MAX_DEPTH / 2).fold(Any::Unit, |inner, _| Any::List([inner].into()));
    let plain = encode(&(Deep(()), &deepest), tables, &mut Vec::new());
    assert!(matches!(plain, Err(Fault::TooDeep { limit: 128 })));
    let bytes = encoded(&Deep(&deepest), tables);
    assert!(decode::<Deep<Any>>(&bytes, tables, &mut Budget::unlimited()).is_ok());
    let plain = decode::<(Deep<()>, Any)>(&bytes, tables, &mut Budget::unlimited());
    assert!(matches!(plain, Err(Fault::TooDeep { limit: 128 })));
    let deeper = [&[0x10], &bytes[..]].concat();
    let decoded = decode::<(bool, Option<Deep<Any>>)>(&deeper, tables, &mut Budget::unlimited());
    assert!(matches!(decoded, Err(Fault::TooDeep { .. })));
    let encoded = encode(&Some(Deep(deepest)), tables, &mut Vec::new());
    assert!(matches!(encoded, Err(Fault::TooDeep { .. })));
}
