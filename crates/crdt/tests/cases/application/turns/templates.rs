//! Templates that arrive after a document is in use, and templates whose type changes.

use crdt::document::cluster::internal::Syncable as _;
use crdt::laws::check_template_upgrade;
use crdt::{Doc, Merge, Merged, Register, Text, Timestamp};
use serde_json::json;

use super::board::*;
use super::scene::{User, change, fill, pairs, sync, user, view};

#[test]
fn kept_call_fills_a_renamed_field_once() {
    let template = json!({"notes": "Hello", "title": "T"});
    let mut old = Doc::<OldPage>::new().unwrap();
    old.fill_template(&template).unwrap();
    let mut new = User::with_id(old.id()).unwrap();
    new.fill_template(&template).unwrap();

    new.merge(&old.save().unwrap()).unwrap();
    assert_eq!(format!("{} {}", new.words, new.title), "Hello T");
}

#[test]
fn later_template_outlives_the_restore_of_an_earlier_version() {
    let mut a = user(1, &json!({"alone": {"record_json": {"name": "a"}}}));
    let version = a.save().unwrap();
    fill(&mut a, &json!({"alone": {"record_json": {"tags": []}}}));
    change(&mut a, &|board| {
        board
            .alone()
            .record_json()
            .push("/tags", &json!(1))
            .unwrap();
    });

    a.restore_version(&version).unwrap();
    assert_eq!(
        view(&a)["alone"]["record_json"],
        json!({"name": "a", "tags": []})
    );
}

#[test]
fn users_write_outranks_a_later_template() {
    let template = json!({"alone": {"register": 0, "block": "Divider", "json": {"theme": "light"},
        "record_json": {"theme": "light"}}});
    for has_edit in [true, false] {
        for [mut a, mut b] in pairs(&json!({})) {
            change(&mut a, &|board| {
                let mut card = board.alone();
                card.register().set(1);
                card.block().set_body();
                card.json().set("", &json!({"theme": "dark"})).unwrap();
                card.record_json().set("/theme", &json!("dark")).unwrap();
            });
            let chosen = view(&a);
            if has_edit {
                sync(&mut a, &mut b);
            }
            fill(&mut b, &template);
            assert_eq!(sync(&mut a, &mut b), chosen);
        }
    }
}

#[test]
fn users_value_outranks_a_templates_value_of_another_kind() {
    let template = json!({"alone": {"cell": [0], "json": {"a": [1], "b": 1}, "record_json": {"a": [1], "b": 1}}});
    let written = json!({"a": "mine", "b": [2]});
    for [mut a, mut b] in pairs(&json!({})) {
        change(&mut a, &|board| {
            board.alone().cell().set(1);
            board.alone().json().set("", &written).unwrap();
            board.alone().record_json().set("", &written).unwrap();
        });
        let chosen = view(&a);
        let version = a.save().unwrap();
        fill(&mut a, &template);
        fill(&mut b, &template);
        assert_eq!(sync(&mut a, &mut b), chosen);

        b.restore_version(&version).unwrap();
        assert_eq!(view(&b), chosen);
    }
}

#[test]
fn removed_record_stays_removed_when_a_template_extends_it() {
    let records = |card| {
        json!({"or_map": {"0": card}, "record_map": {"0": card}, "optional": card,
            "one_of": {"Body": card}, "alone": {"json": {"k": card}, "record_json": {"k": card}}})
    };
    for [mut a, mut b] in pairs(&records(json!({"title": "t"}))) {
        change(&mut a, &|board| {
            board.or_map().clear();
            board.record_map().clear();
            board.optional().remove();
            board.one_of().clear();
            board.alone().json().remove("/k").unwrap();
            board.alone().record_json().remove("/k").unwrap();
        });
        let removed = view(&a);
        fill(&mut a, &records(json!({"register": 1})));
        fill(&mut b, &records(json!({"register": 1})));
        assert_eq!(sync(&mut a, &mut b), removed);

        a.undo();
        assert_eq!(
            view(&a)["alone"]["record_json"]["k"],
            json!({"title": "t", "register": 1})
        );
    }
}

#[derive(crdt::Value)]
#[crdt(rename = "Style")]
struct OldStyle {
    size: u8,
}

#[derive(crdt::Value)]
struct Style {
    size: u8,
    #[serde(default)]
    is_bold: bool,
}

type Styled<S> = (Text, Register<S>);

#[test]
fn frozen_template_stays_the_same_when_a_value_gains_a_field() {
    let template = || json!(["Hello", {"size": 1}]);
    let violation =
        check_template_upgrade::<Styled<OldStyle>, Styled<Style>, _, _>(template, template);
    assert!(violation.unwrap_err().to_string().contains("keeps its ID"));

    let mut old = Doc::<Styled<OldStyle>>::new().unwrap();
    old.fill_template(&template()).unwrap();
    let frozen = Doc::<Styled<OldStyle>>::freeze_template(&template()).unwrap();
    let mut new = Doc::<Styled<Style>>::with_id(old.id()).unwrap();
    new.fill_frozen_template(&frozen).unwrap();
    new.merge(&old.save().unwrap()).unwrap();
    assert_eq!(
        (new.0.to_string(), new.1.values().len()),
        ("Hello".into(), 1)
    );
}

