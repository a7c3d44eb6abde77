//! Causal stability: a tombstone can be dropped once every future change is certain to observe it.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use core::cmp::Ordering;
use core::fmt;

use crate::causal::{CausalContext, Digest, ObjectId, ReplicaId};
use crate::collections::text::list;
use crate::lattice::{Difference, Lattice};

/// A replica's statement of which events it has seen, used to decide when tombstones can be purged.
///
/// A report is also a guarantee that every later change by that replica observes the reported
/// events. Only [`CausalReplica::report`](crate::CausalReplica::report) creates reports, and the
/// replica then enforces the guarantee. Persist the replica's [`Frontier`] before sending the
/// report to another machine.
#[doc(alias = "stability report")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[must_use = "send this report to the replicas that purge tombstones"]
pub struct Report {
    object: ObjectId,
    member: ReplicaId,
    digest: Digest,
}

impl Report {
    pub(crate) const fn new(object: ObjectId, member: ReplicaId, digest: Digest) -> Self {
        Self {
            object,
            member,
            digest,
        }
    }

    /// Returns the ID of the object that this report describes.
    pub const fn object(&self) -> ObjectId {
        self.object
    }

    /// Returns the ID of the replica that made this report.
    pub const fn member(&self) -> ReplicaId {
        self.member
    }

    /// Returns the digest of the reporting replica's state at the time of the report.
    pub const fn digest(&self) -> &Digest {
        &self.digest
    }
}

/// Collects a [`Report`] from every writer of an object, to determine which tombstones can be
/// purged safely.
///
/// The writers are called *members*. An event is *causally stable* once every member has reported
/// it.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two reports from one member | the two reports are joined |
/// | reports from two members | both are kept |
/// | a report from a non-member | the sender becomes a member |
/// | reports about two objects | both are kept; each counts only for its own object |
///
/// **Order and join.** The [`Digest`]s are compared and joined separately for each object and
/// member. The join takes the union of the members; an additional member can only delay a purge. To
/// remove a member that will never write again, create a new `Stability` without it.
///
/// **Invariants.** None.
///
/// **Cost.** One digest per member. Computing a [`certificate`](Self::certificate) takes time
/// linear in the total number of ranges in the digests.
///
/// ```
/// use crdt::causal::{NotStable, Stability};
/// use crdt::{CausalReplica, ObjectId, RemoveWinsSet, ReplicaId};
///
/// let mut a = CausalReplica::<RemoveWinsSet<&str>>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<RemoveWinsSet<&str>>::new(ObjectId(1), ReplicaId(2));
/// // A removes "eve" while B concurrently adds her.
/// let removed = a.change(|set| set.remove("eve"));
/// let added = b.change(|set| set.add("eve"));
/// let mut stability = Stability::new(ObjectId(1), [ReplicaId(1), ReplicaId(2)]);
/// stability.report(&a.report());
/// assert_eq!(a.purge(&stability).unwrap_err(), NotStable::NotReported { member: ReplicaId(2) });
/// a.join(&added)?;
/// b.join(&removed)?;
/// for replica in [&mut a, &mut b] {
///     stability.report(&replica.report());
/// }
/// let purged = a.purge(&stability).expect("all have reported, and all of it is here");
/// assert_eq!((a.contains("eve"), a.tombstone_count()), (false, 0));
/// b.join(&purged)?;
/// assert_eq!(a.state(), b.state());
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// **When not to use it.** Do not use it if the set of writers is unknown. It is also unsuitable if
/// clients hold read contexts for a long time between a read and a write: after a replica reports,
/// it rejects older read contexts.
///
/// Source: Baquero, Almeida, Shoker, *Making Operation-based CRDTs Operation-based*, 2014, section
/// 5 (causal stability), adapted to state-based CRDTs and to removals that generate no dot.
///
/// # Why purging is safe
///
/// Assume that every writer of the object is a member and that replica P has obtained a
/// certificate. P has then received every reported change, including removals. Consider one part of
/// the store, such as one element of a set. Let L be the events of that part that are live at P,
/// and assume that every report includes all of L. Any change falls into one of two cases:
///
/// 1. The change was made before its writer's report. The report includes the change, so P has
///    received it. The change made no event in L obsolete, because L is live at P. Any event that
///    it created in this part is either in L or obsolete at P.
/// 2. The change was made after its writer's report. The writer had seen L when it reported, so the
///    change observes all of L. If the change modifies this part at all, it makes all of L
///    obsolete.
///
/// So at every replica, now and later, either all events in L are obsolete or none is. Suppose that
/// L is invisible to readers, as a remove marker and the adds that it overrides are. P may then
/// drop all of L from its store and keep the dots in its causal context. No visible value changes
/// at any replica, and purged and unpurged states still converge when joined.
///
/// P must not drop the remove marker alone, because the adds would become visible again. Nor may P
/// purge while some member has not seen one of the adds, or while a removal of one of the adds has
/// not reached P. Such an add could later become visible without the remove marker that overrides
/// it.
#[doc(alias("causal stability", "garbage collection"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Stability {
    reports: BTreeMap<(ObjectId, ReplicaId), Digest>,
}

