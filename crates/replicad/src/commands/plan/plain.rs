//! Runs plans with plain reads and writes, where steps are not available or would cost more.
//!
//! A node of version 0.1.0 cannot execute steps, and neither can a
//! [`Backend`](crate::backend::Backend) that implements only the required methods. [`start`] runs a
//! whole plan there. It also runs STRLEN and TYPE in every cluster, except in a transaction.
//!
//! In an upgraded cluster, only the strings of a store that keeps siblings or takes its timestamps
//! from clients lack steps. [`string_steps`] stands in for those.

use bytes::Bytes;
use replica::policies::register::{Step, StepResult};
use std::collections::BTreeSet;

use super::{Finish, Op, OpResult, Outcome, Plan};
use crate::commands::ask::steps::{Executed, Pending};
use crate::commands::ask::{Asked, Asker};
use crate::commands::errors::{self, although, wrong_type};
use crate::commands::keys::KeyRead;
use crate::commands::strings::{self, TextRead};
use crate::commands::types::DataType;
use crate::commands::{Started, counters, sets};
use crate::model::policies::{MAX_SET_BYTES, MEMBER_BYTES, Members, RecordReply, RecordStep};
use crate::model::store::{Contents, Kinds, Operation, Space, StoreAnswer};
use crate::resp::reply::Reply;

/// A plan with one operation, which the caller passes to the methods.
struct PlainRun {
    asker: Asker,
    key: Bytes,
    finish: Finish,
}

/// Starts a plan with one operation. The first request is submitted before this function returns.
///
/// A `Get` reports only the value, and an `Exists` only the type.
///
/// A write that must read first is [held](Started::Held) until the write itself is submitted.
pub(in crate::commands) fn start(asker: Asker, plan: Plan) -> Result<Started, Reply> {
    let Plan { ops, finish } = plan;
    let [(key, op)] = <[_; 1]>::try_from(ops).map_err(|_| errors::mismatch())?;
    let mut outcome = Outcome::default();
    match op {
        Op::String(Step::Get) => {
            let read = TextRead::start(&asker, &key);
            Ok(reply(finish, async move {
                outcome.value = read.text().await?.into_value()?;
                Ok(outcome)
            }))
        }
        Op::Key(Step::Exists) => {
            let read = KeyRead::start(&asker, &key);
            Ok(reply(finish, async move {
                outcome.data_type = DataType::of(read.found(&asker).await?.kinds);
                Ok(outcome)
            }))
        }
        Op::String(Step::Increment { by, .. }) => PlainRun { asker, key, finish }.on_counter(by),
        Op::Collection(step) => PlainRun { asker, key, finish }.on_set(step),
        _ => Err(errors::mismatch()),
    }
}

impl PlainRun {
    /// Finds the key's type in one replica's copy, and then increments the counter.
    fn on_counter(self, by: i64) -> Result<Started, Reply> {
        let backend = &self.asker.shared.backend;
        if backend.owns(&self.key) {
            check_counter(backend.kinds(&self.key))?;
            return Ok(self.increment(by));
        }
        let read = KeyRead::start(&self.asker.of_one_replica(), &self.key);
        Ok(Started::try_held(async move {
            check_counter(read.found(&self.asker).await?.kinds)?;
            Ok(self.increment(by))
        }))
    }

    fn increment(self, by: i64) -> Started {
        const APPLIED: &str = "the increment was applied, but the new value could not be read";
        let asked = self.asker.ask(&self.key, Operation::Increment { by });
        reply(self.finish, async move {
            let written = asked.written().await?;
            let sum = match written.effect {
                _ if by != 0 && !written.took_effect => return Err(errors::overflow()),
                Some(effect) => effect.counter,
                // The write was forwarded. Any replica that has it knows the sum.
                None => {
                    let replica = self.asker.of_one_replica();
                    let look = replica.ask_after(&self.key, Operation::Look, written.seen);
                    let record = look.record().await;
                    record.map_err(|error| although(error, APPLIED))?.counter
                }
            };
            Ok(Outcome {
                integer: Some(sum.unwrap_or(0)),
                ..Outcome::default()
            })
        })
    }

    /// Checks the key's type in one replica's copy, and executes a step on the set.
    fn on_set(self, step: RecordStep) -> Result<Started, Reply> {
        let asker = &self.asker;
        let key = &self.key;
        let is_replica = asker.shared.backend.owns(key);
        if is_replica {
            check_set(asker.shared.backend.contents(key))?;
        }
        let string = (!is_replica).then(|| asker.of_one_replica().get(key, None));
        Ok(match step {
            RecordStep::SetAdd(members) if is_replica => self.add(members, 0),
            RecordStep::SetAdd(members) => {
                let look = asker.of_one_replica().ask(key, Operation::Look);
                Started::try_held(async move {
                    let set = read_set(string, look).await?;
                    let new = count_distinct(&members, |member| !set.contains(member));
                    Ok(self.add(members, new))
                })
            }
            RecordStep::SetRemove(members) => {
                let mut look = asker.ask(key, Operation::Look);
                if is_replica {
                    look = look.without_repeat();
                }
                Started::try_held(async move {
                    check_no_string(string).await?;
                    self.remove(members, &look.answer().await?)
                })
            }
            step => {
                let look = asker.ask(key, Operation::Look);
                let limit = asker.max_reply_bytes;
                reply(self.finish, async move {
                    query(&read_set(string, look).await?, &step, limit).map(collection)
                })
            }
        })
    }

