//! Reads the pages of a corrupt file, and verifies each page before using it.
//!
//! redb opens a file completely or not at all, and then reads pages without comparing checksums.
//! This module therefore parses redb's file format directly (version 3, see `docs/design.md` in
//! redb). It reads nothing from other versions.
//!
//! A parent stores the number and checksum of each child page. A commit slot, which has its own
//! checksum, does the same for the root. Everything that verifies from the slot down is exactly
//! what that commit held: a stale page has a different checksum, and no page can be omitted.
//!
//! Entry checksums alone would accept the stale page that a lost write leaves. A digest of each
//! partition would detect that page, but every write would have to read the old value first.
//!
//! A salvage starts from the newer of the two commit slots. If either slot is corrupt, nothing is
//! salvaged, because that slot may have been the newer one. A parsing mistake shows as a checksum
//! mismatch, so it cannot admit wrong data.

use redb::StorageBackend;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use twox_hash::XxHash3_128;

use super::error::is_unreadable;

/// The size of a page of order 0.
const PAGE_BYTES: u64 = 4096;

/// The first bytes of a redb file.
const MAGIC: [u8; 9] = *b"redb\x1a\x0a\xa9\x0d\x0a";

/// The size of the header, which holds the geometry and both commit slots.
const HEADER_BYTES: usize = 320;

/// The offsets of the commit slots in the header, and their length.
const SLOTS: [usize; 2] = [64, 192];
const SLOT_BYTES: usize = 128;

/// The offsets of the transaction number and the checksum in a slot.
const TRANSACTION: usize = 104;
const SLOT_CHECKSUM: usize = 112;

/// The supported version of redb's format.
const VERSION: u8 = 3;

/// Versions that redb may have or get. Other bytes, such as 0x00 and 0xff, mean an overwritten
/// slot.
const PLAUSIBLE_VERSIONS: Range<u8> = 1..32;

/// The maximum depth of a tree. This is redb's own limit, which no real tree approaches.
const MAX_DEPTH: usize = 128;

/// The kinds of pages.
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// The kind of a table that has one value for each key.
const PLAIN_TABLE: u8 = 3;

/// A tree of pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Tree {
    root: PageRef,
    /// The number of entries in the leaves.
    pub(super) entries: u64,
}

/// The location of a page and its expected checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PageRef {
    number: u64,
    checksum: u128,
}

/// What a visit finds in a tree, in ascending key order.
pub(super) enum Found<'p> {
    /// A key and its value.
    Entry(&'p [u8], &'p [u8]),
    /// A corrupt page: the keys above the first bound and up to the second are unknown. `None`
    /// means unbounded.
    Gap(Option<&'p [u8]>, Option<&'p [u8]>),
}

/// The pages of a file.
#[derive(Debug)]
pub(super) struct Pages {
    medium: Arc<dyn StorageBackend>,
    length: u64,
    /// The offsets from the start of a region to its first page and to the next region.
    region_header: u64,
    region: u64,
}

impl Pages {
    /// Opens a file and returns its pages and the table tree of its newest commit. Returns `None`
    /// if either commit slot is corrupt, because that slot may have been the newer one.
    pub(super) fn open(medium: Arc<dyn StorageBackend>) -> io::Result<Option<(Self, Tree)>> {
        let length = medium.len()?;
        let mut header = [0; HEADER_BYTES];
        if length < PAGE_BYTES || !read_at(&*medium, 0, &mut header)? {
            return Ok(None);
        }
        let found = || {
            let field = |at| Some(u64::from(number_32(&header, at)?));
            let is_known = header.starts_with(&MAGIC) && field(12)? == PAGE_BYTES;
            let region_header = field(16)? * PAGE_BYTES;
            let region = region_header + field(20)? * PAGE_BYTES;
            let [first, second] = SLOTS.map(|at| slot(&header[at..at + SLOT_BYTES]));
            let newest = [first?, second?].into_iter().max_by_key(|slot| slot.0);
            let root = newest?.1.filter(|_| is_known)?;
            let pages = Self {
                medium,
                length,
                region_header,
                region,
            };
            Some((pages, root))
        };
        Ok(found())
    }

