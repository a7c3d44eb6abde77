//! The laws of documents, under each framework.

use crdt::Json;
use crdt::laws::{Sample, Script, check_document, check_document_script};
use proptest::test_runner::Config;
use quickcheck::{Gen, QuickCheck};
use serde::{Deserialize, Serialize};

use super::*;

fn cases() -> u32 {
    std::env::var_os("FULL_TESTS").map_or(8, |_| Config::default().cases)
}

proptest::proptest! {
    #![proptest_config(Config::with_cases(cases()))]

    #[test]
    fn all_field_types_obey_the_laws_under_proptest(script: Script) {
        check_document_script::<Book>(&script)?;
    }

    #[test]
    fn json_obeys_the_laws_under_proptest(script: Script) {
        check_document_script::<Json>(&script)?;
    }
}

#[test]
fn all_field_types_obey_the_laws_under_quickcheck() {
    let property: fn(Script) -> _ = |script| check_document_script::<Book>(&script);
    QuickCheck::new()
        .rng(Gen::new(60))
        .tests(cases().into())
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
    impl crdt::Shape for Forgetful {
        const SHAPE: u32 = 1;
    }
    let violation = check_document::<Register<Forgetful>>().unwrap_err();
    assert_eq!(violation.law, "saved bytes reopen");
    assert_eq!(violation.script.unwrap().steps.len(), 1);
}
