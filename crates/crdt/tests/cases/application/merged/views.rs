//! Every value that can be stored can be viewed, filled in and copied.

use crdt::encoding::{Cbor, Shape};
use crdt::view::View;
use crdt::{AddWinsSet, Register};
use std::collections::BTreeMap;

use super::*;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Account {
    Cash,
    Bank(u128),
}

/// Has each kind of data that JSON lacks. The tests write it only once.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Ledger {
    transfers: BTreeMap<(u64, u64), u64>,
    accounts: BTreeMap<Option<Account>, i128>,
    notes: BTreeMap<String, BTreeMap<u128, bool>>,
    owners: BTreeMap<Option<String>, u8>,
    total: u128,
    bound: Option<f64>,
}

impl Merge for Ledger {
    fn merge(&mut self, other: &Self) {
        if *self == Self::default() {
            self.clone_from(other);
        }
    }
}

fn ledger(bound: f64) -> Ledger {
    let accounts = [None, Some(Account::Cash), Some(Account::Bank(u128::MAX))];
    Ledger {
        transfers: [((1, 2), 3)].into(),
        accounts: accounts.into_iter().zip([i128::MIN, 0, 7]).collect(),
        notes: [("[1,2]".into(), [(u128::MAX, true)].into())].into(),
        owners: BTreeMap::new(),
        total: u128::MAX,
        bound: Some(bound),
    }
}

#[derive(Crdt)]
struct Bank {
    merged: Merged<Ledger>,
    register: Register<Cbor<Ledger>>,
    set: AddWinsSet<Cbor<Ledger>>,
    total: Register<u128>,
}

fn write(bank: &mut Edit<'_, Bank>, ledger: &Ledger) {
    bank.merged().update(|value| value.merge(ledger)).unwrap();
    bank.register().set(Cbor::new(ledger).unwrap());
    bank.set().add(Cbor::new(ledger).unwrap());
    bank.total().set(ledger.total);
}

fn assert_holds(bank: &Document<Bank>, ledger: &Ledger) {
    let bank = Document::<Bank>::open(&bank.save().unwrap()).unwrap();
    assert_eq!(*bank.merged, *ledger);
    assert_eq!(**bank.register.get().unwrap(), *ledger);
    assert_eq!(**bank.set.iter().next().unwrap(), *ledger);
    assert_eq!(bank.total.get(), Some(&ledger.total));
}

#[test]
fn values_that_json_lacks_appear_as_strings_in_views_and_patches() {
    let [mut bank] = copies::<Bank, 1>();
    let mut observer = Observer::new(&bank, Unit::Utf8);
    let mut view = bank.to_json().unwrap();
    bank.change(|bank| write(bank, &ledger(f64::NEG_INFINITY)));
    for patch in observer.patches(&bank).unwrap() {
        patch.apply(&mut view).unwrap();
    }

    assert_eq!(view, bank.to_json().unwrap());
    assert_eq!(view["merged"]["transfers"], json!({"[1,2]": 3}));
    assert_eq!(view["merged"]["accounts"]["Cash"], 0);
    assert_eq!(view["merged"]["bound"], "-inf");
    assert_eq!(view["register"], view["merged"]);
    assert_eq!(view["total"], u128::MAX.to_string());
}

fn assert_survives_its_view(ledger: &Ledger) {
    let [mut bank, mut filled] = copies::<Bank, 2>();
    bank.change(|bank| write(bank, ledger));
    assert_eq!(bank.merged.to_plain::<Ledger>().unwrap(), *ledger);

    filled.fill_template(&bank.to_json().unwrap()).unwrap();
    assert_holds(&filled, ledger);
}

#[test]
fn view_with_such_strings_gives_the_same_plain_value_and_fills_the_same_document() {
    assert_survives_its_view(&ledger(f64::INFINITY));
}

#[test]
fn key_none_does_not_become_a_string() {
    assert_survives_its_view(&Ledger {
        owners: [(None, 1), (Some("null".into()), 2)].into(),
        ..Ledger::default()
    });
}

#[test]
fn copy_keeps_an_infinite_float() {
    let ledger = Ledger {
        bound: Some(f64::INFINITY),
        ..Ledger::default()
    };
    let [mut bank, mut copy] = copies::<Bank, 2>();
    bank.change(|bank| write(bank, &ledger));
    copy.change(|copy| bank.copy_contents(copy)).unwrap();
    assert_holds(&copy, &ledger);
}

#[test]
fn fill_takes_tuples_as_keys_and_refuses_an_infinite_float() {
    let [mut bank] = copies::<Bank, 1>();
    let mut fill = |ledger| bank.change(|bank| Merged::fill(&mut bank.merged(), &ledger));
    let unbounded = Ledger {
        bound: Some(f64::INFINITY),
        ..Ledger::default()
    };
    let error = fill(unbounded).unwrap_err();
    assert!(error.reason.contains("infinite"), "{error}");

    fill(ledger(0.5)).unwrap();
    assert_eq!(*bank.merged, ledger(0.5));
}

#[test]
fn value_whose_serialisation_fails_is_reported_with_its_place() {
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
    struct Secret;
    impl Serialize for Secret {
        fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
            Err(serde::ser::Error::custom("a secret"))
        }
    }
    impl Shape for Secret {
        const SHAPE: u32 = 0;
    }
    #[derive(Crdt)]
    struct Safe {
        boxes: OrMap<u8, OrList<Register<Secret>>>,
    }

    let mut safe = crdt::CausalReplica::<Safe>::new(ObjectId(1), crdt::ReplicaId(1));
    let _delta = safe.change(|safe| {
        safe.boxes()
            .update(7, |list| list.push(|item| item.set(Secret)));
    });
    assert_eq!(safe.to_json().unwrap_err().pointer, "/boxes/7/0");
}

#[test]
fn view_of_maps_that_are_nested_as_keys_stays_small() {
    #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct Nest(BTreeMap<Self, u8>);
    let nest = (0..20).fold(Nest::default(), |inner, _| Nest([(inner, 0)].into()));
    let mut register =
        crdt::CausalReplica::<Register<Cbor<Nest>>>::new(ObjectId(1), crdt::ReplicaId(1));
    let _delta = register.change(|register| register.set(Cbor::new(&nest).unwrap()));
    assert!(register.to_json().unwrap().to_string().len() < 1_000);
}

#[test]
fn fill_refuses_a_nan_that_would_make_every_update_fail() {
    let [mut bank] = copies::<Bank, 1>();
    let mut plain = json!(Ledger::default());
    plain["bound"] = "NaN".into();
    let filled = bank.change(|bank| Merged::fill(&mut bank.merged(), &plain));
    assert!(filled.unwrap_err().reason.contains("NaN"));
}
