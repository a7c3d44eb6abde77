//! Compact handles that speak the compatible protocol.

use crdt::Json;
use crdt::document::DocumentError;
use serde_json::json;

use super::protocol::is_compatible;
use super::simulation::Random;
use super::*;
use crate::samples::sample;

/// Asserts that the documents agree, and that both send their next change in a packet.
fn assert_compact([a, b]: &mut [Doc; 2], seed: u64) {
    add(a, "first", "x");
    for _ in 0..4 {
        poll(a, "peer").inspect(|bytes| drop(deliver(b, bytes)));
        poll(b, "peer").inspect(|bytes| drop(deliver(a, bytes)));
    }
    sync(a, b);
    for doc in [a, b] {
        add(doc, "second", "x");
        assert!(!is_compatible(&message(doc)), "seed {seed}");
    }
}

#[test]
fn upgraded_peer_whose_hello_is_lost_ends_the_fallback() {
    let mut a = empty().with_format(Format::Compact);
    let mut b = empty();
    sync(&mut a, &mut b);
    b = open(&save(&b)).with_format(Format::Compact);
    let _lost = message(&mut b);
    assert_compact(&mut [a, b], 0);
}

#[test]
fn two_compact_handles_end_in_the_compact_protocol_after_any_history() {
    for seed in 0..sample(20, 5_000) {
        let mut docs = [empty(), empty()];
        let mut random = Random(seed);
        let mut sent = [Vec::new(), Vec::new()];
        for step in 0..80 {
            let at = random.below(2);
            let doc = &mut docs[at];
            let count = sent[1 - at].len();
            match random.below(12) {
                0 => *doc = open(&save(doc)),
                1 => add(doc, "key", "x"),
                2..7 => sent[at].extend(poll(doc, "peer")),
                _ if count == 0 => {}
                7..9 => drop(deliver(doc, &sent[1 - at][random.below(count)])),
                _ => drop(deliver(doc, &sent[1 - at][count - 1])),
            }
            if step % 10 == 0 {
                docs = docs.map(|doc| {
                    if step < 50 && random.below(2) == 0 {
                        doc.with_format(Format::Compatible)
                    } else {
                        doc.with_format(Format::Compact)
                    }
                });
            }
        }
        assert_compact(&mut docs, seed);
    }
}

/// Ticks both documents, and returns the number of errors of `new`. Like a program without the
/// compact format, `old` ignores packets.
fn tick(new: &mut Document<Json>, old: &mut Document<Json>) -> Result<usize, DocumentError> {
    let mut errors = 0;
    for _ in 0..6 {
        if let Some(message) = old.sync_message("a")? {
            new.receive("b", &message)?;
        }
        match new.sync_message("b") {
            Ok(Some(message)) if is_compatible(&message) => drop(old.receive("a", &message)?),
            Err(DocumentError::NeedsCompactFormat) => errors += 1,
            other => drop(other?),
        }
    }
    Ok(errors)
}

#[test]
fn edits_of_a_compatible_peer_arrive_while_a_change_needs_the_compact_format()
-> Result<(), Box<dyn std::error::Error>> {
    for (levels, upgrades) in [(21, true), (21, false), (70, false)] {
        let mut new = Document::<Json>::with_id(ID)?.with_format(Format::Compact);
        let mut old = Document::<Json>::with_id(ID)?;
        new.change(|json| json.set("/count", &json!(0)))?;
        assert_eq!((tick(&mut new, &mut old)?, &*old), (0, &*new));
        let deep = (0..levels).fold(json!(1), |inner, _| json!({ "k": inner }));
        new.change(|json| json.set("/deep", &deep))?;
        for count in 1..5 {
            match count {
                // The log no longer reaches back, so `old` needs a digest.
                2 => (0..1_100).try_for_each(|at| old.change(|it| it.set("/count", &json!(at))))?,
                3 => old = Document::open(&old.save()?)?,
                4 => new = Document::open(&new.save()?)?,
                _ => {}
            }
            old.change(|json| json.set("/count", &json!(count)))?;
            assert!(tick(&mut new, &mut old)? > 0);
            assert_eq!(new.to_value()["count"], count);
            assert_eq!(old.to_value(), json!({ "count": count }));
        }
        if upgrades {
            old = old.with_format(Format::Compact);
            old.change(|json| json.set("/count", &json!(5)))?;
            new.receive("b", &old.sync_message("a")?.ok_or("quiet")?)?;
        } else {
            new.change(|json| json.remove("/deep"))?;
        }
        structs::sync(&mut new, &mut old)?;
        assert_eq!(*old, *new);
    }
    Ok(())
}
