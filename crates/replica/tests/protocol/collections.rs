//! Expiring causal values, forgotten counters and tables: their rules, merging and cost.

mod cluster;
mod cost;
mod encoding;
mod expiry;
mod forgetting;
mod table;

use bytes::Bytes;
use crdt::causal::DotFun;
use crdt::counter::Count;
use crdt::store::MapReplica;
use crdt::{AddWinsSet, Edit, ReplicaId, Timestamp};
use replica::api::Execution;
use replica::policies::expiring::ExpiringValue;
use replica::{CausalWrite, Policy};
use serde::{Deserialize, Serialize};

/// One replica of one key.
#[derive(Debug)]
struct Site<P: Policy>(MapReplica<u8, P::Cell>);

impl<P: Policy> Site<P> {
    fn three() -> [Self; 3] {
        [1, 2, 3].map(|id| Self(MapReplica::new(ReplicaId(id))))
    }

    fn cell(&self) -> P::Cell {
        self.0.map().get(&0).cloned().unwrap_or_default()
    }

    /// Executes `write` with `unix_ms` as the time and as the timestamp, and returns the reply.
    fn execute(&mut self, write: &P::Write, unix_ms: u64) -> Bytes {
        let mut execution = Execution::new(Timestamp(unix_ms), unix_ms);
        let _written = self.0.edit(0, None, |edit| {
            let before = ((**edit).clone(), edit.parts().2.next_dot());
            let changed = P::execute(edit, write, &mut execution);
            let after = ((**edit).clone(), edit.parts().2.next_dot());
            assert_eq!(changed, before != after, "{write:?}");
            changed
        });
        execution.reply
    }

    /// Calls `Policy::expire` if the deadline has passed.
    fn expire(&mut self, unix_ms: u64) {
        let is_due = |site: &Self| P::deadline(&site.cell()).is_some_and(|at| at <= unix_ms);
        if is_due(self) {
            self.change(|edit| P::expire(edit, &Execution::new(Timestamp(unix_ms), unix_ms)));
        }
        assert!(!is_due(self));
    }

    fn change(&mut self, change: impl FnOnce(&mut Edit<'_, P::Cell>)) {
        let _written = self.0.edit(0, None, |edit| {
            change(edit);
            true
        });
    }
}

/// Sends the state of the site `from` to the site `to`.
fn send<P: Policy>(sites: &mut [Site<P>], from: usize, to: usize) {
    let state = sites[from].0.list_known(0);
    let _joined = sites[to].0.join(&state).expect("the IDs are distinct");
}

/// Exchanges all states, checks that the sites converge, and returns their cell.
fn settle<P: Policy>(sites: &mut [Site<P>; 3]) -> P::Cell {
    for (from, to) in [(0, 1), (2, 1), (1, 0), (1, 2)] {
        send(sites, from, to);
    }
    let cell = sites[0].cell();
    assert!(sites.iter().all(|site| site.cell() == cell));
    cell
}

/// A counter and a set under one key.
type Record = (DotFun<Count>, AddWinsSet<u64>);

pub(crate) type Records = ExpiringValue<RecordWrite>;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum RecordWrite {
    Increment(i64),
    Add(u64),
    Remove(u64),
}

impl CausalWrite for RecordWrite {
    type Store = Record;

    fn apply(&self, record: &mut Edit<'_, Record>) -> bool {
        match *self {
            Self::Increment(0) => return false,
            Self::Increment(amount) => Count::add_restarting(&mut record.first(), amount),
            Self::Add(member) => record.second().add(member),
            Self::Remove(member) if !record.1.contains(&member) => return false,
            Self::Remove(member) => record.second().remove(&member),
        }
        true
    }

    fn size(&self) -> usize {
        8
    }

    fn is_removal(&self) -> bool {
        matches!(self, Self::Remove(_))
    }
}
