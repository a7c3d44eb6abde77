//! The forms of declaration that `#[derive(Crdt)]` accepts, and the traits that each gets.

use std::fmt::{self, Display};

use crdt::causal::{DotSet, DotStore as _};
use crdt::encoding::{Enveloped, Shape};
use crdt::laws::Generate;
use crdt::{AddWinsSet, Crdt, Document, MvCell, ObjectId, OrList, OrMap};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Board, Tree, changed, implements};
use crate::samples::check_seeded;

/// Evaluates to whether the type has `Generate`, `Serialize`, `Deserialize` and `Enveloped`.
macro_rules! optional_traits {
    ($type:ty) => {
        [
            implements!($type: Generate),
            implements!($type: Serialize),
            implements!($type: DeserializeOwned),
            implements!($type: Enveloped),
        ]
    };
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Plain;

impl Display for Plain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("plain")
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct OnlySerde(u8);

#[test]
fn struct_lacks_only_the_traits_that_its_values_lack() {
    #[derive(Crdt)]
    struct WithPlain {
        value: MvCell<Plain>,
    }
    #[derive(Crdt)]
    struct WithSerde {
        value: MvCell<OnlySerde>,
    }
    #[derive(Crdt)]
    struct RecursiveWithPlainKey {
        children: OrMap<Plain, (DotSet, RecursiveWithPlainKey)>,
    }
    assert_eq!(optional_traits!(Board), [true; 4]);
    assert_eq!(optional_traits!(WithPlain), [false; 4]);
    assert_eq!(optional_traits!(WithSerde), [false, true, true, false]);
    assert_eq!(optional_traits!(RecursiveWithPlainKey), [false; 4]);
    assert_eq!(optional_traits!(Tree<u8, u8>), [true; 4]);
    assert_eq!(optional_traits!(Tree<Plain, u8>), [false; 4]);
    assert_eq!(
        optional_traits!(Tree<u8, OnlySerde>),
        [false, true, true, false]
    );
    assert!(implements!(Tree<Plain, Plain>: Crdt));
    assert!(implements!(Board: Send) && implements!(Board: Sync));
}

#[test]
fn struct_that_contains_itself_through_a_list_is_lawful_and_can_be_saved() {
    #[derive(Crdt)]
    struct Outline {
        text: MvCell<u8>,
        children: OrList<Outline>,
    }
    check_seeded(
        crdt::laws::check::<Outline>,
        crdt::laws::check_script::<crdt::laws::Generated<Outline>>,
    );
    let mut document = Document::<Outline>::new_with_random(ObjectId(1), 1);
    document.change(|root| root.children().push(|child| child.text().set(7)));
    let file = document.save().expect("the outline encodes");
    let opened = Document::<Outline>::open_with_random(&file, 2).expect("the file opens");
    let child = opened.children.get(0).expect("the child was saved");
    assert!(child.text.values().eq([&7]));
}

#[test]
fn structs_can_contain_each_other_if_one_field_is_marked() {
    #[derive(Crdt)]
    struct Thread {
        #[crdt(recursive)]
        posts: OrMap<u8, Post>,
    }
    #[derive(Crdt)]
    struct Post {
        text: MvCell<u8>,
        replies: Thread,
    }
    assert_eq!(optional_traits!(Thread), [true; 4]);
    assert_eq!(optional_traits!(Post), [true; 4]);
}

#[test]
fn struct_can_have_lifetimes_constants_defaults_and_where_clauses() {
    trait Model {
        type Id;
    }
    impl Model for Plain {
        type Id = u8;
    }
    #[derive(Crdt)]
    struct Generic<'a, M: Model, const N: usize, S = DotSet>
    where
        S: Crdt,
        Self: Sized,
    {
        names: AddWinsSet<&'a str>,
        id: MvCell<M::Id>,
        key: MvCell<[u8; N]>,
        inner: S,
    }
    let name = String::from("borrowed");
    let state = changed::<Generic<'_, Plain, 2>>(|generic| {
        generic.names().add(&name);
        generic.id().set(7);
        generic.key().set([1, 2]);
        generic.inner().replace();
    });
    assert!(state.names.contains(&"borrowed") && state.id.values().eq([&7]));
    assert_eq!(state.dots().count(), 4);
}

#[test]
fn fields_can_be_named_as_keywords_and_as_methods_of_other_edits() {
    #[derive(Crdt)]
    struct Names {
        r#type: MvCell<u8>,
        new: MvCell<u8>,
        first: MvCell<u8>,
        second: MvCell<u8>,
        join: MvCell<u8>,
        clone: MvCell<u8>,
        this: MvCell<u8>,
    }
    let state = changed::<Names>(|names| {
        names.r#type().set(1);
        names.new().set(2);
        names.first().set(3);
        names.second().set(4);
        names.join().set(5);
        names.clone().set(6);
        names.this().set(7);
    });
    assert!(state.r#type.values().eq([&1]) && state.new.values().eq([&2]));
    assert_eq!(state.dots().count(), 7);
    let json = serde_json::to_string(&state).expect("the state encodes");
    assert!(json.contains(r#""type:"#), "{json}");
}

/// Compiles only if the generated code names everything by its full path.
mod without_prelude {
    #![no_implicit_prelude]

    use ::crdt as renamed;

    /// A struct with a field of a private type.
    #[derive(renamed::Crdt)]
    #[crdt(crate = renamed)]
    pub(super) struct Public {
        private: Empty,
    }

    #[derive(renamed::Crdt)]
    struct Empty {}
}

#[test]
fn struct_without_events_in_any_field_is_bottom_and_lawful() {
    use without_prelude::Public;
    assert!(Public::default().is_bottom());
    assert_eq!(crdt::laws::check::<Public>(), Ok(()));
}

#[test]
fn shape_depends_on_the_stored_name_and_the_type_arguments() {
    #[derive(Crdt)]
    #[crdt(rename = "Board")]
    struct Renamed {}
    assert_eq!(Renamed::SHAPE, Board::SHAPE);
    assert_ne!(super::Card::SHAPE, Board::SHAPE);
    assert_ne!(Tree::<u8, u8>::SHAPE, Tree::<u8, i8>::SHAPE);
}