    /// Visits a tree until `visit` fails. It does not check the number of entries.
    pub(super) fn visit<E: From<io::Error>>(
        &self,
        tree: Tree,
        visit: &mut impl FnMut(Found<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.descend(tree.root, (None, None), 0, visit)
    }

    fn descend<E: From<io::Error>>(
        &self,
        page: PageRef,
        (after, until): (Option<&[u8]>, Option<&[u8]>),
        depth: usize,
        visit: &mut impl FnMut(Found<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let page = match self.read(page)? {
            Some(page) if depth < MAX_DEPTH => page,
            _ => return visit(Found::Gap(after, until)),
        };
        let count = page.count();
        if page.kind() == LEAF {
            for n in 0..count {
                match page.entry(n) {
                    Some((key, value)) => visit(Found::Entry(key, value))?,
                    None => return visit(Found::Gap(after, until)),
                }
            }
            return Ok(());
        }
        for n in 0..=count {
            // A separator is at least every key of the child before it, and below every key of the
            // next.
            let low = if n == 0 { after } else { page.separator(n - 1) };
            let high = if n == count { until } else { page.separator(n) };
            match page.child(n) {
                Some(child) => self.descend(child, (low, high), depth + 1, visit)?,
                None => visit(Found::Gap(low, high))?,
            }
        }
        Ok(())
    }

    /// Reads a page, or returns `None` if it does not match the checksum in its parent.
    fn read(&self, page: PageRef) -> io::Result<Option<Page>> {
        let Some((offset, bytes)) = self.place(page.number) else {
            return Ok(None);
        };
        let mut held = Page(vec![0; bytes]);
        if !read_at(&*self.medium, offset, &mut held.0)? {
            return Ok(None);
        }
        let is_sound = held
            .used()
            .is_some_and(|used| XxHash3_128::oneshot(used) == page.checksum);
        Ok(is_sound.then_some(held))
    }

    /// Returns the offset and length of a page, or `None` if it lies beyond the end of the file.
    fn place(&self, number: u64) -> Option<(u64, usize)> {
        // A page number has 20 bits for the index in the region (fewer at higher orders), 20 bits
        // for the region, and the order in the top 5 bits.
        let order = number >> 59;
        let index = number & (0xf_ffff >> order);
        let region = (number >> 20) & 0xf_ffff;
        let bytes = PAGE_BYTES << order;
        let in_region = self.region_header + index * bytes;
        let base = region.checked_mul(self.region)?.checked_add(PAGE_BYTES)?;
        let offset = base.checked_add(in_region)?;
        let is_there = offset.checked_add(bytes)? <= self.length;
        Some((offset, usize::try_from(bytes).ok()?)).filter(|_| is_there)
    }
}

/// Returns the version of a redb file that has another format than [`VERSION`].
///
/// One changed version byte is corruption. A version counts only if the checksum of its commit slot
/// is valid, or if both slots agree: another format may compute its checksums differently.
pub(super) fn other_version(medium: &dyn StorageBackend) -> Option<u8> {
    let mut header = [0; HEADER_BYTES];
    medium.read(0, &mut header).ok()?;
    let slots = SLOTS.map(|at| &header[at..at + SLOT_BYTES]);
    let agree = slots[0][0] == slots[1][0];
    let credible = slots.into_iter().filter(|slot| agree || has_checksum(slot));
    let mut versions = credible.map(|slot| slot[0]);
    let other =
        versions.find(|version| *version != VERSION && PLAUSIBLE_VERSIONS.contains(version));
    other.filter(|_| header.starts_with(&MAGIC))
}

/// Returns whether a commit slot matches its checksum.
fn has_checksum(slot: &[u8]) -> bool {
    let (held, checksum) = slot.split_at(SLOT_CHECKSUM);
    XxHash3_128::oneshot(held).to_le_bytes() == checksum
}

/// Fills `out` from `offset`. Returns false if the disk has lost some of these bytes.
fn read_at(medium: &dyn StorageBackend, offset: u64, out: &mut [u8]) -> io::Result<bool> {
    match medium.read(offset, out).map_err(io::Error::from) {
        Err(error) if is_unreadable(&error) => Ok(false),
        read => read.map(|()| true),
    }
}

/// Parses the commit number and table tree of a slot. Returns `None` if the slot is corrupt or has
/// another version.
fn slot(bytes: &[u8]) -> Option<(u64, Option<Tree>)> {
    let is_sound = has_checksum(bytes) && bytes[0] == VERSION;
    let tree = if bytes[1] == 0 { None } else { tree(bytes, 8) };
    is_sound.then_some((number_64(bytes, TRANSACTION)?, tree))
}

/// Parses a table definition. Returns the table's tree, `Some(None)` if the table is empty, or
/// `None` if a store never creates such a table.
pub(super) fn table_of(definition: &[u8]) -> Option<Option<Tree>> {
    // Layout: the kind, the entry count, whether there is a root, the root, and whether keys and
    // values have a fixed length.
    let is_ours = definition.first() == Some(&PLAIN_TABLE)
        && definition.get(42) == Some(&0)
        && definition.get(47) == Some(&0);
    if !is_ours {
        return None;
    }
    let entries = number_64(definition, 1)?;
    match definition.get(9)? {
        0 => (entries == 0).then_some(None),
        _ => tree(definition, 10).map(|tree| Some(Tree { entries, ..tree })),
    }
}

fn tree(bytes: &[u8], at: usize) -> Option<Tree> {
    let root = PageRef {
        number: number_64(bytes, at)?,
        checksum: checksum(bytes, at + 8)?,
    };
    let entries = number_64(bytes, at + 24)?;
    Some(Tree { root, entries })
}

/// The bytes of a page.
struct Page(Vec<u8>);

impl Page {
    fn kind(&self) -> u8 {
        self.0[0]
    }

    /// Returns the number of entries of a leaf or keys of a branch. A branch has one more child
    /// than keys.
    fn count(&self) -> usize {
        usize::from(u16::from_le_bytes([self.0[2], self.0[3]]))
    }

    /// Returns the bytes that the checksum covers.
    fn used(&self) -> Option<&[u8]> {
        let last = self.count().checked_sub(1)?;
        let end = match self.kind() {
            LEAF => self.value_end(last)?,
            BRANCH => self.separator_end(last)?,
            _ => return None,
        };
        self.0.get(..end)
    }

    /// Returns an entry of a leaf. Layout: key end offsets, value end offsets, keys, values.
    fn entry(&self, n: usize) -> Option<(&[u8], &[u8])> {
        let count = self.count();
        let (key, value) = match n {
            0 => (4 + 8 * count, self.key_end(count - 1)?),
            _ => (self.key_end(n - 1)?, self.value_end(n - 1)?),
        };
        let key = self.0.get(key..self.key_end(n)?)?;
        Some((key, self.0.get(value..self.value_end(n)?)?))
    }

    fn key_end(&self, n: usize) -> Option<usize> {
        number(&self.0, 4 + 4 * n)
    }

    fn value_end(&self, n: usize) -> Option<usize> {
        number(&self.0, 4 + 4 * (self.count() + n))
    }

    /// Returns a child of a branch. Layout: child checksums, child page numbers, separator end
    /// offsets, separators.
    fn child(&self, n: usize) -> Option<PageRef> {
        let children = self.count() + 1;
        Some(PageRef {
            checksum: checksum(&self.0, 8 + 16 * n)?,
            number: number_64(&self.0, 8 + 16 * children + 8 * n)?,
        })
    }

    fn separator(&self, n: usize) -> Option<&[u8]> {
        let start = match n {
            0 => 8 + 24 * (self.count() + 1) + 4 * self.count(),
            _ => self.separator_end(n - 1)?,
        };
        self.0.get(start..self.separator_end(n)?)
    }

    fn separator_end(&self, n: usize) -> Option<usize> {
        number(&self.0, 8 + 24 * (self.count() + 1) + 4 * n)
    }
}

fn number(bytes: &[u8], at: usize) -> Option<usize> {
    number_32(bytes, at)?.try_into().ok()
}

fn number_32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn number_64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn checksum(bytes: &[u8], at: usize) -> Option<u128> {
    Some(u128::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_its_place_in_its_region_and_none_beyond_the_end() {
        let pages = Pages {
            medium: Arc::new(redb::backends::InMemoryBackend::new()),
            length: 100 << 32,
            region_header: 2 * PAGE_BYTES,
            region: 1 << 32,
        };
        let number = |region: u64, index: u64, order: u64| index | region << 20 | order << 59;
        assert_eq!(pages.place(number(0, 0, 0)), Some((3 * PAGE_BYTES, 4_096)));
        assert_eq!(
            pages.place(number(7, 5, 2)),
            Some(((7 << 32) + 3 * PAGE_BYTES + 5 * 16_384, 16_384))
        );
        // Bits of the place that a page of this order has no use for.
        assert_eq!(
            pages.place(number(0, 0xf_fff1, 16)),
            pages.place(number(0, 1, 16))
        );
        assert!(pages.place(number(99, 0, 0)).is_some());
        assert_eq!(pages.place(number(100, 0, 0)), None);
        assert_eq!(pages.place(u64::MAX), None);
        let huge = Pages {
            region: u64::MAX / 3,
            ..pages
        };
        assert_eq!(huge.place(number(0xf_ffff, 0, 0)), None);
    }
}
