//! Reads whole keys, in the same way from the source and from the cluster.

use bytes::Bytes;
use std::collections::BTreeMap;

use super::server::{Server, ServerError};
use crate::client::Value;
use crate::model::now_ms;
use crate::model::policies::MEMBER_BYTES;

/// The most items of a collection that is read with one command, as part of a batch.
const SMALL_ITEMS: i64 = 128;

/// The most bytes of one collection that are held in memory. That is more than a cluster stores
/// under one key, unless its `limits.peer_frame_bytes` is raised several times.
const MAX_COLLECTION_BYTES: usize = 256 << 20;

/// An allowance for a collection's deadline and other metadata, which count towards its size limit.
const METADATA_BYTES: usize = 4 << 10;

/// How far two deadlines may differ if one of them was computed from a time to live.
const DEADLINE_SLACK_MS: u64 = 5_000;

/// The sizes that the cluster accepts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) key_bytes: usize,
    pub(super) value_bytes: usize,
    pub(super) collection_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    String,
    Hash,
    Set,
}

/// The contents of a key.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) kind: Kind,
    /// The fields and their values. A member has an empty value, and a string an empty field.
    pub(super) items: BTreeMap<Bytes, Bytes>,
    /// In milliseconds since the Unix epoch.
    pub(super) deadline: Option<u64>,
    slack_ms: u64,
}

impl Entry {
    /// Returns whether `other` has the same type and deadline, and all items of this entry.
    pub(super) fn is_part_of(&self, other: &Self) -> bool {
        let same_deadline = match (self.deadline, other.deadline) {
            (Some(a), Some(b)) => a.abs_diff(b) <= self.slack_ms.max(other.slack_ms),
            (a, b) => a == b,
        };
        let is_in_other = |(field, value)| other.items.get(field) == Some(value);
        self.kind == other.kind && same_deadline && self.items.iter().all(is_in_other)
    }

    /// Returns the size that the cluster would count for a set or hash, or `None` for a string.
    pub(super) fn collection_bytes(&self) -> Option<usize> {
        let per_item = match self.kind {
            Kind::String => return None,
            Kind::Hash => 2 * MEMBER_BYTES,
            Kind::Set => MEMBER_BYTES,
        };
        let size = |(field, value): (&Bytes, &Bytes)| field.len() + value.len() + per_item;
        Some(METADATA_BYTES + self.items.iter().map(size).sum::<usize>())
    }

    fn add(&mut self, items: Vec<Bytes>) {
        let mut items = items.into_iter();
        while let Some(first) = items.next() {
            let (field, value) = match self.kind {
                Kind::String => (Bytes::new(), first),
                Kind::Hash => (first, items.next().unwrap_or_default()),
                Kind::Set => (first, Bytes::new()),
            };
            self.items.insert(field, value);
        }
    }
}

/// The result of reading a key.
#[derive(Debug)]
pub(super) enum Found {
    Absent,
    Entry(Entry),
    /// A collection that is read only if its key is alone in a batch.
    Large,
    /// A key that cannot be copied, and the reason.
    Unfit(String),
}

/// Reads keys from one server.
pub(super) struct Reader {
    pub(super) server: Server,
    pub(super) limits: Limits,
    /// Whether the server has `PEXPIRETIME`, as Redis has from version 7.0.
    has_deadlines: bool,
    /// Whether single fields of a hash can expire, as they can from Redis 7.4.
    has_field_deadlines: bool,
}

impl Reader {
    pub(super) async fn new(mut server: Server, limits: Limits) -> Result<Self, ServerError> {
        let deadline = server.call(&[b"PEXPIRETIME", b""]).await?;
        let of_field = server
            .call(&[b"HPEXPIRETIME", b"", b"FIELDS", b"1", b""])
            .await?;
        let is_known = |reply| !matches!(reply, Value::Error(why) if why.starts_with("unknown"));
        Ok(Self {
            server,
            limits,
            has_deadlines: is_known(deadline),
            has_field_deadlines: is_known(of_field),
        })
    }

