//! Fuzzes the faulty type that `CATALOGUE_BUG` names, or all corrected twins if it is unset.

#![no_main]

use std::sync::LazyLock;

use crdt::laws::Script;
use crdt_model::catalogue::{ENTRIES, Entry};

static FAULTY: LazyLock<Option<&Entry>> = LazyLock::new(|| {
    let name = std::env::var_os("CATALOGUE_BUG")?;
    let entry = ENTRIES.iter().find(|entry| name == entry.name);
    if entry.is_none() {
        let names: Vec<_> = ENTRIES.iter().map(|entry| entry.name).collect();
        eprintln!("CATALOGUE_BUG is {name:?}, which is not in the catalogue");
        eprintln!("choose one of: {}", names.join(" "));
        std::process::exit(2);
    }
    entry
});

libfuzzer_sys::fuzz_target!(init: LazyLock::force(&FAULTY), |script: Script| {
    match *FAULTY {
        Some(entry) => entry.check_faulty(&script).expect(entry.name),
        None => {
            for entry in ENTRIES {
                entry.check_twin(&script).expect(entry.name);
            }
        }
    }
});
