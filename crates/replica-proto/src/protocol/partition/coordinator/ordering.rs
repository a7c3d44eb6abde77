//! How a write comes to win over the writes that were complete when it arrived.
//!
//! | The write | Is ordered by |
//! |---|---|
//! | has a timestamp from its client | that timestamp, so it may lose to a completed write |
//! | must take effect only once | a query phase before it is issued |
//! | is any other last-writer-wins write | being [reissued](super::contested) if it loses |
//! | has concurrent values | its causal context, after a query phase if this node lacks some of that |

use super::expiry::removes_expired;
use super::sessions;
use super::state::{Coordinator, Issued, Job, NewWrite, PendingWrite, Purpose, Writes};
use crate::api::{Config, Floor, Level, Mode, Policy};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Role;

/// The query phase that precedes a write.
pub(super) struct Precondition {
    /// The replicas whose states must be merged, including this node.
    needed: usize,
    /// The events that must have arrived.
    floor: Floor,
    /// Whether this node lacks some of the events in `floor`.
    lacks_events: bool,
}

impl Precondition {
    /// Returns what `write` must wait for, or `None` if the local state suffices.
    ///
    /// The query phase either [orders](Writes::needs_query_phase) the write, or fetches events that
    /// the client has seen. Without those events, the write would become their sibling.
    pub(super) fn of<P: Policy>(
        cx: &Context<P>,
        write: &NewWrite<P::Write>,
        mut floor: Floor,
    ) -> Option<Self> {
        // A context replaces only events that are here. At level `One`, a write waits for other
        // replicas only if its session requires that.
        if let Some(read) = &write.context
            && !P::BY_TIME
            && write.level != Level::One
        {
            crdt::Lattice::join(&mut floor.context, read);
        }
        let needs_quorum = Writes::<P>::needs_query_phase(write)
            || (write.level != Level::One && removes_expired(cx, &write.key));
        let lacks_events = !P::BY_TIME
            && !floor.context.is_empty()
            && !sessions::is_satisfied(cx, &write.key, &floor);
        let needed = if needs_quorum {
            cx.config.read_quorum as usize
        } else {
            1
        };
        (needs_quorum || lacks_events).then_some(Self {
            needed,
            floor,
            lacks_events,
        })
    }
}

/// Returns how many replicas, including this node, include a member of every write quorum.
pub(super) fn needed_for_order<P: Policy>(cx: &Context<P>) -> usize {
    // A node that is leaving the replica set counts itself, but is in no write quorum.
    cx.config.owners_that_meet_writes() + usize::from(cx.members.has_role(Role::Leaver))
}

impl<P: Policy> Coordinator<P> {
    /// Starts the query phase of a write. The write starts when that phase ends.
    pub(super) fn query_before_write(
        &mut self,
        cx: &mut Context<P>,
        mut write: NewWrite<P::Write>,
        precondition: Precondition,
    ) {
        if let Err(error) = sessions::check_nothing_lost(cx, &precondition.floor) {
            return cx.reply(write.request, Err(error));
        }
        cx.counters.session_waits += u64::from(precondition.lacks_events);
        let key = write.key.clone();
        let session = (precondition.floor, write.met);
        let timer = write.timer;
        write.queried_after = Some(cx.local.replica().own_counter());
        let purpose = Purpose::Write(Box::new(write));
        self.query(cx, purpose, key, precondition.needed, session, timer);
    }
}

impl<P: Policy> Writes<P> {
    /// Returns the request that waits for `needed` replicas to have the `issued` event, with what
    /// it does if that event loses.
    pub(super) fn request_for(
        cx: &Context<P>,
        write: &NewWrite<P::Write>,
        issued: &Issued<P::Cell>,
        needed: usize,
    ) -> PendingWrite<P::Write> {
        let is_after_read = write.mode == Some(Mode::AfterRead);
        let fallback = (is_after_read && P::OFFERS_ATOMIC && needed > 1)
            .then(|| Box::new(Job::of_fallback(write, issued.reply.clone())));
        let mut timer = write.timer;
        timer.resending.sent_ms = cx.now.elapsed_ms;
        PendingWrite {
            id: write.request,
            dot: issued.attempt.dot,
            first_counter: issued.new_counter(),
            timestamp: issued.timestamp,
            needed,
            took_effect: issued.took_effect,
            reissue: Self::may_reissue(write).then(|| write.clone()),
            has_no_effect_if_lost: Self::may_lose_to_completed(&cx.config, write),
            operation: write.operation_id(),
            executed: write.mode.map(|mode| (mode, issued.reply.clone())),
            fallback,
            met: write.met,
            timer,
        }
    }

    /// Returns whether a query phase precedes the write, which then need not win.
    ///
    /// A write with an idempotency key needs one instead of reissuing. A reissued event would
    /// execute the write a second time, and a retry that finds the first event would not know.
    pub(super) fn needs_query_phase(write: &NewWrite<P::Write>) -> bool {
        match write.level {
            Level::Linearizable => true,
            Level::Quorum | Level::All => {
                let has_read = write.mode == Some(Mode::AfterRead);
                Self::takes_timestamp(write) && (write.operation.is_some() || has_read)
            }
            Level::One | Level::Sloppy => false,
        }
    }

    /// Returns whether the query phase orders the write after all completed writes of its key.
    pub(super) fn is_ordered(config: &Config, write: &NewWrite<P::Write>) -> bool {
        Self::needs_query_phase(write) && config.reads_meet_writes()
    }

    /// Returns whether a write that was complete before this one arrived may win over it. This
    /// node may lack that write, so only the replies show whether this one has had an effect.
    fn may_lose_to_completed(config: &Config, write: &NewWrite<P::Write>) -> bool {
        let has_own_timestamp = P::timestamp_of(&write.write).is_some();
        has_own_timestamp || (Self::needs_query_phase(write) && !Self::is_ordered(config, write))
    }

    /// Returns whether the write may be reissued: until it wins over all writes that were complete
    /// when it arrived, or until no atomic operation skips it. At level `One` the client has its
    /// reply before that could happen.
    fn may_reissue(write: &NewWrite<P::Write>) -> bool {
        Self::takes_timestamp(write)
            && match write.level {
                Level::One => false,
                Level::Linearizable => P::OFFERS_ATOMIC && write.operation.is_none(),
                _ => !Self::needs_query_phase(write),
            }
    }

    /// Returns whether a timestamp from this node's clock decides if the write wins.
    fn takes_timestamp(write: &NewWrite<P::Write>) -> bool {
        P::BY_TIME && P::timestamp_of(&write.write).is_none()
    }
}
