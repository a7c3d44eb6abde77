//! The laws of documents, under each framework.

use crdt::OrMap;
use crdt::laws::{Script, check_document, check_document_script};
use quickcheck::{Gen, QuickCheck};

use super::*;
use crate::samples::{check_scripts, is_full, sample};

/// A removal from this map keeps concurrent edits, so marks lose the characters of their cursors.
type Texts = OrMap<bool, RichText>;

#[test]
fn rich_text_obeys_the_laws_alone() {
    let property: fn(Script) -> _ = |script| check_document_script::<RichText>(&script);
    QuickCheck::new()
        .rng(Gen::new(60))
        .tests(sample(1, 4))
        .quickcheck(property);
    if is_full() {
        check_document::<RichText>().unwrap();
    }
}

#[test]
fn rich_text_in_a_map_obeys_the_laws_under_proptest() {
    check_scripts([2, 256], check_document_script::<Texts>);
}

#[test]
fn rich_text_in_a_map_obeys_the_laws_under_quickcheck() {
    let property: fn(Script) -> _ = |script| check_document_script::<Texts>(&script);
    QuickCheck::new()
        .rng(Gen::new(60))
        .tests(sample(1, 256))
        .quickcheck(property);
    if is_full() {
        check_document::<Texts>().unwrap();
    }
}