/// A certificate that a set of events is causally stable: every member has seen them, and every
/// future change will observe them.
///
/// [`Stability::certificate`] creates it. The certificate is valid only for the replica whose
/// digest was passed to that method, so it cannot be persisted or sent.
#[doc(alias = "stability certificate")]
#[derive(Debug, PartialEq, Eq)]
#[must_use = "use this certificate to purge tombstones"]
pub struct Stable {
    context: CausalContext,
}

/// The reason why tombstones cannot be purged yet.
///
/// This is an expected condition, not a fault. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotStable {
    /// The [`Stability`] has no members for this object. Members and reports of other objects do
    /// not count.
    #[error("cannot purge: the object has no members; pass its writers to `Stability::new`")]
    NoMembers,
    /// A member has not reported yet, or has reported only an empty state.
    #[error("cannot purge yet: member {member} has not reported any events; wait for its report")]
    NotReported {
        /// The member whose report is missing or empty.
        member: ReplicaId,
    },
    /// A member's stability report includes events or removals that this replica has not received.
    /// Join that member's state first.
    #[error(
        "cannot purge yet: this replica lacks changes that member {member} reported; \
         join that member's state first"
    )]
    NotHere {
        /// The member whose changes this replica lacks.
        member: ReplicaId,
    },
}

/// The garbage-collection metadata of a [`CausalReplica`](crate::CausalReplica): the events that it
/// has reported, and the events that were stable when it purged.
///
/// A frontier is small and must survive restarts. Persist it with the state, and pass it to
/// [`CausalReplica::restore_with_frontier`](crate::CausalReplica::restore_with_frontier).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Frontier {
    pub(crate) reported: CausalContext,
    pub(crate) purged: CausalContext,
}

/// The error returned when a peer lacks events that every member had seen when this replica purged
/// tombstones.
///
/// Such a peer is not a member, or it has lost data. Its changes may not have observed the purged
/// tombstones, so joining them is unsafe. Nothing was changed.
///
/// To recover, discard the peer's state and restart the peer from a member's state. The peer must
/// then write under a new replica ID that is registered as a member.
#[doc(alias = "stale peer")]
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[error(
    "the peer lacks the events {missing}, which every member had seen when this replica purged \
     tombstones; restart the peer from a member's state under a new replica ID"
)]
pub struct BehindFrontier {
    /// The stable events that the peer lacks.
    pub missing: Box<CausalContext>,
}

impl Stability {
    /// Creates a tracker for `object` with no reports yet.
    ///
    /// `members` must include every replica that can ever write to the object.
    pub fn new(object: ObjectId, members: impl IntoIterator<Item = ReplicaId>) -> Self {
        let members = members
            .into_iter()
            .map(|id| ((object, id), Digest::default()));
        Self {
            reports: members.collect(),
        }
    }

    /// Records a member's report. Returns `true` if it added new information.
    ///
    /// Reports may arrive late, duplicated and in any order. The report itself serves as the delta:
    /// to update another `Stability`, pass it the same report.
    pub fn report(&mut self, report: &Report) -> bool {
        let of = (report.object, report.member);
        let is_new = !self.reports.contains_key(&of);
        let noted = self.reports.entry(of).or_default();
        noted.join(&report.digest) | is_new
    }

