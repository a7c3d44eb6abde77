//! The connection of a subcommand to a node.

mod route;

use replica::NodeId;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time;

use super::CliError;
use crate::client::{Client, ClientError, Value};
use replica_runtime::net::tls;
use route::Route;
pub(super) use route::password_in;

/// Well above the time for which a node that has just been started takes no clients.
const CONNECT_SECONDS: u64 = 20;

/// The node that a subcommand connects to.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct Target {
    /// Client address of the node to connect to [env: REPLICAD_ADDRESS].
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "port")]
    pub(super) address: Option<String>,
    #[command(flatten)]
    pub(super) connection: Connection,
}

/// The connection options other than `--address`.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct Connection {
    /// A node's configuration file, from which the address, the certificates and the password are
    /// taken [env: REPLICAD_CONFIG].
    ///
    /// Flags override environment variables, which override the file in REPLICAD_CONFIG. With
    /// --config, the variables are ignored, except for a password that the file lacks. The file
    /// supplies a password only through auth.password_file. If cluster.nodes has no client address
    /// for the node, listen.clients is used, so add --address from another host. `start` and
    /// `compact` ignore REPLICAD_CONFIG.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Client port of the node to connect to, on this machine [default: 7001].
    #[arg(long)]
    port: Option<u16>,
    /// File whose first line is the password [env: REPLICAD_PASSWORD_FILE, or the password itself
    /// in REPLICAD_PASSWORD].
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Connect with TLS, and verify the node against this CA certificate (PEM) [env:
    /// REPLICAD_TLS_CA].
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Client certificate (PEM), for nodes that require one [env: REPLICAD_TLS_CERT].
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM) [env: REPLICAD_TLS_KEY].
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Name to expect in the node's certificate, if it differs from the host in the address [env:
    /// REPLICAD_TLS_NAME].
    #[arg(long, value_name = "NAME")]
    tls_name: Option<String>,
    /// How long to wait for the connection and the node's first reply.
    #[arg(long, default_value_t = CONNECT_SECONDS)]
    connect_timeout_seconds: u64,
    /// The node at the address, if it is another one than the user has chosen.
    #[arg(skip)]
    node: Option<NodeId>,
}

impl Target {
    /// A node on this machine.
    #[cfg(test)]
    pub(super) fn local(port: u16) -> Self {
        let connection = Connection {
            port: Some(port),
            connect_timeout_seconds: CONNECT_SECONDS,
            ..Connection::default()
        };
        Self {
            address: None,
            connection,
        }
    }

    /// Returns the target for another node of the same cluster.
    pub(super) fn at(&self, node: NodeId, address: String) -> Self {
        let connection = Connection {
            node: Some(node),
            ..self.connection.clone()
        };
        Self {
            address: Some(address),
            connection,
        }
    }

    /// Connects, and authenticates if there is a password.
    pub(super) async fn connect(&self) -> Result<Client, CliError> {
        let route = Route::find(self, |name| std::env::var(name).ok())?;
        let seconds = self.connection.connect_timeout_seconds;
        let greeted = time::timeout(Duration::from_secs(seconds), greet(&route)).await;
        greeted.map_err(|_| {
            format!(
                "{} did not respond within {seconds} s; check that the node is running, or raise \
                 --connect-timeout-seconds",
                route.address
            )
        })?
    }
}

/// Ends with a reply of the node, because the system also accepts connections for a stalled process.
async fn greet(route: &Route) -> Result<Client, CliError> {
    let mut client = match &route.tls {
        None => Client::connect_to(&route.address).await?,
        Some(files) => {
            let own = files.own.as_ref().map(|(cert, key)| (&**cert, &**key));
            let trust = tls::Trust {
                authority: &files.authority,
                revoked: files.revoked.as_deref(),
            };
            let config = tls::for_clients_with(trust, own)?;
            Client::connect_in_tls(&route.address, &files.name, config).await?
        }
    };
    if let Some(password) = &route.password {
        let reply = client.call(&[b"AUTH", password.as_bytes()]).await?;
        if reply != Value::Bytes("OK".into()) {
            return Err(reply.unexpected("AUTH").into());
        }
    }
    // Unlike PING, this works on a failed node. It also overrides the node's default level.
    match client.call(&[b"R.LEVEL", b"QUORUM"]).await {
        Ok(_) => Ok(client),
        Err(ClientError::Refused(why)) if why.starts_with("NOAUTH") => Err(format!(
            "{why} (pass --password-file or set the environment variable REPLICAD_PASSWORD)"
        )
        .into()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_that_accepts_and_never_answers_is_given_up() {
        let silent = crate::server::bind(0).await.expect("some port is free");
        let mut target = Target::local(silent.local_addr().expect("an address").port());
        target.connection.connect_timeout_seconds = 1;
        let error = target.connect().await.expect_err("it says nothing");
        assert!(
            error.to_string().contains("did not respond within 1 s"),
            "{error}"
        );
    }
}
