//! Keys of any type: DEL, UNLINK, EXISTS, TOUCH, TYPE.
//!
//! Concurrent writes can leave a key with both a string and a record, so these commands read both
//! keyspaces.

use bytes::Bytes;
use replica::api::Floor;
use replica::policies::register::Step;
use std::collections::BTreeSet;

use super::ask::absence::Repeats;
use super::ask::records::{Age, RecordRead, remove_hidden};
use super::ask::{Ahead, Asked, Asker};
use super::errors::{Writes, check_delete};
use super::plan::{Op, OpResult, Plan};
use super::table::{Keys, READ, Removal, Spec, WRITE, command, planned};
use super::{Session, Started};
use crate::backend::BoxFuture;
use crate::model::store::{ConflictPolicy, Kinds, Operation, Space, StoreAnswer};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "DEL key [key ...]",
        -2,
        WRITE,
        Keys::ALL,
        "generic",
        "Deletes keys of any type and returns how many of them existed. Deletes nothing if a read \
         of the keys fails. Also deletes keys that appear absent, because the read may have missed \
         a write.",
        del,
    )
    .if_ordered(|_, keys| Ok(del_plan(keys)))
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
    .if_ordered(|_, keys| Ok(del_plan(keys)))
    .removes(Removal::AfterRead),
    command(
        "EXISTS key [key ...]",
        -2,
        READ,
        Keys::ALL,
        "generic",
        "Returns how many of the given keys exist.",
        exists,
    )
    .in_transaction(|_, keys| Ok(exists_plan(keys))),
    command(
        "TOUCH key [key ...]",
        -2,
        READ,
        Keys::ALL,
        "generic",
        "Returns how many of the given keys exist. An alias of EXISTS: access times are not \
         tracked.",
        exists,
    )
    .in_transaction(|_, keys| Ok(exists_plan(keys))),
    planned(
        "TYPE key",
        2,
        READ,
        "generic",
        "Returns the type of a key: string, set, hash or none. A counter is a string, as in Redis.",
        |_, arguments| Ok(type_plan(&arguments[0])),
    )
    .plain_outside_transactions(),
];

/// A read of both keyspaces.
pub(super) struct KeyRead {
    key: Bytes,
    strings: Asked,
    record: RecordRead,
}

/// What a key holds, and what the reads of it have seen.
pub(super) struct Found {
    pub(super) kinds: Kinds,
    strings: Floor,
    types: Floor,
}

impl KeyRead {
    pub(super) fn start(asker: &Asker, key: &Bytes) -> Self {
        let (strings, record) = RecordRead::beside(asker, key, |probe| asker.get(key, probe));
        Self {
            key: key.clone(),
            strings,
            record,
        }
    }

    /// Prepares the read for a deletion, which on a replica needs only its causal context.
    fn for_deletion(mut self, asker: &Asker) -> Self {
        if asker.shared.backend.owns(&self.key) {
            self.strings = self.strings.without_repeat();
        }
        self
    }

    pub(super) async fn found(mut self, asker: &Asker) -> Result<Found, Reply> {
        let mut repeats = Repeats::default();
        loop {
            let key = self.key;
            let strings = self.strings.answer().await?;
            let is_ruled_out = self.record.is_ruled_out();
            let (record, types) = self.record.summary(asker, &key).await?;
            let mut kinds = record.kinds;
            kinds.string = match &strings {
                StoreAnswer::Values { values, .. } => !values.is_empty(),
                _ => has_string(asker, &key).await?,
            };
            let strings = strings.seen().clone();
            let must_repeat = kinds.is_empty()
                && repeats
                    .is_needed(asker, &key, strings.time, is_ruled_out)
                    .await?;
            if !must_repeat {
                return Ok(Found {
                    kinds,
                    strings,
                    types,
                });
            }
            self = Self::start(asker, &key);
        }
    }
}

/// Returns whether a key holds a string, after a read whose values were dropped.
async fn has_string(asker: &Asker, key: &Bytes) -> Result<bool, Reply> {
    let backend = &asker.shared.backend;
    let is_local = backend.peek(Space::Strings, key);
    // A layout change may have taken the key from this node since the read.
    if backend.owns(key) {
        Ok(is_local)
    } else {
        Ok(!asker.get(key, None).values().await?.is_empty())
    }
}

/// Reads of all keys. A write of these keys behind the command waits for it, so that none is read too late.
pub(super) fn reads(
    asker: &Asker,
    keys: Vec<Bytes>,
) -> Ahead<impl Iterator<Item = KeyRead> + use<>> {
    let asker = asker.clone();
    let keys = keys.into_iter();
    Ahead::new(keys.map(move |key| KeyRead::start(&asker, &key)))
}

