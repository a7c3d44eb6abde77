//! Keys of any type: DEL, UNLINK, EXISTS, TOUCH, TYPE.
//!
//! A key may hold a string in one space, and a counter or a set in the other; concurrent writes can leave
//! both. These commands look at both.

use bytes::Bytes;
use replica::Floor;
use std::collections::BTreeSet;

use super::ask::{Ahead, Asked, Asker, KEYS_AT_A_TIME};
use super::errors::Writes;
use super::table::{Keys, READ, Removal, Spec, WRITE, command};
use super::types::DataType;
use super::{Session, Started};
use crate::model::store::{ConflictPolicy, Contents, Operation, Space, StoreAnswer};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "DEL key [key ...]",
        -2,
        WRITE,
        Keys::ALL,
        "generic",
        "Deletes keys of any type and returns how many of them existed.",
        del,
    )
    .removes(Removal::AfterRead),
    command(
        "UNLINK key [key ...]",
        -2,
        WRITE,
        Keys::ALL,
        "generic",
        "Deletes keys. An alias of DEL.",
        del,
    )
    .removes(Removal::AfterRead),
    command(
        "EXISTS key [key ...]",
        -2,
        READ,
        Keys::ALL,
        "generic",
        "Returns how many of the given keys exist.",
        exists,
    ),
    command(
        "TOUCH key [key ...]",
        -2,
        READ,
        Keys::ALL,
        "generic",
        "Returns how many of the given keys exist. An alias of EXISTS: access times are not \
         tracked.",
        exists,
    ),
    command(
        "TYPE key",
        2,
        READ,
        Keys::ONE,
        "generic",
        "Returns the type of a key: string, set or none. A counter is a string, as in Redis.",
        type_of,
    ),
];

/// A read of both spaces.
pub(super) struct KeyRead {
    strings: Asked,
    types: Asked,
}

/// What a key holds, and what the reads of it have seen.
pub(super) struct Found {
    pub(super) contents: Contents,
    strings: Floor,
    types: Floor,
}

impl KeyRead {
    fn start(asker: &Asker, key: &Bytes) -> Self {
        Self {
            strings: asker.ask(key, Operation::Get),
            types: asker.ask_beside(key, Operation::Look, Floor::default()),
        }
    }

    /// The same of an owner, for a node that is none.
    pub(super) fn of_owner(asker: &Asker, key: &Bytes) -> Self {
        Self {
            strings: asker.ask_owner(key, Operation::Get),
            types: asker.ask_owner(key, Operation::Look),
        }
    }

    pub(super) async fn found(self) -> Result<Found, Reply> {
        let strings = self.strings.answer().await?;
        let (record, types) = self.types.record().await?;
        let mut contents = record.contents();
        if let StoreAnswer::Values { values, .. } = &strings {
            contents.string = !values.is_empty();
        }
        Ok(Found {
            contents,
            strings: strings.seen().clone(),
            types,
        })
    }
}

/// Awaits the read of a key that is about to be deleted.
async fn to_delete(asker: &Asker, key: &Bytes, read: KeyRead) -> Result<Found, Reply> {
    let backend = &asker.shared.backend;
    if !backend.owns(key) {
        return read.found().await;
    }
    let strings = read.strings.without_repeat().answer().await?;
    let types = read.types.without_repeat().answer().await?;
    let contents = match (&strings, &types) {
        (StoreAnswer::Values { values, .. }, StoreAnswer::Record { record, .. }) => Contents {
            string: !values.is_empty(),
            ..record.contents()
        },
        _ => backend.contents(key),
    };
    Ok(Found {
        contents,
        strings: strings.seen().clone(),
        types: types.seen().clone(),
    })
}

/// Reads of all keys. A write of these keys behind the command waits for it, so that none is read too late.
fn reads(asker: &Asker, keys: Vec<Bytes>) -> Ahead<impl Iterator<Item = KeyRead> + use<>> {
    let (asker, keys) = (asker.clone(), keys.into_iter());
    Ahead::new(keys.map(move |key| KeyRead::start(&asker, &key)))
}

