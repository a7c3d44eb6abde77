//! Tests the index against scans of all marks.

use serde_json::json;

use super::*;
use crate::causal::{Causal, CausalReplica, Edit, ObjectId, ReplicaId};
use crate::sequence::{Bias, Unit};
use crate::traits::view::{Patches, View as _};
use crate::traits::{Choices, Generate as _};

fn check(text: &RichText, choices: &mut Choices) {
    let start = choices.pick(text.len() + 1);
    let windows = [start..start + choices.pick(3), start + 4..start + 5];
    let overlaps = |start, end| {
        windows
            .iter()
            .any(|it| it.start.max(start) < it.end.min(end))
    };
    let mut expected = text.placed();
    expected.retain(|it| overlaps(it.start, it.end));
    let mut found = text.placed_in(&windows);
    found.sort_by_key(|it| it.dot);
    assert!(found == expected, "{text:?} {windows:?}");
    let times = text.marks().iter().map(|(_, mark)| mark.time);
    assert_eq!(text.latest_time(), times.max().unwrap_or(0));
}

/// Decides like `unused_in`, without the index.
fn has_unused_mark(text: &RichText) -> bool {
    let all = || text.marks().iter().map(|(_, mark)| mark);
    all().any(|mark| {
        let Some(own) = mark.places(text) else {
            return false;
        };
        let is_overridden = |other: &Arc<Mark>| {
            let overlaps = |it: Range<Place>| it.start < own.end && own.start < it.end;
            let is_rival = other.style.key == mark.style.key && !other.style.value.is_null();
            let is_live = other.range(text).is_some() && other.places(text).is_some_and(overlaps);
            is_rival && other.style.value != mark.style.value && is_live && other < mark
        };
        let has_arrived = !text.are_adjacent([mark.start, mark.end]);
        has_arrived
            && mark.range(text).is_none()
            && !(mark.style.outlasts_its_text() && all().any(is_overridden))
    })
}

#[test]
fn index_equals_a_scan_and_each_edit_frees_all_unused_marks() {
    let mut kept_indices = 0;
    for seed in 0..40 {
        let choices = &mut Choices::new(seed);
        let new = |id| CausalReplica::<RichText>::new(ObjectId(1), ReplicaId(id));
        let mut replicas = [1, 2, 3].map(new);
        let mut inboxes: [Vec<Causal<RichText>>; 3] = Default::default();
        for _ in 0..300 {
            let author = choices.pick(3);
            let replica = &mut replicas[author];
            let inbox = &mut inboxes[author];
            if choices.pick(3) > 0 && !inbox.is_empty() {
                // A few deltas overtake others.
                let overtakes = choices.pick(20) == 0;
                let index = if overtakes {
                    choices.pick(inbox.len())
                } else {
                    0
                };
                replica.join(&inbox.remove(index)).unwrap();
                kept_indices += usize::from(replica.state().index.get().is_some());
            } else {
                let delta = replica.change(|text| RichText::generate(text, choices));
                assert!(delta.context().is_empty() || !has_unused_mark(replica));
                inboxes[(author + 1) % 3].push(delta.clone());
                inboxes[(author + 2) % 3].push(delta);
            }
            check(replica, choices);
        }
    }
    assert!(kept_indices > 3_000, "{kept_indices} joins kept the index");
}

#[test]
fn continued_typing_has_the_events_and_patches_that_a_search_gives() {
    let mut continued = 0;
    for seed in 0..40 {
        let choices = &mut Choices::new(seed);
        let new = |()| CausalReplica::<RichText>::new(ObjectId(1), ReplicaId(1));
        let [mut writer, mut plain] = [(); 2].map(new);
        let mut caret = 0;
        for _ in 0..200 {
            if choices.pick(3) == 0 {
                let same = &mut choices.clone();
                let _ = plain.change(|text| RichText::generate(text, same));
                let _ = writer.change(|text| RichText::generate(text, choices));
                caret = choices.pick(writer.len() + 1);
            }
            continued += usize::from(writer.typing().is_some_and(|it| it.range.end == caret));
            let old = writer.state().clone();
            let _ = plain.change(|text| text.parts().0.set_typing(None));
            let key = [None, Some("bold"), Some("link")][choices.pick(8).saturating_sub(5)];
            let retain = writer.convert(caret, Unit::Char, Unit::Utf16).unwrap();
            let press = |text: &mut Edit<'_, RichText>| match key {
                None => text.insert(caret, "x").unwrap(),
                Some(key) => {
                    let ops = json!([{"retain": retain}, {"insert": "x", "attributes": {key: 1}}]);
                    text.apply_delta(&ops).unwrap();
                }
            };
            let delta = writer.change(press);
            assert_eq!(delta, plain.change(press), "seed {seed}");
            let _ = plain.change(|text| text.parts().0.set_typing(None));
            let [found, expected] = [&writer, &plain].map(|text| {
                let mut patches = Patches::new(Unit::Char);
                text.diff(&old, delta.context(), &mut patches).unwrap();
                patches.found
            });
            assert_eq!(found, expected, "seed {seed}");
            caret += 1;
        }
    }
    assert!(continued > 2_000, "{continued} keystrokes continued");
}

#[test]
fn typing_continues_a_format_whose_faulty_mark_ends_at_a_future_character() {
    let mut writer = CausalReplica::<RichText>::new(ObjectId(1), ReplicaId(1));
    let _ = writer.change(|text| text.push_str("a"));
    let _ = writer.change(|text| text.format(0..1, "bold", true).unwrap());
    let mut twin = CausalReplica::<RichText>::new(ObjectId(1), ReplicaId(1));
    let _ = twin.change(|text| text.push_str("a"));
    let _ = twin.change(|text| text.format(0..1, "bold", true).unwrap());
    let _ = twin.change(|text| text.push_str("x"));
    let (dot, mark) = twin.marks().iter().next().unwrap();
    let mut faulty = Mark::clone(mark);
    faulty.end = twin.cursor(2, Bias::Left).unwrap();
    let _ = writer.change(|text| {
        text.parts().0.set_marks(&[(dot, Some(faulty.into()))]);
        text.push_str("x");
        text.push_str("y");
    });
    let expected = json!([{"insert": "axy", "attributes": {"bold": true}}]);
    assert_eq!(writer.to_json().unwrap()["ops"], expected);
}
