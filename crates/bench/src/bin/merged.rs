//! Measures the delta edits of a `Merged` set in a `Doc` that syncs with a peer after each edit.
//!
//! The writer doubles the set, one number at a time. The time covers the edit and a read. The bytes
//! are those that the writer sends.
//!
//! ```sh
//! cargo run --release --manifest-path crates/bench/Cargo.toml \
//!     --no-default-features --features merged --bin merged
//! ```

use crdt::{Doc, GSet, Merged};
use std::error::Error;
use std::time::{Duration, Instant};

type Set = Doc<Merged<GSet<u32>>>;

/// The elements at the start of all rounds of one size together.
const ELEMENTS: u32 = 100_000;

#[derive(Default)]
struct Totals {
    edits: u32,
    bytes: usize,
    time: Duration,
}

fn main() -> Result<(), Box<dyn Error>> {
    for size in [1_000, ELEMENTS] {
        let mut totals = Totals::default();
        for _ in 0..ELEMENTS / size {
            double(size, &mut totals)?;
        }
        let bytes = totals.bytes / totals.edits as usize;
        let time = totals.time / totals.edits;
        println!("set of {size}: {bytes} bytes and {time:.1?} for each edit");
    }
    Ok(())
}

/// Doubles a set of `size` elements, so that the means include a fold of the whole value.
fn double(size: u32, totals: &mut Totals) -> Result<(), Box<dyn Error>> {
    let mut writer = Set::new()?;
    writer.change(|field| field.update(|set| set.extend(0..size)))?;
    let mut peer = Set::open(&writer.save()?)?;
    sync(&mut writer, &mut peer)?;

    for element in size..2 * size {
        let start = Instant::now();
        writer.change(|field| field.update_delta(|set| set.insert(element)))?;
        assert!(writer.contains(&element));
        totals.time += start.elapsed();
        totals.bytes += sync(&mut writer, &mut peer)?;
        totals.edits += 1;
    }
    assert_eq!(peer.len(), 2 * size as usize);
    Ok(())
}

/// Returns the bytes that `writer` sends.
fn sync(writer: &mut Set, peer: &mut Set) -> Result<usize, Box<dyn Error>> {
    let mut bytes = 0;
    while let Some(message) = writer.sync_message("peer")? {
        bytes += message.len();
        peer.receive("writer", &message)?;
        if let Some(reply) = peer.sync_message("writer")? {
            writer.receive("peer", &reply)?;
        }
    }
    Ok(bytes)
}
