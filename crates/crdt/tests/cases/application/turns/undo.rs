//! Undos that meet the undos and restores of other users.

use crdt::Doc;
use serde_json::{Value, json};

use super::board::*;
use super::scene::{User, change, in_card, pairs, remove_cards, sync, user, view};

fn one_card() -> Value {
    json!({"record_list": [{"title": "tea", "register": 0, "cell": [0]}]})
}

fn card(a: &mut User, b: &mut User) -> Value {
    sync(a, b)["record_list"][0].take()
}

fn create_card(user: &mut User) {
    change(user, &|board| board.record_list().push(|_| ()));
}

fn type_in_block(user: &mut User, text: &str) {
    in_card(user, &|card| card.block().body().unwrap().push_str(text));
}

#[test]
fn tick_is_undone_in_a_card_that_another_user_has_brought_back() {
    for [mut a, mut b] in pairs(&json!({})) {
        create_card(&mut a);
        in_card(&mut a, &|card| card.flag().enable());
        sync(&mut a, &mut b);
        in_card(&mut b, &|card| card.title().push_str("mine"));
        remove_cards(&mut b);
        b.undo();
        sync(&mut a, &mut b);

        a.undo();
        let card = card(&mut a, &mut b);
        assert_eq!(json!([card["flag"], card["title"]]), json!([false, "mine"]));
    }
}

#[test]
fn tag_is_undone_after_a_restore_of_an_equal_set() {
    for [mut a, mut b] in pairs(&json!({})) {
        create_card(&mut a);
        in_card(&mut a, &|card| card.tags().add(7));
        let version = a.save().unwrap();
        assert!(a.undo() && a.redo());
        sync(&mut a, &mut b);
        in_card(&mut b, &|card| card.register().set(1));
        b.restore_version(&version).unwrap();
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(card(&mut a, &mut b)["tags"], json!([]));
    }
}

#[test]
fn restore_of_equal_contents_writes_nothing() {
    let card = json!({"title": "t", "block": {"Body": "b"}, "cell": [1], "counter": 1, "disabled": true,
        "flag": true, "json": {"a": [1]}, "lines": ["a", "b"], "merged": [1], "register": 1,
        "record_json": {"a": [1]}, "removed": [1], "resettable": 1, "rich_text": "r",
        "summary": "s", "tags": [1]});
    let mut a = user(1, &json!({"record_list": [card], "tree": [{}, {}]}));
    let version = a.save().unwrap();
    remove_cards(&mut a);
    a.undo();
    for on in [false, true] {
        in_card(&mut a, &|card| {
            card.register().set(u8::from(on));
            card.counter().add(if on { 1 } else { -1 });
            card.resettable().add(if on { 1 } else { -1 });
            card.lines().move_item(0, 1).unwrap();
            card.removed().remove(2);
        });
        let first = a.board.tree.children(None).next().unwrap();
        change(&mut a, &|board| {
            board.tree().move_node(first, None, 1).unwrap();
        });
    }

    let before = a.save().unwrap();
    a.restore_version(&version).unwrap();
    assert_eq!(
        User::open(&before).unwrap().merge(&a.save().unwrap()),
        Ok(vec![])
    );
    assert_eq!(a.save().unwrap(), before);
}

#[test]
fn undo_of_a_replacement_leaves_the_concurrent_replacement() {
    for [mut a, mut b] in pairs(&json!({"record_list": [{"record_json": {"k": {"by": "nobody"}}}]}))
    {
        for (user, name) in [(&mut a, "A"), (&mut b, "B")] {
            in_card(user, &|card| {
                card.record_json().set("/k", &json!({"by": name})).unwrap();
            });
        }
        let both = card(&mut a, &mut b);

        for _ in 0..2 {
            a.undo();
            assert_eq!(card(&mut a, &mut b)["record_json"]["k"], json!({"by": "B"}));
            a.redo();
            assert_eq!(card(&mut a, &mut b), both);
        }
        a.undo();
        sync(&mut a, &mut b);
        b.undo();
        assert_eq!(
            card(&mut a, &mut b)["record_json"]["k"],
            json!({"by": "nobody"})
        );
    }
}

