//! Applying a client's write to the local map.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell as _, Dot, DotStore as _};
use crdt::store::Listing;
use crdt::{Edit, Timestamp};
use std::sync::Arc;

use super::history::Step;
use super::{LocalState, Update, notify};
use crate::api::panics::caught;
use crate::api::policy::encoded_size;
use crate::api::{Config, Execution, Policy, RequestError};
use crate::protocol::Now;
use crate::protocol::clock::Clock;

/// An upper estimate of the weight that a write adds per byte of its size. Each byte may be a value
/// with its own metadata.
const GROWTH_PER_BYTE: usize = 32;

/// A write to apply to the local map.
pub(crate) struct LocalWrite<'w, W> {
    pub(crate) key: &'w Bytes,
    pub(crate) write: &'w W,
    /// The events that the client had read, which the write replaces.
    pub(crate) context: Option<CausalContext>,
    /// The timestamp of the write must be above this one.
    pub(crate) above: Timestamp,
    /// Whether other replicas must learn of the write even if it changes nothing.
    pub(crate) needs_event: bool,
}

/// A new event and its delta.
type Event<C> = (Dot, Update<C>);

/// The result of [`LocalState::write`].
pub(crate) struct Applied<C> {
    /// The new event and its delta. `None` if the write produced no event.
    pub(crate) written: Option<Event<C>>,
    /// The timestamp of the write.
    pub(crate) timestamp: Timestamp,
    /// The timestamp that the key holds afterwards.
    pub(crate) held: Option<Timestamp>,
    pub(crate) took_effect: bool,
    pub(crate) reply: Bytes,
}

impl<P: Policy> LocalState<P> {
    /// Checks that a write has a timestamp exactly if the store takes timestamps from its clients,
    /// and that the timestamp is above the horizon.
    pub(crate) fn check_timestamp(&self, given: Option<Timestamp>) -> Result<(), RequestError> {
        match (&self.clock, given) {
            (Clock::Caller(_), None) => Err(RequestError::TimestampNeeded),
            (&Clock::Caller(horizon), Some(timestamp)) => {
                // A horizon of zero was never set.
                if timestamp <= horizon && horizon > Timestamp::default() {
                    return Err(RequestError::TimestampBelowHorizon { timestamp, horizon });
                }
                Ok(())
            }
            (_, Some(_)) => Err(RequestError::TimestampNotTaken),
            (_, None) => Ok(()),
        }
    }

    /// Applies a write. It wins over everything that this node has seen of the key, unless its
    /// timestamp comes from the client.
    ///
    /// A write that changes nothing still produces an event if it [needs](LocalWrite::needs_event)
    /// one and no existing event can represent it. The absence of the key may be new to the other
    /// replicas, and so is the write's idempotency key.
    pub(crate) fn write(
        &mut self,
        request: LocalWrite<'_, P::Write>,
        config: &Config,
        now: Now,
    ) -> Result<Applied<P::Cell>, RequestError> {
        let key = request.key;
        let needs_event = request.needs_event;
        self.deadlines.now = now;
        // The horizon may have risen since the request arrived.
        self.check_timestamp(P::timestamp_of(request.write))?;
        let mut applied = if self.track(key) {
            self.write_in_place(request, config, now)?
        } else {
            self.write_to_copy(request, config, now)?
        };
        // Under last-writer-wins, the entry that won represents the write.
        let is_represented = applied.written.is_some() || (P::BY_TIME && self.cell(key).is_some());
        if needs_event && !is_represented {
            applied.written = self.change(key, None, |_| true)?;
        }
        Ok(applied)
    }

