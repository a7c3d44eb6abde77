//! Reads the scalars of the compact format, or of postcard.

use postcard::Error::{DeserializeBadEncoding, DeserializeBadVarint, DeserializeUnexpectedEnd};
use postcard::Result;
use serde::Deserialize;
use smallvec::SmallVec;

use super::tables::Entries;
use super::{ESCAPE, FIRST_INDEX, LARGE, NEW_NUMBER, SHORT, Tables, WIDE_NUMBER};
use crate::codec::budget::Budget;

/// The state of decoding one payload, which is in postcard unless `COMPACT` is set.
pub(super) struct Reader<'de, const COMPACT: bool> {
    pub(super) rest: &'de [u8],
    /// The unread high nibble of an earlier byte.
    pub(super) nibble: Option<u8>,
    pub(super) depth: usize,
    pub(super) limit: usize,
    pub(super) budget: &'de mut Budget,
    numbers: &'de mut Entries<[u8; 8]>,
    followers: &'de mut Entries<u64>,
    /// The index of the previous unsigned integer, if that was large.
    leader: Option<usize>,
    old_strings: &'de [SmallVec<[u8; 24]>],
    /// The short strings that this payload introduces. They enter the table only after the payload
    /// ends, because decoding borrows from the table.
    pub(super) new_strings: Entries<&'de [u8]>,
}

impl<'de, const COMPACT: bool> Reader<'de, COMPACT> {
    pub(super) fn new(rest: &'de [u8], tables: &'de mut Tables, budget: &'de mut Budget) -> Self {
        Self {
            rest,
            nibble: None,
            depth: 0,
            limit: crate::codec::MAX_ENVELOPE_DEPTH,
            budget,
            numbers: &mut tables.numbers.entries,
            followers: &mut tables.followers,
            leader: None,
            old_strings: &tables.strings.entries,
            new_strings: Entries::new(),
        }
    }

    #[inline]
    pub(super) fn postcard<T: Deserialize<'de>>(&mut self) -> Result<T> {
        let (scalar, rest) = postcard::take_from_bytes(self.rest)?;
        self.rest = rest;
        Ok(scalar)
    }

    #[inline]
    pub(super) fn code<T: Deserialize<'de> + TryFrom<u64>>(&mut self) -> Result<T> {
        if !COMPACT {
            return self.postcard();
        }
        let nibble = match self.nibble.take() {
            Some(nibble) => nibble,
            None => {
                let byte: u8 = self.postcard()?;
                self.nibble = Some(byte >> 4);
                byte & 0xf
            }
        };
        if nibble < ESCAPE {
            return narrow(nibble.into());
        }
        let excess: u64 = self.postcard()?;
        narrow(excess.saturating_add(nibble.into()))
    }

    pub(super) fn flag(&mut self, invalid: postcard::Error) -> Result<bool> {
        let code: u8 = self.code()?;
        (code <= 1).then_some(code == 1).ok_or(invalid)
    }

    #[inline]
    pub(super) fn unsigned<T: Deserialize<'de> + TryFrom<u64>>(&mut self) -> Result<T> {
        if !COMPACT {
            return self.postcard();
        }
        let leader = self.leader.take();
        let index = match self.code::<u64>()? {
            code if code & 1 == 0 => return narrow(self.small(code / 2, leader)?),
            WIDE_NUMBER => return self.postcard(),
            NEW_NUMBER => {
                let number = self.postcard()?;
                self.numbers.push(number);
                self.followers.push(0);
                self.numbers.len() - 1
            }
            code => narrow((code - FIRST_INDEX) / 2)?,
        };
        let number = *self.numbers.get(index).ok_or(DeserializeBadEncoding)?;
        self.leader = Some(index);
        narrow(u64::from_le_bytes(number))
    }

    fn small(&mut self, stored: u64, leader: Option<usize>) -> Result<u64> {
        let Some(last) = leader.map(|index| &mut self.followers[index]) else {
            return Ok(stored);
        };
        let number = last.wrapping_add((stored >> 1) ^ (stored & 1).wrapping_neg());
        *last = (number < LARGE)
            .then_some(number)
            .ok_or(DeserializeBadVarint)?;
        Ok(number)
    }

    pub(super) fn string(&mut self) -> Result<&'de [u8]> {
        if !COMPACT {
            return self.postcard();
        }
        let code: usize = self.code()?;
        if code & 1 == 1 {
            return match (code / 2).checked_sub(self.old_strings.len()) {
                None => Ok(&self.old_strings[code / 2]),
                Some(new) => self
                    .new_strings
                    .get(new)
                    .copied()
                    .ok_or(DeserializeBadEncoding),
            };
        }
        let string = self.rest.split_off(..code / 2);
        let string = string.ok_or(DeserializeUnexpectedEnd)?;
        if SHORT.contains(&string.len()) {
            self.new_strings.push(string);
        }
        Ok(string)
    }
}

fn narrow<T: TryFrom<u64>>(number: u64) -> Result<T> {
    T::try_from(number).map_err(|_| DeserializeBadVarint)
}
