//! Stores on a disk that fails to read some pages.

use rustix::io::Errno;
use std::sync::OnceLock;

use super::*;

/// The partition that holds the key [`KEY`].
const LOST: Place = (Space::Strings, PartitionId(5));

const KEY: &[u8] = b"many 0100";

/// A medium whose reads of some pages fail once [`Disk::fail`] was called.
#[derive(Debug, Clone)]
struct Disk {
    medium: Medium,
    failing: Arc<OnceLock<(Vec<u64>, Errno)>>,
}

impl Disk {
    /// Returns a disk with a closed store, and the store's contents.
    fn with_store() -> (Self, Contents) {
        let medium = Medium::default();
        let mut contents = Contents::new();
        let mut store = open(medium.clone()).expect("it opens");
        store.start(&[]).expect("it starts");
        commit_much(&mut store, &mut contents);
        store.close().expect("it closes");
        let failing = Arc::default();
        (Self { medium, failing }, contents)
    }

    /// Returns the pages that hold the entry of [`KEY`] in its table.
    fn pages_of_the_key(&self) -> Vec<u64> {
        let stored = TableName::new(LOST.0, LOST.1, Table::Cells).seal(KEY, &[0x5a; 90]);
        let bytes = self.medium.bytes();
        let holds = |page: &[u8]| page.windows(stored.len()).any(|found| found == stored);
        let pages = (0..).zip(bytes.chunks(PAGE));
        pages
            .filter(|(_, page)| holds(page))
            .map(|(n, _)| n)
            .collect()
    }

    fn fail(&self, pages: Vec<u64>, error: Errno) {
        self.failing.set((pages, error)).expect("it fails once");
    }

    fn open(&self) -> Result<Store, StoreError> {
        let mut options = StoreOptions::new(OWNER);
        options.cache_bytes = 0;
        Store::open_media(Path::new("store"), self.clone(), Medium::default(), options)
    }

    fn salvage(&self) -> Result<Option<Salvage<'static>>, StoreError> {
        let medium = Arc::new(Custom(self.clone()));
        Salvage::of(medium, &log_holding(&[]), Path::new("store"), OWNER)
    }
}

impl Backend for Disk {
    fn len(&self) -> io::Result<u64> {
        self.medium.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let read = offset / PAGE as u64..(offset + out.len() as u64).div_ceil(PAGE as u64);
        match self.failing.get() {
            Some((pages, error)) if pages.iter().any(|n| read.contains(n)) => Err((*error).into()),
            _ => self.medium.read(offset, out),
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.medium.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.medium.write(offset, data)
    }
}

#[test]
fn unreadable_page_is_corruption_and_costs_only_its_partition() {
    let (disk, mut expected) = Disk::with_store();
    disk.fail(disk.pages_of_the_key(), Errno::IO);
    let refused = disk.open().expect_err("a page is lost");
    assert!(matches!(refused, StoreError::Damaged { .. }), "{refused}");
    let salvage = disk.salvage().expect("no error").expect("most is intact");
    let medium = Medium::default();
    let saved = salvage.save(Custom(medium.clone()), Path::new("saved"));
    expected.remove(&LOST);
    assert!(saved.expect("it is written").iter().eq(expected.keys()));
    let store = open(medium).expect("the new store is intact");
    assert!(contents(&store).expect("it is read") == expected);
}

#[test]
fn unreadable_header_is_corruption_and_costs_all_partitions() {
    let (disk, _) = Disk::with_store();
    disk.fail(vec![0], Errno::IO);
    assert!(matches!(disk.open(), Err(StoreError::Damaged { .. })));
    assert!(matches!(disk.salvage(), Ok(None)));
}

#[test]
fn page_that_becomes_unreadable_marks_an_open_store_as_corrupt() {
    let reads: [fn(&mut Store) -> bool; 2] = [|s| s.verify().is_ok(), |s| contents(s).is_ok()];
    for read in reads {
        let (disk, _) = Disk::with_store();
        let mut store = disk.open().expect("it opens");
        disk.fail(disk.pages_of_the_key(), Errno::IO);
        assert!(!read(&mut store));
        assert!(store.damage().is_some());
    }
}

#[test]
fn read_that_fails_for_lack_of_memory_is_not_corruption() {
    let (disk, _) = Disk::with_store();
    disk.fail(disk.pages_of_the_key(), Errno::NOMEM);
    let refused = disk.open().expect_err("a read fails");
    assert!(matches!(refused, StoreError::Io { .. }), "{refused}");
}
