//! Decodes the list of an added field's fragments, without looking into their bytes.

use alloc::vec::Vec;
use core::marker::PhantomData;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use crate::causal::CausalContext;
use crate::causal::unknown::{Field, Fragment};
use crate::codec::InvalidBytes;
use crate::codec::wire::{Allowance, charged};

pub(super) struct Fragments {
    pub(super) list: Vec<Fragment>,
    pub(super) live: CausalContext,
    pub(super) allowance: Allowance,
}

/// The fragments of an unknown field, which stay in memory.
pub(super) struct Kept(pub(super) Fragments);

impl<'de> Deserialize<'de> for Fragments {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (list, allowance) = <(Vec<Fragment>, _)>::deserialize(from)?;
        if list.is_empty() || list.iter().any(|it| it.live.is_empty()) {
            return Err(D::Error::custom(InvalidBytes::Empty("an added field")));
        }
        let live = CausalContext::of_disjoint(list.iter().flat_map(|it| it.live.ranges()));
        let live = live.ok_or_else(|| D::Error::custom(InvalidBytes::DotTwice))?;
        Ok(Self {
            list,
            live,
            allowance,
        })
    }
}

impl<'de> Deserialize<'de> for Kept {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // The second size stands for the name.
        charged(from, PhantomData, |_| 2 * size_of::<Field>()).map(Self)
    }
}
