//! An `LwwReplica` on disk: a snapshot, and a log with one line for each record.
//!
//! Run with `cargo run -p crdt --example replica_log`.

#![expect(clippy::disallowed_types, reason = "an application does its own I/O")]

use crdt::map::{LwwMessage, LwwReplica};
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const GROUP: u64 = 7;

struct Member {
    replica: LwwReplica<String, u32>,
    directory: PathBuf,
    log: File,
}

impl Member {
    fn open(directory: &Path, id: u16) -> Result<Self> {
        fs::create_dir_all(directory)?;
        File::open(directory.join(".."))?.sync_all()?;
        let mut replica = match fs::read(directory.join("snapshot")) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                LwwReplica::in_group(GROUP, id, [1, 2])?
            }
            snapshot => serde_json::from_slice(&snapshot?)?,
        };
        let path = directory.join("log");
        let log = File::options().append(true).create(true).open(&path)?;
        let bytes = fs::read(path)?;
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n').peekable();
        while let Some(line) = lines.next() {
            match serde_json::from_slice(line) {
                // A crash can tear the last line. The snapshot below gets rid of it.
                Err(_) if lines.peek().is_none() => {}
                changes => replica.replay(&changes?)?,
            }
        }
        let directory = directory.into();
        let member = Self {
            replica,
            directory,
            log,
        };
        member.save_snapshot()?;
        Ok(member)
    }

    /// Call this before you confirm a write. After an error, open the member again.
    fn save(&mut self) -> Result {
        if let Some(changes) = self.replica.take_changes() {
            writeln!(self.log, "{}", serde_json::to_string(&changes)?)?;
            self.log.sync_data()?;
        }
        let snapshot_bytes = fs::metadata(self.directory.join("snapshot"))?.len();
        if self.log.metadata()?.len() > snapshot_bytes.max(1 << 20) {
            self.save_snapshot()?;
        }
        Ok(())
    }

    fn save_snapshot(&self) -> Result {
        let path = self.directory.join("snapshot.new");
        let mut file = File::create(&path)?;
        file.write_all(&serde_json::to_vec(&self.replica)?)?;
        file.sync_all()?;
        fs::rename(path, self.directory.join("snapshot"))?;
        File::open(&self.directory)?.sync_all()?;
        self.log.set_len(0)?;
        Ok(self.log.sync_all()?)
    }

    fn message_for(&mut self, peer: u16) -> Result<LwwMessage<String, u32>> {
        self.replica.purge();
        self.save()?;
        Ok(self.replica.message_for(peer)?)
    }
}

fn main() -> Result {
    let directory = std::env::temp_dir().join(format!("replica-log-{}", std::process::id()));
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as u64;
    let mut ada = Member::open(&directory.join("ada"), 1)?;
    let mut ben = Member::open(&directory.join("ben"), 2)?;
    ada.replica.insert("tea".into(), 3, now_ms)?;
    ben.replica.receive(&ada.message_for(2)?)?;

    // Ada crashes in the middle of a record.
    ada.log.write_all(b"{\"since\":")?;
    ada = Member::open(&directory.join("ada"), 1)?;
    ada.replica.receive(&ben.message_for(1)?)?;
    assert_eq!(ada.replica.get("tea"), Some(&3));
    assert!(ada.replica.members_behind().is_empty());
    Ok(fs::remove_dir_all(directory)?)
}
