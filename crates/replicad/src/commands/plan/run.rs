//! Executes the operations on one key.

use bytes::Bytes;
use replica::Level;
use replica::api::Floor;
use replica::policies::register::{Condition, DeadlineCondition, Expiry, Step, StepResult};
use std::time::Duration;

use super::key_lock::KeyLock;
use super::route::{Round, Router, Rules, of_string};
use super::{Op, OpResult, Outcome, stepless};
use crate::backend::BoxFuture;
use crate::commands::ask::Asker;
use crate::commands::ask::absence::Repeats;
use crate::commands::ask::notice::Notice;
use crate::commands::ask::records::{Age, RecordRead, record_remains, remove_hidden};
use crate::commands::ask::steps::{Executed, Pending};
use crate::commands::errors::{although, changed_type, is_refusal, mismatch, too_slow};
use crate::commands::order::{Entry, Kind};
use crate::limits::reply_timeout_ms;
use crate::model::now_ms;
use crate::model::policies::{RecordReply, RecordResult, RecordStep, RecordSummary};
use crate::model::store::{RecordProbe, Space, overwrites};
use crate::resp::reply::Reply;

const HALF_DONE: &str = "the key's string or its counter, set or hash was changed, but not both";

/// How the operations on a key are executed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Path {
    /// At level `One`, the local replica holds no string. One request executes all operations.
    Record,
    /// The first operation overwrites the key with a string, and no other needs a record.
    Overwrite,
    /// No operation writes. Both keyspaces are read at the same time.
    Read,
    /// Both keyspaces are read first, to find the one that executes the operations.
    Survey,
}

/// The operations on one key, in their order.
pub(super) struct KeyRun {
    pub(super) asker: Asker,
    pub(super) key: Bytes,
    pub(super) ops: Vec<Op>,
    /// `None` if the operations need no lock, or have not started.
    pub(super) lock: Option<KeyLock>,
    /// The error of all operations, if they must not start.
    pub(super) failure: Option<Reply>,
    rules: Rules,
    /// What the earlier requests have observed in the keyspace of strings. Each request may go to
    /// another replica.
    seen_strings: Floor,
    seen_records: Floor,
    has_changed: bool,
}

/// A read of whether a key has a string, and of what its record holds.
struct Survey {
    string: Pending<StepResult>,
    record: RecordRead,
}

impl KeyRun {
    pub(super) fn new(asker: Asker, key: Bytes) -> Self {
        let rules = Rules {
            level: asker.level,
            conflict: asker.shared.backend.conflict(),
            may_repeat: true,
        };
        Self {
            asker,
            key,
            ops: Vec::new(),
            lock: None,
            failure: None,
            rules,
            seen_strings: Floor::default(),
            seen_records: Floor::default(),
            has_changed: false,
        }
    }

    pub(super) fn is_write(&self) -> bool {
        !self.ops.iter().all(Op::is_read)
    }

    /// Chooses the path from the operations and from the local replica.
    pub(super) fn path(&self) -> Path {
        let ops = &self.ops;
        let level = self.rules.level;
        let backend = &self.asker.shared.backend;
        // At any other level, the local replica may have missed an acknowledged write.
        if level == Level::One
            && ops.iter().any(Op::is_for_record)
            && ops.iter().all(Op::suits_any_record)
            && backend.owns(&self.key)
        {
            // A new record could end up hidden by a string that this replica has not received.
            let may_create = self.asker.guarantees.is_none();
            let kinds = backend.kinds(&self.key);
            if !kinds.string && (kinds.has_record() || may_create) {
                return Path::Record;
            }
        }
        let overwrites = ops.first().and_then(Op::step).is_some_and(overwrites);
        if overwrites && self.rules.has_string_steps() && ops.iter().all(|op| op.step().is_some()) {
            return Path::Overwrite;
        }
        if self.is_write() {
            Path::Survey
        } else {
            Path::Read
        }
    }

    /// Returns how the operations are ordered with the connection's other commands on the key.
    pub(super) fn kind(&self, path: Path) -> Kind {
        match path {
            _ if !self.asker.shared.backend.owns(&self.key) => Kind::EXCLUSIVE,
            Path::Record => Kind::steps(self.is_write(), Some(Space::Types)),
            Path::Overwrite => Kind::steps(true, Some(Space::Strings)),
            // These operations never move a key to the other keyspace, so their surveys can overlap.
            Path::Survey
                if self.rules.level != Level::Linearizable
                    && self.ops.iter().all(Op::is_for_record) =>
            {
                Kind::steps(true, Some(Space::Types)).queued()
            }
            Path::Read | Path::Survey => Kind::steps(self.is_write(), None).queued(),
        }
    }