    /// Applies a write to a copy of a small value, and keeps the copy if the write takes effect.
    fn write_to_copy(
        &mut self,
        request: LocalWrite<'_, P::Write>,
        config: &Config,
        now: Now,
    ) -> Result<Applied<P::Cell>, RequestError> {
        let key = request.key;
        let given = P::timestamp_of(request.write);
        let limit = limit_of::<P>(request.write, config);
        let mut is_modified = false;
        let mut time = given.ok_or(RequestError::TimestampNeeded);
        let mut held = None;
        let mut took_effect = false;
        let mut fits = Ok(());
        let clock = &mut self.clock;
        let mut reply = Bytes::new();
        let is_encoded = self.is_encoded;
        // Everything that needs the cell runs inside the edit, so that one look-up suffices.
        let change = |edit: &mut Edit<'_, P::Cell>| {
            if given.is_none() {
                let held = P::time_of(edit).unwrap_or_default();
                let next = clock.tick_for_key(held, request.above, now);
                time = next.map_err(clock_error);
            }
            let Ok(time) = &time else {
                return false;
            };
            held = P::time_of(edit);
            let before = P::weight(edit);
            let mut execution = Execution::new(*time, now.unix_ms);
            took_effect = execute::<P>(edit, request.write, &mut execution, is_encoded);
            reply = execution.reply;
            if !took_effect {
                return false;
            }
            fits = check_growth::<P>(before, P::weight(edit), limit);
            // A delete loses a tie, so nothing could ever delete this value.
            if given == Some(Timestamp(u64::MAX)) && edit.is_visible() {
                fits = Err(RequestError::ClockExhausted {
                    may_take_effect: false,
                });
            }
            held = P::time_of(edit);
            is_modified = Edit::modification_count(edit) > 0;
            fits.is_ok()
        };
        let written = caught::<P, _>(|| self.replica.edit(key.clone(), request.context, change))?;
        let timestamp = time?;
        fits?;
        if let Some(written) = &written {
            self.journal.note_key(key);
            self.note_written(key, &written.listing, is_modified);
        }
        Ok(Applied {
            written: written.map(|it| (it.dot, Update::whole(it.listing))),
            timestamp,
            held,
            took_effect,
            reply,
        })
    }

    /// Changes the cell of `key` without checking any limit. Produces an event if `change` returns
    /// `true`. Fails and changes nothing if `change` panics.
    pub(crate) fn change(
        &mut self,
        key: &Bytes,
        seen: Option<CausalContext>,
        change: impl FnOnce(&mut Edit<'_, P::Cell>) -> bool,
    ) -> Result<Option<Event<P::Cell>>, RequestError> {
        let mut is_modified = false;
        let change = |edit: &mut Edit<'_, P::Cell>| {
            let is_kept = change(edit);
            is_modified = Edit::modification_count(edit) > 0;
            is_kept
        };
        if !P::IS_TRUSTED {
            self.back_up(key);
        }
        let first = Dot::new(self.id(), self.replica.own_counter() + 1);
        let Some(history) = self.histories.get_mut(key) else {
            let written = caught::<P, _>(|| self.replica.edit(key.clone(), seen, change))?;
            if let Some(written) = &written {
                self.journal.note_key(key);
                self.note_written(key, &written.listing, is_modified);
            }
            return Ok(written.map(|it| (it.dot, Update::whole(it.listing))));
        };
        let requires = Some(Arc::new(history.requires()));
        let replica = &mut self.replica;
        let backup = &mut history.backup;
        let written =
            caught::<P, _>(|| replica.edit_with_backup(key.clone(), seen, backup, change));
        if P::IS_TRUSTED {
            history.backup = None;
        }
        let Some(written) = written? else {
            return Ok(None);
        };
        if let Listing::Key(listing) = &written.listing
            && let Some(step) = Step::of_write::<P>(listing, first)
        {
            self.record_step(key, step);
            if self.is_gossip
                && let Some(history) = self.histories.get_mut(key)
            {
                history.name_version(written.dot);
            }
        }
        self.note_written(key, &written.listing, is_modified);
        let listing = Arc::new(written.listing);
        Ok(Some((written.dot, Update { listing, requires })))
    }

    /// Removes a last-writer-wins entry of a gossip node, with an event that leaves no tombstone.
    pub(crate) fn forget(&mut self, key: &Bytes) {
        let written = self.replica.forget(key.clone());
        self.journal.note_key(key);
        self.note_written(key, &written.listing, false);
    }

    /// Issues the removals that the joins of one message have made necessary. `sender` is the base
    /// context that came with that message, if any.
    pub(crate) fn repeat_removals(&mut self, sender: &CausalContext) {
        for written in self.replica.repeat_removals(sender) {
            if let Listing::Key(listing) = &written.listing {
                self.note_written(listing.key(), &written.listing, false);
            }
        }
    }

    /// Makes sure that the next change to a large value can be undone.
    fn back_up(&mut self, key: &Bytes) {
        if let Some(history) = self.histories.get_mut(key)
            && history.backup.is_none()
        {
            history.backup = self.replica.map().get(key).cloned();
        }
    }

    /// Returns a new timestamp of this node that is above `above`.
    pub(crate) fn tick(&mut self, above: Timestamp, now: Now) -> Result<Timestamp, RequestError> {
        self.clock.tick_above(above, now).map_err(clock_error)
    }

    /// Applies a write to a large value, in time proportional to the change.
    fn write_in_place(
        &mut self,
        request: LocalWrite<'_, P::Write>,
        config: &Config,
        now: Now,
    ) -> Result<Applied<P::Cell>, RequestError> {
        let LocalWrite { key, write, .. } = request;
        let held = self.time_of(key);
        let next = self.clock.tick_for_key(held, request.above, now);
        let mut execution = Execution::new(next.map_err(clock_error)?, now.unix_ms);
        let limit = limit_of::<P>(write, config);
        let is_encoded = self.is_encoded;
        // Weighing the value takes linear time, so an upper estimate decides whether to do it.
        let estimate = self
            .histories
            .get(key)
            .map_or(0, |history| history.estimate);
        let before = self
            .cell(key)
            .filter(|_| estimate > limit)
            .map_or(0, P::weight);
        let growth = (P::size(write) + 1).saturating_mul(GROWTH_PER_BYTE);
        let is_near_limit = estimate.saturating_add(growth) > limit;
        if is_near_limit {
            self.back_up(key);
        }
        let mut took_effect = false;
        let mut fits = Ok(());
        let mut measured = None;
        let written = self.change(key, request.context, |edit| {
            took_effect = execute::<P>(edit, write, &mut execution, is_encoded);
            // The size of an application's write need not bound its effect.
            let (_, delta, _) = edit.parts();
            let adds_much = || !P::IS_TRUSTED && estimate.saturating_add(P::weight(delta)) > limit;
            if took_effect && (is_near_limit || adds_much()) {
                fits = check_growth::<P>(before, *measured.insert(P::weight(edit)), limit);
            }
            took_effect && fits.is_ok()
        })?;
        fits?;
        if let Some(weight) = measured
            && let Some(history) = self.histories.get_mut(key)
        {
            history.estimate = weight;
        }
        Ok(Applied {
            written,
            timestamp: execution.timestamp,
            held: self.cell(key).and_then(P::time_of),
            took_effect,
            reply: execution.reply,
        })
    }

    /// Updates everything that follows a new local event, except the stored cell.
    fn note_written(&mut self, key: &Bytes, listing: &Listing<Bytes, P::Cell>, is_modified: bool) {
        self.digest = None;
        self.pack(key);
        if self.deadlines.is_used::<P>() {
            let cell = match listing {
                Listing::Key(whole) if P::Cell::PROVES_ITSELF && !whole.cell().is_bottom() => {
                    Some(whole.cell())
                }
                _ => self.replica.map().get(key),
            };
            self.deadlines.update::<P>(key, cell);
        }
        if is_modified {
            notify(&mut self.changed, key);
        }
        if let Listing::Key(listing) = listing {
            self.note_logged(listing.covered().iter().map(|dot| (*dot, key.clone())));
        }
    }
}

