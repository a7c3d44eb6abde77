//! Seeded numbers and words, so that every library gets the same edits.

const WORDS: &str = "the of and to in is that for it with as was on be at by this from or have \
    meeting budget release customer review draft schedule travel kitchen garden letter question \
    answer morning evening project report window number people before after between because \
    should could write check call bring order finish update follow small early open next";

/// A SplitMix64 generator. The default is the seed of all scripts.
#[derive(Clone, Default)]
pub struct Random(u64);

impl Random {
    pub const fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ (bits >> 31)) % bound as u64) as usize
    }

    /// Returns `len` ASCII characters of English words.
    pub fn prose(&mut self, len: usize) -> String {
        let words: Vec<&str> = WORDS.split(' ').collect();
        let mut text = String::new();
        while text.len() < len {
            text.push_str(words[self.below(words.len())]);
            text.push(' ');
        }
        text.truncate(len);
        text
    }
}