    /// Submits the first requests, and returns one result for each operation. `entry` is held until
    /// the results are known.
    pub(super) fn start(mut self, path: Path, entry: Entry) -> BoxFuture<Vec<OpResult>> {
        let refusal = |op| self.rules.refusal(op).or_else(|| self.failure.clone());
        if let Some(refusals) = self.ops.iter().map(|op| refusal(op).map(Err)).collect() {
            return Box::pin(std::future::ready(refusals));
        }
        let count = self.ops.len();
        let lock = self.lock.take_if(|_| path != Path::Survey);
        let results = match path {
            Path::Record => self.on_record(),
            Path::Overwrite => self.overwrite(),
            Path::Read => self.read(Repeats::default()),
            Path::Survey => return self.after_survey(entry),
        };
        Box::pin(async move {
            let _held = entry;
            let failed = |error: Reply| (0..count).map(|_| Err(error.clone())).collect();
            let mut results: Vec<_> = results.await.unwrap_or_else(failed);
            if let Some(lock) = lock {
                lock.end(&mut results, true).await;
            }
            results
        })
    }

    fn after_survey(mut self, entry: Entry) -> BoxFuture<Vec<OpResult>> {
        if self.lock.is_none() && self.rules.level != Level::One {
            self.lock = Some(KeyLock::new(&self.asker, &self.key, &self.ops));
        }
        // The guess that the key holds a string may be wrong, so the command keeps its place in the
        // write queue meanwhile.
        let guess = (entry.is_first_write().then(|| self.steps_for_string())).flatten();
        let is_held = self.lock.as_mut().is_none_or(KeyLock::request);
        let survey = (is_held && guess.is_none()).then(|| self.survey());
        let share = self.asker.share.upgrade();
        let count = self.ops.len();
        let limit_ms = reply_timeout_ms(self.asker.shared.backend.locks().request_timeout_ms());
        let results = detached(async move {
            let _held = share;
            self.rounds(guess, survey, entry).await
        });
        if tokio::runtime::Handle::try_current().is_err() {
            return results;
        }
        // The time counts from the first poll, when the connection's earlier commands have replied.
        Box::pin(async move {
            let results = tokio::time::timeout(Duration::from_millis(limit_ms), results).await;
            results.unwrap_or_else(|_| (0..count).map(|_| Err(too_slow(limit_ms))).collect())
        })
    }

    fn on_record(self) -> BoxFuture<Result<Vec<OpResult>, Reply>> {
        let mut round = Router::without_string(self.rules).route(&self.ops);
        let asked = self.ask_records(std::mem::take(&mut round.records));
        Box::pin(async move {
            let records = asked.await?.results;
            Ok(round.results(&self.ops, self.rules, Vec::new(), records))
        })
    }

    /// Writes the string, and then deletes the record that the string hides.
    fn overwrite(self) -> BoxFuture<Result<Vec<OpResult>, Reply>> {
        let mut round = Router::new(self.rules, false, &RecordSummary::default()).route(&self.ops);
        let expires = self.ops.iter().any(Op::may_remove_string);
        let end_ms = round.strings.iter().filter_map(removes_at_ms).min();
        let age = end_ms.map_or(Age::Unknown, Age::UnknownUntil);
        let asked = self.ask_strings(std::mem::take(&mut round.strings), None);
        // A record that the local replica lacks would reappear once the string is gone.
        let backend = &self.asker.shared.backend;
        let must_read = expires && self.rules.level != Level::One
            || !backend.owns(&self.key)
            || backend.peek(Space::Types, &self.key);
        let record = must_read.then(|| RecordRead::start(&self.asker, &self.key));
        Box::pin(async move {
            let strings = asked.await?.results;
            if let Some(record) = record {
                record.remove(&self.asker, &self.key, age).await?;
                self.settle_type_conflict().await;
            }
            Ok(round.results(&self.ops, self.rules, strings, Vec::new()))
        })
    }

