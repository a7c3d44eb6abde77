//! `replicad start` and `replicad bootstrap`: a cluster whose nodes are processes.

mod joining;
mod ordinal;

use clap::Args;
use replica::driver::liveness::PhiAccrual;
use replica::{Config, NodeId};
use std::time::Duration;
use tokio_rustls::TlsAcceptor;

use super::{CliError, Query};
use crate::client::Value;
use crate::config::address::{host, is_wildcard, join, port};
use crate::config::{ConfigArgs, Conflict, Settings, SyncMode, is_address};
use crate::limits::MAX_STORED_KEY_BYTES;
use crate::model::password::Password;
use crate::model::store::ConflictPolicy;
use crate::node::{NetworkOptions, SpaceConfigs, StoreSettings};
use crate::program::reload::{self, Origin};
use crate::program::start::{self, StartOptions};
use crate::telemetry::logs;
use replica_runtime::disk::SyncPolicy;

#[derive(Debug, Args)]
pub(super) struct StartArgs {
    #[command(flatten)]
    settings: ConfigArgs,
    /// Create a new cluster as soon as all nodes have started. Use this only for a cluster that has
    /// never held data. Ignored if the node already belongs to a cluster. Without cluster.nodes,
    /// create a cluster of one node.
    #[arg(long)]
    bootstrap: bool,
    /// Join the cluster of the node that has this peer address. The node forwards all requests until
    /// `replicad layout` adds it. With the ID of a member that has lost its data, the node replaces
    /// that member. May be repeated.
    #[arg(long, value_name = "HOST:PORT", value_parser = address, conflicts_with = "bootstrap")]
    join: Vec<String>,
    /// Address at which other nodes reach this node, if that is not the one in listen.peers.
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    advertise: Option<String>,
    /// Choose the node's ID from its position in a StatefulSet: a number from 0, or a pod's name. A
    /// node beyond those in cluster.nodes joins under an ID that the cluster has not removed. The ID
    /// is stored in the data directory.
    #[arg(long, value_name = "N|NAME-N", value_parser = ordinal::parse)]
    ordinal: Option<u32>,
    /// Exit with status 1 if the node's storage fails, so that a supervisor restarts the node.
    /// Otherwise the process keeps running, and reports the failure at /health.
    #[arg(long)]
    exit_on_failure: bool,
}

/// Runs a node until it is told to stop.
pub(super) fn start(arguments: &StartArgs) -> Result<(), CliError> {
    reload::ignore_early_hangups()?;
    let mut settings = arguments.settings.load()?;
    let _logging = logs::install(&settings.log)?;
    let has_joined = joining::find_cluster(&mut settings, arguments)?;
    let mut options = options(&settings, arguments.bootstrap)?;
    if has_joined {
        // These notes describe layout 0, which may be long gone.
        let is_local = |note: &String| !note.starts_with("store:");
        options.notes.retain(is_local);
    }
    let advertised = arguments.advertise.as_deref();
    let advertised = advertised.unwrap_or_else(|| settings.advertised_address());
    let clients_address = options.network.clients.get_mut(&settings.node_id());
    if let (Some(own), Some(peer)) = (clients_address, &arguments.advertise)
        && is_wildcard(own)
    {
        *own = join(host(peer), port(own));
    }
    let own = (settings.node_id(), advertised.to_owned());
    options.transport.peers.push(own);
    let origin = Origin {
        arguments: arguments.settings.clone(),
        settings,
    };
    Ok(start::start(options, origin, arguments.exit_on_failure)?)
}

fn address(text: &str) -> Result<String, &'static str> {
    let address = is_address(text).then(|| text.to_owned());
    address.ok_or("expected a host and a port, as in 10.0.0.1:7101")
}

pub(super) fn options(settings: &Settings, bootstrap: bool) -> Result<StartOptions, CliError> {
    let transport = settings.transport()?;
    let listed = settings.cluster.nodes.iter();
    let listed = listed.filter_map(|node| Some((NodeId(node.id), node.client.clone()?)));
    let addresses = [(transport.node, settings.listen.clients.clone())];
    let addresses = addresses.into_iter().chain(listed);
    let liveness = settings.liveness().map(PhiAccrual::new).transpose();
    let for_stored_keys = |config| Config {
        max_key_bytes: MAX_STORED_KEY_BYTES,
        ..config
    };
    let network = NetworkOptions {
        conflict: match settings.store.conflict {
            Conflict::Hybrid => ConflictPolicy::Hybrid,
            Conflict::Lamport => ConflictPolicy::Lamport,
            Conflict::Caller => ConflictPolicy::Caller,
            Conflict::Siblings => ConflictPolicy::Siblings,
        },
        configs: SpaceConfigs {
            strings: for_stored_keys(settings.strings()),
            types: for_stored_keys(settings.types()),
            inbox: settings.inbox(),
        },
        clients: addresses.collect(),
        limits: settings.front_end(),
        port: 0,
        expiries: settings.certificate_expiries(),
        data_dir: settings.node.data_dir.clone(),
        snapshot_dir: settings.storage.snapshot_dir.clone(),
        liveness: liveness?,
        store: StoreSettings {
            policy: match settings.storage.sync {
                SyncMode::Always => SyncPolicy::Always,
                SyncMode::Interval => {
                    SyncPolicy::Interval(Duration::from_millis(settings.storage.interval_ms))
                }
                SyncMode::None => SyncPolicy::None,
            },
            cache_bytes: settings.storage.cache_bytes,
            waiting_bytes: settings.storage.waiting_bytes,
            reserve_bytes: settings.storage.reserve_bytes,
        },
    };
    let hash = settings.auth.password_hash.as_deref();
    let password = hash.map(Password::from_hash).transpose();
    Ok(StartOptions {
        threads: settings.node.threads,
        network,
        transport,
        listen: settings.listen.clients.clone(),
        tls: settings.client_tls()?.map(TlsAcceptor::from),
        password: password.map_err(|error| format!("auth.password_hash: {error}"))?,
        metrics: settings.metrics.listen.clone(),
        drain: Duration::from_millis(settings.timeouts.drain_ms),
        notes: settings.gives_up(),
        bootstrap,
    })
}

/// Asks a node to create a new cluster.
pub(super) async fn bootstrap(arguments: &Query) -> Result<(), CliError> {
    let mut client = arguments.target.connect().await?;
    let reply = client.call(&[b"REPLICAD", b"BOOTSTRAP"]).await?;
    let Value::Bytes(cluster) = &reply else {
        return Err(reply.unexpected("REPLICAD BOOTSTRAP").into());
    };
    let cluster = String::from_utf8_lossy(cluster);
    let text = format!("a new cluster has begun: {cluster}");
    arguments.print(&serde_json::json!({ "cluster": cluster }), &text)
}
