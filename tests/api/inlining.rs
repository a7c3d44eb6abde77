//! Makes the JSON documentation of a crate contain the items that it re-exports from another.
//!
//! Rustdoc inlines such items only in its HTML output.

use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The keys whose numbers are no item IDs.
const OTHER_NUMBERS: [&str; 2] = ["crate_id", "span"];

/// Copies the items of the crate that `part` documents into `docs`, as if they were defined there.
pub(crate) fn inline(docs: &mut Value, mut part: Value) {
    let known: BTreeMap<String, u64> = summaries(docs)
        .map(|(id, summary)| (identity(summary), id))
        .collect();
    let ids = ["index", "paths"].map(|table| table_of(docs, table).keys().map(|id| number(id)));
    let offset = ids.into_iter().flatten().max().map_or(0, |id| id + 1);
    // An item that both crates mention keeps the ID that it has in `docs`.
    let shared: BTreeMap<u64, u64> = summaries(&part)
        .filter_map(|(id, summary)| Some((id, *known.get(&identity(summary))?)))
        .collect();
    let translate = |id| shared.get(&id).copied().unwrap_or(id + offset);

    for table in ["index", "paths"] {
        let Value::Object(entries) = part[table].take() else {
            panic!("the documentation has no {table}");
        };
        for (id, mut entry) in entries {
            replace_ids(&mut entry, &translate);
            docs[table][translate(number(&id)).to_string()] = entry;
        }
    }
}

fn table_of<'a>(docs: &'a Value, table: &str) -> &'a Map<String, Value> {
    docs[table].as_object().expect("a table by ID")
}

fn summaries(docs: &Value) -> impl Iterator<Item = (u64, &Value)> {
    let paths = table_of(docs, "paths").iter();
    paths.map(|(id, summary)| (number(id), summary))
}

/// Returns what identifies an item in every crate that mentions it.
fn identity(summary: &Value) -> String {
    format!("{} {}", summary["kind"], summary["path"])
}

fn number(id: &str) -> u64 {
    id.parse().expect("an ID is a number")
}

fn replace_ids(value: &mut Value, translate: &impl Fn(u64) -> u64) {
    match value {
        Value::Number(id) => *value = translate(id.as_u64().expect("an ID")).into(),
        Value::Array(items) => {
            for item in items {
                replace_ids(item, translate);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                if !OTHER_NUMBERS.contains(&key.as_str()) {
                    replace_ids(field, translate);
                }
            }
        }
        _ => {}
    }
}
