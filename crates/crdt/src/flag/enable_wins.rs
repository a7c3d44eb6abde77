//! A flag in which a concurrent enable wins over a disable.

use crate::causal::contents::debug_with_contents;
use crate::causal::{DotSet, Edit};

/// A boolean flag in which an enable wins over a concurrent disable. It is initially disabled and
/// leaves no tombstones.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | enable and enable | enabled |
/// | enable and disable | enabled, because the disable did not observe the enable |
/// | disable and disable | disabled |
///
/// **Order and join.** The flag stores one dot per enable and is enabled while any dot remains. As
/// for every [`DotStore`](crate::causal::DotStore), the join keeps a dot if the other replica also
/// stores it or has not seen it.
///
/// **Invariants.** The dots are sorted and unique, as in a [`DotSet`].
///
/// **Cost.** A join takes time linear in the number of stored enables, which is one per replica
/// that enabled the flag concurrently. A disabled flag stores nothing.
///
/// ```
/// use crdt::{Doc, EnableWinsFlag};
///
/// let mut a = Doc::<EnableWinsFlag>::new()?;
/// a.change(|flag| flag.enable());
/// let mut b = Doc::<EnableWinsFlag>::open(&a.save()?)?;
/// a.change(|flag| flag.disable());
/// b.change(|flag| flag.enable());
/// a.merge(&b.save()?)?;
/// assert!(a.is_enabled(), "the disable had not seen the second enable");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** If switching the flag off must take priority over concurrently switching
/// it on, use [`DisableWinsFlag`](crate::DisableWinsFlag).
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.3.
#[doc(alias("EWFlag", "EW-Flag"))]
#[derive(Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct EnableWinsFlag {
    pub(crate) enables: DotSet,
}

debug_with_contents!(EnableWinsFlag, enables, |this, f| {
    this.is_enabled().fmt(f)
});

impl EnableWinsFlag {
    /// Returns `true` if the flag is enabled: it has at least one enable that no disable has
    /// observed.
    pub fn is_enabled(&self) -> bool {
        !self.enables.is_empty()
    }
}

impl Edit<'_, EnableWinsFlag> {
    /// Enables the flag.
    ///
    /// This records a new enable even if the flag is already enabled, so that the flag survives a
    /// concurrent disable.
    pub fn enable(&mut self) {
        self.project(|it| &mut it.enables).replace();
    }

    /// Disables the flag by removing the enables that this change has observed. A concurrent enable
    /// keeps the flag enabled.
    pub fn disable(&mut self) {
        self.project(|it| &mut it.enables).clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::{Cell as _, DotStore, IdentityReused};
    use crate::encoding::InvalidBytes;
    use crate::{Causal, CausalReplica, Dot, ObjectId, ReplicaId};

    type Op = fn(&mut Edit<'_, EnableWinsFlag>);

    /// Applies `ops` concurrently to two replicas of an enabled flag, and returns the merged
    /// states.
    fn concurrently(ops: [Op; 2]) -> Result<[Causal<EnableWinsFlag>; 2], IdentityReused> {
        let [mut a, mut b] =
            [1, 2].map(|id| CausalReplica::<EnableWinsFlag>::new(ObjectId(1), ReplicaId(id)));
        b.join(&a.change(|flag| flag.enable()))?;
        let by_a = a.change(ops[0]);
        let by_b = b.change(ops[1]);
        a.join(&by_b)?;
        b.join(&by_a)?;
        Ok([a.state().clone(), b.state().clone()])
    }

    #[test]
    fn every_row_of_the_outcome_table_holds() -> Result<(), IdentityReused> {
        let enable: Op = |flag| flag.enable();
        let disable: Op = |flag| flag.disable();
        for (ops, enabled) in [
            ([enable, enable], true),
            ([enable, disable], true),
            ([disable, enable], true),
            ([disable, disable], false),
        ] {
            let [a, b] = concurrently(ops)?;
            assert_eq!(a, b);
            assert_eq!(a.is_enabled(), enabled, "{a}");
        }
        Ok(())
    }

    #[test]
    fn a_disabled_flag_holds_nothing() {
        let mut flag = CausalReplica::<EnableWinsFlag>::new(ObjectId(1), ReplicaId(1));
        assert_eq!(flag.to_string(), "1@1 disabled <>");
        let _ = flag.change(|flag| flag.enable());
        assert_eq!(flag.to_string(), "1@1 enabled <1:1>");
        let _ = flag.change(|flag| flag.disable());
        assert!(flag.is_bottom());
    }

    #[test]
    fn a_flag_with_a_counter_zero_is_not_valid() {
        let enables = DotSet::from_iter([Dot::new(ReplicaId(1), 0)]);
        let flag = EnableWinsFlag { enables };
        assert_eq!(flag.validate(), Err(InvalidBytes::ZeroCounter));
    }
}