    /// Runs the operations for both cases, a string and no string, and keeps the results that apply.
    fn read(self, mut repeats: Repeats) -> BoxFuture<Result<Vec<OpResult>, Reply>> {
        let mut as_string =
            Router::new(self.rules, true, &RecordSummary::default()).route(&self.ops);
        let mut as_record = Router::without_string(self.rules).route(&self.ops);
        as_string.strings.push(Step::Exists);
        let kinds = self.asker.shared.backend.kinds(&self.key);
        let probe = kinds.is_empty().then(|| self.asker.probe(&self.key));
        let strings = self.ask_strings(std::mem::take(&mut as_string.strings), probe.clone());
        let mut steps = std::mem::take(&mut as_record.records);
        if steps
            .last()
            .is_some_and(|last| *last != RecordStep::Describe)
        {
            steps.push(RecordStep::Describe);
        }
        let early = if kinds.string {
            None
        } else {
            Some(self.ask_records(std::mem::take(&mut steps)))
        };
        Box::pin(async move {
            let Executed { results, seen, .. } = strings.await?;
            if results.last().is_some_and(|exists| exists.applied) {
                return Ok(as_string.results(&self.ops, self.rules, results, Vec::new()));
            }
            let records = early.unwrap_or_else(|| self.ask_records(steps));
            let records = records.await?.results;
            let is_absent =
                matches!(records.last(), Some(Ok(RecordReply::Summary(it))) if it.kinds.is_empty());
            let is_ruled_out = probe.is_some_and(|it| it.absence().is_some());
            if is_absent
                && repeats
                    .is_needed(&self.asker, &self.key, seen.time, is_ruled_out)
                    .await?
            {
                return self.read(repeats).await;
            }
            Ok(as_record.results(&self.ops, self.rules, Vec::new(), records))
        })
    }

    /// Returns atomic steps that need no survey, if the local replica holds a string.
    ///
    /// The first step checks that the string exists. The second has the result of the only
    /// operation if it does, and changes nothing otherwise.
    fn steps_for_string(&self) -> Option<Vec<Step>> {
        let step = match self.ops[..] {
            [Op::String(Step::Increment { by, .. })] => Step::Increment { by, creates: false },
            [
                Op::String(Step::Put {
                    condition: Condition::Absent,
                    returns_old: false,
                    ..
                }),
            ] => Step::delete_if(Condition::Absent),
            _ => return None,
        };
        let kinds = self.asker.shared.backend.kinds(&self.key);
        let is_string = kinds.string && !kinds.has_record() && self.rules.has_string_steps();
        is_string.then(|| vec![Step::Exists, step])
    }

    /// Runs [steps that assume a string](Self::steps_for_string). Returns no result if the key no
    /// longer holds one.
    async fn guess(&mut self, steps: Vec<Step>, entry: &Entry) -> Result<Vec<OpResult>, Reply> {
        if let Some(lock) = &mut self.lock {
            lock.held().await?;
            entry.await_write(true).await?;
            if !lock.begin() {
                return Ok(Vec::new());
            }
        }
        let strings = self.ask_strings(steps, None).await?;
        self.seen_strings.join(&strings.seen);
        self.has_changed |= strings.took_effect;
        let [exists, result] = <[_; 2]>::try_from(strings.results).map_err(|_| mismatch())?;
        Ok(Vec::from_iter(exists.applied.then(|| of_string(result))))
    }

    fn survey(&self) -> Survey {
        let exists = |probe| self.ask_strings(vec![Step::Exists], probe);
        // A probe knows nothing of the writes of earlier rounds.
        let (string, record) = if self.rules.has_string_steps() && !self.has_changed {
            RecordRead::beside(&self.asker, &self.key, exists)
        } else {
            let floor = self.seen_records.clone();
            (
                exists(None),
                RecordRead::after(&self.asker, &self.key, floor),
            )
        };
        Survey { string, record }
    }

    /// Executes all operations. That takes one round, unless the keyspace of an operation depends
    /// on the result of an earlier one.
    async fn rounds(
        mut self,
        mut guess: Option<Vec<Step>>,
        mut first: Option<Survey>,
        mut entry: Entry,
    ) -> Vec<OpResult> {
        let mut results = Vec::with_capacity(self.ops.len());
        let mut repeats = Repeats::default();
        while !self.ops.is_empty() {
            let done = match guess.take() {
                Some(steps) => self.guess(steps, &entry).await,
                None => self.round(first.take(), &mut entry, &mut repeats).await,
            };
            // Another replica can execute the writes only if the run holds the lock alone.
            let may_move = self.asker.coordinator.take().is_some();
            match done {
                Ok(done) => {
                    self.ops.drain(..done.len());
                    results.extend(done);
                }
                Err(error) if may_move && is_refusal(&error) && self.stop_sharing().await => {}
                Err(error) => results.extend(self.ops.drain(..).map(|_| Err(error.clone()))),
            }
        }
        if self.has_changed {
            self.settle_type_conflict().await;
        }
        if let Some(lock) = self.lock {
            lock.end(&mut results, self.has_changed).await;
        }
        results
    }

