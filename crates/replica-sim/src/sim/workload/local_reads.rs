//! Compares a session's local read, which the drivers use as a shortcut, with the usual request.

use bytes::Bytes;

use replica_proto::api::{Level, Outcome, Session};
use replica_proto::internal::Committed;
use replica_proto::protocol::Partition;

/// Reads `key` at `partition` in both ways, with copies of `session`. Returns whether the shortcut
/// applies, or how it differs.
pub(super) fn compare(
    partition: &Partition,
    key: &Bytes,
    session: &Session,
) -> Result<bool, String> {
    let mut usual = session.clone();
    let outcome = partition.read_one(key, &session.floor_of_reads(key));
    if let Ok(Some(outcome)) = &outcome {
        let _bounded = usual.note_per_key(key, outcome);
    }
    if partition.replicas_for_read(key, Level::One).is_none() {
        return Ok(false);
    }

    let mut applies = false;
    for committed in [Committed::All, Committed::Key] {
        let mut short = session.clone();
        let found = partition.read_in_session(key, &mut short, committed);
        applies |= found.is_some();
        if found.is_some() && committed == Committed::Key {
            let needed = short.floor_of_reads(key).context;
            if !needed.includes(&session.floor_of_reads(key).context) {
                return Err(format!(
                    "a local read of {key:?} has pruned a token during a commit"
                ));
            }
            let id = partition.config().partition;
            short.token_mut().prune(id, partition.stable());
        }
        let agrees = match (found, &outcome) {
            (None, _) => short.token() == session.token(),
            (Some(found), Ok(Some(Outcome::Read { cell, .. }))) => {
                found == cell && short.token() == usual.token()
            }
            (Some(_), _) => false,
        };
        if !agrees {
            return Err(format!(
                "a local read of {key:?} gives {found:?} and {:?}, but a request gives {outcome:?} \
                 and {:?}",
                short.token(),
                usual.token()
            ));
        }
    }
    Ok(applies)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{SimConfig, Simulation};
    use replica_proto::api::{Command, Config, Guarantees, NodeId};

    #[test]
    fn shortcut_applies_to_a_value_before_and_after_it_is_stable() {
        let config = Config::new(NodeId(1), 3);
        let mut session = Session::new(config.placement(), Guarantees::default());
        let mut simulation = Simulation::new(SimConfig::new(config, 1));
        let key = Bytes::from("k");
        let check = |simulation: &Simulation, session: &Session| {
            let partition = simulation.partition(NodeId(1)).expect("it runs");
            (
                partition.stable().is_empty(),
                compare(partition, &key, session),
            )
        };
        assert_eq!(check(&simulation, &session), (true, Ok(false)));
        let put = simulation.request(NodeId(1), Command::put(key.clone(), "v".into()));
        let written = simulation.wait(put).expect("it has no faults");
        assert_eq!(check(&simulation, &session), (true, Ok(true)));
        session.note_per_key(&key, &written).expect("a small token");
        assert_eq!(check(&simulation, &session), (true, Ok(true)));
        simulation.run_for(5_000);
        assert_eq!(check(&simulation, &session), (false, Ok(true)));
    }
}
