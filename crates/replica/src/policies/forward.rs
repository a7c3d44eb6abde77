//! Dot stores that only wrap another one.

/// Implements `DotStore` and `Cell` for a tuple struct by forwarding to its only field, which must
/// keep all concurrent events and have no tombstones.
macro_rules! forward_cell {
    ($type:ty) => {
        impl crdt::DotStore for $type {
            fn is_bottom(&self) -> bool {
                self.0.is_bottom()
            }

            fn dots(&self) -> impl Iterator<Item = crdt::Dot> + '_ {
                self.0.dots()
            }

            fn is_live(&self, dot: crdt::Dot) -> bool {
                self.0.is_live(dot)
            }

            fn live_of(&self, events: &crdt::CausalContext) -> crdt::CausalContext {
                self.0.live_of(events)
            }

            fn join(
                &mut self,
                mine: &impl crdt::Knows,
                other: &Self,
                theirs: &impl crdt::Knows,
            ) -> bool {
                self.0.join(mine, &other.0, theirs)
            }

            fn unknown_to(&self, known: &impl crdt::Knows) -> Self {
                Self(self.0.unknown_to(known))
            }

            fn conflict(&self, other: &Self) -> Option<crdt::Dot> {
                self.0.conflict(&other.0)
            }

            fn heap_bytes(&self) -> usize {
                self.0.heap_bytes()
            }

            fn live_digest(&self) -> Option<u128> {
                self.0.live_digest()
            }
        }

        impl crdt::Cell for $type {
            const PROVES_ITSELF: bool = false;

            fn is_visible(&self) -> bool {
                crdt::Cell::is_visible(&self.0)
            }

            fn tombstone(&self) -> Option<crdt::Timestamp> {
                None
            }

            fn validate(&self) -> Result<(), crdt::InvalidBytes> {
                crdt::Cell::validate(&self.0)
            }
        }
    };
}

pub(super) use forward_cell;
