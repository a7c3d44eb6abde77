//! Safe and unsafe changes of a schema.

use arbitrary::{Arbitrary as _, Unstructured};
use crdt::encoding::{Cbor, decode, encode};
use crdt::laws::{Script, check_upgrade, check_upgrade_script};
use crdt::{Causal, CausalReplica, Edit, ObjectId, ReplicaId};
use quickcheck::{Gen, QuickCheck};
use serde::{Deserialize, Serialize};

use super::*;
use crate::samples::{check_scripts, sample};

#[test]
fn added_fields_obey_the_laws_under_each_framework() {
    let check: fn(&Script) -> _ = check_upgrade_script::<Board<Card1>, Board<Card>>;
    check_scripts([1, 2_000], check);
    let property: fn(Script) -> _ = |it| check_upgrade_script::<Board<Card2>, Board<Card>>(&it);
    QuickCheck::new()
        .rng(Gen::new(sample(10, 100)))
        .tests(2)
        .quickcheck(property);
    let bytes = Vec::from_iter(0..=255);
    check(&Script::arbitrary(&mut Unstructured::new(&bytes)).unwrap()).unwrap();
}

#[test]
fn unsafe_change_is_rejected_with_the_name_of_its_field() {
    #[derive(Crdt)]
    #[crdt(rename = "Due")]
    struct Retyped {
        day: TotalWinsCounter,
    }
    #[derive(Crdt)]
    #[crdt(rename = "Due")]
    struct Extended {
        day: Register<u8>,
        #[crdt(added)]
        hour: TotalWinsCounter,
        minute: TotalWinsCounter,
    }
    let reason = |result: Result<(), crdt::laws::LawViolation>| result.unwrap_err().to_string();
    assert!(reason(check_upgrade::<Due2, Retyped>()).contains("\"day\" of `Due` was written"));
    assert!(reason(check_upgrade::<Due2, Extended>()).contains("has no field \"minute\""));
    assert!(reason(check_upgrade::<Board<Card>, Board<Card2>>()).contains("lacks the added field"));
    check_upgrade::<Due2, Due2>().unwrap();

    // A struct without `Unknown` refuses an added field, as version 0.1.2 does.
    let mut new = blank::<Extended>();
    new.document_mut().change(|it| it.hour().add(1));
    let refused = Doc::<Retyped>::open(&new.save().unwrap()).unwrap_err();
    assert!(refused.to_string().contains("has no field \"hour\""));
}

#[test]
fn cbor_value_keeps_a_variant_that_it_reads_as_other() -> TestResult {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Colour {
        Red,
        #[serde(other)]
        Unknown,
    }
    let newer = postcard::to_stdvec(&Cbor::new(
        &serde_json::json!({"type": "Grey", "level": 3}),
    )?)?;
    let old: Cbor<Colour> = postcard::from_bytes(&newer)?;
    assert_eq!(*old, Colour::Unknown);
    assert_eq!(postcard::to_stdvec(&old)?, newer);
    Ok(())
}

#[derive(Crdt)]
struct Folder<T: crdt::encoding::Shape> {
    value: T,
    #[crdt(added)]
    folders: OrMap<bool, Folder<T>>,
}

fn folders(depth: usize) -> Vec<u8> {
    fn nest(folder: &mut Edit<'_, Folder<TotalWinsCounter>>, depth: usize) {
        folder.value().add(1);
        if depth > 0 {
            folder.folders().update(true, |it| nest(it, depth - 1));
        }
    }
    let mut replica = CausalReplica::<Folder<TotalWinsCounter>>::new(ObjectId(1), ReplicaId(1));
    postcard::to_stdvec(&replica.change(|it| nest(it, depth))).unwrap()
}

#[test]
fn nested_fragments_share_the_depth_limit() {
    let read = |depth| postcard::from_bytes::<Causal<Folder<TotalWinsCounter>>>(&folders(depth));
    assert!(read(20).is_ok());
    assert!(read(70).is_err());
}

#[test]
fn form_of_an_added_field_is_frozen() {
    let expected = b"\x02\r:folders\xffC(\x96v\x01\x00\x01\x01\x01\x01\x00\x00\
        \x11\x11\xf1\x05value\xff\xcb\xaa.\xaf!\x04\x02\x00\
        \nvalue\xff\xcb\xaa.\xaf\x01\x01\x01\x02\x00\x01\x01\x01\x00\x01";
    assert_eq!(folders(1), expected);
}

#[test]
fn altered_fragment_is_refused_or_gives_a_valid_state() {
    let original = folders(2);
    let mut accepted = 0;
    for bit in 0..8 * original.len() {
        let mut bytes = original.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        if let Ok(state) = postcard::from_bytes::<Causal<Folder<TotalWinsCounter>>>(&bytes) {
            assert_eq!(decode(&encode(&state).unwrap(), 1_000), Ok(state));
            accepted += 1;
        }
    }
    assert!((1..4 * original.len()).contains(&accepted));
}
