//! The options of `replicad layout plan` that describe a change.

use clap::Args;
use replica::NodeId;
use replica::api::MAX_NODES;
use replica::layout::Change;

use crate::cli::CliError;
use crate::config::is_address;

#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// Add a node. ADDRESS is its peer address, which is not needed if the node was started with
    /// --join and you ask a member that it is connected to.
    #[arg(long, value_name = "ID[=ADDRESS]", value_parser = new_node)]
    add: Vec<(NodeId, Option<String>)>,
    /// Remove a running node. It must keep running until the change is complete.
    #[arg(long, value_name = "ID", value_parser = node_id)]
    remove: Vec<NodeId>,
    /// Move all partitions of node OLD to the new node NEW, and remove OLD. NEW also gets the zone
    /// and the weight of OLD.
    #[arg(long, value_name = "OLD=NEW", value_parser = replacement)]
    replace: Vec<(NodeId, NodeId)>,
    /// Remove a node that is gone for good. Writes that only this node holds are lost.
    #[arg(long, value_name = "ID", value_parser = node_id)]
    pub(super) dead: Vec<NodeId>,
    /// ID=ADDRESS changes the peer address of a node. HOST:PORT is the client address of the node
    /// to connect to, as for every subcommand.
    #[arg(long, value_name = "ID=ADDRESS|HOST:PORT", value_parser = address)]
    address: Vec<(Option<NodeId>, String)>,
    /// Set the failure domain of a node, such as its rack.
    #[arg(long, value_name = "ID=ZONE", value_parser = node_and_text)]
    zone: Vec<(NodeId, String)>,
    /// Set a node's share of the data, relative to the other nodes. A new node has 100.
    #[arg(long, value_name = "ID=WEIGHT", value_parser = weight)]
    weight: Vec<(NodeId, u32)>,
    /// Set the number of replicas of each key. Without this flag, a replication factor that equals
    /// the number of nodes rises with that number, up to three, unless a quorum is given.
    #[arg(long, value_name = "K")]
    replication_factor: Option<u32>,
    /// Set the number of replicas that must store a write at level QUORUM.
    #[arg(long, value_name = "W")]
    write_quorum: Option<u32>,
    /// Set the number of replicas that a read at level QUORUM merges.
    #[arg(long, value_name = "R")]
    read_quorum: Option<u32>,
    /// Limit the bytes per second that each node copies, for example 500KiB or 64MiB. The limit
    /// also applies to later changes, and is 16MiB at first.
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    copy_rate: Option<u64>,
    /// Continue even if too few replicas remain to have every acknowledged write.
    #[arg(long)]
    accept_loss: bool,
}

impl ChangeArgs {
    /// Returns the value of `--address` that names the node to connect to.
    pub(super) fn client_address(&self) -> Result<Option<String>, CliError> {
        let mut addresses = self.address.iter().filter(|(node, _)| node.is_none());
        match (addresses.next(), addresses.next()) {
            (first, None) => Ok(first.map(|(_, address)| address.clone())),
            _ => Err(
                "only one --address can name the node to connect to; write --address ID=ADDRESS \
                 to change the address of a node"
                    .into(),
            ),
        }
    }

    pub(super) fn change(&self) -> Change {
        let mut change = Change::new();
        for (node, address) in &self.add {
            change = change.add(*node);
            if let Some(address) = address {
                change = change.address(*node, address);
            }
        }
        change = self.remove.iter().copied().fold(change, Change::remove);
        change = self.dead.iter().copied().fold(change, Change::dead);
        for (old, new) in &self.replace {
            change = change.replace(*old, *new);
        }
        for (node, address) in &self.address {
            if let Some(node) = node {
                change = change.address(*node, address);
            }
        }
        for (node, zone) in &self.zone {
            change = change.zone(*node, zone);
        }
        for (node, weight) in &self.weight {
            change = change.weight(*node, *weight);
        }
        if let Some(replicas) = self.replication_factor {
            change = change.replication_factor(replicas);
        }
        if let Some(replicas) = self.write_quorum {
            change = change.write_quorum(replicas);
        }
        if let Some(replicas) = self.read_quorum {
            change = change.read_quorum(replicas);
        }
        if let Some(rate) = self.copy_rate {
            change = change.copy_bytes_per_second(rate);
        }
        if self.accept_loss {
            change.accept_loss()
        } else {
            change
        }
    }
}

pub(super) fn node_id(text: &str) -> Result<NodeId, String> {
    let id = text.parse().ok().filter(|id| (1..=MAX_NODES).contains(id));
    id.map(NodeId)
        .ok_or_else(|| format!("a node ID is a whole number from 1 to {MAX_NODES}"))
}

fn node_and_text(text: &str) -> Result<(NodeId, String), String> {
    match text.split_once('=') {
        Some((node, value)) => Ok((node_id(node)?, value.to_owned())),
        None => Err("expected a node ID, then '=' and the value".into()),
    }
}

fn node_and_address(text: &str) -> Result<(NodeId, String), String> {
    match node_and_text(text)? {
        (node, address) if is_address(&address) => Ok((node, address)),
        _ => Err("expected a host and a port after '=', as in 4=db4:7101".into()),
    }
}

fn new_node(text: &str) -> Result<(NodeId, Option<String>), String> {
    if text.contains('=') {
        node_and_address(text).map(|(node, address)| (node, Some(address)))
    } else {
        Ok((node_id(text)?, None))
    }
}

fn address(text: &str) -> Result<(Option<NodeId>, String), String> {
    if text.contains('=') {
        node_and_address(text).map(|(node, address)| (Some(node), address))
    } else {
        Ok((None, text.to_owned()))
    }
}

fn replacement(text: &str) -> Result<(NodeId, NodeId), String> {
    let (old, new) = node_and_text(text)?;
    Ok((old, node_id(&new)?))
}

fn weight(text: &str) -> Result<(NodeId, u32), String> {
    let (node, weight) = node_and_text(text)?;
    let weight = weight.parse().map_err(|_| "a weight is a whole number")?;
    Ok((node, weight))
}

/// The suffixes of amounts of bytes, largest first.
pub(super) const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

fn bytes(text: &str) -> Result<u64, &'static str> {
    let with_unit = |(name, unit): &(&str, u64)| Some((text.strip_suffix(name)?, *unit));
    let (number, unit) = UNITS.iter().find_map(with_unit).unwrap_or((text, 1));
    let bytes = number
        .trim_end()
        .parse()
        .ok()
        .and_then(|n| unit.checked_mul(n));
    bytes.ok_or("expected a whole number below 2^64 bytes, with KiB, MiB, GiB or no suffix")
}