/// Reads every key, then deletes every key, absent strings too: another node may hold a write that the
/// read did not see. If a read fails nothing is deleted. The commands behind it wait for the reads,
/// or they could take effect before the deletion.
fn del(session: &mut Session, arguments: &[Bytes]) -> Started {
    let copied = arguments.iter().map(|key| Bytes::copy_from_slice(key));
    let keys: BTreeSet<Bytes> = copied.collect();
    let asker = session.asker();
    let reads = reads(&asker, keys.iter().cloned().collect());
    Started::held(async move {
        let mut found = Vec::with_capacity(keys.len());
        for (key, read) in keys.iter().zip(reads) {
            match to_delete(&asker, key, read).await {
                Ok(read) => found.push(read),
                Err(error) => return error.into(),
            }
        }
        let conflict = asker.shared.backend.conflict();
        if conflict == ConflictPolicy::Caller && found.iter().any(|key| key.contents.string) {
            return Reply::error(
                "this store requires client-supplied timestamps; use R.DEL key TIMESTAMP t",
            )
            .into();
        }
        let count = found.iter().filter(|key| !key.contents.is_empty()).count();
        let total = found.len();
        let keys = keys.into_iter().zip(found);
        let deletes = keys.map(move |(key, found)| delete(&asker, conflict, &key, found));
        let reply = Started::waiting(deleted(Ahead::new(deletes), total, count));
        // The commands behind it are to see none of the keys.
        if total > KEYS_AT_A_TIME {
            reply.awaited()
        } else {
            reply
        }
    })
}

/// Deletes what was found of a key.
fn delete(asker: &Asker, conflict: ConflictPolicy, key: &Bytes, found: Found) -> Vec<Asked> {
    let mut deletes = Vec::with_capacity(2);
    // A tombstone must not introduce a key that is over the limit.
    if found.contents.is_empty() && key.len() > asker.shared.backend.limits().max_key_bytes {
        return deletes;
    }
    match conflict {
        ConflictPolicy::Caller => {}
        // What the coordinator does not hold it does not remove: it has to have what was read.
        ConflictPolicy::Siblings => {
            deletes.push(asker.ask_after(key, Operation::delete(), found.strings));
        }
        ConflictPolicy::Hybrid | ConflictPolicy::Lamport => {
            deletes.push(asker.ask(key, Operation::delete()));
        }
    }
    if DataType::all_in(found.contents).any(|it| it.space == Space::Types) {
        deletes.push(asker.ask_beside(key, Operation::Drop, found.types));
    }
    deletes
}

async fn deleted(
    mut deletes: Ahead<impl Iterator<Item = Vec<Asked>>>,
    total: usize,
    count: usize,
) -> Reply {
    let (mut done, mut results) = (0, Writes::default());
    while let Some(of_key) = deletes.next() {
        let mut is_deleted = true;
        for asked in of_key {
            is_deleted &= results.record(asked.written().await);
        }
        match is_deleted {
            true => done += 1,
            false => deletes.ask_no_more(),
        }
    }
    let error = results.error("deleted", done, total);
    error.unwrap_or(Reply::count(count))
}

fn exists(session: &mut Session, arguments: &[Bytes]) -> Started {
    let reads = reads(&session.asker(), arguments.to_vec());
    let reply = Started::waiting(async move {
        let mut count = 0;
        for read in reads {
            match read.found().await {
                Ok(found) => count += usize::from(!found.contents.is_empty()),
                Err(error) => return error,
            }
        }
        Reply::count(count)
    });
    reply.of_keys(arguments.len())
}

fn type_of(session: &mut Session, arguments: &[Bytes]) -> Started {
    let read = KeyRead::start(&session.asker(), &arguments[0]);
    Started::waiting(async move {
        match read.found().await {
            Ok(found) => Reply::Simple(DataType::of(found.contents).map_or("none", |it| it.name)),
            Err(error) => error,
        }
    })
}
