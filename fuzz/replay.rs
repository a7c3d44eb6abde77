//! Replays a packed corpus on the stable toolchain. The corpus tests of each crate include this file.

use base64::prelude::{BASE64_STANDARD, Engine as _};

/// `cargo test` replays the named inputs and one in this many of the others. `tests/full` replays all.
const SAMPLE: usize = 20;

/// Runs `body` on the inputs in `fuzz/packed/TARGET.txt`.
pub(crate) fn replay(target: &str, body: fn(&[u8])) {
    let manifest = env!("CARGO_MANIFEST_DIR");
    let path = format!("{manifest}/../../fuzz/packed/{target}.txt");
    let corpus = std::fs::read_to_string(&path).expect("the corpus is committed");
    assert!(corpus.lines().count() > 20, "too few inputs in {path}");
    let is_full = std::env::var_os("FULL_TESTS").is_some();
    for (number, line) in (1..).zip(corpus.lines()) {
        if !is_full && number % SAMPLE != 0 && !line.contains(',') {
            continue;
        }
        let encoded = line.split_once(',').map_or(line, |(input, _name)| input);
        let input = BASE64_STANDARD.decode(encoded).expect("base64");
        let result = std::panic::catch_unwind(|| body(&input));
        assert!(result.is_ok(), "the input at {path}:{number} fails");
    }
}
