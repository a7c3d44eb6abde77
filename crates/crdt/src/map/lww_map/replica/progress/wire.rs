//! Serialises a [`Progress`] in the layout of version 0.1.4, which has no field for the [`Form`].
//!
//! The form takes two positions of the view that no member can have. The first has no incarnation,
//! so 0.1.4 refuses to decode it, instead of comparing a checksum that it does not know.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Form, Progress};
use crate::causal::ReplicaId;
use crate::causal::{OwnerView, Promises};
use crate::clock::HybridClock;
use crate::codec::InvalidBytes;
use crate::codec::wire::{Number, ascending_map};

/// The position that marks any form but the released one.
const UPGRADED: u32 = HybridClock::MAX_SLOT as u32 + 1;
/// The position whose only incarnation is the group.
const GROUP: u32 = UPGRADED + 1;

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
        if self.form != Form::Released {
            positions.insert(Number(UPGRADED), Vec::new());
        }
        if let Form::Group(group) = self.form {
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
        let mut form = Form::Released;
        let mut view = OwnerView::default();
        for (Number(position), incarnations) in wire.view.positions {
            match (position, &incarnations[..]) {
                (UPGRADED, []) => form = Form::Upgraded,
                (GROUP, [ReplicaId(group)]) if form == Form::Upgraded => form = Form::Group(*group),
                (..UPGRADED, [_, ..]) if incarnations.is_sorted_by(|a, b| a < b) => {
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
            form,
            view,
            own: wire.own.into_owned(),
            others: wire.others.into_owned(),
        })
    }
}
