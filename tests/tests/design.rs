//! C8: `docs/design.md` describes every message, and gives the cost of every protocol decision.

use std::collections::BTreeSet;

const DESIGN: &str = include_str!("../../docs/design.md");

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
    let table = DESIGN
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
            include_str!("../../crates/replica/src/protocol/message.rs"),
            "Message",
        ),
        (
            include_str!("../../crates/replica/src/protocol/node.rs"),
            "NodeMessage",
        ),
    ] {
        let variants = variants(source, name);
        assert!(variants.len() >= 4, "{name}: {variants:?}");
        assert_eq!(table_rows(name), variants, "{name}");
    }
}

#[test]
fn every_protocol_decision_states_its_cost() {
    let section = DESIGN
        .split_once("\n## Decisions\n")
        .expect("the section")
        .1;
    let section = section.split_once("\n#").expect("a later heading").0;
    let decisions: Vec<&str> = section.split("\n\n**").skip(1).collect();
    assert!(decisions.len() > 20, "only {} decisions", decisions.len());
    for decision in decisions {
        assert!(decision.contains("*Cost"), "no cost is given:\n{decision}");
    }
}