    /// Returns the server's estimate of each key's bytes, or 0 if the server gives none.
    pub(super) async fn estimate_sizes(&mut self, keys: &[Bytes]) -> Result<Vec<u64>, ServerError> {
        for key in keys {
            self.server.queue(&[b"MEMORY", b"USAGE", key]);
        }
        let size = |reply| match reply {
            Value::Integer(bytes) => bytes.unsigned_abs(),
            _ => 0,
        };
        Ok(self.server.replies().await?.into_iter().map(size).collect())
    }

    /// Reads the keys in a few pipelined steps. Each step continues with the keys that still have an
    /// entry.
    pub(super) async fn read(&mut self, keys: &[Bytes]) -> Result<Vec<Found>, ServerError> {
        let mut found = self.read_types(keys).await?;
        let size = |entry: &Entry| [&b"STRLEN"[..], b"HLEN", b"SCARD"][entry.kind as usize];
        let limit = self.limits.value_bytes;
        self.step(keys, &mut found, size, |entry, reply| {
            match (entry.kind, reply) {
                (Kind::String, &Value::Integer(bytes)) if bytes as usize > limit => {
                    Some(Some(too_large(limit)))
                }
                (Kind::Hash | Kind::Set, &Value::Integer(items))
                    if items > SMALL_ITEMS && keys.len() > 1 =>
                {
                    Some(Some(Found::Large))
                }
                (_, Value::Integer(_)) => Some(None),
                _ => None,
            }
        })
        .await?;
        match (keys, &mut found[..]) {
            ([key], [Found::Entry(entry)]) if entry.kind != Kind::String => {
                if let Some(instead) = self.read_pages(key, entry).await? {
                    return Ok(vec![instead]);
                }
            }
            _ => self.read_items(keys, &mut found).await?,
        }
        self.read_deadlines(keys, &mut found).await?;
        self.check(keys, &mut found).await?;
        Ok(found)
    }

    async fn read_types(&mut self, keys: &[Bytes]) -> Result<Vec<Found>, ServerError> {
        let limit = self.limits.key_bytes;
        for key in keys.iter().filter(|key| key.len() <= limit) {
            self.server.queue(&[b"TYPE", key]);
        }
        let mut replies = self.server.replies().await?.into_iter();
        let found = |key: &Bytes| {
            if key.len() > limit {
                return Ok(Found::Unfit(format!(
                    "the key is longer than limits.max_key_bytes ({limit})"
                )));
            }
            let name = match replies.next().unwrap_or(Value::Null) {
                Value::Bytes(name) => name,
                // A refusal of the command itself says "to run", and stops the import.
                Value::Error(why) if why.starts_with("NOPERM") && why.contains("to access") => {
                    return Ok(Found::Unfit(why));
                }
                other => return Err(self.server.unexpected(&other)),
            };
            let kind = match &name[..] {
                b"string" => Kind::String,
                b"hash" => Kind::Hash,
                b"set" => Kind::Set,
                b"none" => return Ok(Found::Absent),
                other => {
                    let name = other.escape_ascii();
                    return Ok(Found::Unfit(format!("the type {name} is not supported")));
                }
            };
            Ok(Found::Entry(Entry {
                kind,
                items: BTreeMap::new(),
                deadline: None,
                slack_ms: if self.has_deadlines {
                    0
                } else {
                    DEADLINE_SLACK_MS
                },
            }))
        };
        keys.iter().map(found).collect()
    }

    async fn read_items(&mut self, keys: &[Bytes], found: &mut [Found]) -> Result<(), ServerError> {
        let command = |entry: &Entry| [&b"GET"[..], b"HGETALL", b"SMEMBERS"][entry.kind as usize];
        self.step(keys, found, command, |entry, reply| {
            entry.add(match reply {
                Value::Bytes(value) => vec![value.clone()],
                Value::Null => Vec::new(),
                other => other.strings()?,
            });
            Some(entry.items.is_empty().then_some(Found::Absent))
        })
        .await
    }

