//! Checks the sources against the table of modules in the crate documentation.

#[path = "../../../tests/support/layers.rs"]
mod layers;

const MAX_MODULES: usize = 16;

const LIB: &str = include_str!("lib.rs");

/// Returns the identifier at the start of `text`.
fn identifier(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
    &text[..end.unwrap_or(text.len())]
}

/// Returns the modules in the table, lowest first.
fn order() -> Vec<&'static str> {
    let rows = LIB.lines().filter_map(|line| line.strip_prefix("//! | "));
    rows.filter_map(|row| row.split('`').nth(1)).collect()
}

#[test]
fn top_level_modules_are_few_and_all_in_the_table() {
    let items = LIB.lines().filter(|line| !line.starts_with("//"));
    let declared = items.filter_map(|line| Some(identifier(line.split_once("mod ")?.1)));
    let mut declared: Vec<_> = declared.collect();
    assert!(declared.len() <= MAX_MODULES, "too many: {declared:?}");
    let mut listed = order();
    listed.push("layout_tests");
    listed.sort_unstable();
    declared.sort_unstable();
    assert_eq!(declared, listed);
}

#[test]
fn modules_import_only_from_lower_modules() {
    layers::assert_layers("", &order());
}
