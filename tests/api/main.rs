//! Compares the public API of each crate with its snapshot in this directory.
//!
//! ```sh
//! cargo test --workspace --test api                # compare; `.ci/run` does this
//! UPDATE_API=1 cargo test --workspace --test api   # record additions
//! ```
//!
//! `UPDATE_API` never records a breaking change.

mod inlining;
mod items;

use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::Once;

/// Writes the JSON documentation of all crates. The arguments are those of the rustdoc step in
/// `.ci/run`, so that the two share their dependencies.
fn document(target: &Path) {
    let mut cargo = Command::new(env!("CARGO"));
    // The build script of `ring` would run again if it saw the variables of this test's package.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    let status = cargo
        .env("CARGO_TARGET_DIR", target)
        .env(
            "RUSTDOC",
            concat!(env!("CARGO_MANIFEST_DIR"), "/api/rustdoc"),
        )
        .env(
            "RUSTDOCFLAGS",
            "-Zunstable-options --output-format=json --cap-lints=allow --document-hidden-items",
        )
        .args([
            "doc",
            "--quiet",
            "--workspace",
            "--no-deps",
            "--all-features",
        ])
        .status();
    assert!(status.expect("cargo runs").success(), "rustdoc failed");
}

fn documentation(package: &str) -> Value {
    static DOCUMENTED: Once = Once::new();
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent();
    let target = target.expect("the directory is in the target directory");
    DOCUMENTED.call_once(|| document(target));
    let path = target.join(format!("doc/{}.json", package.replace('-', "_")));
    serde_json::from_slice(&std::fs::read(path).expect("rustdoc has written it")).expect("JSON")
}

/// Returns one line for each public item of a crate, for each of its types that is `Send` or
/// `Sync`, and for the required members of each trait.
fn listing(package: &str) -> String {
    let mut docs = documentation(package);
    if package == "replica" {
        for part in ["replica-proto", "replica-sim"] {
            inlining::inline(&mut docs, documentation(part));
        }
    }
    items::remove_internal(&mut docs);
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{package}.json"));
    std::fs::write(&path, docs.to_string()).expect("the directory is writable");
    let [mut listing, with_auto_traits] = [true, false].map(|omits| {
        public_api::Builder::from_rustdoc_json(&path)
            .omit_blanket_impls(true)
            .omit_auto_trait_impls(omits)
            .build()
            .expect("the `public-api` crate reads the JSON of this rustdoc version")
            .to_string()
    });
    listing.extend(items::trait_requirements(&docs, &listing));
    // The conditions of these implementations can name private types, so they are left out.
    let heads = with_auto_traits
        .lines()
        .filter_map(|line| line.split(" where ").next());
    let markers = [" core::marker::Send for ", " core::marker::Sync for "];
    let heads: BTreeSet<_> = heads
        .filter(|head| markers.iter().any(|it| head.contains(it)))
        .collect();
    listing.extend(heads.into_iter().flat_map(|head| [head, "\n"]));
    listing
}

/// Returns the type that a line is a field or variant of.
fn parent(line: &str) -> Option<&str> {
    let line = line.trim_start_matches("#[non_exhaustive] ");
    let path = line.strip_prefix("pub ")?.split([' ', '(']).next()?;
    Some(path.trim_end_matches(':').rsplit_once("::")?.0)
}

/// Returns the lines that users can depend on. That excludes private tuple fields, and the methods
/// of trait implementations, whose spelling depends on whether they are derived.
fn promises(listing: &str) -> BTreeSet<&str> {
    let is_method = |line: &str| {
        let path = line
            .strip_prefix("pub fn ")
            .and_then(|rest| rest.split(['(', '<']).next());
        path.is_some_and(|path| path.contains(char::is_uppercase))
    };
    let mut lines = BTreeSet::new();
    let mut in_trait_impl = false;
    for line in listing.lines() {
        if in_trait_impl && is_method(line) {
            continue;
        }
        let is_associated = line.starts_with("pub type ") || line.starts_with("pub const ");
        in_trait_impl = (in_trait_impl && is_associated)
            || (line.starts_with("impl") && line.contains(" for "));
        lines.insert(line.trim_end_matches("(_)"));
    }
    lines
}

/// Removes the module paths from a line. Rustdoc names a type by the module that defines it, which
/// may be private and may change.
fn without_paths(line: &str) -> String {
    let is_in_path = |c: char| c.is_alphanumeric() || "_:".contains(c);
    // `public-api` prints no `=` after the name of an associated type: `Enum<Fieldsa::b::T>`.
    let line = line.replace("<Fields", "<Fields ");
    let shortened = line.split_inclusive(|c| !is_in_path(c)).map(|mut path| {
        while let Some((module, rest)) = path.split_once("::")
            && module.starts_with(char::is_lowercase)
        {
            path = rest;
        }
        path
    });
    shortened.collect()
}

/// Returns the path of the item that a line declares or re-exports.
fn item_path(line: &str) -> Option<&str> {
    const KINDS: [&str; 9] = [
        "struct", "enum", "trait", "type", "fn", "const", "static", "mod", "use",
    ];
    let words = line
        .trim_start_matches("#[non_exhaustive] ")
        .strip_prefix("pub ")?;
    let mut words = words
        .split([' ', '(', '<'])
        .skip_while(|word| *word == "async" || KINDS.contains(word));
    let path = words.next()?.trim_end_matches(':');
    let (module, _) = path.rsplit_once("::")?;
    (!module.contains(char::is_uppercase)).then_some(path)
}