#[test]
#[expect(clippy::disallowed_types, reason = "the changing order is the fault")]
fn template_with_a_hash_set_is_reported_and_can_be_frozen() {
    #[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Tags(std::collections::HashSet<u8>);
    impl Merge for Tags {
        fn merge(&mut self, other: &Self) {
            self.0.extend(&other.0);
        }
    }
    type Tagged = (Text, Merged<Tags>);

    let template = || ("T", Tags((0..9).collect()));
    let violation = check_template_upgrade::<Tagged, Tagged, _, _>(template, template).unwrap_err();
    assert!(violation.to_string().contains("on every device"));

    let frozen = Doc::<Tagged>::freeze_template(&template()).unwrap();
    let mut doc = Doc::<Tagged>::new().unwrap();
    doc.fill_frozen_template(&frozen).unwrap();
    doc.fill_frozen_template(&frozen).unwrap();
    assert_eq!((doc.0.to_string(), doc.1.0.len()), ("T".into(), 9));
}

#[test]
fn damaged_template_or_saved_document_is_no_frozen_template() {
    let frozen = User::freeze_template(&json!({"title": "T"})).unwrap();
    let mut a = user(1, &json!({}));
    let saved = user(2, &json!({"list": [{}]})).save().unwrap();
    let other_type = Doc::<Text>::freeze_template(&"T").unwrap();
    for bytes in [
        &[],
        &frozen[1..],
        &frozen[..frozen.len() - 1],
        &saved,
        &other_type,
    ] {
        assert!(a.fill_frozen_template(bytes).is_err());
    }
    assert_eq!(*a, Page::default());
}

#[test]
fn write_of_version_0_1_3_outranks_a_template_that_is_filled_over_it() {
    for [mut a, mut b] in pairs(&json!({})) {
        // That version gave a first write the time of a template.
        change(&mut a, &|board| {
            board.alone().register().set_at(Timestamp(0), 1);
        });
        sync(&mut a, &mut b);
        fill(&mut b, &json!({"alone": {"register": 0}}));
        assert_eq!(sync(&mut a, &mut b)["alone"]["register"], 1);
    }
}

#[test]
fn outranked_part_of_a_template_is_no_edit_even_after_a_restart() {
    let templates = [
        json!({"optional": {"title": "t"}}),
        json!({"optional": {"register": 1}}),
    ];
    let mut writer = user(1, &templates[0]);
    change(&mut writer, &|board| board.optional().remove());

    let mut file = writer.save().unwrap();
    for _ in 0..2 {
        let mut reader = User::open(&file).unwrap();
        for template in &templates {
            fill(&mut reader, template);
        }
        assert!(!reader.has_edits_beyond(&writer.summary().unwrap()));
        file = reader.save().unwrap();
    }
}

#[test]
fn infinite_float_in_a_template_counts_as_null() {
    type Bounds = Doc<crdt::OrMap<String, Register<crdt::Float>>>;
    let mut with_float = Bounds::new().unwrap();
    let mut with_null = Bounds::with_id(with_float.id()).unwrap();
    let template = std::collections::BTreeMap::from([("low", 0.5), ("high", f64::INFINITY)]);
    with_float.fill_template(&template).unwrap();
    with_null
        .fill_template(&json!({"low": 0.5, "high": null}))
        .unwrap();
    assert_eq!(*with_float, *with_null);
}

#[test]
fn changed_template_that_would_repeat_content_is_refused() {
    let title = crdt::json::text("Plan");
    let changes = [
        (json!({"title": "Plan"}), "/title"),
        (json!({"rich_text": [{"insert": "Plan"}]}), "/rich_text"),
        (
            json!({"record_json": {"title": title}}),
            "/record_json/title",
        ),
        (json!({"lines": ["To do", "Done"]}), "/lines"),
    ];
    for (mut card, place) in changes {
        let mut a = user(1, &json!({"alone": card}));
        let before = view(&a);
        card["register"] = 1.into();
        let mut reopened = User::open(&a.save().unwrap()).unwrap();
        for user in [&mut a, &mut reopened] {
            let error = user.fill_template(&json!({"board": {"alone": card}}));
            let error = error.expect_err(place).to_string();
            assert!(error.contains(place) && error.contains("repeat"), "{error}");
        }
        assert_eq!(view(&a), before);

        fill(&mut a, &json!({"alone": {"register": 1}}));
        assert_eq!(view(&a)["alone"]["register"], 1);
    }
}

#[test]
fn later_template_is_accepted_although_a_user_has_typed_its_text() {
    let mut a = user(1, &json!({"alone": {"register": 1}}));
    change(&mut a, &|board| board.alone().title().push_str("Plan"));
    fill(&mut a, &json!({"alone": {"title": "Plan", "tags": [1]}}));
    assert_eq!(view(&a)["alone"]["tags"], json!([1]));
}

#[test]
fn json_template_that_gains_a_key_is_refused_whatever_its_id() {
    for number in 0..20 {
        for content in [crdt::json::text("Plan"), json!(["To do"])] {
            let mut first = Doc::<crdt::RecordJson>::new().unwrap();
            first.fill_template(&json!({"k": content})).unwrap();
            let mut later = Doc::<crdt::RecordJson>::open(&first.save().unwrap()).unwrap();
            let filled = later.fill_template(&json!({"k": content, "new": number}));
            assert!(filled.is_err(), "{}", later.to_value());
        }
    }
}
