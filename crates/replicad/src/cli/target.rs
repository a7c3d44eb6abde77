//! Which node a subcommand asks, and how it shows who it is.

use replica::NodeId;
use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time;

use super::CliError;
use crate::client::{Client, ClientError, Value};
use crate::program::run_options::DEFAULT_PORT;
use replica_runtime::net::tls;

/// The variable of the environment with the password.
const PASSWORD: &str = "REPLICAD_PASSWORD";

/// Well above the time for which a node that has just been started takes no clients.
const CONNECT_SECONDS: u64 = 20;

/// Which node a subcommand asks.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Target {
    /// Client address of the node to connect to.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "port")]
    pub(super) address: Option<String>,
    #[command(flatten)]
    pub(super) connection: Connection,
}

/// The connection options other than `--address`.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Connection {
    /// Client port of the node to connect to, on this machine.
    #[arg(long, default_value_t = DEFAULT_PORT)]
    port: u16,
    /// File whose first line is the password. Without this option, the password is taken from the
    /// environment variable REPLICAD_PASSWORD.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Connect with TLS, and verify the node against this CA certificate (PEM).
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Client certificate (PEM), for nodes that require one.
    #[arg(long, value_name = "FILE", requires = "tls_ca", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Name to expect in the node's certificate, if it differs from the host in the address.
    #[arg(long, value_name = "NAME", requires = "tls_ca")]
    tls_name: Option<String>,
    /// How long to wait for the connection and the node's first reply.
    #[arg(long, default_value_t = CONNECT_SECONDS)]
    connect_timeout_seconds: u64,
}

impl Target {
    /// A node on this machine.
    #[cfg(test)]
    pub(super) fn local(port: u16) -> Self {
        let connection = Connection {
            port,
            password_file: None,
            tls_ca: None,
            tls_cert: None,
            tls_key: None,
            tls_name: None,
            connect_timeout_seconds: CONNECT_SECONDS,
        };
        Self {
            address: None,
            connection,
        }
    }

    /// Returns the target for another node, with that node's name if `replicad cert` chose the names.
    pub(super) fn at(&self, node: NodeId, address: String) -> Self {
        let of_node = |name: &String| match tls::cluster_of(name) {
            Some(cluster) => tls::node_name(node, cluster),
            None => name.clone(),
        };
        let connection = Connection {
            tls_name: self.connection.tls_name.as_ref().map(of_node),
            ..self.connection.clone()
        };
        Self {
            address: Some(address),
            connection,
        }
    }

    /// Connects, and names the password if there is one.
    pub(super) async fn connect(&self) -> Result<Client, CliError> {
        let local = || format!("127.0.0.1:{}", self.connection.port);
        let address = self.address.clone().unwrap_or_else(local);
        let seconds = self.connection.connect_timeout_seconds;
        let greeted = time::timeout(Duration::from_secs(seconds), self.greet(&address)).await;
        greeted.map_err(|_| {
            CliError::Other(format!(
                "{address} did not respond within {seconds} s; check that the node is running, or \
                 raise --connect-timeout-seconds"
            ))
        })?
    }

    /// Ends with an answer of the node: the system accepts connections for a process that stands still, too.
    async fn greet(&self, address: &str) -> Result<Client, CliError> {
        let mut client = match &self.connection.tls_ca {
            None => Client::connect_to(address).await?,
            Some(authority) => {
                let own = self
                    .connection
                    .tls_cert
                    .as_deref()
                    .zip(self.connection.tls_key.as_deref());
                let config = tls::for_clients(authority, own).map_err(CliError::other)?;
                let name = self
                    .connection
                    .tls_name
                    .as_deref()
                    .unwrap_or_else(|| host(address));
                Client::connect_in_tls(address, name, config).await?
            }
        };
        if let Some(password) = self.password()? {
            let reply = client.call(&[b"AUTH", password.as_bytes()]).await?;
            if reply != Value::Bytes("OK".into()) {
                return Err(reply.unexpected("AUTH").into());
            }
        }
        // Unlike PING, this works on a failed node. It also overrides the node's default level.
        match client.call(&[b"R.LEVEL", b"QUORUM"]).await {
            Ok(_) => Ok(client),
            Err(ClientError::Refused(why)) if why.starts_with("NOAUTH") => Err(CliError::Other(
                format!("{why} (pass --password-file or set the environment variable {PASSWORD})"),
            )),
            Err(error) => Err(error.into()),
        }
    }

    fn password(&self) -> Result<Option<String>, CliError> {
        match &self.connection.password_file {
            Some(path) => read_line(path).map(Some),
            None => Ok(env::var(PASSWORD).ok().filter(|word| !word.is_empty())),
        }
    }
}

fn read_line(path: &Path) -> Result<String, CliError> {
    let text = crate::config::read_text(path).map_err(|cause| CliError::File {
        action: "read the password from",
        path: path.display().to_string(),
        cause,
    })?;
    match text.lines().next() {
        Some(line) if !line.is_empty() => Ok(line.to_owned()),
        _ => {
            let path = path.display();
            Err(CliError::Other(format!(
                "the first line of the password file {path} is empty"
            )))
        }
    }
}

/// The host of an address.
fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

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

    #[test]
    fn another_node_is_expected_under_its_own_name_or_the_common_one() {
        for (given, expected) in [
            ("node-1.shop.replicad", "node-12.shop.replicad"),
            ("db.example", "db.example"),
        ] {
            let mut target = Target::local(1);
            target.connection.tls_name = Some(given.into());
            let other = target.at(NodeId(12), String::new());
            assert_eq!(other.connection.tls_name.as_deref(), Some(expected));
        }
    }

    #[test]
    fn the_host_is_what_stands_before_the_port() {
        assert_eq!(host("node-1.example:7001"), "node-1.example");
        assert_eq!(host("[::1]:7001"), "::1");
    }

    #[test]
    fn the_first_line_of_a_file_is_the_password_and_an_empty_one_is_none() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("password");
        fs::write(&path, "se cret\nmore\n").expect("written");
        assert_eq!(read_line(&path).expect("a line"), "se cret");
        fs::write(&path, "\n").expect("written");
        assert!(read_line(&path).is_err());
        assert!(read_line(&directory.path().join("none")).is_err());
    }
}
