//! Chooses a node's ID from its position in a set of identical processes, such as a StatefulSet.
//!
//! The process at ordinal `n` may use the IDs `n + 1`, `n + 101`, `n + 201` and so on. It takes the
//! first one that the cluster has not removed. No two ordinals have an ID in common, so processes
//! that start at the same time cannot choose the same ID. A process that has lost its disk finds its
//! previous ID again, and recovers as that node.

use replica::NodeId;
use replica::api::MAX_NODES;
use replica_runtime::cluster::JoinError;
use replica_runtime::disk::NodeDir;
use std::time::Duration;

use super::joining::{JOIN_TIMEOUT, ask};
use crate::cli::CliError;
use crate::config::Settings;

/// The number of ordinals, and so the distance between the IDs of one ordinal.
const ORDINALS: u32 = 100;

/// Reads an ordinal, or the one at the end of a pod's name.
pub(super) fn parse(text: &str) -> Result<u32, String> {
    let number = text.rsplit_once('-').filter(|(name, _)| !name.is_empty());
    let ordinal = number.map_or(text, |(_, number)| number).parse().ok();
    let ordinal = ordinal.filter(|ordinal| *ordinal < ORDINALS);
    ordinal
        .ok_or_else(|| format!("expected a number below {ORDINALS}, or a name such as replicad-2"))
}

/// Sets `node.id`. A node without a cluster asks the `seeds`, or else the founding nodes, and stores
/// the invitation.
pub(super) fn choose_id(
    settings: &mut Settings,
    ordinal: u32,
    seeds: &[String],
) -> Result<(), CliError> {
    if settings.node.id.is_some() {
        return Err("--ordinal chooses the node's ID, so node.id must not be set".into());
    }
    if let Some(stored) = NodeDir::node_at(&settings.node.data_dir)? {
        if stored.0 % ORDINALS != (ordinal + 1) % ORDINALS {
            return Err(format!(
                "{} holds the data of {stored}, which does not belong to ordinal {ordinal}",
                settings.node.data_dir.display()
            )
            .into());
        }
        settings.node.id = Some(stored.0);
        return Ok(());
    }
    let others = settings
        .cluster
        .nodes
        .iter()
        .filter(|it| it.id != ordinal + 1);
    let mut seeds = seeds.to_vec();
    seeds.extend(others.map(|node| node.address.clone()));
    for id in (ordinal + 1..=MAX_NODES).step_by(ORDINALS as usize) {
        settings.node.id = Some(id);
        settings.check_joining()?;
        // A founding node must not wait, because the cluster may not exist without it.
        let is_founder = settings.own_entry().is_some();
        let timeout = if is_founder {
            Duration::ZERO
        } else {
            JOIN_TIMEOUT
        };
        if seeds.is_empty() {
            return Ok(());
        }
        match ask(&seeds, &settings.transport()?, None, timeout)? {
            Ok(invitation) => {
                let mut dir = NodeDir::open(&settings.node.data_dir, NodeId(id))?;
                return Ok(dir.accept(&invitation)?);
            }
            Err(JoinError::Removed(_)) => {}
            Err(_) if is_founder => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
    Err(format!(
        "the cluster has removed every ID up to {MAX_NODES} that ordinal {ordinal} may use; start \
         this node with --node-id and --join instead"
    )
    .into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinal_is_a_number_or_the_end_of_a_name() {
        assert_eq!(["0", "my-db-2", "a-99"].map(parse), [Ok(0), Ok(2), Ok(99)]);
        for wrong in ["", "db", "db-", "-1", "db-100", "db-1x"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
