//! The outcomes of single and concurrent edits, and their cost.

use super::*;

#[test]
fn overlapping_bold_ranges_give_their_union() {
    let [mut a, mut b] = copies("abcdef");
    a.change(|it| it.format(1..4, "bold", true)).unwrap();
    b.change(|it| it.format(2..5, "bold", true)).unwrap();
    sync(&mut a, &mut b);
    assert_eq!(show(&a), "a<bold:bcde>f");
    assert_eq!(json!(a.attributes_at(4)), json!({"bold": true}));
    assert_eq!(json!(a.attributes_at(5)), json!({}));
    assert_eq!(a.attributes_at(6), None);
}

#[test]
fn concurrent_typing_after_a_bold_link_is_bold_and_not_linked() {
    let [mut a, mut b] = copies("tea.");
    a.change(|it| it.format(..3, "bold", true)).unwrap();
    a.change(|it| it.format(..3, "link", "url")).unwrap();
    b.change(|it| it.set("a teapot."));
    sync(&mut a, &mut b);
    assert_eq!(show(&a), "a <bold,link:tea><bold:pot>.");
}

#[test]
fn typing_where_the_end_of_a_link_was_deleted_is_not_linked() {
    let [mut a, _] = copies("teas.");
    a.change(|it| it.format(..4, "link", "url")).unwrap();
    a.change(|it| it.remove(3..4)).unwrap();
    (3..6).for_each(|at| a.change(|it| it.insert(at, "!")).unwrap());
    assert_eq!((show(&a).as_str(), marks(&a)), ("<link:tea>!!!.", 2));
}

#[test]
fn later_removal_of_a_format_wins_whichever_id_is_lower() {
    for (mut a, mut b) in [(replica(1), replica(2)), (replica(2), replica(1))] {
        a.join(&b.change(|it| it.push_str("buy tea now"))).unwrap();
        a.join(&b.change(|it| it.format(.., "bold", true))).unwrap();
        b.join(&a.change(|it| it.unformat(4..7, "bold"))).unwrap();
        assert_eq!(show(&b), "<bold:buy >tea<bold: now>");
    }
}

#[test]
fn typing_over_a_bold_word_is_bold_and_the_patch_reports_it() {
    let [mut a, mut b] = copies("🍵 tea now");
    a.change(|it| it.format(2..5, "bold", true)).unwrap();
    sync(&mut a, &mut b);
    a.change(|it| it.splice_in(Unit::Utf8, 5..8, "milk"))
        .unwrap();
    let actions = merge(&mut b, &a.save().unwrap());
    assert_eq!(show(&b), "🍵 <bold:milk> now");
    assert_eq!(actions.len(), 2);
    assert!(matches!(&actions[0], Action::Splice { range, text, .. }
        if *range == (3..6) && text == "milk"));
    assert!(
        matches!(&actions[1], Action::Format { range, attributes, embed: None, .. }
        if *range == (3..7) && attributes["bold"] == true)
    );
}

#[test]
fn set_keeps_formats_and_embeds() {
    let [mut a, _] = copies("docs and tea");
    a.change(|it| it.format(..4, "link", "url")).unwrap();
    a.change(|it| it.format(9.., "bold", true)).unwrap();
    a.change(|it| it.insert_embed(5, "image", "url")).unwrap();
    a.change(|it| it.set("Docs, \u{fffc}and Teas"));
    assert_eq!(show(&a), "<link:Docs>, @and <bold:Teas>");
}

#[test]
fn own_key_expands_as_chosen() {
    for (expand, expected) in [
        (Expand::After, "1<own:a2b3>"),
        (Expand::Inside, "1<own:a2b>3"),
        (Expand::Never, "1<own:a>2<own:b>3"),
    ] {
        let [mut a, mut b] = copies("ab");
        let [mut by_delta, _] = copies("ab");
        a.change(|it| it.format_with(.., "own", 1, expand)).unwrap();
        b.change(|it| it.set("1a2b3"));
        sync(&mut a, &mut b);
        let delta = json!([{"retain": 2, "attributes": {"own": 1}}]);
        by_delta
            .change(|it| it.apply_delta_with(&delta, |_| expand))
            .unwrap();
        by_delta.change(|it| it.set("1a2b3"));
        assert_eq!([show(&a), show(&by_delta)], [expected; 2]);
    }
}

#[test]
fn a_thousand_toggles_leave_one_mark_for_each_key() {
    for (key, range, keys) in [("bold", 1..3, 1), ("link", 1..3, 1), ("header", 3..4, 5)] {
        let [mut a, _] = copies("tea\n");
        for _ in 0..500 {
            a.change(|it| it.format(range.clone(), key, 1)).unwrap();
            a.change(|it| it.unformat(range.clone(), key)).unwrap();
        }
        assert_eq!((show(&a).as_str(), marks(&a)), ("tea\n", keys));
    }
}

#[test]
fn deleted_embed_and_absent_line_format_leave_no_mark() {
    let [mut a, _] = copies("tea\n");
    a.change(|it| it.insert_embed(1, "image", "data")).unwrap();
    a.change(|it| it.remove(1..2)).unwrap();
    a.change(|it| it.unformat(.., "header")).unwrap();
    assert_eq!(formats(&a), 0);
}

#[test]
fn mark_that_arrives_before_its_characters_applies_once_they_arrive() {
    let mut a = replica(1);
    let mut b = replica(2);
    b.join(&a.change(|it| it.push_str("tea"))).unwrap();
    let late = a.change(|it| it.push_str("pot"));
    b.join(&a.change(|it| it.format(.., "link", 1))).unwrap();
    assert_eq!(show(&b), "tea");
    b.join(&late).unwrap();
    assert_eq!(show(&b), "<link:teapot>");
}

#[test]
fn keystroke_and_its_patch_allocate_no_more_in_a_long_text_with_many_marks() {
    let [small, large] = [20, 2000].map(|count| {
        let word = |i| json!({"insert": "green tea ".repeat(5), "attributes": {"color": i}});
        let [mut a, _] = copies(Vec::from_iter((0..count).map(word)));
        let mut observer = Observer::new(&a, Unit::Utf16);
        let key = json!([{"retain": count * 50 - 5}, {"insert": "x", "attributes": {"color": count - 1}}]);
        let mut press = || {
            a.change(|it| it.apply_delta(&key)).unwrap();
            assert_eq!(observer.patches(&a).unwrap().len(), 2);
        };
        press();
        let allocations = allocation_counter::measure(press).count_total;
        assert_eq!(marks(&a), count);
        a.change(|it| it.format(50..count * 50 - 50, "color", "red")).unwrap();
        assert_eq!(marks(&a), 3);
        allocations
    });
    // Lists of positions double as they grow.
    assert!(large <= small + 40, "{small} and {large} allocations");
}
