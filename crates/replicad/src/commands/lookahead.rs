//! Starts the reads of pipelined removals together, so that their writes share commits.
//!
//! DEL and SREM read before they write, and later commands wait for that write to be submitted.
//! Taken one at a time, each read would queue behind the previous command's commit. So the
//! connection looks ahead through the commands that it has already received. A removal starts its
//! read at once, and other data commands are held back. The connection then continues all of them
//! in their order, so writes are submitted in the order in which they were sent.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::ask::KEYS_AT_A_TIME;
use super::table::{self, Removal, Spec};
use super::types::DataType;
use super::{Session, Started, dispatch, is, order};

/// The commands that read a key and then remove what they have read.
static REMOVALS: LazyLock<Vec<&Spec>> = LazyLock::new(|| {
    let removals = table::all().filter(|spec| spec.removal == Some(Removal::AfterRead));
    removals.collect()
});

/// The commands of one connection that wait to be continued in order, each with a tag of type `T`.
pub(crate) struct Lookahead<T> {
    /// The arguments of each command, and its state if it has been started.
    commands: Vec<(Vec<Bytes>, Option<Started>, T)>,
    /// The keys of these commands, each with the [`counted_type`] that all its commands share.
    keys: BTreeMap<Bytes, Option<usize>>,
    /// The number of keys, counting repetitions.
    key_count: usize,
    /// Whether the last command still waits for earlier ones. No command may overtake it.
    is_closed: bool,
}

impl<T> Default for Lookahead<T> {
    fn default() -> Self {
        Self {
            commands: Vec::new(),
            keys: BTreeMap::new(),
            key_count: 0,
            is_closed: false,
        }
    }
}

impl<T> Lookahead<T> {
    /// Returns whether no command is waiting.
    pub(crate) const fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Returns whether a command can be added. If not, the waiting commands must be continued first.
    pub(crate) fn accepts(&self, session: &Session, words: &[Bytes]) -> bool {
        let is_removal = is_removal(session, words);
        if self.is_closed || session.transaction.is_some() || self.is_empty() && !is_removal {
            return false;
        }
        let backend = session.backend();
        let is_local = backend.owns_everything();
        // A node that forwards runs the commands of a session one at a time.
        if !is_local && session.guarantees.is_some() {
            return false;
        }
        let Some((spec, keys)) = spec_and_keys(words) else {
            return false;
        };
        let max_keys = KEYS_AT_A_TIME.min(backend.limits().max_pipeline);
        let may_read_early = |key| match self.keys.get(key) {
            Some(shared) => shared.is_some() && *shared == counted_type(spec) && is_local,
            None => true,
        };
        // A command without keys may change the connection, or wait for all earlier commands.
        !keys.is_empty()
            && self.key_count + keys.len() <= max_keys
            && (!is_removal || keys.iter().all(may_read_early))
    }

    /// Adds a command that [`accepts`](Self::accepts) has allowed, and starts it if it is a removal.
    pub(crate) fn push(&mut self, session: &mut Session, words: Vec<Bytes>, tag: T) {
        // Whether a command may start early must not change within one group.
        if self.is_empty() {
            session.note_upgrade();
        }
        if let Some((spec, keys)) = spec_and_keys(&words) {
            self.key_count += keys.len();
            let own = counted_type(spec);
            for key in keys {
                let shared = self.keys.entry(key).or_insert(own);
                *shared = own.filter(|_| *shared == own);
            }
        }
        let started = is_removal(session, &words).then(|| dispatch(session, &words));
        self.is_closed = matches!(started, Some(Started::Resumed(_)));
        self.commands.push((words, started, tag));
    }

    /// Removes and returns the waiting commands, in order.
    pub(crate) fn take(&mut self) -> Vec<(Vec<Bytes>, Option<Started>, T)> {
        std::mem::take(self).commands
    }
}

/// Returns whether a command is a removal with plain requests. Steps read at their coordinator.
fn is_removal(session: &Session, words: &[Bytes]) -> bool {
    let named = |spec: &&&Spec| words.first().is_some_and(|name| is(name, spec.name));
    let spec = REMOVALS.iter().find(named);
    spec.is_some_and(|spec| spec.plain_start(words.len(), session).is_some())
}

/// Returns the index of the type that a command writes, if it [counts removals](DataType::counts_removals).
fn counted_type(spec: &Spec) -> Option<usize> {
    let counted = spec
        .data_type
        .filter(|it| it.counts_removals && spec.is_write());
    counted.map(DataType::index)
}

fn spec_and_keys(words: &[Bytes]) -> Option<(&'static Spec, Vec<Bytes>)> {
    let spec = table::find(words.first()?)?;
    Some((spec, order::keys_of(spec, words)))
}