/// Returns the lines that disappeared, and the new fields and variants of exhaustive types.
fn breaks(old: &str, new: &str) -> Vec<String> {
    let old = promises(old);
    let new = promises(new);
    let mut exhaustive: BTreeSet<&str> = old.iter().filter_map(|line| parent(line)).collect();
    for line in &old {
        if let Some(item) = line.strip_prefix("#[non_exhaustive] pub ") {
            let item = item
                .trim_start_matches("struct ")
                .trim_start_matches("enum ");
            exhaustive.remove(item.split([' ', '<', '(']).next().unwrap_or(item));
        }
    }
    let signatures: BTreeSet<String> = new.iter().map(|line| without_paths(line)).collect();
    let paths: BTreeSet<&str> = new.iter().filter_map(|line| item_path(line)).collect();
    let is_kept = |line: &str| {
        signatures.contains(&without_paths(line))
            && item_path(line).is_none_or(|path| paths.contains(path))
    };
    let removed = old.iter().filter(|line| !is_kept(line));
    let removed = removed.map(|line| format!("removed: {line}"));
    let known: BTreeSet<String> = old.iter().map(|line| without_paths(line)).collect();
    let extends = |line: &&&str| parent(line).is_some_and(|parent| exhaustive.contains(parent));
    let extended = new.iter().filter(extends);
    let extended = extended.filter(|line| !known.contains(&without_paths(line)));
    let extended = extended.map(|line| format!("added to an exhaustive type: {line}"));
    removed.chain(extended).collect()
}

fn check(package: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("api/{package}.txt"));
    let snapshot = std::fs::read_to_string(&path).expect("the snapshot is readable");
    let current = listing(package);
    let breaks = breaks(&snapshot, &current);
    assert!(
        breaks.is_empty(),
        "{package} breaks its API:\n{}",
        breaks.join("\n")
    );
    if std::env::var_os("UPDATE_API").is_some() {
        std::fs::write(&path, &current).expect("the snapshot is writable");
    } else {
        assert!(
            current == snapshot,
            "{package} has new public items: run this test with UPDATE_API=1 and commit the \
             snapshot"
        );
    }
}

#[test]
fn crdt_keeps_its_api() {
    check("crdt");
}

#[test]
fn replica_keeps_its_api() {
    check("replica");
}

#[test]
fn crdt_client_keeps_its_api() {
    check("crdt-client");
}

#[test]
fn replica_runtime_keeps_its_api() {
    check("replica-runtime");
}

#[test]
fn replicad_keeps_its_api() {
    check("replicad");
}

#[test]
fn core_types_are_documented_at_the_root_of_crdt() {
    let docs = documentation("crdt");
    let names = items::documented_root_names(&docs);
    for name in [
        "LwwMap",
        "LwwRegister",
        "MvRegister",
        "VersionVector",
        "CausalContext",
        "Doc",
    ] {
        assert!(names.contains(&name), "{name} is not in {names:?}");
    }
}

#[test]
fn lost_send_and_new_required_method_are_breaks() {
    let old = "impl core::marker::Send for a::T\ntrait U requires [f]\n";
    assert_eq!(breaks(old, &old.replace("impl ", "impl !")).len(), 1);
    assert_eq!(breaks(old, &old.replace("[f]", "[f, g]")).len(), 1);
}

#[test]
fn removals_and_extensions_of_exhaustive_types_are_breaks() {
    let old = "pub enum a::Closed\npub a::Closed::One(u8)\n\
               #[non_exhaustive] pub enum a::Open<T>\npub a::Open::One\n\
               pub struct a::Plain\npub a::Plain::x: u8\npub fn a::f(u8)\n";
    let added = |line: &str| breaks(old, &format!("{old}{line}\n")).len();
    assert_eq!(added("pub fn a::Closed::new() -> Self"), 0);
    assert_eq!(added("pub a::Open::Two"), 0);
    assert_eq!(added("pub a::Closed::Two"), 1);
    assert_eq!(added("pub a::Plain::y: u8"), 1);
    let changed = breaks(old, &old.replace("f(u8)", "f(u16)"));
    assert_eq!(changed, ["removed: pub fn a::f(u8)"]);
}

#[test]
fn trait_implementation_may_be_rewritten_but_not_removed() {
    let old = "impl Default for a::T\npub fn a::T::default() -> a::T\npub fn a::free()\n";
    assert!(breaks(old, &old.replace("-> a::T", "-> Self")).is_empty());
    assert_eq!(breaks(old, "").len(), 2);
}

#[test]
fn type_may_move_to_another_private_module_but_must_keep_its_public_path() {
    let old = "pub struct a::T<X>\npub a::T::x: a::b::U\npub const fn a::f(a::b::U) -> a::T<u8>\n";
    assert!(breaks(old, &old.replace("a::b::", "a::c::d::")).is_empty());
    assert_eq!(
        breaks(old, &old.replace("struct a::T", "struct a::b::T")).len(),
        1
    );
    assert_eq!(breaks(old, &old.replace("a::f", "a::b::f")).len(), 1);
    assert_eq!(breaks(old, &old.replace("::U)", "::V)")).len(), 1);
}
