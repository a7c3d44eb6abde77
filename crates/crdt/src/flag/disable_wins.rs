//! A flag in which a concurrent disable wins over an enable.

use crate::causal::contents::debug_with_contents;
use crate::causal::{Edit, RemoveWins};

/// A boolean flag in which a disable wins over a concurrent enable. It is initially disabled.
///
/// The flag stores each enable and disable until a later operation that has observed it replaces
/// it. The flag is enabled if it stores at least one enable and no disable.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | enable and enable | enabled |
/// | enable and disable | disabled, because the enable did not observe the disable |
/// | disable and disable | disabled |
///
/// **Order and join.** As for every [`DotStore`](crate::causal::DotStore), the join keeps an enable
/// or a disable if the other replica also stores it or has not seen it.
///
/// **Invariants.** No dot is both an enable and a disable.
///
/// **Cost.** A join takes time linear in the number of stored operations, which is at most one per
/// replica that changed the flag concurrently. A disabled flag keeps the dot of its last disable as
/// a tombstone. [`CausalReplica::purge`](crate::CausalReplica::purge) can drop the tombstone once
/// every replica has seen it.
///
/// ```
/// use crdt::{DisableWinsFlag, Doc};
///
/// let mut a = Doc::<DisableWinsFlag>::new()?;
/// a.change(|flag| flag.enable());
/// let mut b = Doc::<DisableWinsFlag>::open(&a.save()?)?;
/// a.change(|flag| flag.disable());
/// b.change(|flag| flag.enable());
/// a.merge(&b.save()?)?;
/// assert!(!a.is_enabled(), "the enable had not seen the disable");
/// a.change(|flag| flag.enable());
/// assert!(a.is_enabled(), "the last enable had seen the disable");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **When not to use it.** If you disable very many flags and never purge, the tombstones
/// accumulate. [`EnableWinsFlag`](crate::EnableWinsFlag) leaves no tombstones.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.3.
#[doc(alias("DWFlag", "DW-Flag"))]
#[derive(Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct DisableWinsFlag {
    pub(crate) marks: RemoveWins,
}

debug_with_contents!(DisableWinsFlag, marks, |this, f| {
    this.is_enabled().fmt(f)
});

impl DisableWinsFlag {
    /// Returns `true` if the flag is enabled: it stores at least one enable and no disable.
    pub fn is_enabled(&self) -> bool {
        self.marks.is_present()
    }
}

impl Edit<'_, DisableWinsFlag> {
    /// Enables the flag. The flag stays disabled if there is a concurrent disable, one that this
    /// change has not observed.
    pub fn enable(&mut self) {
        self.project(|it| &mut it.marks).add();
    }

    /// Disables the flag. The disable also overrides all concurrent enables.
    pub fn disable(&mut self) {
        self.project(|it| &mut it.marks).remove();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::{DotStore, IdentityReused};
    use crate::{Causal, CausalReplica, Dot, ObjectId, ReplicaId};

    type Op = fn(&mut Edit<'_, DisableWinsFlag>);
    const ENABLE: Op = |flag| flag.enable();
    const DISABLE: Op = |flag| flag.disable();

    /// Applies `start` to two replicas, then `ops` concurrently, and returns the merged state.
    fn concurrently(start: Op, ops: [Op; 2]) -> Result<Causal<DisableWinsFlag>, IdentityReused> {
        let [mut a, mut b] =
            [1, 2].map(|id| CausalReplica::<DisableWinsFlag>::new(ObjectId(1), ReplicaId(id)));
        b.join(&a.change(start))?;
        let by_a = a.change(ops[0]);
        let by_b = b.change(ops[1]);
        a.join(&by_b)?;
        b.join(&by_a)?;
        assert_eq!(a.state(), b.state());
        Ok(a.state().clone())
    }

    #[test]
    fn every_row_of_the_outcome_table_holds() -> Result<(), IdentityReused> {
        for start in [ENABLE, DISABLE] {
            for (ops, enabled) in [
                ([ENABLE, ENABLE], true),
                ([ENABLE, DISABLE], false),
                ([DISABLE, ENABLE], false),
                ([DISABLE, DISABLE], false),
            ] {
                let flag = concurrently(start, ops)?;
                assert_eq!(flag.is_enabled(), enabled, "{flag}");
            }
        }
        Ok(())
    }

    #[test]
    fn an_operation_leaves_one_event_and_only_what_its_author_has_not_seen() {
        let mut flag = CausalReplica::<DisableWinsFlag>::new(ObjectId(1), ReplicaId(1));
        assert!(!flag.is_enabled(), "disabled at first");
        let read = flag.read_context();
        let _ = flag.change(DISABLE);
        let late = flag
            .change_seen(&read, ENABLE)
            .expect("this object's context");
        assert!(!flag.is_enabled(), "this enable had not seen the disable");
        assert_eq!((flag.dots().count(), late.context().event_count()), (2, 1));
        let _ = flag.change(ENABLE);
        assert!(flag.is_enabled());
        assert_eq!(flag.dots().count(), 1);
    }

    #[test]
    fn an_enable_and_a_disable_under_one_dot_are_a_conflict() {
        let [on, off] = [ENABLE, DISABLE].map(|op| {
            let mut flag = CausalReplica::<DisableWinsFlag>::new(ObjectId(1), ReplicaId(1));
            let _ = flag.change(op);
            flag
        });
        let dot = Some(Dot::new(ReplicaId(1), 1));
        assert_eq!((on.conflict(&off), off.conflict(&on)), (dot, dot));
        assert_eq!(on.conflict(&on), None);
        let shown = (on.to_string(), off.to_string());
        assert_eq!(
            shown,
            ("1@1 enabled <1:1>".into(), "1@1 disabled <1:1>".into())
        );
    }
}
