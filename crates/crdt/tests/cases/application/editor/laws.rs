//! The laws of documents, under each framework.

use crdt::OrJson;
use crdt::laws::{Sample, Script, check_document, check_document_script};
use quickcheck::{Gen, QuickCheck};
use serde::{Deserialize, Serialize};

use super::*;
use crate::samples::{check_scripts, sample};

#[test]
fn all_field_types_obey_the_laws_under_proptest() {
    check_scripts([2, 256], check_document_script::<Book>);
}

#[test]
fn json_obeys_the_laws_under_proptest() {
    check_scripts([2, 256], check_document_script::<OrJson>);
}

#[test]
fn all_field_types_obey_the_laws_under_quickcheck() {
    let property: fn(Script) -> _ = |script| check_document_script::<Book>(&script);
    QuickCheck::new()
        .rng(Gen::new(sample(20, 60)))
        .tests(sample(2, 64))
        .quickcheck(property);
}

#[test]
fn value_that_loses_data_in_a_file_is_found_in_one_step() {
    #[derive(
        Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Sample, Serialize, Deserialize,
    )]
    struct Forgetful {
        #[serde(skip)]
        count: u8,
    }
    impl crdt::encoding::Shape for Forgetful {
        const SHAPE: u32 = 1;
    }
    let violation = check_document::<Register<Forgetful>>().unwrap_err();
    assert_eq!(violation.law, "saved bytes reopen");
    assert_eq!(violation.script.unwrap().steps.len(), 1);
}
