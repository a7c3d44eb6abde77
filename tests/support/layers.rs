//! Checks that a crate's modules import in one direction. Each crate includes this file in a test.

use std::fs;
use std::path::{Path, PathBuf};

/// Asserts that `order` lists the children of the module `parent`, and that each imports only from
/// those before it. No child may use a name that `parent` itself defines or re-exports.
///
/// `parent` is a path such as `net/tcp`, or empty for the crate root. An entry `folder/name` is a
/// module that `parent` re-exports from `folder`. Tests are exempt.
pub(crate) fn assert_layers(parent: &str, order: &[&str]) {
    let folders: Vec<_> = order
        .iter()
        .filter_map(|it| Some(it.split_once('/')?.0))
        .collect();
    let order: Vec<_> = order
        .iter()
        .filter_map(|it| it.rsplit('/').next())
        .collect();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let prefix: Vec<_> = parent.split_terminator('/').collect();
    let mut problems = Vec::new();
    let mut unused = order.clone();
    for file in source_files(&source.join(parent)) {
        let relative = file.strip_prefix(&source).expect("a source file");
        let stem = relative.with_extension("");
        let names = stem.iter().filter_map(|name| name.to_str());
        let module: Vec<_> = names
            .filter(|name| !["lib", "main", "mod"].contains(name) && !folders.contains(name))
            .collect();
        let Some(child) = module.get(prefix.len()) else {
            continue;
        };
        unused.retain(|name| name != child);
        let rank = order.iter().position(|name| name == child);
        let allowed = &order[..=rank.unwrap_or_else(|| panic!("{child} is not in {order:?}"))];
        let text = fs::read_to_string(&file).expect("a source file");
        for (line, mut path) in imports(&text, &module) {
            path.retain(|name| !folders.contains(name));
            let target = path.strip_prefix(&prefix[..]).and_then(<[_]>::first);
            if target.is_some_and(|name| !allowed.contains(name)) {
                problems.push(format!("{}: {line}", relative.display()));
            }
        }
    }
    assert!(unused.is_empty(), "there are no modules {unused:?}");
    assert!(
        problems.is_empty(),
        "import from the defining module, which must come earlier in {order:?}:\n{}",
        problems.join("\n")
    );
}

fn source_files(path: &Path) -> Vec<PathBuf> {
    let name = path.file_stem().and_then(|name| name.to_str());
    match fs::read_dir(path) {
        _ if name.is_some_and(|name| name.ends_with("tests") || name == "fake") => Vec::new(),
        Ok(entries) => entries
            .flat_map(|entry| source_files(&entry.expect("an entry").path()))
            .collect(),
        Err(_) if path.extension().is_some_and(|it| it == "rs") => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// Returns each path in `text` that starts with `crate` or `super`, from the crate root, with its
/// line. A path that ends in a group or a glob ends with an empty name.
fn imports<'a>(text: &'a str, module: &[&'a str]) -> Vec<(&'a str, Vec<&'a str>)> {
    let mut found = Vec::new();
    let mut scope = module.to_vec();
    let code = text.lines().take_while(|line| *line != "mod tests {");
    for line in code.filter(|line| !line.trim_start().starts_with("//")) {
        match line.strip_suffix(" {").and_then(|it| it.split_once("mod ")) {
            Some((_, inline)) => scope.push(inline),
            None if line == "}" => scope.truncate(module.len()),
            None => {}
        }
        for word in line.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)) {
            let names: Vec<_> = word.split("::").collect();
            let up = names.iter().take_while(|name| **name == "super").count();
            if let ["crate", rest @ ..] = &names[..] {
                found.push((line, rest.to_vec()));
            } else if up > 0 {
                let base = &scope[..scope.len().saturating_sub(up)];
                found.push((line, [base, &names[up..]].concat()));
            }
        }
    }
    found
}

#[test]
fn relative_paths_and_groups_resolve_from_the_crate_root() {
    let text = "use super::super::c::X;\n// crate::d\nmod m {\n    use super::Y;\n}\n\
                use crate::{e, f};\nmod tests {\n    use crate::g;\n}\n";
    let paths = imports(text, &["a", "b"]).into_iter();
    let paths: Vec<_> = paths.map(|(_, path)| path.join("::")).collect();
    assert_eq!(paths, ["c::X", "a::b::Y", ""]);
}
