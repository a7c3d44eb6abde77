//! The format of the log file: a header, and a ring of records.
//!
//! ```text
//! offset 0, 4096  two slots, written in turn: an end position (8 bytes) and its checksum (8)
//! offset 8192     the ring. A record is a length (4), a checksum (8) and encoded changes.
//! ```
//!
//! A store of format 4 has the second slot at 512 and the ring at 4096. Such a log is only read.
//!
//! A *position* counts all bytes that were ever appended. Numbers are little-endian. Each checksum
//! covers the log's random ID and a position, so no bytes of another log or an earlier lap are
//! valid.
//!
//! A slot is written after its records were synced. An invalid record before the end position is
//! therefore corrupt. An invalid record after it is a commit that a crash has interrupted.
//!
//! The slot reaches the disk with the next fsync, so only a power loss can leave it one commit
//! behind. The checksums are XXH3.

use redb::StorageBackend;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use twox_hash::XxHash3_64;

use crate::disk::error::{ReadError, is_unreadable};
use crate::disk::reserve::Reserve;
use crate::disk::state::LogState;

/// The unit that a disk may tear or lose.
const SECTOR_BYTES: u64 = 4096;

/// The bytes of a record before its changes.
pub(super) const RECORD_HEADER_BYTES: usize = 12;

/// The file grows in steps of this size. Overwriting the zeros then changes no metadata of the file
/// system, which makes an fsync cheaper.
const GROWTH_BYTES: u64 = 256 << 10;

/// Larger writes would give the page cache larger units, which each fsync has to walk.
static ZEROS: [u8; 16 << 10] = [0; 16 << 10];

/// A log file.
#[derive(Debug)]
pub(super) struct Ring {
    medium: Arc<dyn StorageBackend>,
    id: u64,
    capacity: AtomicU64,
    slot_offsets: [u64; 2],
    /// Where the records start in the file.
    offset: u64,
}

/// The state of the only writer of a ring.
#[derive(Debug)]
pub(super) struct Appender {
    ring: Arc<Ring>,
    reserve: Arc<Reserve>,
    pub(super) end: u64,
    file_bytes: u64,
    next_slot: usize,
}

impl Ring {
    pub(super) const fn new(medium: Arc<dyn StorageBackend>, state: LogState) -> Self {
        let (slot_offsets, offset) = if state.has_separate_slots {
            ([0, SECTOR_BYTES], 2 * SECTOR_BYTES)
        } else {
            ([0, 512], SECTOR_BYTES)
        };
        Self {
            medium,
            id: state.id,
            capacity: AtomicU64::new(state.capacity),
            slot_offsets,
            offset,
        }
    }

    pub(super) fn capacity(&self) -> u64 {
        self.capacity.load(Ordering::SeqCst)
    }

    /// Changes the size. Each needed record must have the same offset under both sizes.
    pub(super) fn set_capacity(&self, capacity: u64) {
        self.capacity.store(capacity, Ordering::SeqCst);
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        Ok(self.medium.sync_data()?)
    }

    /// Returns the changes of the records at `positions`, which must all be valid.
    pub(super) fn read(&self, positions: Range<u64>) -> Result<Vec<u8>, ReadError> {
        let damaged = || ReadError::Damaged("a record of the log is invalid".into());
        let length = positions.end.checked_sub(positions.start);
        let length = length.filter(|length| *length <= self.capacity());
        let mut bytes = self.read_bytes(positions.start, length.ok_or_else(damaged)?)?;
        let mut at = 0;
        let mut kept = 0;
        while at < bytes.len() {
            let changes = self.changes_of(positions.start + at as u64, &bytes[at..]);
            let length = changes.ok_or_else(damaged)?.len();
            at += RECORD_HEADER_BYTES;
            bytes.copy_within(at..at + length, kept);
            at += length;
            kept += length;
        }
        bytes.truncate(kept);
        Ok(bytes)
    }

    /// Returns the changes from the position `start` on and their end, in a log whose writer may have
    /// crashed.
    pub(super) fn recover(&self, start: u64) -> Result<(Vec<u8>, u64), ReadError> {
        let mut end = self.read_end()?.max(start);
        let mut bytes = self.read(start..end)?;
        self.read_on(&mut end, &mut bytes)?;
        Ok((bytes, end))
    }

