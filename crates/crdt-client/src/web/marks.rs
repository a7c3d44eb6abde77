//! The marks of a local copy as bits, which `web/src/wasm.ts` names too.

use crdt::document::cluster::internal::Marks;

const UNCONFIRMED: u8 = 1;
const LOADING: u8 = 2;
const READ_ONLY: u8 = 4;
const WITHHELD: u8 = 8;

pub(super) const fn decode(bits: u8) -> Marks {
    Marks {
        is_unconfirmed: bits & UNCONFIRMED != 0,
        is_loading: bits & LOADING != 0,
        is_read_only: bits & READ_ONLY != 0,
        is_withheld: bits & WITHHELD != 0,
    }
}

pub(super) fn encode(marks: Marks) -> u8 {
    let bit = |is_set, bit| if is_set { bit } else { 0 };
    bit(marks.is_unconfirmed, UNCONFIRMED)
        | bit(marks.is_loading, LOADING)
        | bit(marks.is_read_only, READ_ONLY)
        | bit(marks.is_withheld, WITHHELD)
}
