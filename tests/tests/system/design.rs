//! C8: the pages in `docs/internals/design` describe every message, and give the cost of every
//! decision.

use std::collections::BTreeSet;
use std::fs;

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/internals/design");
const MESSAGES: &str = include_str!("../../../docs/internals/design/messages.md");

/// Returns the variants of an enum, read from its source.
fn variants(source: &str, name: &str) -> BTreeSet<String> {
    let body = source.split_once(&format!("pub enum {name}<"));
    let body = body.expect("the enum exists").1;
    let body = body.split_once("\n}\n").expect("the enum ends").0;
    let lines = body.lines().filter_map(|line| line.strip_prefix("    "));
    let variants = lines.filter(|line| line.starts_with(char::is_uppercase));
    let name = |line: &str| {
        line.chars()
            .take_while(char::is_ascii_alphanumeric)
            .collect()
    };
    variants.map(name).collect()
}

/// Returns the first cell of each row of the table whose first heading is `name`.
fn table_rows(name: &str) -> BTreeSet<String> {
    let heading = format!("| `{name}` |");
    let table = MESSAGES
        .lines()
        .skip_while(|line| !line.starts_with(&heading));
    let rows = table.skip(2).take_while(|line| line.starts_with('|'));
    let first_cell = |row: &str| row.split('`').nth(1).expect("a name").to_owned();
    rows.map(first_cell).collect()
}

#[test]
fn message_tables_have_exactly_one_row_per_variant() {
    for (source, name) in [
        (
            include_str!("../../../crates/replica-proto/src/protocol/message.rs"),
            "Message",
        ),
        (
            include_str!("../../../crates/replica-proto/src/protocol/node/message.rs"),
            "NodeMessage",
        ),
    ] {
        let variants = variants(source, name);
        assert!(variants.len() >= 4, "{name}: {variants:?}");
        assert_eq!(table_rows(name), variants, "{name}");
    }
}

/// Returns the subsections of a page's section "Decisions", each of which is one decision.
fn decisions(page: &str) -> Vec<&str> {
    let sections = page.split("\n## ");
    let sections = sections.filter(|section| section.starts_with("Decisions\n"));
    sections
        .flat_map(|section| section.split("\n### ").skip(1))
        .collect()
}

#[test]
fn every_protocol_decision_states_its_cost() {
    let mut count = 0;
    for entry in fs::read_dir(PAGES).expect("the folder exists") {
        let path = entry.expect("the folder is readable").path();
        let page = fs::read_to_string(path).expect("the page is readable");
        for decision in decisions(&page) {
            assert!(decision.contains("**Cost.**"), "no cost:\n{decision}");
            count += 1;
        }
    }
    assert!(count > 20, "only {count} decisions");
}
