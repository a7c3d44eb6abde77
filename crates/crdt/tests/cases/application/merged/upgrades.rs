//! An older program never changes newer data unnoticed.

use crdt::lattice::{MapOf, Max};
use crdt::laws::check_upgrade;
use crdt::{GSet, Lattice, Register, Value};
use std::fmt::Debug;

use super::*;

macro_rules! elements {
    ($($item:item)*) => {$(
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Sample, Serialize, Deserialize)]
        $item
    )*};
}

elements! {
    struct OldItem { name: String }
    struct Item { name: String, #[serde(default)] qty: u8 }

    enum OldRole { User, #[serde(other)] Other }
    enum Role { User, Admin, #[serde(other)] Other }
    enum Renamed { User, #[serde(alias = "Admin")] Owner, #[serde(other)] Other }

    #[serde(tag = "type")]
    enum OldShape { Dot, Circle { radius: u8 }, #[serde(other)] Other }
    #[serde(tag = "type")]
    enum Shape { Dot, Circle { radius: u8, #[serde(default)] hue: u8 }, Line, #[serde(other)] Other }
}

/// Writes `value` as one type, and opens the field as another.
fn opened_as<Old: Merge, New: Merge>(value: &New) -> crdt::CausalReplica<Merged<Old>> {
    let mut new = crdt::CausalReplica::<Merged<New>>::new(ObjectId(1), crdt::ReplicaId(1));
    let delta = new.change(|field| field.update(|new| new.merge(value)).unwrap());
    crdt::CausalReplica::resume(
        ObjectId(1),
        crdt::ReplicaId(2),
        recoded(&delta),
        crdt::causal::Frontier::default(),
    )
    .unwrap()
}

fn recoded<To: DeserializeOwned>(from: &impl Serialize) -> To {
    postcard::from_bytes(&postcard::to_stdvec(from).unwrap()).unwrap()
}

/// Lets a program with the type `Old` merge `edit` into `value`, and reads the result as `New`.
fn updated<Old: Merge, New: Merge>(value: &New, edit: &Old) -> Result<Merged<New>, EnvelopeError> {
    let mut old = opened_as::<Old, New>(value);
    let mut result = Ok(());
    let _delta = old.change(|field| result = field.update(|old| old.merge(edit)));
    result.map(|()| recoded(old.state().store()))
}

fn set<T: Ord + Clone + Debug>(elements: impl IntoIterator<Item = T>) -> GSet<T> {
    elements.into_iter().collect()
}

#[test]
fn update_that_would_turn_a_newer_variant_into_another_is_refused() {
    let roles = set([("Admin".to_owned(), Role::Admin)]);
    let in_tuple = updated(&roles, &set([(String::new(), OldRole::User)]));
    let tagged = updated(&set([Shape::Line]), &set([OldShape::Dot]));
    let as_key = updated(
        &MapOf::from_iter([(Role::Admin, set([1]))]),
        &MapOf::from_iter([(OldRole::User, set([2]))]),
    );
    for (error, variant) in [
        (in_tuple.unwrap_err(), "Admin"),
        (tagged.unwrap_err(), "Line"),
        (as_key.unwrap_err(), "Admin"),
    ] {
        assert!(error.to_string().contains(variant), "{error}");
    }
}

#[test]
fn variant_that_was_renamed_with_an_alias_is_edited_as_usual() {
    let field = updated(&set([Role::Admin]), &set([Renamed::User])).unwrap();
    let renamed: Merged<GSet<Renamed>> = recoded(&field);
    assert_eq!(*renamed, set([Renamed::User, Renamed::Owner]));
    assert_eq!(renamed.dots().count(), 1);
}

#[test]
fn update_keeps_a_newer_field_of_a_tagged_variant() {
    let circle = Shape::Circle { radius: 1, hue: 9 };
    let field = updated(&set([circle.clone()]), &set([OldShape::Dot])).unwrap();
    assert!(field.contains(&circle) && field.contains(&Shape::Dot));
}

#[test]
fn copy_by_an_older_program_keeps_a_newer_field() {
    let name = "tea".into();
    let items = set([Item { name, qty: 3 }]);
    let old = opened_as::<GSet<OldItem>, _>(&items);
    let mut copy =
        crdt::CausalReplica::<Merged<GSet<OldItem>>>::new(ObjectId(2), crdt::ReplicaId(3));
    let copied = copy.change(|copy| old.copy_contents(copy).unwrap());
    assert_eq!(*recoded::<Merged<GSet<Item>>>(copied.store()), items);
}

#[test]
fn upgrade_check_rejects_a_new_field_of_an_element_and_a_new_variant() {
    for result in [
        check_upgrade::<Merged<GSet<OldItem>>, Merged<GSet<Item>>>(),
        check_upgrade::<Merged<Max<OldRole>>, Merged<Max<Role>>>(),
    ] {
        let violation = result.unwrap_err();
        assert!(
            violation.law.contains("the other version's data"),
            "{violation}"
        );
    }
}

#[test]
fn upgrade_check_accepts_a_new_field_that_merges_on_its_own_but_no_renamed_field() {
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice, Sample, Serialize, Deserialize)]
    struct Old {
        #[serde(default)]
        names: GSet<String>,
    }
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice, Sample, Serialize, Deserialize)]
    struct New {
        names: GSet<String>,
        #[serde(default)]
        quantities: MapOf<String, Max<u8>>,
    }
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice, Sample, Serialize, Deserialize)]
    struct Aliased {
        #[serde(default, alias = "names")]
        labels: GSet<String>,
    }
    check_upgrade::<Merged<Old>, Merged<New>>().unwrap();

    for result in [
        check_upgrade::<Merged<Old>, Merged<Aliased>>(),
        check_upgrade::<Merged<Aliased>, Merged<Old>>(),
    ] {
        let violation = result.unwrap_err();
        assert!(violation.states.contains("serde(rename)"), "{violation}");
    }
}

#[test]
fn upgrade_check_rejects_a_wider_integer() {
    #[derive(Value)]
    struct Narrow {
        bytes: u32,
    }
    #[derive(Value)]
    #[crdt(rename = "Narrow")]
    struct Wide {
        bytes: u64,
    }
    let violation = check_upgrade::<Register<Narrow>, Register<Wide>>().unwrap_err();
    assert!(violation.states.contains("expected u32"), "{violation}");
}

#[test]
fn delta_edits_of_an_older_program_never_fold_a_newer_value() {
    let item = |name: u8, qty| Item {
        name: name.to_string(),
        qty,
    };
    let mut expected = set([item(0, 3)]);
    let mut old = opened_as::<GSet<OldItem>, _>(&expected);
    for number in 1..100 {
        let name = number.to_string();
        let add = |items: &mut GSet<_>| items.insert(OldItem { name });
        let _delta = old.change(|field| field.update_delta(add).unwrap());
        let _delta = expected.insert(item(number, 0));
    }
    assert!(old.dots().count() < 40);
    assert_eq!(*recoded::<Merged<GSet<_>>>(old.state().store()), expected);
}

#[test]
fn field_that_was_renamed_with_an_alias_is_edited_while_it_has_its_default() {
    elements! {
        struct Amount { name: String, #[serde(default, alias = "qty")] amount: u8 }
    }
    let name = || "tea".to_owned();
    let mut renamed = opened_as::<GSet<Amount>, _>(&set([Item {
        name: name(),
        qty: 0,
    }]));
    let add = |items: &mut GSet<_>| {
        items.insert(Amount {
            name: name(),
            amount: 1,
        })
    };
    let _delta = renamed.change(|field| drop(field.update(add).unwrap()));
    assert_eq!((renamed.len(), renamed.dots().count()), (2, 1));
}

#[test]
fn newer_variant_in_a_filled_map_refuses_a_delta_edit_too() {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Roles(std::collections::BTreeMap<u32, OldRole>);
    impl Merge for Roles {
        fn merge(&mut self, other: &Self) {
            for (user, role) in &other.0 {
                let held = self.0.entry(*user).or_insert(OldRole::User);
                *held = role.max(held).clone();
            }
        }
    }
    let mut old = opened_as::<Roles, _>(&Roles::default());
    let _delta = old.change(|field| {
        field.clear();
        Merged::fill(field, &json!({"1": "Admin"})).unwrap();
        let refusal = field.update_delta(|roles| Roles(roles.0.clone()));
        assert!(refusal.unwrap_err().to_string().contains("Admin"));
    });
}

#[test]
fn newer_variant_is_found_with_a_numeric_name_and_under_an_alias() {
    elements! {
        enum Level { User, #[serde(rename = "2")] Second }
        struct Member { name: String, role: Level }
        struct OldMember { name: String, #[serde(alias = "role")] kind: OldRole }
    }
    let members = set([Member {
        name: "2".into(),
        role: Level::Second,
    }]);
    let error = updated(&members, &GSet::<OldMember>::default()).unwrap_err();
    assert!(error.to_string().contains("variant `2`"), "{error}");
}
