//! Compares the estimate with the real heap. `--nocapture` prints the figures.

use allocation_counter::measure;
use crdt::causal::Digest;
use crdt::document::DocumentError;
use crdt::document::cluster::internal::{Syncable as _, default_memory_limit};
use crdt::{Document, Edit, ReplicaId};
use serde_json::{Value, json};
use std::collections::BTreeMap;

use super::{Book, BookEdit as _, CardEdit as _, Node, Status, book, embed_objects};
use crate::samples::sample;

const COUNT: u32 = 1_000;

/// The most heap that decoding may hold, as a multiple of the estimate or of the limit.
const PEAK_FACTOR: usize = 4;

type Fill = fn(&mut Edit<'_, Book>);

fn scattered(step: u32, len: usize) -> usize {
    step.wrapping_mul(2_654_435_761) as usize % (len + 1)
}

fn set_data(book: &mut Edit<'_, Book>, item: fn(u32) -> Value) {
    book.data()
        .set("", &(0..COUNT).map(item).collect())
        .unwrap();
}

const ORDINARY: &[(&str, Fill)] = &[
    ("pasted text", |book| {
        book.text().push_str(&"green tea ".repeat(10_000));
    }),
    ("edited text", |book| {
        for step in 0..COUNT {
            let at = scattered(step, book.text.len());
            book.text().insert(at, "green tea ").unwrap();
            book.text().remove(at + 3..at + 5).unwrap();
        }
    }),
    ("rich text", |book| {
        for step in 0..COUNT / 4 {
            let at = book.rich.len();
            book.rich()
                .push_str("A sentence with one formatted word.\n");
            book.rich().format(at + 2..at + 10, "bold", true).unwrap();
            if step % 10 == 0 {
                book.rich()
                    .insert_embed(at, "image", format!("/images/{step}.png"))
                    .unwrap();
            }
        }
    }),
    ("JSON records", |book| {
        set_data(
            book,
            |n| json!({"id": n, "name": format!("user {n}"), "done": n % 2 == 0}),
        );
    }),
    ("JSON numbers", |book| set_data(book, |n| json!(n % 7))),
    ("structs", |book| {
        for step in 0..COUNT {
            book.cards().push(|card| {
                card.title().push_str(&format!("card {step}"));
                card.done().set(false);
                let reason = "review".into();
                card.status().set(Status::Blocked { reason });
            });
        }
    }),
    ("tree", |book| {
        let mut parent = None;
        for step in 0..COUNT {
            let (id, ()) = book
                .outline()
                .push(parent, |it| it.push_str("notes"))
                .unwrap();
            parent = if step % 10 == 0 { Some(id) } else { parent };
        }
    }),
    ("set of strings", |book| {
        (0..COUNT).for_each(|n| book.tags().add(format!("tag {n}")));
    }),
    ("set of numbers", |book| {
        (0..COUNT).for_each(|n| book.numbers().add(n));
    }),
    ("map", |book| {
        (0..COUNT).for_each(|n| book.votes().update(n, |it| it.set(true)));
    }),
    ("merged values", |book| {
        for key in 0..COUNT / 4 {
            book.counts().update(key, |it| {
                _ = it.update(|it| _ = it.increment(ReplicaId(1), key.into()));
            });
        }
    }),
];

const CRAFTED: &[(&str, Fill)] = &[
    ("embed of objects", |book| {
        embed_objects(book, COUNT as usize);
    }),
    ("embed of numbers", |book| {
        book.rich().insert_embed(0, "x", vec![0; 4_097]).unwrap();
    }),
    ("embed of lists", |book| {
        book.rich()
            .insert_embed(0, "x", vec![json!([[[0]]]); 513])
            .unwrap();
    }),
    ("repeated attribute", |book| {
        book.rich().push_str(&"\n".repeat(300));
        let value = json!({"": {"": {"": {"": {"": {"": {"": {"": {"": {"": 0}}}}}}}}}});
        book.rich().format(.., "header", value).unwrap();
    }),
    ("nested objects", |book| {
        set_data(book, |_| json!({"": {"": {"": {"": {}}}}}));
    }),
    ("nested arrays", |book| set_data(book, |_| json!([[[[]]]]))),
    ("empty arrays", |book| set_data(book, |_| json!([]))),
    ("empty rows", |book| {
        book.rows().set(vec![Vec::new(); 4_097]);
    }),
    ("repeated strings", |book| {
        book.rows().set(vec![vec!["x".repeat(40)]; 513]);
    }),
    ("maps in a value", |book| {
        let map = BTreeMap::from([(String::new(), vec![0])]);
        let status = Status::Nested(vec![map; 513]);
        book.cards().push(|card| card.status().set(status));
    }),
    ("empty structs", |book| {
        (0..COUNT).for_each(|_| book.cards().push(|_| {}));
    }),
    ("empty nodes", |book| {
        (0..COUNT).for_each(|_| _ = book.outline().push(None, |_| {}));
    }),
    ("single characters", |book| {
        (0..COUNT).for_each(|_| book.text().insert(0, "x").unwrap());
    }),
    ("holes in a set", |book| {
        (0..8 * COUNT).for_each(|n| book.numbers().add(n));
        (0..8 * COUNT)
            .filter(|n| n % 64 > 0)
            .for_each(|n| book.numbers().remove(&n));
    }),
];

/// The sizes of a document in bytes.
#[derive(Debug)]
struct Sizes {
    encoded: usize,
    estimate: usize,
    /// The heap of a handle that has opened the file, and the most that opening held.
    opened: usize,
    peak: usize,
    /// The heap of a cache that has accepted the document from a device.
    cached: usize,
}

#[expect(clippy::disallowed_macros, reason = "the guide quotes these figures")]
fn sizes(name: &str, document: &Document<Book>) -> Sizes {
    let file = document.save().unwrap();
    let (delta, _) = document.missing_from(&Digest::default()).unwrap();
    let mut handle = None;
    let opening = measure(|| handle = Some(Document::<Book>::open(&file).unwrap()));
    let mut node = Node::unlimited();
    let caching = measure(|| {
        node.send(&delta).unwrap();
        node.chunks.clear();
    });
    let sizes = Sizes {
        encoded: delta.len(),
        estimate: node.cache.memory_bytes(),
        opened: opening.bytes_current as usize,
        peak: opening.bytes_max as usize,
        cached: caching.bytes_current as usize,
    };
    let [estimate, opened, peak, cached] = [sizes.estimate, sizes.opened, sizes.peak, sizes.cached]
        .map(|bytes| bytes as f64 / sizes.encoded as f64);
    println!(
        "{name:20} {:7} bytes, times: estimate {estimate:5.1}, opened {opened:5.1}, peak \
         {peak:5.1}, cached {cached:5.1}",
        sizes.encoded
    );
    sizes
}

#[test]
fn estimate_of_ordinary_documents_is_near_their_heap_and_within_the_default_limit() {
    let all = ORDINARY
        .iter()
        .map(|(name, fill)| (name, sizes(name, &book(fill))));
    for (name, sizes) in Vec::from_iter(all) {
        let heap = sizes.opened.max(sizes.cached);
        assert!(sizes.estimate <= 2 * heap, "{name}: {sizes:?}");
        assert!(heap <= 2 * sizes.estimate, "{name}: {sizes:?}");
        let factor = default_memory_limit(1 << 20) >> 20;
        assert!(
            sizes.estimate <= factor * sizes.encoded,
            "{name}: {sizes:?}"
        );
    }
}

#[test]
fn crafted_documents_take_at_most_four_times_their_estimate() {
    let all = CRAFTED
        .iter()
        .map(|(name, fill)| (name, sizes(name, &book(fill))));
    for (name, sizes) in Vec::from_iter(all) {
        let heap = sizes.opened.max(sizes.cached);
        assert!(heap <= PEAK_FACTOR * sizes.estimate, "{name}: {sizes:?}");
    }
}

#[test]
fn opening_holds_at_most_four_times_any_limit_in_both_formats() {
    let growth: usize = sample(8, 2);
    for (name, fill) in ORDINARY.iter().chain(CRAFTED) {
        for file in crate::compatible::both_files(&book(fill)) {
            let mut result = Ok(());
            for limit in std::iter::successors(Some(4_usize << 10), |limit| Some(growth * limit)) {
                let open = || Document::<Book>::open_with_memory_limit(&file, limit).map(drop);
                let peak = measure(|| result = open()).bytes_max as usize;
                assert!(
                    peak <= PEAK_FACTOR * limit,
                    "{name}, envelope {}: {peak} for {limit}",
                    file[4]
                );
                match result {
                    Err(DocumentError::OverMemoryLimit { .. }) => {}
                    _ => break,
                }
            }
            assert_eq!(result, Ok(()), "{name}");
        }
    }
}