    /// Returns the changes that precede the first corrupt record, or `None` if a checkpoint may have
    /// written later ones to the tables.
    pub(super) fn salvage(&self, state: LogState) -> Result<Option<Vec<u8>>, ReadError> {
        let mut end = state.applied;
        let mut bytes = Vec::new();
        match self.read_on(&mut end, &mut bytes) {
            Err(ReadError::Damaged(_)) => {}
            read => read?,
        }
        let is_mixed = state.applying.is_none_or(|applying| end < applying);
        Ok((!is_mixed).then_some(bytes))
    }

    /// Advances `end` over valid records, and appends their changes to `bytes`.
    fn read_on(&self, end: &mut u64, bytes: &mut Vec<u8>) -> Result<(), ReadError> {
        while let Some(record) = self.read_record(*end)?
            && let Some(changes) = self.changes_of(*end, &record)
        {
            bytes.extend_from_slice(changes);
            *end += record.len() as u64;
        }
        Ok(())
    }

    /// Returns the highest end position in the slots. A crash can tear only one of them.
    pub(super) fn read_end(&self) -> Result<u64, ReadError> {
        let mut highest = None;
        for offset in self.slot_offsets {
            let mut slot = [0; 16];
            match self.read_at(offset, &mut slot) {
                Err(ReadError::Damaged(_)) => continue,
                read => read?,
            }
            let end = u128::from_le_bytes(slot) as u64;
            highest = highest.max((slot == self.slot(end)).then_some(end));
        }
        highest.ok_or_else(|| ReadError::Damaged("the header of the log is invalid".into()))
    }

    /// Reads the bytes that claim to be a record, or returns `None` if they do not fit in the file.
    fn read_record(&self, position: u64) -> Result<Option<Vec<u8>>, ReadError> {
        let file_bytes = self.medium.len()?;
        let fits = |length: u64| {
            let is_in_file =
                |(offset, part): (u64, Range<usize>)| offset + part.len() as u64 <= file_bytes;
            length <= self.capacity() && self.pieces(position, length as usize).all(is_in_file)
        };
        if !fits(4) {
            return Ok(None);
        }
        let length = self
            .read_bytes(position, 4)?
            .try_into()
            .expect("four bytes");
        let length = u64::from(u32::from_le_bytes(length)) + RECORD_HEADER_BYTES as u64;
        let record = fits(length).then(|| self.read_bytes(position, length));
        record.transpose()
    }

    /// Returns the changes of the record at the start of `bytes`, if it is valid.
    fn changes_of<'b>(&self, position: u64, bytes: &'b [u8]) -> Option<&'b [u8]> {
        let (length, rest) = bytes.split_first_chunk()?;
        let (checksum, rest) = rest.split_first_chunk()?;
        let changes = rest.get(..u32::from_le_bytes(*length) as usize)?;
        let is_valid = !changes.is_empty() && *checksum == self.checksum(position, changes);
        is_valid.then_some(changes)
    }

    fn checksum(&self, position: u64, bytes: &[u8]) -> [u8; 8] {
        let seed = XxHash3_64::oneshot_with_seed(self.id, &position.to_le_bytes());
        XxHash3_64::oneshot_with_seed(seed, bytes).to_le_bytes()
    }

    fn slot(&self, end: u64) -> [u8; 16] {
        let checksum = u64::from_le_bytes(self.checksum(end, &[]));
        (u128::from(checksum) << 64 | u128::from(end)).to_le_bytes()
    }

    /// Splits `length` bytes at `position` into pieces that are contiguous in the file. Returns each
    /// piece's offset in the file and its range within the bytes.
    fn pieces(&self, position: u64, length: usize) -> impl Iterator<Item = (u64, Range<usize>)> {
        let capacity = self.capacity();
        let start = position % capacity;
        let first = (length as u64).min(capacity - start) as usize;
        let pieces = [
            (self.offset + start, 0..first),
            (self.offset, first..length),
        ];
        pieces.into_iter().filter(|(_, part)| !part.is_empty())
    }

    fn read_bytes(&self, position: u64, length: u64) -> Result<Vec<u8>, ReadError> {
        let mut bytes = vec![0; length as usize];
        for (offset, part) in self.pieces(position, bytes.len()) {
            self.read_at(offset, &mut bytes[part])?;
        }
        Ok(bytes)
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<(), ReadError> {
        self.medium.read(offset, out).map_err(|error| {
            let error = io::Error::from(error);
            if is_unreadable(&error) || error.kind() == io::ErrorKind::UnexpectedEof {
                ReadError::Damaged(format!("cannot read the log at byte {offset}: {error}"))
            } else {
                error.into()
            }
        })
    }
}