    async fn stop_sharing(&mut self) -> bool {
        match &mut self.lock {
            Some(lock) => lock.stop_sharing().await,
            None => false,
        }
    }

    /// Waits until a round's writes may be submitted, and protects the lock from preemption.
    /// Returns `false` if the key must be read again.
    async fn secure(
        &mut self,
        round: &Round,
        entry: &Entry,
        is_immediate: bool,
    ) -> Result<bool, Reply> {
        let Some(lock) = &mut self.lock else {
            return Ok(true);
        };
        if !lock.covers(round, &self.ops, self.rules.level) {
            let may_repeat = lock.stop_sharing().await;
            return may_repeat.then_some(false).ok_or_else(changed_type);
        }
        entry.await_write(is_immediate).await?;
        self.asker.coordinator = lock.coordinator();
        Ok(lock.begin())
    }

    /// Deletes the record if a concurrent write has left the local replica with both a string and
    /// a record. The record would otherwise appear when the string expires.
    async fn settle_type_conflict(&self) {
        let asker = &self.asker;
        let key = &self.key;
        let kinds = asker.shared.backend.kinds(key);
        if kinds.string && kinds.has_record() && self.rules.level != Level::One {
            // The command itself has succeeded, and the record stays hidden if this fails.
            let _removed = RecordRead::start(asker, key)
                .remove(asker, key, Age::Unknown)
                .await;
        }
    }

    /// Executes the operations that the survey allows to route, and returns their results. Returns
    /// none if the key must be surveyed again.
    async fn round(
        &mut self,
        survey: Option<Survey>,
        entry: &mut Entry,
        repeats: &mut Repeats,
    ) -> Result<Vec<OpResult>, Reply> {
        if let (None, Some(lock)) = (&survey, &mut self.lock) {
            lock.held().await?;
        }
        let survey = survey.unwrap_or_else(|| self.survey());
        let string = survey.string.await?;
        let has_string = string.results.iter().any(|exists| exists.applied);
        let is_ruled_out = survey.record.is_ruled_out();
        let (record, seen) = survey.record.summary(&self.asker, &self.key).await?;
        self.seen_strings.join(&string.seen);
        self.seen_records.join(&seen);
        let may_reveal = self.ops.iter().any(Op::may_remove_string);
        if has_string && record.kinds.has_record() && may_reveal {
            remove_hidden(&self.asker, &self.key, seen, Age::Unknown).await?;
        }
        let needs_key = |step: &Step| step.is_read() || matches!(step, Step::SetDeadline { .. });
        let is_absent = !has_string && record.kinds.is_empty();
        let all_need_key = self.ops.iter().all(|op| op.step().is_some_and(needs_key));
        // A tombstone must not introduce a key that is over the limit.
        let is_too_long = self.key.len() > self.asker.shared.backend.limits().max_key_bytes
            && self.ops.iter().all(|op| op.step().is_some());
        if is_absent && (all_need_key || is_too_long) {
            if repeats
                .is_needed(&self.asker, &self.key, string.seen.time, is_ruled_out)
                .await?
            {
                return Ok(Vec::new());
            }
            return Ok(self.ops.iter().map(|_| Ok(Outcome::default())).collect());
        }
        let round = Router::new(self.rules, has_string, &record).route(&self.ops);
        self.asker.has_read = true;
        let only_deletes = round.strings == [Step::delete()]
            && round.records.is_empty()
            && self.rules.has_string_steps()
            && self.rules.level != Level::Linearizable;
        let is_immediate =
            (round.strings.is_empty() || only_deletes) && round.op_count() == self.ops.len();
        // The surveys of operations for records can overlap the connection's earlier writes.
        let is_current = !self.ops.iter().all(Op::is_for_record);
        let (strings, records) = match round.known_results(record).filter(|_| is_current) {
            Some(records) => (Vec::new(), records),
            None if !self.secure(&round, entry, is_immediate).await? => return Ok(Vec::new()),
            None => self.execute(&round, entry, is_immediate).await?,
        };
        if round.must_repeat(&strings) {
            self.rules.may_repeat = false;
            return Ok(Vec::new());
        }
        let ops = &self.ops[..round.op_count()];
        let deletes_record =
            round.starts_as_record && matches!(ops, [Op::Key(Step::Delete { .. })]);
        let results = round.results(ops, self.rules, strings, records);
        // The key may have moved to the other keyspace since the survey.
        if (all_need_key || deletes_record) && has_missed_key(ops, &results) && repeats.try_add() {
            return Ok(Vec::new());
        }
        Ok(results)
    }