/// Reads every key, then deletes every key, absent strings too: another node may hold a write that the
/// read did not see. If a read fails nothing is deleted. Later writes wait for the reads,
/// or they could take effect before the deletion.
fn del(session: &mut Session, arguments: &[Bytes]) -> Started {
    let copied = arguments.iter().map(|key| Bytes::copy_from_slice(key));
    let keys: BTreeSet<Bytes> = copied.collect();
    let total = keys.len();
    let deleting = read_and_delete(&session.asker(), keys);
    Started::try_held(async move { Ok(Started::Waiting(deleting.await?).of_keys(total)) })
}

/// Starts the reads of a deletion. The future submits the deletes, and yields their future reply.
pub(super) fn read_and_delete(
    asker: &Asker,
    keys: BTreeSet<Bytes>,
) -> impl Future<Output = Result<BoxFuture<Reply>, Reply>> + use<> {
    let reads = reads(asker, keys.iter().cloned().collect());
    let asker = asker.clone();
    async move {
        let mut found = Vec::with_capacity(keys.len());
        for read in reads {
            found.push(read.for_deletion(&asker).found(&asker).await?);
        }
        let conflict = asker.shared.backend.conflict();
        if found.iter().any(|key| key.kinds.string) {
            check_delete(conflict)?;
        }
        for (key, found) in keys.iter().zip(&found) {
            if found.kinds.string && found.kinds.has_record() {
                remove_hidden(&asker, key, found.types.clone(), Age::Unknown).await?;
            }
        }
        let count = found.iter().filter(|key| !key.kinds.is_empty()).count();
        let total = found.len();
        let keys = keys.into_iter().zip(found);
        let deletes = keys.map(move |(key, found)| delete(&asker, conflict, &key, found));
        Ok(Box::pin(deleted(Ahead::new(deletes), total, count)) as BoxFuture<Reply>)
    }
}

/// Deletes what was found of a key.
fn delete(asker: &Asker, conflict: ConflictPolicy, key: &Bytes, found: Found) -> Vec<Asked> {
    let mut deletes = Vec::with_capacity(2);
    // A tombstone must not introduce a key that is over the limit.
    if found.kinds.is_empty() && key.len() > asker.shared.backend.limits().max_key_bytes {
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
    if found.kinds.has_record() {
        deletes.push(asker.ask_beside(key, Operation::Drop, found.types));
    }
    deletes
}

async fn deleted(
    mut deletes: Ahead<impl Iterator<Item = Vec<Asked>>>,
    total: usize,
    count: usize,
) -> Reply {
    let mut done = 0;
    let mut results = Writes::default();
    while let Some(of_key) = deletes.next() {
        let mut is_deleted = true;
        for asked in of_key {
            is_deleted &= results.record(asked.written().await);
        }
        if is_deleted {
            done += 1;
        } else {
            deletes.ask_no_more();
        }
    }
    let error = results.error("deleted", done, total);
    error.unwrap_or(Reply::count(count))
}

fn exists(session: &mut Session, arguments: &[Bytes]) -> Started {
    let asker = session.asker();
    let reads = reads(&asker, arguments.to_vec());
    let reply = Started::waiting(async move {
        let mut count = 0;
        for read in reads {
            match read.found(&asker).await {
                Ok(found) => count += usize::from(!found.kinds.is_empty()),
                Err(error) => return error,
            }
        }
        Reply::count(count)
    });
    reply.of_keys(arguments.len())
}

fn type_plan(key: &Bytes) -> Plan {
    Plan::new(key, [Op::Key(Step::Exists)], |found| {
        Reply::Simple(found.data_type.map_or("none", |it| it.name))
    })
}

fn del_plan(keys: &[Bytes]) -> Plan {
    let deletes = keys.iter().map(|key| (key, Op::Key(Step::delete())));
    Plan::many(deletes, |results| {
        let count = count_applied(&results);
        Writes::first_error(results, "deleted").unwrap_or(count)
    })
}

fn exists_plan(keys: &[Bytes]) -> Plan {
    let reads = keys.iter().map(|key| (key, Op::Key(Step::Exists)));
    Plan::many(reads, |results| {
        let count = count_applied(&results);
        results.into_iter().find_map(Result::err).unwrap_or(count)
    })
}

fn count_applied(results: &[OpResult]) -> Reply {
    Reply::count(results.iter().flatten().filter(|it| it.applied).count())
}