    /// Iterates over the members of `object`, whose reports a purge needs, in ascending order.
    pub fn members(&self, object: ObjectId) -> impl Iterator<Item = ReplicaId> + '_ {
        self.about(object).map(|(member, _)| member)
    }

    fn about(&self, object: ObjectId) -> impl Iterator<Item = (ReplicaId, &Digest)> {
        let all = (object, ReplicaId(0))..=(object, ReplicaId(u64::MAX));
        let reports = self.reports.range(all);
        reports.map(|((_, member), digest)| (*member, digest))
    }

    /// Computes which events of `object` are causally stable, for the replica whose digest is
    /// `own`.
    ///
    /// [`CausalReplica::purge`](crate::CausalReplica::purge) calls this method itself.
    ///
    /// # Errors
    /// [`NotStable`] if the object has no members, a member has not reported yet, or `own` lacks
    /// changes that a member reported.
    pub fn certificate(&self, object: ObjectId, own: &Digest) -> Result<Stable, NotStable> {
        let mut stable: Option<CausalContext> = None;
        for (member, report) in self.about(object) {
            if report.context().is_empty() {
                return Err(NotStable::NotReported { member });
            }
            if !matches!(
                report.partial_cmp(own),
                Some(Ordering::Less | Ordering::Equal)
            ) {
                return Err(NotStable::NotHere { member });
            }
            stable = Some(match stable {
                Some(stable) => stable.intersection(report.context()),
                None => report.context().clone(),
            });
        }
        let context = stable.ok_or(NotStable::NoMembers)?;
        Ok(Stable { context })
    }
}

impl Stable {
    /// Returns the dots of the stable events: those that every member has seen.
    pub const fn context(&self) -> &CausalContext {
        &self.context
    }
}

impl Frontier {
    /// Returns the events that the replica has declared as seen in its [`Report`]s. Every later
    /// change by the replica must observe them, so the replica rejects a read context that lacks
    /// any of them.
    pub const fn reported(&self) -> &CausalContext {
        &self.reported
    }

    /// Returns the events that every writer had seen when the replica purged tombstones. A peer
    /// must have seen all of them to synchronise with the replica.
    pub const fn purged(&self) -> &CausalContext {
        &self.purged
    }
}

impl Lattice for Stability {
    fn join(&mut self, other: &Self) -> bool {
        let mut grew = false;
        for (member, theirs) in &other.reports {
            grew |= !self.reports.contains_key(member);
            grew |= self.reports.entry(*member).or_default().join(theirs);
        }
        grew
    }
}

impl Difference for Stability {
    fn difference(&self, other: &Self) -> Self {
        let news = self.reports.iter().filter_map(|(member, mine)| {
            let news = match other.reports.get(member) {
                Some(theirs) if mine <= theirs => return None,
                Some(theirs) => mine.difference(theirs),
                None => mine.clone(),
            };
            Some((*member, news))
        });
        let mut difference = Self::default();
        difference.reports.extend(news);
        difference
    }
}

impl PartialOrd for Stability {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let below = |a: &Self, b: &Self| {
            let mut reports = a.reports.iter();
            reports.all(|(member, mine)| b.reports.get(member).is_some_and(|theirs| mine <= theirs))
        };
        crate::lattice::order_of_inclusion(below(self, other), below(other, self))
    }
}

impl fmt::Display for Report {
    /// Formats the report as `member@object: digest`, for example `1@7: <1:0+3> of <1:3>`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}: {}", self.member, self.object, self.digest)
    }
}

impl fmt::Display for Stability {
    /// Formats each member's reports as `member@object: digest`.
    ///
    /// In `{1@7: <1:0+3> of <1:3>, 2@7: <> of <>}`, member 2 of object 7 has not reported yet.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reports = self.reports.iter();
        let shown =
            reports.map(|((object, member), digest)| format!("{member}@{object}: {digest}"));
        list(f, "{", shown, "}")
    }
}

impl fmt::Display for Frontier {
    /// Formats both sets of events, for example `reported <1:3>, purged <1:2>`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "reported {}, purged {}", self.reported, self.purged)
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::Stability;
    use crate::causal::{Digest, ObjectId, ReplicaId};
    use crate::codec::InvalidBytes;
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    impl Serialize for Stability {
        /// Serialises a list of `((object, member), digest)` entries, sorted by object and member.
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(&self.reports)
        }
    }

    impl<'de> Deserialize<'de> for Stability {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let reports: Vec<((ObjectId, ReplicaId), Digest)> =
                Deserialize::deserialize(deserializer)?;
            if reports.windows(2).any(|pair| pair[0].0 >= pair[1].0) {
                return Err(D::Error::custom(InvalidBytes::Unsorted("members")));
            }
            let reports = reports.into_iter().collect();
            Ok(Self { reports })
        }
    }
}
