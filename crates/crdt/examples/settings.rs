//! Replicated settings: an `LwwMap` with a clock, kept as rows in a file.
//!
//! Run with `cargo run -p crdt --example settings`.

#![expect(clippy::disallowed_types, reason = "an application does its own I/O")]

use crdt::{HybridClock, Lattice as _, LwwMap, Timestamp};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
type Map = LwwMap<String, String>;
/// A tombstone has no value. In a database, the key would be the primary key.
type Row = (String, Option<String>, Timestamp);

struct Settings {
    map: Map,
    clock: HybridClock,
    file: File,
    path: PathBuf,
    node: u16,
}

/// After an error of the file, open the settings again.
impl Settings {
    fn open(path: &Path, node: u16) -> Result<Self> {
        let mut options = File::options();
        let mut file = options.read(true).append(true).create(true).open(path)?;
        File::open(path.with_file_name("."))?.sync_all()?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;

        // A crash can tear the last line, which was then never confirmed.
        let mut lines = Vec::from_iter(bytes.split_inclusive(|byte| *byte == b'\n'));
        let parse = serde_json::from_slice::<Vec<Row>>;
        lines.pop_if(|line| !line.ends_with(b"\n") || parse(line).is_err());
        file.set_len(lines.concat().len() as u64)?;
        file.sync_all()?;

        let rows = lines.into_iter().map(parse);
        let map = Map::from_entries(rows.collect::<serde_json::Result<Vec<_>>>()?.concat());
        let mut clock = HybridClock::new(node, 60_000)?;
        clock.resume(map.latest_timestamp());
        let path = path.to_owned();
        Ok(Self {
            map,
            clock,
            file,
            path,
            node,
        })
    }

    /// Sets or removes a setting, and returns the delta for the other nodes.
    fn set(&mut self, key: &str, value: Option<&str>, now_ms: u64) -> Result<Map> {
        let row = (key.into(), value.map(Into::into), self.clock.tick(now_ms)?);
        let delta = Map::from_entries([row]);
        self.store(&delta)?;
        Ok(delta)
    }

    /// Merges another node's delta or whole map.
    fn merge(&mut self, other: &Map, now_ms: u64) -> Result {
        // The map changes only once the rows are stored. A clone shares its entries.
        let news = self.map.clone().join_news(other);
        self.clock.observe(news.latest_timestamp(), now_ms)?;
        self.store(&news)
    }

    /// Gives new timestamps to the writes from a wrong date. Call it when the date is right again,
    /// and a node has refused the map with `ClockError::Ahead`.
    fn restamp(&mut self, now_ms: u64) -> Result {
        let mut clock = HybridClock::new(self.node, 60_000)?;
        let mut rows = Vec::from_iter(self.map.entries());
        rows.sort_by_key(|(.., time)| *time);
        for (.., time) in &mut rows {
            if clock.observe(*time, now_ms).is_err() {
                *time = clock.tick(now_ms)?;
            }
        }

        // An appended row would lose to the old one.
        let temporary = self.path.with_extension("new");
        let mut file = File::create(&temporary)?;
        writeln!(file, "{}", serde_json::to_string(&rows)?)?;
        file.sync_data()?;
        std::fs::rename(temporary, &self.path)?;
        *self = Self::open(&self.path, self.node)?;
        Ok(())
    }

    fn store(&mut self, news: &Map) -> Result {
        let rows = Vec::from_iter(news.entries());
        if !rows.is_empty() {
            writeln!(self.file, "{}", serde_json::to_string(&rows)?)?;
            self.file.sync_data()?;
        }
        self.map.join(news);
        Ok(())
    }
}

fn main() -> Result {
    let directory = std::env::temp_dir().join(format!("settings-{}", std::process::id()));
    std::fs::create_dir(&directory)?;
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as u64;
    let mut ada = Settings::open(&directory.join("ada"), 1)?;
    let mut ben = Settings::open(&directory.join("ben"), 2)?;

    let dark = ada.set("theme", Some("dark"), now_ms)?;
    ada.set("theme", None, now_ms)?;

    // Ben's clock is a second behind. He hears of the removal first, and restarts.
    let late_ms = now_ms - 1_000;
    ben.merge(&ada.map, late_ms)?;
    ben = Settings::open(&directory.join("ben"), 2)?;
    ben.merge(&dark, late_ms)?;
    assert_eq!(ben.map.get("theme"), None, "the tombstone was stored");

    ada.merge(&ben.set("theme", Some("light"), late_ms)?, now_ms)?;
    assert_eq!(ada.map.get("theme"), Some(&"light".into()));

    // Ada's clock steps back an hour.
    ada.set("theme", Some("blue"), now_ms - 3_600_000)?;
    assert_eq!(ada.map.get("theme"), Some(&"blue".into()));

    // Ben's date is a year ahead for one write, so Ada refuses his later ones too.
    ben.set("font", Some("serif"), now_ms + 365 * 86_400_000)?;
    ben.set("theme", Some("green"), now_ms + 1_000)?;
    assert!(ada.merge(&ben.map, now_ms).is_err());
    ben.restamp(now_ms + 2_000)?;
    ada.merge(&ben.map, now_ms + 2_000)?;
    assert_eq!(ada.map.get("font"), Some(&"serif".into()));
    assert_eq!(ada.map.get("theme"), Some(&"green".into()));
    Ok(std::fs::remove_dir_all(directory)?)
}