#[test]
fn variant_returns_with_its_text_after_a_restore_was_undone() {
    let mut a = user(1, &one_card());
    in_card(&mut a, &|card| card.block().set_body());
    type_in_block(&mut a, "essay");
    let version = a.save().unwrap();
    in_card(&mut a, &|card| card.block().set_divider());
    a.restore_version(&version).unwrap();

    assert!(a.undo() && a.undo());
    assert_eq!(
        view(&a)["record_list"][0]["block"],
        json!({"Body": "essay"})
    );
}

#[test]
fn restored_record_has_a_value_that_was_overwritten_and_then_removed() {
    for [mut a, mut b] in pairs(&one_card()) {
        remove_cards(&mut a);
        in_card(&mut b, &|card| {
            card.register().set(1);
            card.cell().set(1);
        });
        a.merge(&b.save().unwrap()).unwrap();
        a.undo();
        remove_cards(&mut b);

        let card = card(&mut a, &mut b);
        assert_eq!(json!([card["register"], card["cell"]]), json!([1, [1]]));
    }
}

#[test]
fn old_app_leaves_an_added_field_that_was_overwritten_after_its_restore() {
    let mut new = user(1, &one_card());
    let edit = |new: &mut User, value: u8| {
        in_card(new, &|card| {
            card.register().set(value);
            card.counter().add(value.into());
        });
    };
    edit(&mut new, 1);
    let version = new.save().unwrap();
    edit(&mut new, 2);
    edit(&mut new, 4);
    let mut old = Doc::<OldPage>::open(&new.save().unwrap()).unwrap();
    old.restore_version(&version).unwrap();
    new.merge(&old.save().unwrap()).unwrap();
    edit(&mut new, 8);
    old.merge(&new.save().unwrap()).unwrap();

    old.undo();
    new.merge(&old.save().unwrap()).unwrap();
    let card = &new.board.record_list[0];
    assert_eq!((card.register.get(), card.counter.value()), (Some(&8), 15));
}

#[test]
fn cell_lists_a_value_once_that_two_users_bring_back() {
    for restores in [false, true] {
        let [[mut a, mut b], _] = pairs(&one_card());
        let version = a.save().unwrap();
        for user in [&mut a, &mut b] {
            in_card(user, &|card| card.cell().set(1));
            if restores {
                user.restore_version(&version).unwrap();
            } else {
                assert!(user.undo());
            }
        }
        assert_eq!(card(&mut a, &mut b)["cell"], json!([0]));
    }
}

#[test]
fn concurrent_tick_outlives_the_undo_and_so_does_its_card() {
    for [mut a, mut b] in pairs(&json!({})) {
        create_card(&mut a);
        sync(&mut a, &mut b);
        in_card(&mut a, &|card| card.flag().enable());
        in_card(&mut b, &|card| card.flag().enable());
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(card(&mut a, &mut b)["flag"], true);
    }
}

#[test]
fn overwritten_write_is_undone_only_after_the_later_one() {
    for (b_undoes, expected) in [(true, 0), (false, 2)] {
        let [[mut a, mut b], _] = pairs(&one_card());
        in_card(&mut a, &|card| card.register().set(1));
        sync(&mut a, &mut b);
        in_card(&mut b, &|card| card.register().set(2));
        if b_undoes {
            b.undo();
            assert_eq!(card(&mut a, &mut b)["register"], 1);
        }
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(card(&mut a, &mut b)["register"], expected);
    }
}

#[test]
fn undo_of_a_switch_leaves_the_same_switch_of_another_user() {
    for [mut a, mut b] in pairs(&json!({"record_list": [{"block": "Divider"}]})) {
        let version = a.save().unwrap();
        in_card(&mut a, &|card| card.block().set_body());
        sync(&mut a, &mut b);
        b.restore_version(&version).unwrap();
        in_card(&mut b, &|card| card.block().set_body());
        type_in_block(&mut b, "mine");
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(card(&mut a, &mut b)["block"], json!({"Body": "mine"}));
    }
}

