//! Checks the sources against the table of modules in the crate documentation.

use std::fs;
use std::path::Path;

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

/// Checks that the code at `path` imports only from the `allowed` modules. Tests are exempt.
fn check_imports(path: &Path, depth: usize, allowed: &[&str]) {
    let name = path.file_stem().and_then(|name| name.to_str());
    if name.is_some_and(|name| name.ends_with("tests") || name == "fake") {
        return;
    }
    if let Ok(entries) = fs::read_dir(path) {
        for entry in entries {
            check_imports(&entry.expect("an entry").path(), depth + 1, allowed);
        }
    } else if path.exists() {
        let text = fs::read_to_string(path).expect("a source file");
        let root = "super::".repeat(depth - usize::from(name == Some("mod")));
        let code = text.lines().take_while(|line| *line != "mod tests {");
        for line in code.filter(|line| !line.trim_start().starts_with("//")) {
            let imports = line.split("crate::").skip(1);
            let mut imports = imports.chain(line.split(&root).skip(1));
            assert!(
                imports.all(|rest| allowed.contains(&identifier(rest))),
                "{} may import only from {allowed:?}: {line}",
                path.display()
            );
        }
    }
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
    let (source, order) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), order());
    for (rank, module) in order.iter().enumerate() {
        let path = source.join(module);
        check_imports(&path, 1, &order[..=rank]);
        check_imports(&path.with_extension("rs"), 1, &order[..=rank]);
    }
}
