//! Finds the data of a newer program that this program's type would lose.
//!
//! Serde does not report `#[serde(other)]`, or an unknown field under `flatten`, `tag` or
//! `untagged`. This module therefore encodes the value again, and looks for names that have gone.
//! A name also goes if the type accepts two spellings, as with `alias`. It counts as unknown only
//! if the type reads any other name in its place as the same value.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use twox_hash::XxHash3_64;

use super::Merge;
use crate::codec::cbor::tree::{self, Tree};

/// The most places that are tried, in all and for one name. Each try decodes the value again.
const MAX_TRIES: usize = 24;
const MAX_TRIES_PER_NAME: usize = 2;

/// What a type loses when it reads a value and writes it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    Nothing,
    /// The type ignores a field.
    Field,
    /// The type reads a variant as another one.
    Variant,
}

/// A string of a tree, with a hash of the keys above it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Name<'a> {
    path: u64,
    is_key: bool,
    text: &'a str,
}

/// Returns the worst loss of `value`, which was read from `stored`, with the name that is lost.
pub(super) fn find<T: Merge>(stored: &Tree, value: &T) -> Result<(Loss, String), String> {
    let reads_the_same = |replacements: &[&(usize, Tree)]| {
        let mut changed = stored.clone();
        for (position, replacement) in replacements {
            if let Some(node) = node_at(&mut changed, &mut { *position }) {
                node.clone_from(replacement);
            }
        }
        tree::read_counting::<T>(&changed).is_ok_and(|(read, _)| read == *value)
    };

    let mut worst = (Loss::Nothing, String::new());
    for (position, name) in missing_names(stored, &tree::write(value)?) {
        let renamed = (position, "\0unknown".into());
        if !reads_the_same(&[&renamed]) {
            continue;
        }

        // A field that is ignored can hold anything. A key's value has the next position.
        let anything = Tree::Array(vec![Tree::Null, true.into(), Tree::Bytes(Vec::new())]);
        let spoiled = (position + usize::from(name.is_key), anything);
        // A known field that holds its default also reads the same under another name.
        let is_known_field = || name.is_key && reads_the_same(&[&renamed, &spoiled]);
        if reads_the_same(&[&spoiled]) {
            worst = (Loss::Field, name.text.into());
        } else if !is_known_field() {
            return Ok((Loss::Variant, name.text.into()));
        }
    }
    Ok(worst)
}

/// Returns some of the names that `stored` has more often than `kept`, with their positions.
fn missing_names<'a>(stored: &'a Tree, kept: &Tree) -> Vec<(usize, Name<'a>)> {
    let mut counts: BTreeMap<Name<'_>, usize> = BTreeMap::new();
    visit(kept, (0, false), &mut 0, &mut |_, name| {
        *counts.entry(name).or_default() += 1;
        true
    });
    let mut surplus: BTreeMap<Name<'_>, usize> = BTreeMap::new();
    visit(stored, (0, false), &mut 0, &mut |_, name| {
        *surplus.entry(name).or_default() += 1;
        true
    });
    surplus.retain(|name, count| counts.get(name) < Some(count));

    let mut missing: Vec<(usize, Name<'a>)> = Vec::new();
    let mut add = |position, name: Name<'a>| {
        let tried = missing.iter().filter(|(_, other)| other.text == name.text);
        let has_tries = missing.len() < MAX_TRIES && tried.count() < MAX_TRIES_PER_NAME;
        if has_tries && !missing.contains(&(position, name)) {
            missing.push((position, name));
        }
    };
    visit(stored, (0, false), &mut 0, &mut |position, name| {
        if surplus.contains_key(&name) {
            add(position, name);
        }
        // All names below a missing key are missing, and would use up the tries.
        counts.contains_key(&name)
    });

    // Below a key with an alias, all paths differ, so only the texts can be counted.
    let mut balance: BTreeMap<&str, isize> = BTreeMap::new();
    for (tree, step) in [(stored, 1), (kept, -1)] {
        visit(tree, (0, false), &mut 0, &mut |_, name| {
            *balance.entry(name.text).or_default() += step;
            true
        });
    }
    visit(stored, (0, false), &mut 0, &mut |position, name| {
        if balance[name.text] > 0 && surplus.contains_key(&name) {
            add(position, name);
        }
        true
    });
    missing
}

/// Passes each name to `each`, with its position in pre-order. If that returns `false` for a key,
/// the names in the key's value are skipped.
fn visit<'a>(
    tree: &'a Tree,
    (path, is_key): (u64, bool),
    next: &mut usize,
    each: &mut dyn FnMut(usize, Name<'a>) -> bool,
) -> bool {
    *next += 1;
    match tree {
        Tree::Text(text) if !is_key || is_name(text) => {
            return each(*next - 1, Name { path, is_key, text });
        }
        Tree::Array(items) => {
            for item in items {
                visit(item, (path, false), next, each);
            }
        }
        Tree::Map(entries) => {
            for (key, value) in entries {
                let text = key
                    .as_text()
                    .filter(|text| is_name(text))
                    .unwrap_or_default();
                let inner = (XxHash3_64::oneshot_with_seed(path, text.as_bytes()), false);
                if visit(key, (path, true), next, each) {
                    visit(value, inner, next, each);
                } else {
                    visit(value, inner, next, &mut |_, _| true);
                }
            }
        }
        _ => {}
    }
    true
}

/// `fill` stores an integer key as a string, and the type writes it as a number.
fn is_name(text: &str) -> bool {
    text.parse::<i128>().is_err()
}

/// Returns the node at `position` in pre-order, or subtracts the number of nodes from `position`.
fn node_at<'a>(tree: &'a mut Tree, position: &mut usize) -> Option<&'a mut Tree> {
    if *position == 0 {
        return Some(tree);
    }
    *position -= 1;
    match tree {
        Tree::Array(items) => items.iter_mut().find_map(|item| node_at(item, position)),
        Tree::Map(entries) => entries
            .iter_mut()
            .find_map(|(key, value)| node_at(key, position).or_else(|| node_at(value, position))),
        _ => None,
    }
}