#[test]
fn removal_that_another_user_has_reverted_uses_up_one_undo() {
    let start = json!({"record_list": [{}], "list": [{}], "optional": {}, "one_of": "Divider",
        "or_map": {"0": {"title": "t"}}, "record_map": {"0": {}}, "tree": [{}],
        "alone": {"title": "t", "tags": [1], "counter": 1, "resettable": 1, "json": {"a": [1]},
            "record_json": {"a": [1], "b": 1}, "removed": [1]}});
    let remove = |user: &mut User, place| {
        let node = user.board.tree.children(None).next().unwrap();
        change(user, &|board| match place {
            0 => board.record_list().clear(),
            1 => board.list().clear(),
            2 => board.optional().remove(),
            3 => board.one_of().clear(),
            4 => board.or_map().clear(),
            5 => board.record_map().clear(),
            6 => board.tree().remove(node).unwrap(),
            7 => board.alone().title().set(""),
            8 => board.alone().tags().clear(),
            9 => board.alone().counter().reset(),
            10 => board.alone().resettable().reset(),
            11 => board.alone().json().remove("/a").unwrap(),
            12 => board.alone().record_json().remove("/a").unwrap(),
            13 => board.alone().record_json().remove("/b").unwrap(),
            _ => board.alone().removed().remove(1),
        });
    };
    for place in 0..15 {
        let [mut a, mut b] = [1, 2].map(|id| user(id, &start));
        change(&mut a, &|board| board.alone().flag().enable());
        let whole = sync(&mut a, &mut b);
        let version = a.save().unwrap();
        remove(&mut a, place);
        sync(&mut a, &mut b);
        b.restore_version(&version).unwrap();
        sync(&mut a, &mut b);

        assert!(a.undo());
        assert_eq!(view(&a), whole, "removal {place}");
        assert!(a.undo() && !a.board.alone.flag.is_enabled());
    }
}

#[test]
fn move_is_undone_after_another_user_has_moved_the_item_away_and_back() {
    let nodes = ["a", "b", "c"].map(|title| json!({"value": {"title": title}}));
    for [mut a, mut b] in pairs(&json!({"alone": {"lines": ["a", "b", "c"]}, "tree": nodes})) {
        let start = view(&a);
        let node = a.board.tree.children(None).next().unwrap();
        let shift = |user: &mut User, from, to| {
            change(user, &|board| {
                board.alone().lines().move_item(from, to).unwrap();
                board.tree().move_node(node, None, to).unwrap();
            });
        };
        shift(&mut a, 0, 1);
        sync(&mut a, &mut b);
        shift(&mut b, 1, 2);
        shift(&mut b, 2, 1);
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(sync(&mut a, &mut b), start);
    }
}

#[test]
fn undo_of_a_move_that_another_move_has_cancelled_leaves_that_one_to_undo() {
    for [mut a, mut b] in pairs(&json!({"alone": {"lines": ["a", "b"]}})) {
        change(&mut a, &|board| {
            board.alone().lines().move_item(0, 1).unwrap();
        });
        let swapped = sync(&mut a, &mut b);
        change(&mut b, &|board| {
            board.alone().lines().move_item(0, 1).unwrap();
        });
        sync(&mut a, &mut b);
        a.undo();
        sync(&mut a, &mut b);

        b.undo();
        assert_eq!(view(&b), swapped);
    }
}

#[test]
fn deleted_text_returns_in_a_card_that_was_restored_without_its_tombstone() {
    for [mut a, mut b] in pairs(&one_card()) {
        let version = a.save().unwrap();
        in_card(&mut a, &|card| card.title().set("teas"));
        in_card(&mut a, &|card| card.title().set("tea"));
        sync(&mut a, &mut b);
        remove_cards(&mut b);
        b.restore_version(&version).unwrap();
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(card(&mut a, &mut b)["title"], "teas");
    }
}

#[test]
fn undo_that_has_skipped_a_step_spares_a_new_child_and_empties_a_shared_variant() {
    for [mut a, mut b] in pairs(&json!({})) {
        change(&mut a, &|board| {
            let (top, ()) = board.tree().push(None, |_| ()).unwrap();
            board.tree().push(Some(top), |_| ()).unwrap();
            board.alone().block().set_body();
            board.alone().block().body().unwrap().push_str("mine");
        });
        change(&mut a, &|board| board.alone().register().set(1));
        change(&mut b, &|board| board.alone().block().set_body());
        sync(&mut a, &mut b);
        let folder = b.board.tree.iter().last().map(|(id, _)| id);
        change(&mut b, &|board| {
            board.alone().register().set(2);
            board.tree().push(folder, |_| ()).unwrap();
        });
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(a.board.tree.len(), 3);
        assert_eq!(view(&a)["alone"]["block"], json!({"Body": ""}));
    }
}