    /// Adds members. A forwarded write does not report its effect, so its reply is `new`.
    fn add(self, members: Vec<Bytes>, new: usize) -> Started {
        let asked = self.asker.ask(&self.key, Operation::Add { members });
        reply(self.finish, async move {
            let written = asked.written().await?;
            if !written.took_effect {
                return Err(Reply::error(format!(
                    "the set would be over the limit of {MAX_SET_BYTES} bytes (counting \
                     {MEMBER_BYTES} bytes of overhead per member); no members were added; split \
                     the set across several keys"
                )));
            }
            let added = written.effect.map_or(new, |effect| effect.added);
            Ok(collection(RecordReply::Count(added)))
        })
    }

    /// Removes members after a `read` of the set. A coordinator removes only the additions that it
    /// holds, so it must first have all that the read observed.
    fn remove(self, members: Vec<Bytes>, read: &StoreAnswer) -> Result<Started, Reply> {
        let mut present = 0;
        if let StoreAnswer::Record { record, .. } = read {
            check_set(record.contents())?;
            present = count_distinct(&members, |member| record.members.contains(member));
        }
        let remove = Operation::Remove { members };
        let asked = self.asker.ask_after(&self.key, remove, read.seen().clone());
        Ok(reply(self.finish, async move {
            let effect = asked.written().await?.effect;
            let removed = effect.map_or(present, |effect| effect.removed);
            Ok(collection(RecordReply::Count(removed)))
        }))
    }
}

/// Replies to a plan once its only operation has a result.
fn reply(finish: Finish, result: impl Future<Output = OpResult> + Send + 'static) -> Started {
    Started::waiting(async { finish(vec![result.await]).await })
}

fn collection(reply: RecordReply) -> Outcome {
    Outcome {
        collection: Some(reply),
        ..Outcome::default()
    }
}

fn check_counter(kinds: Kinds) -> Result<(), Reply> {
    match counters::TYPE.conflict(kinds) {
        None => Ok(()),
        Some(other) if other.space == Space::Types => Err(wrong_type(other.noun)),
        Some(_) => Err(wrong_type(
            "a string; only keys created by INCR, DECR, INCRBY or DECRBY are counters",
        )),
    }
}

fn check_set(contents: Contents) -> Result<(), Reply> {
    let other = sets::TYPE.conflict(contents.into());
    other.map_or(Ok(()), |other| Err(wrong_type(other.noun)))
}

/// Fails if another node was asked for the key's string and has one.
async fn check_no_string(string: Option<Asked>) -> Result<(), Reply> {
    if let Some(string) = string
        && !string.values().await?.is_empty()
    {
        return Err(wrong_type(strings::TYPE.noun));
    }
    Ok(())
}

/// Awaits the reads of a key's string and record. Fails if the key holds another type than a set.
async fn read_set(string: Option<Asked>, look: Asked) -> Result<Members, Reply> {
    check_no_string(string).await?;
    let record = look.record().await?;
    check_set(record.contents()).map(|()| record.members)
}

fn count_distinct(members: &[Bytes], counts: impl Fn(&Bytes) -> bool) -> usize {
    BTreeSet::from_iter(members.iter().filter(|member| counts(member))).len()
}

/// Executes a step that reads a set. The members in the reply may total `limit` bytes.
fn query(set: &Members, step: &RecordStep, limit: usize) -> Result<RecordReply, Reply> {
    Ok(match step {
        RecordStep::SetLen => RecordReply::Count(set.len()),
        RecordStep::SetContains(members) => {
            RecordReply::Flags(members.iter().map(|it| set.contains(it)).collect())
        }
        RecordStep::SetMembers if set.iter().map(Bytes::len).sum::<usize>() > limit => {
            let message = format!("the members are over the limit of {limit} bytes for one reply");
            return Err(Reply::error(message));
        }
        RecordStep::SetMembers => {
            let mut members: Vec<Bytes> = set.iter().cloned().collect();
            members.sort_unstable();
            RecordReply::Items(members)
        }
        _ => return Err(errors::mismatch()),
    })
}

/// Runs steps on a string as one read and at most one write. The read is submitted at once.
///
/// The router passes only reads, and unconditional puts and deletes without a deadline.
pub(super) fn string_steps(asker: &Asker, key: &Bytes, steps: Vec<Step>) -> Pending<StepResult> {
    let read = asker.ask(key, Operation::Get);
    let asker = asker.clone();
    let key = key.clone();
    Box::pin(async move {
        let StoreAnswer::Values {
            mut values,
            mut seen,
            ..
        } = read.answer().await?
        else {
            return Err(errors::mismatch());
        };
        let mut results = Vec::new();
        let mut write = None;
        for step in steps {
            let mut result = StepResult::default();
            result.applied = !values.is_empty();
            match step {
                Step::Get if values.len() > 1 => return Err(errors::siblings(values.len())),
                Step::Get => result.value = values.first().cloned(),
                Step::Put { value, .. } => {
                    result.applied = true;
                    values = vec![value.clone()];
                    write = Some(Operation::put(value));
                }
                Step::Delete { .. } => {
                    values = Vec::new();
                    write = Some(Operation::delete());
                }
                _ => {}
            }
            results.push(result);
        }
        let took_effect = write.is_some();
        if let Some(write) = write {
            seen = asker.ask_after(&key, write, seen).written().await?.seen;
        }
        Ok(Executed {
            results,
            took_effect,
            seen,
        })
    })
}
