//! Finds a node's cluster: in its settings, in its data directory, or through a member.

use replica_runtime::cluster::{Invitation, JoinError};
use replica_runtime::disk::NodeDir;
use replica_runtime::net::tcp::{self, TransportOptions};
use std::time::Duration;

use super::{StartArgs, ordinal};
use crate::cli::CliError;
use crate::config::{NodeEntry, Settings};

/// How long a new node waits for a member to reply.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Follows the error for a node that its settings do not list.
const ADVICE: &str = "to join a running cluster, add --join HOST:PORT with the peer address of a \
    member; to create a cluster of one node, add --node-id 1 --bootstrap";

/// Completes and checks the settings that describe the cluster.
///
/// Returns whether the node has joined through a member, now or earlier. Its data directory then
/// holds the invitation.
pub(super) fn find_cluster(
    settings: &mut Settings,
    arguments: &StartArgs,
) -> Result<bool, CliError> {
    let mut seeds = &arguments.join[..];
    if let Some(ordinal) = arguments.ordinal {
        ordinal::choose_id(settings, ordinal, std::mem::take(&mut seeds))?;
    }
    if seeds.is_empty() && settings.own_entry().is_some() {
        settings.check()?;
        return Ok(false);
    }
    let mut has_cluster = false;
    if !seeds.is_empty() || settings.node.data_dir.exists() {
        settings.check_joining()?;
        let mut dir = NodeDir::open(&settings.node.data_dir, settings.node_id())?;
        join(&mut dir, settings, seeds)?;
        if let Some(invitation) = dir.invitation() {
            settings.adopt(&invitation.terms);
            settings.check_joining()?;
            return Ok(true);
        }
        has_cluster = dir.cluster().is_some();
    }
    let is_first = settings.node.id == Some(1) && (has_cluster || arguments.bootstrap);
    if is_first && settings.cluster.nodes.is_empty() {
        settings.cluster.nodes.push(NodeEntry {
            id: 1,
            address: settings.listen.peers.clone(),
            client: None,
        });
    }
    match settings.check() {
        Ok(()) if settings.own_entry().is_some() => Ok(false),
        Ok(()) => Err(format!("{} is not in cluster.nodes\n{ADVICE}", settings.node_id()).into()),
        Err(errors) if settings.own_entry().is_none() => Err(format!("{errors}\n{ADVICE}").into()),
        Err(errors) => Err(errors.into()),
    }
}

/// Asks the seeds for an invitation, and stores it. A node that already has a cluster starts without
/// one, unless a seed reports that it must not.
fn join(dir: &mut NodeDir, settings: &Settings, seeds: &[String]) -> Result<(), CliError> {
    if seeds.is_empty() {
        return Ok(());
    }
    let mut options = settings.transport()?;
    options.cluster = dir.cluster();
    let timeout = dir.cluster().map_or(JOIN_TIMEOUT, |_| Duration::ZERO);
    match ask(seeds, &options, dir.invitation(), timeout)? {
        Ok(invitation) => Ok(dir.accept(&invitation)?),
        Err(error) if dir.cluster().is_none() || is_final(&error) => Err(error.into()),
        Err(error) => {
            tracing::warn!(%error, "--join failed; the node starts from its data directory");
            Ok(())
        }
    }
}

/// Returns the first invitation from any of the seeds, of which there must be one. Asks each seed at
/// least once. Returns `stored` if it lists a seed that now belongs to another cluster.
pub(super) fn ask(
    seeds: &[String],
    options: &TransportOptions,
    stored: Option<&Invitation>,
    timeout: Duration,
) -> Result<Result<Invitation, JoinError>, CliError> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build()?;
    tracing::info!(
        ?seeds,
        "asking a member for the cluster's settings and nodes"
    );
    let timeout = timeout / seeds.len() as u32;
    let join = |seed, stored| runtime.block_on(tcp::join(seed, options, stored, timeout));
    // With `stored`, an unreachable seed would succeed, and the other seeds would not be asked.
    let ask = |seed| match join(seed, None) {
        Err(JoinError::OtherCluster { .. }) if stored.is_some() => join(seed, stored.cloned()),
        result => result,
    };
    let mut result = ask(&seeds[0]);
    for seed in &seeds[1..] {
        if result.as_ref().is_err_and(|error| !is_final(error)) {
            result = ask(seed);
        }
    }
    // A DNS lookup may still block a thread.
    runtime.shutdown_background();
    Ok(result)
}

const fn is_final(error: &JoinError) -> bool {
    matches!(
        error,
        JoinError::Removed(_) | JoinError::OtherCluster { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use std::path::Path;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        start: StartArgs,
    }

    fn find(directory: &Path, flags: &str) -> Result<Settings, String> {
        let directory = directory.to_str().expect("UTF-8");
        let words = ["start", "--data-dir", directory].into_iter();
        let command = Command::try_parse_from(words.chain(flags.split(' ')));
        let arguments = command.map_err(|error| error.to_string())?.start;
        let loaded = arguments.settings.load_with(std::iter::empty());
        let mut settings = loaded.map_err(|error| error.to_string())?;
        find_cluster(&mut settings, &arguments).map_err(|error| error.to_string())?;
        Ok(settings)
    }

    #[test]
    fn bootstrap_without_a_list_of_nodes_creates_a_cluster_of_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let settings = find(directory.path(), "--node-id 1 --bootstrap");
        let config = settings.expect("it is valid").strings();
        let quorums = (config.write_quorum, config.read_quorum);
        assert_eq!(
            (config.nodes, config.replication_factor, quorums),
            (1, 1, (1, 1))
        );
    }

    #[test]
    fn wrong_flags_are_refused_with_advice_and_create_no_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path().join("data");
        let listed = r#"--node-id 2 --set cluster.nodes=[{id=1,address="127.0.0.1:1"}]"#;
        for (flags, expected) in [
            ("--node-id 1", ADVICE),
            ("--node-id 2 --bootstrap", ADVICE),
            (listed, ADVICE),
            ("--join 127.0.0.1:1", "node.id is not set"),
            ("--node-id 2 --join nowhere", "expected a host and a port"),
            ("--node-id 2 --advertise 7101", "expected a host and a port"),
            (
                "--node-id 2 --join 127.0.0.1:1 --bootstrap",
                "cannot be used with",
            ),
            (
                "--node-id 2 --join 127.0.0.1:1 --listen-peers 0.0.0.0:2",
                "without TLS",
            ),
        ] {
            let error = find(&directory, flags).expect_err(flags);
            assert!(error.contains(expected), "{flags}: {error}");
            assert!(!directory.exists(), "{flags}");
        }
    }
}
