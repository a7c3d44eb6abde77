//! Any crate of a program can turn on the feature `arbitrary_precision` of `serde_json`. These
//! tests need that feature, so only `.ci/full features` runs them.

use crdt::encoding::Cbor;
use crdt::view::View as _;
use crdt::{Doc, GSet, Merged, ObjectId, RichText};
use serde_json::{Value, json};

fn heading() -> Value {
    let text = r#"{"ops": [{"insert": "Tea"},
        {"insert": "\n", "attributes": {"header": 1, "height": 1.50}}]}"#;
    assert!("1e999".parse::<Value>().is_ok(), "the feature is off");
    text.parse().unwrap()
}

#[test]
fn formats_are_stored_as_numbers() {
    let mut text = Doc::<RichText>::new().unwrap();
    text.change(|text| RichText::fill(text, &heading()))
        .unwrap();
    let file = text.save().unwrap();
    assert!(!String::from_utf8_lossy(&file).contains("serde_json"));

    let view = Doc::<RichText>::open(&file).unwrap().to_json().unwrap();
    let attributes = json!({"header": 1, "height": 1.5});
    assert_eq!(view["ops"][1]["attributes"], attributes);
}

#[test]
fn merged_field_is_filled_with_numbers() {
    let mut set = Doc::<Merged<GSet<i8>>>::new().unwrap();
    set.fill_template(&[-1, 2]).unwrap();
    assert_eq!(**set, GSet::from_iter([-1, 2]));
}

#[test]
fn wrapped_number_keeps_digits_that_no_float_has() {
    let number: Value = "0.12345678901234567890123".parse().unwrap();
    assert_eq!(*Cbor::new(&number).unwrap(), number);
}

#[test]
fn template_of_version_0_1_3_is_not_added_again() {
    let mut text = Doc::<RichText>::with_id(ObjectId(1)).unwrap();
    let released = include_bytes!("heading.crdt");
    text.merge(released).unwrap();
    text.fill_template(&heading()).unwrap();
    assert_eq!(text.to_string(), "Tea\n");
}

#[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
struct Setting(Value);

impl crdt::Merge for Setting {
    fn merge(&mut self, other: &Self) {
        if self.0.as_u64() < other.0.as_u64() {
            self.clone_from(other);
        }
    }
}

#[test]
fn template_of_version_0_1_3_with_a_merged_number_is_not_added_again() {
    let released = include_bytes!("setting.crdt");
    let mut doc = Doc::<(crdt::Text, Merged<Setting>)>::open(released).unwrap();
    doc.fill_template(&json!(["Tea", 7])).unwrap();
    assert_eq!((doc.0.to_string(), &doc.1.0), ("Tea".into(), &json!(7)));
}