/// Executes a write, and returns whether it took effect.
///
/// # Panics
/// If the application's types cannot encode the change. The write can still be undone here, but
/// not when it is saved or sent.
fn execute<P: Policy>(
    edit: &mut Edit<'_, P::Cell>,
    write: &P::Write,
    execution: &mut Execution,
    is_encoded: bool,
) -> bool {
    let took_effect = P::execute(edit, write, execution);
    let (_, delta, _) = edit.parts();
    if took_effect
        && !P::IS_TRUSTED
        && let Err(error) = encoded_size(delta)
    {
        assert!(!is_encoded, "the value cannot be encoded: {error}");
    }
    took_effect
}

/// Converts a clock error into the error that the client sees.
fn clock_error(error: crdt::clock::ClockError) -> RequestError {
    let may_take_effect = false;
    match error {
        crdt::clock::ClockError::Ahead { ahead_ms, bound_ms } => RequestError::TimestampAhead {
            ahead_ms,
            bound_ms,
            may_take_effect,
        },
        _ => RequestError::ClockExhausted { may_take_effect },
    }
}

/// Returns the weight to which `write` may grow a cell. A removal may always add its tombstones.
fn limit_of<P: Policy>(write: &P::Write, config: &Config) -> usize {
    if P::is_removal(write) {
        usize::MAX
    } else {
        config.cell_limit()
    }
}

/// Rejects a write that makes a cell grow beyond `limit`.
///
/// Concurrent writes can take a cell beyond the limit, and such a cell must be able to shrink. A
/// last-writer-wins cell holds one value, which has its own limit.
fn check_growth<P: Policy>(before: usize, size: usize, limit: usize) -> Result<(), RequestError> {
    if !P::BY_TIME && size > limit.max(before) {
        Err(RequestError::CellTooLarge { size, limit })
    } else {
        Ok(())
    }
}