#[test]
fn undo_of_a_json_replacement_hides_nothing_that_another_user_has_added() {
    for [mut a, mut b] in pairs(&json!({"alone": {"json": {"a": 1}}})) {
        change(&mut a, &|board| {
            board.alone().json().set("/a", &json!({})).unwrap();
        });
        sync(&mut a, &mut b);
        change(&mut b, &|board| {
            board.alone().json().set("/a/b", &json!(2)).unwrap();
        });
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(view(&a)["alone"]["json"], json!({"a": {"b": 2}}));
    }
}

#[test]
fn concurrent_replacement_returns_after_both_were_removed_and_brought_back() {
    for [mut a, mut b] in pairs(&json!({"record_list": [{"record_json": {"k": {}}}]})) {
        for (user, name) in [(&mut a, "A"), (&mut b, "B")] {
            in_card(user, &|card| {
                card.record_json().set("/k", &json!({"by": name})).unwrap();
            });
        }
        sync(&mut a, &mut b);
        remove_cards(&mut a);

        a.undo();
        a.undo();
        assert_eq!(card(&mut a, &mut b)["record_json"]["k"], json!({"by": "B"}));
    }
}

#[test]
fn undo_of_a_json_replacement_reveals_a_concurrent_edit_of_the_old_value() {
    for [mut a, mut b] in pairs(&json!({"alone": {"json": {"a": {"x": 1}}}})) {
        change(&mut a, &|board| {
            board.alone().json().set("/a", &json!([])).unwrap();
        });
        change(&mut b, &|board| {
            board.alone().json().set("/a/y", &json!(2)).unwrap();
        });
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(view(&a)["alone"]["json"], json!({"a": {"x": 1, "y": 2}}));
    }
}

#[test]
fn redo_of_a_removal_uncovers_no_concurrent_replacement() {
    for [mut a, mut b] in pairs(&json!({"record_list": [{"record_json": {"k": {}}}]})) {
        for (user, name) in [(&mut a, "A"), (&mut b, "B")] {
            in_card(user, &|card| {
                card.record_json().set("/k", &json!({"by": name})).unwrap();
            });
        }
        sync(&mut a, &mut b);
        in_card(&mut a, &|card| card.record_json().remove("/k").unwrap());

        a.undo();
        a.redo();
        assert_eq!(card(&mut a, &mut b)["record_json"], json!({}));
    }
}

#[test]
fn undone_deletion_stays_out_of_a_variant_that_another_user_has_made_again() {
    for [mut a, mut b] in pairs(&json!({"record_list": [{"block": {"Body": "old"}}]})) {
        in_card(&mut a, &|card| {
            card.block().body().unwrap().splice(0..2, "").unwrap();
        });
        sync(&mut a, &mut b);
        in_card(&mut b, &|card| card.block().set_divider());
        in_card(&mut b, &|card| card.block().set_body());
        type_in_block(&mut b, "new");
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(card(&mut a, &mut b)["block"], json!({"Body": "new"}));
    }
}

#[test]
fn text_that_was_replaced_returns_after_a_restore_is_undone() {
    type Write = fn(&mut crdt::Edit<'_, Board<Card>>, &str);
    let writes: [Write; 3] = [
        |board, text| {
            board.or_map().remove(&0);
            board.or_map().update(0, |card| card.title().push_str(text));
        },
        |board, text| {
            board.one_of().set_divider();
            board.one_of().set_body();
            board.one_of().body().unwrap().title().push_str(text);
        },
        |board, text| {
            let mut card = board.alone();
            card.json().set("", &json!({})).unwrap();
            card.json().set_text("/a", text).unwrap();
        },
    ];
    for (write, restorer) in writes.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        for mut users in pairs(&json!({})) {
            let mut step = |user: usize, act: &dyn Fn(&mut User)| {
                act(&mut users[user]);
                let [a, b] = &mut users;
                (sync(a, b), a.save().unwrap())
            };
            let (essay, version) = step(0, &|a| change(a, &|board| write(board, "essay")));
            let (two, _) = step(0, &|a| change(a, &|board| write(board, "two")));
            step(restorer, &|user| user.restore_version(&version).unwrap());
            assert_eq!(step(restorer, &|user| _ = user.undo()).0, two);
            assert_eq!(step(0, &|a| _ = a.undo()).0, essay);
            assert_eq!(step(0, &|a| _ = a.redo()).0, two);
        }
    }
}

