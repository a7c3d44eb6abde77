//! What our other crates need beyond the public API. Any release may change it.
//!
//! Each trait exposes private methods of one public type under their own names. The methods are
//! documented where they are defined.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::{Config, Level, NodeId, Outcome, PartitionId, Policy, RequestError, Session};
use crate::layout::{Change, Layout, LayoutStatus, Quorums};
use crate::protocol::{Envelope, Node, Now, Partition, Ready, StandIn};

pub use crate::api::identity::position_of;
pub use crate::layout::assignment::{Assignment, ReplicaSet, Seat};
pub use crate::layout::steps::{Reports, SeatReport, SeatReports, SeatState};
pub use crate::protocol::layout_agent::known::Known;
pub use crate::protocol::message::batches::{BatchKind, batch_kind, extend_batch};
pub use crate::protocol::message::is_bulk;
pub use crate::protocol::node::copy_pace::CopyPace;
pub use crate::protocol::node::replication::is_for_stand_in;
pub use crate::protocol::partition::local_reads::Committed;
pub use crate::protocol::partition::seats::Placing;
pub use crate::storage::memory::{Entries, apply};

/// Declares a trait whose methods call the private methods of a type.
macro_rules! expose {
    (trait $name:ident$(<$policy:ident>)? for $type:ty {
        $(fn $method:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)*
    }) => {
        pub trait $name$(<$policy: Policy>)?: Sized {
            $(fn $method($($argument: $kind),*) $(-> $result)?;)*
        }

        #[doc(hidden)]
        impl$(<$policy: Policy>)? $name$(<$policy>)? for $type {
            $(#[inline] fn $method($($argument: $kind),*) $(-> $result)? {
                Self::$method($($argument),*)
            })*
        }
    };
}

expose!(trait ConfigInternals for Config {
    fn of_node(self: &Self, node: NodeId, peers: &BTreeMap<NodeId, Vec<NodeId>>) -> Config;
});

expose!(trait ErrorInternals for RequestError {
    fn is_of_one_owner(self: &Self) -> bool;
});

expose!(trait ChangeInternals for Change {
    fn is_amendment(self: &Self) -> bool;
});

expose!(trait QuorumsInternals for Quorums {
    fn config(self: Self) -> Config;
    fn sealing(self: Self) -> usize;
    fn sealing_among(self: Self, live: usize) -> usize;
    fn settling(self: Self) -> usize;
});

expose!(trait LayoutInternals for Layout {
    fn member_ids(self: &Self) -> impl Iterator<Item = NodeId>;
    fn assignment(self: &Self, partition: PartitionId) -> Option<&Assignment>;
    fn assignments(self: &Self) -> impl Iterator<Item = (PartitionId, &Assignment)>;
    fn unsettled(self: &Self) -> impl Iterator<Item = (PartitionId, &Assignment)>;
    fn is_valid(self: &Self) -> bool;
    fn step(self: &Self, reports: &impl Reports) -> Option<Layout>;
    fn status(self: &Self, reports: &impl Reports) -> LayoutStatus;
});

expose!(trait StandInInternals<P> for StandIn<P> {
    fn follow(self: &mut Self, layout: &Arc<Layout>);
});

expose!(trait PartitionInternals<P> for Partition<P> {
    fn epoch(self: &Self) -> u32;
    fn is_owner(self: &Self) -> bool;
    fn awaits_entry(self: &Self) -> bool;
    fn request_deadline(self: &Self) -> Option<u64>;
    fn seat_report(self: &Self) -> SeatReport;
    fn take_seat(
        config: Config, placing: Placing<'_>, is_new: bool, random: u64, now: Now
    ) -> Option<Self>;
    fn follow(self: &mut Self, placing: Placing<'_>, now: Now) -> bool;
    fn give_up_seat(self: Self) -> Ready<P::Cell>;
    fn handle_message_in(
        self: &mut Self, epoch: u32, from: NodeId, envelope: Envelope<P::Cell>, now: Now
    );
    fn request_chunk(self: &mut Self, now: Now) -> bool;
    fn take_copied_bytes(self: &mut Self) -> Option<usize>;
    fn forget_requests(self: &mut Self);
});

expose!(trait LocalReads<P> for Partition<P> {
    fn replicas_for_read(self: &Self, key: &[u8], level: Level) -> Option<usize>;
    fn peer_ids(self: &Self) -> &[NodeId];
    fn would_reply_to(self: &Self, coordinator: &Self) -> bool;
    fn agreed_outcome(
        self: &Self, key: &Bytes, level: Level, replicas: usize
    ) -> Option<Outcome<P::Cell>>;
    fn read_in_session(
        self: &Self, key: &[u8], session: &mut Session, committed: Committed
    ) -> Option<&P::Cell>;
});

expose!(trait NodeInternals<P> for Node<P> {
    fn changed_unsaved_keys(self: &Self) -> impl Iterator<Item = &Bytes>;
});

#[cfg(feature = "sim")]
expose!(trait SimulatedPartition<P> for Partition<P> {
    fn lead_over_physical_ms(self: &Self) -> u64;
    fn has_fences_or_histories(self: &Self) -> bool;
});

#[cfg(feature = "sim")]
expose!(trait SimulatedNode<P> for Node<P> {
    fn layout_partition(self: &Self) -> Option<&Partition<impl Policy>>;
    fn held_messages(self: &Self) -> impl Iterator<Item = &crate::protocol::MessageOf<P>>;
    fn set_least_room(self: &mut Self, bytes: Option<usize>);
});
