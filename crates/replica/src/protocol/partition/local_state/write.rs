//! Applying a client's write to the local map.

use bytes::Bytes;
use crdt::{CausalContext, Cell as _, DotStore as _, Listing, Timestamp, Written};

use super::{LocalState, notify};
use crate::protocol::clock::Clock;
use crate::{Config, Now, Policy, RequestError};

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

/// The result of [`LocalState::write`].
pub(crate) struct Applied<C> {
    /// The new event and its delta. `None` if the write produced no event.
    pub(crate) written: Option<Written<Bytes, C>>,
    /// The timestamp of the write.
    pub(crate) timestamp: Timestamp,
    /// The timestamp that the key holds afterwards.
    pub(crate) held: Option<Timestamp>,
    pub(crate) took_effect: bool,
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
        let given = P::timestamp_of(request.write);
        // The horizon may have risen since the request arrived.
        self.check_timestamp(given)?;
        let mut time = given.ok_or(RequestError::TimestampNeeded);
        let (mut held, mut took_effect, mut fits) = (None, false, Ok(()));
        let (clock, limit) = (&mut self.clock, config.cell_limit());
        // Everything that needs the cell runs inside the edit, so that one look-up suffices.
        let change = |edit: &mut crdt::Edit<'_, P::Cell>| {
            if given.is_none() {
                let held = P::time_of(edit).unwrap_or_default();
                let next = clock.tick_for_key(held, request.above, now);
                time = next.map_err(clock_error);
            }
            let Ok(time) = &time else {
                return false;
            };
            let before = P::weight(edit);
            took_effect = P::apply(edit, request.write, *time);
            fits = check_growth::<P>(before, edit, limit);
            // A delete loses a tie, so nothing could ever delete this value.
            if took_effect && given == Some(Timestamp(u64::MAX)) && edit.is_visible() {
                let may_take_effect = false;
                fits = Err(RequestError::ClockExhausted { may_take_effect });
            }
            if fits.is_err() {
                return false;
            }
            held = P::time_of(edit);
            // Under last-writer-wins, the entry that won represents the write.
            let is_represented = P::BY_TIME && !edit.is_bottom();
            took_effect || (request.needs_event && !is_represented)
        };
        let written = self.replica.edit(key.clone(), request.context, change);
        let timestamp = time?;
        fits?;
        if let Some(written) = &written {
            self.digest = None;
            self.journal.note_key(key);
            if took_effect {
                notify(&mut self.changed, key);
            }
            if let Listing::Key(listing) = &written.listing {
                self.note_logged(listing.covered().iter().map(|dot| (*dot, key.clone())));
            }
        }
        Ok(Applied {
            written,
            timestamp,
            held,
            took_effect,
        })
    }
}

/// Converts a clock error into the error that the client sees.
fn clock_error(error: crdt::ClockError) -> RequestError {
    let may_take_effect = false;
    match error {
        crdt::ClockError::Ahead { ahead_ms, bound_ms } => RequestError::TimestampAhead {
            ahead_ms,
            bound_ms,
            may_take_effect,
        },
        _ => RequestError::ClockExhausted { may_take_effect },
    }
}

/// Rejects a write that makes a cell grow beyond `limit`.
///
/// Concurrent writes can take a cell beyond the limit, and such a cell must be able to shrink. A
/// last-writer-wins cell holds one value, which has its own limit.
fn check_growth<P: Policy>(
    before: usize,
    cell: &P::Cell,
    limit: usize,
) -> Result<(), RequestError> {
    match P::weight(cell) {
        size if !P::BY_TIME && size > limit.max(before) => {
            Err(RequestError::CellTooLarge { size, limit })
        }
        _ => Ok(()),
    }
}