#[test]
fn replaced_text_returns_although_its_restored_copy_was_edited_in_between() {
    let write = |board: &mut crdt::Edit<'_, Board<Card>>, text: &str| {
        board.one_of().set_divider();
        board.one_of().set_body();
        board.one_of().body().unwrap().title().push_str(text);
    };
    for (editor, deleted) in [(0, 0..5), (0, 1..3), (1, 0..5), (1, 4..5)] {
        for mut users in pairs(&json!({})) {
            let mut step = |user: usize, act: &dyn Fn(&mut User)| {
                act(&mut users[user]);
                let [a, b] = &mut users;
                (sync(a, b), a.save().unwrap())
            };
            let (essay, version) = step(0, &|a| change(a, &|board| write(board, "essay")));
            let (two, _) = step(0, &|a| change(a, &|board| write(board, "two")));
            step(0, &|a| a.restore_version(&version).unwrap());
            let delete = |board: &mut crdt::Edit<'_, Board<Card>>| {
                let mut block = board.one_of();
                block
                    .body()
                    .unwrap()
                    .title()
                    .splice(deleted.clone(), "")
                    .unwrap();
            };
            step(editor, &|user| change(user, &delete));
            assert_eq!(step(editor, &|user| _ = user.undo()).0, essay);
            assert_eq!(step(0, &|a| _ = a.undo()).0, two);
            assert_eq!(step(0, &|a| _ = a.undo()).0, essay);
        }
    }
}

#[test]
fn deletion_that_is_concurrent_with_a_restore_outlasts_its_undo() {
    let write = |board: &mut crdt::Edit<'_, Board<Card>>, text: &str| {
        board.or_map().remove(&0);
        board.or_map().update(0, |card| card.title().push_str(text));
    };
    for [mut a, mut b] in pairs(&json!({})) {
        change(&mut a, &|board| write(board, "essay"));
        sync(&mut a, &mut b);
        let version = a.save().unwrap();
        change(&mut a, &|board| write(board, "two"));
        a.restore_version(&version).unwrap();
        change(&mut b, &|board| {
            board
                .or_map()
                .update(0, |card| card.title().splice(1..3, "").unwrap());
        });
        sync(&mut a, &mut b);

        a.undo();
        a.undo();
        assert_eq!(sync(&mut a, &mut b)["or_map"]["0"]["title"], "eay");
    }
}

#[test]
fn restore_keeps_the_position_of_concurrent_typing_beside_text_that_an_undo_brought_back() {
    for [mut a, mut b] in pairs(&json!({"record_list": [{"title": "Hello world"}]})) {
        let version = a.save().unwrap();
        in_card(&mut a, &|card| card.title().set("Hello big world"));
        in_card(&mut a, &|card| card.title().set("Hello world"));
        a.undo();
        sync(&mut a, &mut b);

        a.restore_version(&version).unwrap();
        in_card(&mut b, &|card| {
            card.title().splice(10..10, "very ").unwrap();
        });
        assert_eq!(card(&mut a, &mut b)["title"], "Hello very world");
    }
}

#[test]
fn deleted_text_returns_in_a_card_that_was_restored_from_before_any_typing() {
    for [mut a, mut b] in pairs(&json!({"record_list": [{"register": 0}]})) {
        let version = a.save().unwrap();
        in_card(&mut a, &|card| card.title().set("tea"));
        in_card(&mut a, &|card| card.title().set(""));
        sync(&mut a, &mut b);
        remove_cards(&mut b);
        b.restore_version(&version).unwrap();
        sync(&mut a, &mut b);

        a.undo();
        assert_eq!(card(&mut a, &mut b)["title"], "tea");
    }
}