impl Appender {
    /// Prepares to append after the records at `kept`, and makes them durable. A new log keeps the
    /// space of an earlier one.
    ///
    /// After a power loss, a log that was not synced may have valid records behind a lost one.
    /// `may_have_gaps` erases them, because new records could end where one of them starts.
    pub(super) fn open(
        ring: &Arc<Ring>,
        reserve: Arc<Reserve>,
        kept: Range<u64>,
        may_have_gaps: bool,
    ) -> io::Result<Self> {
        let file_bytes = ring.medium.len()?.min(ring.offset + ring.capacity());
        ring.medium.set_len(file_bytes)?;
        let mut appender = Self {
            ring: Arc::clone(ring),
            reserve,
            end: kept.end,
            file_bytes,
            next_slot: 0,
        };
        if may_have_gaps {
            let free = ring.capacity().saturating_sub(kept.end - kept.start);
            for (offset, part) in ring.pieces(kept.end, free as usize) {
                appender.erase(offset..file_bytes.min(offset + part.len() as u64))?;
            }
        }
        ring.sync()?;
        for _ in ring.slot_offsets {
            appender.write_slot()?;
            ring.sync()?;
        }
        Ok(appender)
    }

    /// Appends a record. The caller must ensure that it overwrites nothing that is still needed.
    pub(super) fn append(&mut self, changes: &[u8], syncs: bool) -> io::Result<()> {
        let length = u32::try_from(changes.len()).map_err(io::Error::other)?;
        let checksum = self.ring.checksum(self.end, changes);
        let record = [&length.to_le_bytes()[..], &checksum, changes].concat();
        let ring = Arc::clone(&self.ring);
        for (offset, part) in ring.pieces(self.end, record.len()) {
            self.write(offset, &record[part])?;
        }
        if syncs {
            ring.sync()?;
        }
        self.end += record.len() as u64;
        self.write_slot()
    }

    /// Records the end position. It reaches the disk with the next sync.
    fn write_slot(&mut self) -> io::Result<()> {
        self.next_slot ^= 1;
        self.write(
            self.ring.slot_offsets[self.next_slot],
            &self.ring.slot(self.end),
        )
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        if end > self.file_bytes {
            let grown = end.next_multiple_of(GROWTH_BYTES);
            let grown = grown.min(self.ring.offset + self.ring.capacity());
            self.reserve
                .make_room(0, || self.ring.medium.set_len(grown))?;
            self.erase(end..grown)?;
            self.file_bytes = grown;
        }
        self.write_in_file(offset, bytes)
    }

    fn erase(&self, offsets: Range<u64>) -> io::Result<()> {
        offsets.clone().step_by(ZEROS.len()).try_for_each(|at| {
            let length = (offsets.end - at).min(ZEROS.len() as u64);
            self.write_in_file(at, &ZEROS[..length as usize])
        })
    }

    fn write_in_file(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let write = || self.ring.medium.write(offset, bytes);
        self.reserve.make_room(bytes.len(), write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::backends::InMemoryBackend;

    #[test]
    fn log_of_version_0_1_1_is_read() {
        let state = LogState::decode(&[7, 0x80, 0x80, 4, 0]).expect("valid");
        let ring = Arc::new(Ring::new(Arc::new(InMemoryBackend::new()), state));
        let record = [&[3, 0, 0, 0][..], &ring.checksum(0, b"old"), b"old"].concat();
        ring.medium.set_len(8192).expect("resized");
        ring.medium.write(512, &ring.slot(15)).expect("written");
        ring.medium.write(4096, &record).expect("written");
        assert_eq!(ring.recover(0).ok(), Some((b"old".to_vec(), 15)));
        ring.medium.write(4096 + 14, b"!").expect("written");
        assert!(ring.recover(0).is_err());
        assert_eq!(ring.salvage(state).ok(), Some(None));
    }
}
