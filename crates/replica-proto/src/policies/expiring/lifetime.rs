//! The events that decide when a value expires, and which writes outlive it.

use crdt::Edit;
use crdt::causal::{CausalContext, Dot, DotFun, DotRange, DotStore as _};
use serde::{Deserialize, Serialize};

/// The part of an [`Expiring`](super::Expiring) cell that holds the deadline.
///
/// It is a dot store with two kinds of events. A *deadline mark* records a change of the deadline.
/// A *stamp* records the time of one writer's last write. Each writer has at most one of each.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lifetime(DotFun<Event>);

crdt::causal::forward_store!([] Lifetime, 0, |this| !this.0.is_empty());

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Event {
    /// A stamp. The writer's events with counters below `since` precede its first stamped write.
    Wrote { unix_ms: u64, since: u64 },
    /// A deadline mark, with the dots of the stamps that it observed.
    Expires { unix_ms: u64, observed: Box<[Dot]> },
    /// A deadline mark that removes the deadline.
    Persists,
}

/// The approximate size of an event in a message, without the dots that it observed.
const EVENT_BYTES: usize = 24;

/// The approximate size of an observed dot in a message.
const DOT_BYTES: usize = 12;

impl Lifetime {
    /// Returns the latest of the recorded deadlines, in milliseconds since the Unix epoch. Returns
    /// `None` if no deadline is recorded, or if one of the recorded changes removes the deadline.
    ///
    /// A deadline can stay recorded after its value is gone. This method still returns such a
    /// deadline, whereas [`Expiring::deadline`](super::Expiring::deadline) returns `None`.
    pub fn deadline(&self) -> Option<u64> {
        let mut latest = None;
        for event in self.0.values() {
            match event {
                Event::Wrote { .. } => {}
                Event::Expires { unix_ms, .. } => latest = latest.max(Some(*unix_ms)),
                Event::Persists => return None,
            }
        }
        latest
    }

    /// Returns the approximate size of the lifetime in a message, in bytes.
    pub fn weight(&self) -> usize {
        let observed = self.0.values().flat_map(Event::observed).count();
        self.0.len() * EVENT_BYTES + observed * DOT_BYTES
    }

    /// Returns the events that outlive `deadline`: the unobserved ones of each writer whose last
    /// write is unobserved and not before the deadline. The result includes those writers' stamps.
    pub(super) fn survivors(&self, deadline: u64) -> CausalContext {
        let late = self.0.iter().filter_map(|(dot, event)| match *event {
            Event::Wrote { unix_ms, since } if unix_ms >= deadline => Some((dot, since)),
            _ => None,
        });
        late.filter_map(|(stamp, since)| {
            let observed = self.0.values().flat_map(Event::observed);
            let observed = observed.filter(|dot| dot.replica == stamp.replica);
            let observed = observed.map(|dot| dot.counter).max().unwrap_or(0);
            // A reset gives a writer's count a new dot without a stamp, so the range has no end.
            (observed < stamp.counter).then(|| DotRange {
                first: since.clamp(observed + 1, stamp.counter),
                last: u64::MAX,
                ..stamp.into()
            })
        })
        .collect()
    }

    /// Replaces the writer's stamp after a write whose first event has the counter `first`.
    pub(super) fn stamp(edit: &mut Edit<'_, Self>, unix_ms: u64, first: u64) {
        let (lifetime, _, events) = edit.parts();
        let writer = events.next_dot().replica;
        let mut since = first;
        let mut replaced = CausalContext::default();
        for (dot, event) in lifetime.0.iter().filter(|(dot, _)| dot.replica == writer) {
            if let Event::Wrote { since: earlier, .. } = event {
                since = since.min(*earlier);
                events.supersede(dot);
                replaced.insert(dot);
            }
        }
        Self::drop_events(edit, &replaced);
        Self::add(edit, Event::Wrote { unix_ms, since });
    }

    /// Replaces the observed marks with one for `deadline`.
    pub(super) fn mark(edit: &mut Edit<'_, Self>, deadline: Option<u64>) {
        Self::remove_marks(edit);
        let (lifetime, _, events) = edit.parts();
        let stamps = lifetime.0.iter().filter(|(_, event)| !event.is_mark());
        let stamps = stamps.map(|(dot, _)| dot);
        let observed = stamps.filter(|dot| events.has_seen(*dot)).collect();
        let expires = deadline.map(|unix_ms| Event::Expires { unix_ms, observed });
        Self::add(edit, expires.unwrap_or(Event::Persists));
    }

    /// Removes the observed marks.
    pub(super) fn remove_marks(edit: &mut Edit<'_, Self>) {
        Self::remove_if(edit, |_, event| event.is_mark());
    }

    /// Removes the observed stamps that are not in `spared`.
    pub(super) fn remove_stamps(edit: &mut Edit<'_, Self>, spared: &CausalContext) {
        Self::remove_if(edit, |dot, event| !event.is_mark() && !spared.contains(dot));
    }

    fn remove_if(edit: &mut Edit<'_, Self>, is_removed: impl Fn(Dot, &Event) -> bool) {
        let (lifetime, _, events) = edit.parts();
        let chosen = lifetime.0.iter().filter(|(dot, e)| is_removed(*dot, e));
        let removed = events.make_all_obsolete(&chosen.map(|(dot, _)| dot).collect());
        Self::drop_events(edit, &removed);
    }

    fn drop_events(edit: &mut Edit<'_, Self>, obsolete: &CausalContext) {
        let (lifetime, delta, _) = edit.parts();
        *lifetime = lifetime.unknown_to(obsolete);
        *delta = delta.unknown_to(obsolete);
    }

    fn add(edit: &mut Edit<'_, Self>, event: Event) {
        let (lifetime, delta, events) = edit.parts();
        Edit::new(&mut lifetime.0, &mut delta.0, events).add(event);
    }
}

impl Event {
    const fn is_mark(&self) -> bool {
        !matches!(self, Self::Wrote { .. })
    }

    fn observed(&self) -> &[Dot] {
        match self {
            Self::Expires { observed, .. } => observed,
            Self::Wrote { .. } | Self::Persists => &[],
        }
    }
}
