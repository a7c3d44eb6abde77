//! The commands for sets, as reads and writes of the whole set.

use bytes::Bytes;
use replica::Floor;
use std::collections::BTreeSet;

use crate::commands::ask::{Asked, Asker};
use crate::commands::errors::wrong_type;
use crate::commands::sets::TYPE;
use crate::commands::strings::{self, all_stored};
use crate::commands::{Session, Started};
use crate::model::policies::{MAX_SET_BYTES, MEMBER_BYTES, Members};
use crate::model::store::{Contents, Operation, Record, StoreAnswer};
use crate::resp::reply::Reply;

/// The refusal of a key that the local replica shows to hold something else. Of a key that this node does not own an owner
/// is asked for a string, which is for [`no_string`]; a counter shows when the set is read.
fn not_a_set(session: &Session, key: &Bytes) -> Result<Option<Asked>, Reply> {
    if !session.backend().owns(key) {
        return Ok(Some(session.asker().ask_owner(key, Operation::Get)));
    }
    check_type(session.backend().contents(key)).map(|()| None)
}

/// The refusal of a key of which an owner shows a string, if one was asked.
async fn no_string(asked: Option<Asked>) -> Result<(), Reply> {
    let Some(asked) = asked else {
        return Ok(());
    };
    match asked.values().await?.is_empty() {
        true => Ok(()),
        false => Err(wrong_type(strings::TYPE.noun)),
    }
}

/// What was read of a key, unless that is a counter and no set.
async fn looked_at(look: Asked) -> Result<(Record, Floor), Reply> {
    let (record, seen) = look.record().await?;
    check_type(record.contents())?;
    Ok((record, seen))
}

fn check_type(contents: Contents) -> Result<(), Reply> {
    let other = TYPE.conflict(contents.into());
    other.map_or(Ok(()), |other| Err(wrong_type(other.noun)))
}

/// Awaits the read of a set, and returns its causal context and how many of `members` it found.
async fn to_remove(look: Asked, members: &[Bytes]) -> Result<(Floor, usize), Reply> {
    let answer = look.answer().await?;
    let mut present = BTreeSet::new();
    if let StoreAnswer::Record { record, .. } = &answer {
        check_type(record.contents())?;
        present.extend(members.iter().filter(|m| record.members.contains(*m)));
    }
    Ok((answer.seen().clone(), present.len()))
}

pub(in crate::commands) fn sadd(session: &mut Session, arguments: &[Bytes]) -> Started {
    let string = match not_a_set(session, &arguments[0]) {
        Ok(string) => string,
        Err(refusal) => return refusal.into(),
    };
    let (asker, key) = (session.asker(), Bytes::copy_from_slice(&arguments[0]));
    let members = all_stored(&arguments[1..]);
    if string.is_none() {
        return add(&asker, &key, members, 0);
    }
    let look = asker.ask_owner(&key, Operation::Look);
    Started::held(async move {
        if let Err(refusal) = no_string(string).await {
            return refusal.into();
        }
        match looked_at(look).await {
            Ok((record, _)) => {
                let new = members
                    .iter()
                    .filter(|member| !record.members.contains(*member));
                let new = new.collect::<BTreeSet<_>>().len();
                add(&asker, &key, members, new)
            }
            Err(error) => error.into(),
        }
    })
}

/// An owner to which the write is forwarded does not say what it did: `new` is how many of the members it had lacked before.
fn add(asker: &Asker, key: &Bytes, members: Vec<Bytes>, new: usize) -> Started {
    let asked = asker.ask(key, Operation::Add { members });
    Started::waiting(async move {
        match asked.written().await {
            Ok(written) if !written.took_effect => too_large(),
            Ok(written) => Reply::count(written.effect.map_or(new, |effect| effect.added)),
            Err(error) => error,
        }
    })
}

/// The refusal of members for which there is no room.
fn too_large() -> Reply {
    Reply::error(format!(
        "the set would be over the limit of {MAX_SET_BYTES} bytes (counting {MEMBER_BYTES} bytes \
         of overhead per member); no members were added; split the set across several keys"
    ))
}

/// Reads the set, then removes what is in it: a coordinator removes what it holds, so it has to have what
/// was read. Later writes wait for the read.
pub(in crate::commands) fn srem(session: &mut Session, arguments: &[Bytes]) -> Started {
    let string = match not_a_set(session, &arguments[0]) {
        Ok(string) => string,
        Err(refusal) => return refusal.into(),
    };
    let (asker, key) = (session.asker(), Bytes::copy_from_slice(&arguments[0]));
    let members = all_stored(&arguments[1..]);
    let mut look = asker.ask(&key, Operation::Look);
    if session.backend().owns(&key) {
        look = look.without_repeat();
    }
    Started::held(async move {
        if let Err(refusal) = no_string(string).await {
            return refusal.into();
        }
        match to_remove(look, &members).await {
            Ok((seen, present)) => {
                let remove = Operation::Remove { members };
                let asked = asker.ask_after(&key, remove, seen);
                Started::waiting(removed(asked, present))
            }
            Err(error) => error.into(),
        }
    })
}

async fn removed(asked: Asked, present: usize) -> Reply {
    match asked.written().await {
        Ok(written) => Reply::count(written.effect.map_or(present, |effect| effect.removed)),
        Err(error) => error,
    }
}

/// Reads a set and answers what `tell` makes of it.
fn read(
    session: &Session,
    key: &Bytes,
    tell: impl FnOnce(&Members) -> Reply + Send + 'static,
) -> Started {
    let string = match not_a_set(session, key) {
        Ok(string) => string,
        Err(refusal) => return refusal.into(),
    };
    let look = session.asker().ask(key, Operation::Look);
    Started::waiting(async move {
        if let Err(refusal) = no_string(string).await {
            return refusal;
        }
        match looked_at(look).await {
            Ok((record, _)) => tell(&record.members),
            Err(error) => error,
        }
    })
}

pub(in crate::commands) fn smembers(session: &mut Session, arguments: &[Bytes]) -> Started {
    let limit = session.backend().limits().max_reply_bytes;
    read(session, &arguments[0], move |members| {
        let size: usize = members.iter().map(Bytes::len).sum();
        if size > limit {
            return Reply::error(format!(
                "the members are over the limit of {limit} bytes for one reply"
            ));
        }
        let mut members: Vec<Bytes> = members.iter().cloned().collect();
        members.sort_unstable();
        Reply::Set(members.into_iter().map(Reply::Bulk).collect())
    })
}

pub(in crate::commands) fn sismember(session: &mut Session, arguments: &[Bytes]) -> Started {
    let member = arguments[1].clone();
    read(session, &arguments[0], move |members| {
        Reply::count(usize::from(members.contains(&member)))
    })
}

pub(in crate::commands) fn smismember(session: &mut Session, arguments: &[Bytes]) -> Started {
    let wanted = arguments[1..].to_vec();
    read(session, &arguments[0], move |members| {
        let is_in = |member| Reply::count(usize::from(members.contains(member)));
        Reply::Array(wanted.iter().map(is_in).collect())
    })
}

pub(in crate::commands) fn scard(session: &mut Session, arguments: &[Bytes]) -> Started {
    read(session, &arguments[0], |members| {
        Reply::count(members.len())
    })
}