    async fn execute(
        &mut self,
        round: &Round,
        entry: &mut Entry,
        is_immediate: bool,
    ) -> Result<(Vec<StepResult>, Vec<RecordResult>), Reply> {
        let is_ordered = self.rules.has_string_steps() && self.rules.level != Level::One;
        let mut notice = None;
        if is_ordered && round.replaces_string() {
            notice = Notice::post(&self.asker, &self.key).await;
        }
        // The notice does not start the write, so the end of the connection still discards it.
        let results = entry.write(is_immediate, self.execute_lists(round)).await;
        if let Some(notice) = notice {
            notice.remove().await;
        }
        results
    }

    /// Executes the two lists of a round. The string changes first, so no record that is meant to
    /// stay is ever hidden.
    async fn execute_lists(
        &mut self,
        round: &Round,
    ) -> Result<(Vec<StepResult>, Vec<RecordResult>), Reply> {
        let strings = self.ask_strings(round.strings.clone(), None).await?;
        self.seen_strings.join(&strings.seen);
        self.has_changed |= strings.took_effect;
        let deletes = |step: &Step| matches!(step, Step::Delete { .. });
        let is_replaced = round.starts_as_record && !round.strings.iter().any(deletes);
        if is_replaced && strings.took_effect && round.records == [RecordStep::Delete] {
            let removed = remove_hidden(
                &self.asker,
                &self.key,
                self.seen_records.clone(),
                Age::Older,
            );
            self.seen_records = removed.await.map_err(record_remains)?;
            return Ok((strings.results, vec![Ok(RecordReply::Flag(true))]));
        }
        let records = self.ask_records(round.records.clone()).await;
        let records = records.map_err(|error| {
            if strings.took_effect {
                although(error, HALF_DONE)
            } else {
                error
            }
        })?;
        self.seen_records.join(&records.seen);
        self.has_changed |= records.took_effect;
        Ok((strings.results, records.results))
    }

    fn ask_strings(&self, steps: Vec<Step>, probe: Option<RecordProbe>) -> Pending<StepResult> {
        let floor = self.seen_strings.clone();
        if self.rules.has_string_steps() || steps.is_empty() {
            self.asker.string_steps(&self.key, steps, floor, probe)
        } else {
            stepless::string_steps(&self.asker, &self.key, steps)
        }
    }

    fn ask_records(&self, steps: Vec<RecordStep>) -> Pending<RecordResult> {
        let floor = self.seen_records.clone();
        self.asker.record_steps(&self.key, steps, floor)
    }
}

/// Returns whether no operation applied, although one of them applies to any key that exists.
fn has_missed_key(ops: &[Op], results: &[OpResult]) -> bool {
    let always_applies = |step: &Step| match step {
        Step::SetDeadline { expiry, condition } => {
            *condition == DeadlineCondition::Always && *expiry != Expiry::Never
        }
        _ => matches!(step, Step::Get | Step::Exists) || *step == Step::delete(),
    };
    let is_miss = |result: &OpResult| matches!(result, Ok(it) if !it.applied && it.value.is_none());
    ops.iter().filter_map(Op::step).any(always_applies) && results.iter().all(is_miss)
}

/// Returns the earliest Unix time at which a step that starts now removes its string.
fn removes_at_ms(step: &Step) -> Option<u64> {
    match *step {
        Step::Put { expiry, .. } | Step::SetDeadline { expiry, .. } => match expiry {
            Expiry::After(ttl_ms) => Some(now_ms().saturating_add(ttl_ms)),
            Expiry::At(deadline_ms) => Some(deadline_ms),
            _ => None,
        },
        _ => matches!(step, Step::Delete { .. }).then_some(0),
    }
}

/// Runs a future in its own task, if there is a runtime.
///
/// A connection polls only the oldest reply. Without a task, the writes that follow pipelined
/// surveys would start one at a time and could not share commits.
pub(in crate::commands) fn detached<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<T> {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else {
        return Box::pin(future);
    };
    let task = runtime.spawn(future);
    Box::pin(async {
        match task.await.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(output) => output,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is shutting down, and drops the connection's task too.
            Err(Err(_)) => std::future::pending().await,
        }
    })
}