#[test]
fn undo_of_a_creation_keeps_a_record_in_which_another_user_has_typed() {
    for [mut a, mut b] in pairs(&json!({})) {
        let start = view(&a);
        let create = |board: &mut crdt::Edit<'_, Board<Card>>| {
            board.record_list().push(|_| ());
            board.record_map().update(0, |_| ());
            board.one_of().set_body();
            board.tree().push(None, |_| ()).unwrap();
            board.tree().push(None, |_| ()).unwrap();
        };
        change(&mut a, &create);
        assert!(a.undo());
        assert_eq!(view(&a), start);

        change(&mut a, &create);
        sync(&mut a, &mut b);
        let nodes = Vec::from_iter(b.board.tree.children(None));
        change(&mut b, &|board| {
            let write = |card: &mut crdt::Edit<'_, Card>| card.title().push_str("Ben");
            board.record_list().update(0, write).unwrap();
            board.record_map().update(0, write);
            write(&mut board.one_of().body().unwrap());
            board.tree().update(nodes[0], write).unwrap();
            board.tree().push(Some(nodes[1]), write).unwrap();
        });
        let typed = sync(&mut a, &mut b);

        a.undo();
        assert_eq!(sync(&mut a, &mut b), typed);
    }
}

#[test]
fn text_that_both_users_have_restored_stays_whole_while_one_undoes() {
    let essay = json!({"t": crdt::json::text("essay")});
    for [mut a, mut b] in pairs(&json!({"alone": {"record_json": essay}})) {
        let start = view(&a);
        let version = a.save().unwrap();
        change(&mut a, &|board| {
            board.alone().record_json().remove("/t").unwrap();
        });
        sync(&mut a, &mut b);
        a.restore_version(&version).unwrap();
        b.restore_version(&version).unwrap();
        sync(&mut a, &mut b);

        for _ in 0..2 {
            a.undo();
            assert_eq!(sync(&mut a, &mut b), start);
        }
    }
}

#[test]
fn old_apps_undo_of_a_restore_brings_back_an_added_field_beside_later_edits() {
    let [[mut new, _], _] = pairs(&json!({}));
    let mut old = Doc::<OldPage>::with_id(new.id()).unwrap();
    change(&mut new, &|board| {
        board.alone().rich_text().push_str("a");
        board.alone().resettable().add(1);
    });
    old.merge(&new.save().unwrap()).unwrap();
    let version = old.save().unwrap();
    let add = |new: &mut User, letter: &str, amount| {
        change(new, &|board| {
            board.alone().rich_text().push_str(letter);
            board.alone().resettable().add(amount);
        });
    };
    add(&mut new, "b", 10);
    old.merge(&new.save().unwrap()).unwrap();
    old.restore_version(&version).unwrap();
    new.merge(&old.save().unwrap()).unwrap();
    add(&mut new, "c", 100);
    old.merge(&new.save().unwrap()).unwrap();

    assert!(old.undo());
    new.merge(&old.save().unwrap()).unwrap();
    let card = &new.board.alone;
    assert_eq!(card.resettable.value(), 111);
    assert_eq!(card.rich_text.to_string(), "abc");
}

#[test]
fn value_that_both_users_have_restored_goes_once_both_undo() {
    let object = json!({"t": crdt::json::text("essay"), "n": 1, "list": [2]});
    for [mut a, mut b] in pairs(&json!({"alone": {"record_json": {"k": object}}})) {
        let start = view(&a);
        let version = a.save().unwrap();
        change(&mut a, &|board| {
            board.alone().record_json().remove("/k").unwrap();
        });
        let removed = sync(&mut a, &mut b);
        a.restore_version(&version).unwrap();
        b.restore_version(&version).unwrap();
        sync(&mut a, &mut b);

        b.undo();
        assert_eq!(sync(&mut a, &mut b), start);
        a.undo();
        assert_eq!(sync(&mut a, &mut b), removed);
    }
}

#[test]
fn other_users_restore_of_an_item_does_not_keep_it_from_an_undo() {
    let card = json!({"title": "tea", "register": 1, "tags": [2]});
    for [mut a, mut b] in pairs(&json!({"record_list": [card], "tree": [{"value": card}]})) {
        let version = a.save().unwrap();
        let node = a.board.tree.children(None).next().unwrap();
        change(&mut a, &|board| {
            board.record_list().clear();
            board.tree().remove(node).unwrap();
        });
        let removed = sync(&mut a, &mut b);
        a.restore_version(&version).unwrap();
        b.restore_version(&version).unwrap();
        sync(&mut a, &mut b);

        b.undo();
        assert_eq!(sync(&mut a, &mut b), removed);
    }
}
