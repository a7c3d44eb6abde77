//! One command of a load: a row, or a piece of a large row.

use hashbrown::HashSet;
use smallvec::{SmallVec, smallvec};
use twox_hash::XxHash3_64;

use super::effect::{Effect, fields};
use super::turns::{Company, Subject};
use crate::cli::rows::Words;
use crate::commands::{Reach, reach};
use crate::telemetry::logs::shown;

pub(super) struct Command {
    pub(super) words: Words,
    pub(super) effect: Effect,
    /// The keys on which the command must wait for earlier commands, each with the commands that
    /// may be in flight beside it. No subject appears twice.
    pub(super) claims: SmallVec<[(Subject, Company); 2]>,
}

impl Command {
    pub(super) fn new(words: Words) -> Self {
        let effect = Effect::of(&words);
        let company = if effect.commutes() || effect.overwrites() {
            Company::Alike(effect)
        } else {
            Company::None
        };
        let mut claims: SmallVec<_> = smallvec![(Subject::Everything, Company::Confined)];
        match reach(&words) {
            Reach::Nothing => {}
            Reach::Everything => claims = smallvec![(Subject::Everything, Company::None)],
            Reach::Keys(keys) => {
                let mut keys: SmallVec<[u64; 1]> = keys.into_iter().map(hash).collect();
                keys.sort_unstable();
                keys.dedup();
                claims.extend(keys.into_iter().map(|key| (Subject::Key(key), company)));
            }
        }
        Self {
            words,
            effect,
            claims,
        }
    }

    /// Returns the hashes of the keys that the command writes.
    pub(super) fn keys(&self) -> impl Iterator<Item = u64> {
        self.claims.iter().filter_map(|(subject, _)| match subject {
            Subject::Key(key) => Some(*key),
            Subject::Everything => None,
        })
    }

    /// Returns the hashes of the fields that the command sets.
    pub(super) fn fields(&self) -> impl Iterator<Item = u64> {
        let sets_fields = self.effect == Effect::SetFields;
        fields(&self.words).filter(move |_| sets_fields).map(hash)
    }

    /// Removes the writes that `later` has replaced, and returns whether none is left.
    pub(super) fn yield_to(&mut self, later: &Self) -> bool {
        if self.effect != later.effect || self.words.get(1) != later.words.get(1) {
            return false;
        }
        if self.effect != Effect::SetFields {
            return self.effect.overwrites();
        }
        let replaced: HashSet<&[u8]> = fields(&later.words).collect();
        let mut pairs = self.words.split_off(2).into_iter();
        while let (Some(field), Some(value)) = (pairs.next(), pairs.next()) {
            if !replaced.contains(&field[..]) {
                self.words.extend([field, value]);
            }
        }
        self.words.len() == 2
    }
}

/// Names the first key that a command writes, if any. A line can hold many rows, as in JSON.
pub(super) fn key_note(words: &Words) -> String {
    match reach(words) {
        Reach::Keys(keys) if !keys.is_empty() => format!(" (key '{}')", shown(keys[0])),
        _ => String::new(),
    }
}

fn hash(bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot(bytes)
}
