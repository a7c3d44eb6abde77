//! The list of a cluster's members, and the stream of its changes.

use futures_core::Stream;
use replica::NodeId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::watch;
use tokio_util::sync::ReusableBoxFuture;

/// A node that belongs to the cluster. See [`Node::members`](super::Node::members).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Member {
    /// The member's [ID](super::Node::id).
    pub id: NodeId,
    /// The `host:port` address at which other nodes reach the member. It is `None` over a transport
    /// without addresses, and for a node on `0.0.0.0` that no node has reached yet.
    pub address: Option<String>,
}

/// A change of the list of members.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberEvent {
    /// The member is now on the list: it is new, is back, or has another address. A change of
    /// address causes no other event.
    Joined(Member),
    /// The member has shut down, or was removed from the layout. A node that takes a new ID also
    /// reports its own previous one.
    Left(Member),
    /// No node that this one hears from has reached the member for some seconds. It may come back.
    Failed(Member),
}

/// A [`Stream`] of [`MemberEvent`]s. See [`Node::member_events`](super::Node::member_events).
///
/// The events are the differences between the list that the reader has seen and the current one.
/// A slow reader thus misses changes that have cancelled out, and always ends up with the right
/// list. The stream ends when the node stops.
#[derive(Debug)]
pub struct MemberEvents {
    /// The list after the `queued` events.
    seen: Arc<Roster>,
    queued: VecDeque<MemberEvent>,
    change: ReusableBoxFuture<'static, (Option<Arc<Roster>>, Rosters)>,
}

/// The members at one time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Roster {
    pub(super) addresses: BTreeMap<NodeId, Option<String>>,
    /// The former members that are known to have left, as opposed to failed. `None` means that all
    /// former members have left.
    pub(super) departed: Option<BTreeSet<NodeId>>,
}

pub(super) type Rosters = watch::Receiver<Arc<Roster>>;

impl Roster {
    pub(super) fn members(&self) -> impl Iterator<Item = Member> {
        self.addresses.iter().map(|(id, address)| Member {
            id: *id,
            address: address.clone(),
        })
    }

    /// Returns the events that turn `before` into this list.
    pub(super) fn events_since(&self, before: &Self) -> impl Iterator<Item = MemberEvent> {
        let is_gone = |member: &Member| !self.addresses.contains_key(&member.id);
        let gone = before.members().filter(is_gone);
        let new = self.members().filter(|member| !before.contains(member));
        let departure = |member: Member| {
            let has_left = (self.departed.as_ref()).is_none_or(|ids| ids.contains(&member.id));
            if has_left {
                MemberEvent::Left(member)
            } else {
                MemberEvent::Failed(member)
            }
        };
        gone.map(departure).chain(new.map(MemberEvent::Joined))
    }

    fn contains(&self, member: &Member) -> bool {
        self.addresses.get(&member.id) == Some(&member.address)
    }
}

impl MemberEvents {
    pub(super) fn new(mut rosters: Rosters) -> Self {
        let seen = Arc::clone(&rosters.borrow_and_update());
        Self {
            queued: seen.members().map(MemberEvent::Joined).collect(),
            seen,
            change: ReusableBoxFuture::new(next_roster(rosters)),
        }
    }

    /// Waits for the next event. This method is cancel-safe.
    pub async fn recv(&mut self) -> Option<MemberEvent> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for MemberEvents {
    type Item = MemberEvent;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<MemberEvent>> {
        while self.queued.is_empty() {
            let (roster, rosters) = ready!(self.change.poll(context));
            self.change.set(next_roster(rosters));
            let Some(roster) = roster else {
                break;
            };
            self.queued = roster.events_since(&self.seen).collect();
            self.seen = roster;
        }
        Poll::Ready(self.queued.pop_front())
    }
}

async fn next_roster(mut rosters: Rosters) -> (Option<Arc<Roster>>, Rosters) {
    let is_open = rosters.changed().await.is_ok();
    let roster = is_open.then(|| Arc::clone(&rosters.borrow_and_update()));
    (roster, rosters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    #[test]
    fn member_that_learns_its_address_does_not_leave() {
        let [before, after] = [None, Some("h:1".into())].map(|address| Roster {
            addresses: [(NodeId(1), address)].into(),
            departed: None,
        });
        let events = after.events_since(&before);
        assert!(events.eq(after.members().map(MemberEvent::Joined)));
    }

    proptest! {
        #[test]
        fn reader_at_any_pace_ends_up_with_the_current_list(
            steps in vec((btree_map(0..6_u32, 0..2_u8, 0..6), 0..4_usize), 1..12)
        ) {
            let (sender, rosters) = watch::channel(Arc::<Roster>::default());
            let mut events = MemberEvents::new(rosters);
            let mut list = BTreeMap::new();
            let last = steps.len() - 1;
            for (step, (members, reads)) in steps.into_iter().enumerate() {
                let members = members.into_iter().map(|(id, port)| (NodeId(id), Some(port.to_string())));
                sender.send_replace(Arc::new(Roster { addresses: members.collect(), departed: None }));
                let ready = std::iter::from_fn(|| events.recv().now_or_never().flatten());
                for event in ready.take(if step == last { usize::MAX } else { reads }) {
                    match event {
                        MemberEvent::Joined(it) => prop_assert_ne!(list.insert(it.id, it.address.clone()), Some(it.address)),
                        MemberEvent::Left(it) | MemberEvent::Failed(it) => {
                            prop_assert_eq!(list.remove(&it.id), Some(it.address));
                        }
                    }
                }
            }
            prop_assert_eq!(&list, &sender.borrow().addresses);
        }
    }
}
