//! Serialises a [`Progress`].
//!
//! The stored layout has no field for the group or for the kind of checksum. Each takes a position
//! of the view that no member can have.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Progress;
use crate::causal::ReplicaId;
use crate::causal::{OwnerView, Promises};
use crate::clock::HybridClock;
use crate::codec::InvalidBytes;
use crate::codec::wire::{Number, ascending_map};

/// The position that marks a usable checksum. It has no incarnation.
const CHECKSUM: u32 = HybridClock::MAX_SLOT as u32 + 1;
/// The position whose only incarnation is the group.
const GROUP: u32 = CHECKSUM + 1;

#[derive(Serialize, Deserialize)]
#[serde(rename = "Progress")]
struct Wire<'a> {
    id: u16,
    members: Cow<'a, BTreeSet<u16>>,
    view: View,
    own: Cow<'a, Promises>,
    others: Cow<'a, BTreeMap<ReplicaId, Promises>>,
}

type Positions = BTreeMap<Number<u32>, Vec<ReplicaId>>;

#[derive(Serialize, Deserialize)]
#[serde(rename = "OwnerView")]
struct View {
    #[serde(deserialize_with = "positions")]
    positions: Positions,
}

fn positions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Positions, D::Error> {
    ascending_map(deserializer, "positions of an owner view")
}

impl Serialize for Progress {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut positions = Positions::new();
        for (position, incarnation) in self.view.incarnations() {
            let incarnations = positions.entry(Number(position)).or_default();
            incarnations.push(incarnation);
        }
        if self.has_checksum {
            positions.insert(Number(CHECKSUM), Vec::new());
        }
        if let Some(group) = self.group {
            positions.insert(Number(GROUP), [ReplicaId(group)].into());
        }
        let wire = Wire {
            id: self.id,
            members: Cow::Borrowed(&self.members),
            view: View { positions },
            own: Cow::Borrowed(&self.own),
            others: Cow::Borrowed(&self.others),
        };
        wire.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Progress {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wire = Wire::deserialize(deserializer)?;
        let mut has_checksum = false;
        let mut group = None;
        let mut view = OwnerView::default();
        for (Number(position), incarnations) in wire.view.positions {
            match (position, &incarnations[..]) {
                (CHECKSUM, []) => has_checksum = true,
                (GROUP, [ReplicaId(id)]) if has_checksum => group = Some(*id),
                (..CHECKSUM, [_, ..]) if incarnations.is_sorted_by(|a, b| a < b) => {
                    for incarnation in incarnations {
                        view.record(position, incarnation);
                    }
                }
                _ => return Err(D::Error::custom(InvalidBytes::Unsorted("incarnations"))),
            }
        }
        Ok(Self {
            id: wire.id,
            members: wire.members.into_owned(),
            group,
            has_checksum,
            view,
            own: wire.own.into_owned(),
            others: wire.others.into_owned(),
        })
    }
}