    /// Reads a collection without blocking the server for long. Returns a result that replaces the
    /// entry, if there is one.
    async fn read_pages(
        &mut self,
        key: &[u8],
        entry: &mut Entry,
    ) -> Result<Option<Found>, ServerError> {
        let command: &[u8] = if entry.kind == Kind::Hash {
            b"HSCAN"
        } else {
            b"SSCAN"
        };
        let mut cursor = Bytes::from_static(b"0");
        let mut bytes = 0;
        loop {
            let reply = self.server.scan(&[command, key], &cursor).await?;
            let Some((next, items)) = reply.page() else {
                return self.interrupted(&reply).map(Some);
            };
            bytes += items
                .iter()
                .map(|item| item.len() + size_of::<Bytes>())
                .sum::<usize>();
            if bytes > MAX_COLLECTION_BYTES {
                let reason = format!("it takes more than {MAX_COLLECTION_BYTES} bytes");
                return Ok(Some(Found::Unfit(reason)));
            }
            entry.add(items);
            cursor = next;
            if cursor == "0" {
                return Ok(entry.items.is_empty().then_some(Found::Absent));
            }
        }
    }

    async fn read_deadlines(
        &mut self,
        keys: &[Bytes],
        found: &mut [Found],
    ) -> Result<(), ServerError> {
        let (command, origin): (&[u8], _) = if self.has_deadlines {
            (b"PEXPIRETIME", 0)
        } else {
            (b"PTTL", now_ms())
        };
        self.step(
            keys,
            found,
            |_| command,
            |entry, reply| {
                let &Value::Integer(time) = reply else {
                    return None;
                };
                entry.deadline = u64::try_from(time).ok().map(|time| origin + time);
                Some((time == -2).then_some(Found::Absent))
            },
        )
        .await
    }

    /// Rejects the entries that the cluster could not store faithfully.
    async fn check(&mut self, keys: &[Bytes], found: &mut [Found]) -> Result<(), ServerError> {
        let limit = self.limits.value_bytes;
        let mut asked = Vec::new();
        for (at, key) in keys.iter().enumerate() {
            let Found::Entry(entry) = &found[at] else {
                continue;
            };
            if entry
                .items
                .iter()
                .any(|(field, value)| field.len() + value.len() > limit)
            {
                found[at] = too_large(limit);
            } else if entry.kind == Kind::Hash && self.has_field_deadlines {
                let fields = Vec::from_iter(entry.items.keys().map(|field| &field[..]));
                for fields in fields.chunks(1024) {
                    let count = fields.len().to_string();
                    let head: [&[u8]; 4] = [b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
                    self.server.queue(&[&head, fields].concat());
                    asked.push(at);
                }
            }
        }
        for (at, reply) in asked.into_iter().zip(self.server.replies().await?) {
            match &reply {
                Value::Array(times) if times.iter().any(|it| matches!(it, Value::Integer(0..))) => {
                    found[at] = Found::Unfit("single fields of the hash expire".into());
                }
                Value::Array(_) => {}
                other => found[at] = self.interrupted(other)?,
            }
        }
        Ok(())
    }

    /// Sends a command for each entry. `take` returns `None` for a reply that it does not expect, and
    /// otherwise the result that replaces the entry, if any.
    async fn step(
        &mut self,
        keys: &[Bytes],
        found: &mut [Found],
        command: impl Fn(&Entry) -> &'static [u8],
        take: impl Fn(&mut Entry, &Value) -> Option<Option<Found>>,
    ) -> Result<(), ServerError> {
        for (key, found) in keys.iter().zip(&*found) {
            if let Found::Entry(entry) = found {
                self.server.queue(&[command(entry), key]);
            }
        }
        let mut replies = self.server.replies().await?.into_iter();
        for found in found {
            let Found::Entry(entry) = found else { continue };
            let reply = replies.next().unwrap_or(Value::Null);
            match take(entry, &reply) {
                Some(None) => {}
                Some(Some(instead)) => *found = instead,
                None => *found = self.interrupted(&reply)?,
            }
        }
        Ok(())
    }

    /// Interprets an unexpected reply. Only a change of the key's type lets the import continue.
    fn interrupted(&self, reply: &Value) -> Result<Found, ServerError> {
        match reply {
            Value::Error(why) if why.starts_with("WRONGTYPE") => {
                Ok(Found::Unfit("its type changed while it was read".into()))
            }
            other => Err(self.server.unexpected(other)),
        }
    }
}

fn too_large(limit: usize) -> Found {
    Found::Unfit(format!(
        "a value is larger than limits.max_value_bytes ({limit})"
    ))
}
