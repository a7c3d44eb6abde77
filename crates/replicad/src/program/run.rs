//! Runs a cluster on this machine until it is told to stop.

use replica::NodeId;
use replica_runtime::net::descriptors;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::run_options::{DEFAULT_PORT, PageOptions, RunOptions, STATUS_PORT};
use crate::config::{Log, LogFormat, LogLevel};
use crate::node::{LocalCluster, StartError};
use crate::server::{self, Access, BindError};
use crate::telemetry::logs;
use crate::telemetry::logs::tell;
use crate::telemetry::metrics::{self, Routes};

/// How long the process waits for background tasks before it exits.
const LEFTOVER_PATIENCE: Duration = Duration::from_secs(1);

/// The cluster could not be run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// A port could not be opened.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The port of the status page could not be opened.
    #[error("cannot serve the status page on 127.0.0.1:{}: {}; choose another --status-port", .0.port, .0.cause)]
    StatusPage(BindError),
    /// The nodes could not be started.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The port of the last node would exceed 65535.
    #[error(
        "cannot run {nodes} nodes starting at port {port}: the last port would exceed 65535; \
         choose a lower --port"
    )]
    Ports {
        /// Port of the first node.
        port: u16,
        /// Number of nodes.
        nodes: u32,
    },
    /// A thread or a signal handler cannot be created.
    #[error("cannot start: {0}")]
    System(#[from] std::io::Error),
}

/// Runs a cluster until the process is told to stop by Ctrl-C or SIGTERM.
///
/// # Errors
/// Fails if a port is in use, if the data directory or a store cannot be used, or if a thread or a
/// signal handler cannot be created.
pub fn run(options: RunOptions) -> Result<(), RunError> {
    let page = PageOptions {
        status_port: None,
        no_status_page: true,
    };
    run_with_page(options, page)
}

/// Runs a cluster like [`run`], and serves its status page.
pub(crate) fn run_with_page(options: RunOptions, page: PageOptions) -> Result<(), RunError> {
    let _logging = logs::install(&Log {
        format: LogFormat::Text,
        level: LogLevel::Warn,
        buffer_bytes: 1 << 20,
    })?;
    run_to_the_end(Runtime::new()?, serve_until_stopped(options, page))
}

/// Runs `work` and shuts the runtime down. Snapshots and verifications that still run are
/// abandoned.
pub(crate) fn run_to_the_end<T>(runtime: Runtime, work: impl Future<Output = T>) -> T {
    let result = runtime.block_on(work);
    runtime.shutdown_timeout(LEFTOVER_PATIENCE);
    result
}

async fn serve_until_stopped(options: RunOptions, page: PageOptions) -> Result<(), RunError> {
    let mut limits = options.limits();
    let RunOptions {
        data_dir,
        port,
        nodes,
        ..
    } = options;
    let last_port = u16::try_from(nodes - 1)
        .ok()
        .and_then(|more| port.checked_add(more));
    let last_port = last_port.ok_or(RunError::Ports { port, nodes })?;
    let count = nodes as usize;
    let others = descriptors::OF_A_NODE * (count - 1);
    let clients = descriptors::room_for(limits.max_connections * count, others);
    limits.max_connections = (clients / count).max(1);
    let mut listeners: Vec<TcpListener> = Vec::new();
    for port in port..=last_port {
        listeners.push(server::bind(port).await?);
    }
    let page = bind_page(page).await.map_err(RunError::StatusPage)?;
    let directory = data_dir.clone();
    let start = move || LocalCluster::start(&directory, nodes, port, limits);
    let cluster = tokio::task::spawn_blocking(start)
        .await
        .map_err(std::io::Error::other)??;
    let page_address = page.as_ref().map(TcpListener::local_addr).transpose()?;
    announce(
        &cluster,
        &data_dir.display().to_string(),
        port..=last_port,
        page_address,
    );

    let (stop, shutdown) = watch::channel(false);
    let mut servers = JoinSet::new();
    for (node, listener) in (1..=nodes).map(NodeId).zip(listeners) {
        servers.spawn(server::serve(
            listener,
            cluster.node(node),
            Access::default(),
            shutdown.clone(),
        ));
    }
    if let Some(listener) = page {
        let routes = Routes {
            page: Some(cluster.page()),
            ..Routes::default()
        };
        servers.spawn(metrics::serve(listener, routes, shutdown));
    }
    wait_for_signal().await?;
    tell("stopping: finishing what has been started");
    // Every server holds a receiver; none is left only if all have ended.
    let _ended = stop.send(true);
    while servers.join_next().await.is_some() {}
    tokio::task::spawn_blocking(move || cluster.stop())
        .await
        .map_err(std::io::Error::other)?;
    tell(format_args!(
        "stopped; everything acknowledged is in {}",
        data_dir.display()
    ));
    Ok(())
}

async fn bind_page(options: PageOptions) -> Result<Option<TcpListener>, BindError> {
    match options.status_port {
        _ if options.no_status_page => Ok(None),
        Some(port) => server::bind(port).await.map(Some),
        None => match server::bind(STATUS_PORT).await {
            Err(_) => server::bind(0).await.map(Some),
            bound => bound.map(Some),
        },
    }
}

fn announce(
    cluster: &LocalCluster,
    data_dir: &str,
    ports: RangeInclusive<u16>,
    page: Option<SocketAddr>,
) {
    let (first, last) = ports.into_inner();
    let what = if cluster.was_new() {
        "a new cluster"
    } else {
        "the cluster"
    };
    tell(format_args!(
        "replicad {}: {what} in {data_dir}",
        env!("CARGO_PKG_VERSION")
    ));
    for (node, port) in (first..=last).enumerate() {
        tell(format_args!(
            "  node {} listens on 127.0.0.1:{port}",
            node + 1
        ));
    }
    tell("only programs on this machine can connect");
    tell(format_args!(
        "connect with any Redis client:   redis-cli -p {first}"
    ));
    if let Some(page) = page {
        tell(format_args!(
            "watch it in a browser:           http://{page}"
        ));
    }
    // Without `--port`, the subcommands would reach the cluster on the default port.
    let port = match first {
        DEFAULT_PORT => String::new(),
        _ => format!(" --port {first}"),
    };
    tell(format_args!(
        "look at the nodes:               replicad status{port}"
    ));
    if last - first >= 2 {
        tell(format_args!(
            "take one down and bring it back: replicad node fail 3{port}; replicad node recover 3{port}"
        ));
    }
    tell("stop with Ctrl-C");
}

pub(crate) async fn wait_for_signal() -> std::io::Result<()> {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            interrupted = tokio::signal::ctrl_c() => interrupted,
            _ = terminate.recv() => Ok(()),
        }
    }
    #[cfg(not(unix))]
    tokio::signal::ctrl_c().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn running_background_task_does_not_block_the_exit() {
        let runtime = Runtime::new().expect("a runtime");
        let (go_on, told) = mpsc::channel::<()>();
        let (made, is_made) = mpsc::channel();
        run_to_the_end(runtime, async {
            let (begin, begun) = tokio::sync::oneshot::channel();
            tokio::task::spawn_blocking(move || {
                let _begun = begin.send(());
                // Not for ever, so that a process that waits fails the test.
                let _told = told.recv_timeout(Duration::from_secs(30));
                made.send(())
            });
            begun.await.expect("it begins");
        });
        assert_eq!(is_made.try_recv(), Err(mpsc::TryRecvError::Empty));
        drop(go_on);
    }
}
