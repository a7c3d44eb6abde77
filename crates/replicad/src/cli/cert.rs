//! `replicad cert`: an authority for a cluster, and certificates.

use clap::{Args, Subcommand, value_parser};
use replica::NodeId;
use replica::api::MAX_NODES;
use std::path::PathBuf;

use super::{CliError, say};
use crate::config::is_label;
use replica_runtime::net::certificates::{Authority, CertificateError, make_authority, revoke};

#[derive(Debug, Args)]
pub(super) struct CertOptions {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    /// Create the certificate authority (CA) of a cluster.
    ///
    /// Writes the certificate ca.pem and the private key ca-key.pem. Copy ca.pem to every node. Do
    /// not copy ca-key.pem to any node.
    Ca {
        #[command(flatten)]
        name: ClusterName,
        #[command(flatten)]
        common: Common,
    },
    /// Issue a node certificate, valid for both peer and client connections.
    Node {
        /// Directory that contains ca.pem and ca-key.pem.
        #[arg(long)]
        ca: PathBuf,
        /// ID of the node (the setting node.id).
        #[arg(long, value_parser = value_parser!(u32).range(1..=i64::from(MAX_NODES)))]
        #[arg(required_unless_present = "shared")]
        id: Option<u32>,
        /// Issue one certificate for all nodes, like `replicad init --shared`.
        #[arg(long, conflicts_with = "id")]
        shared: bool,
        /// Host name or IP address that clients use to connect to the node. May be repeated.
        #[arg(long)]
        host: Vec<String>,
        #[command(flatten)]
        name: ClusterName,
        #[command(flatten)]
        common: Common,
    },
    /// Issue a client certificate, for nodes that require one (tls.clients.ca).
    Client {
        /// Directory that contains ca.pem and ca-key.pem.
        #[arg(long)]
        ca: PathBuf,
        /// Name of the client, used in the certificate and in the file names.
        #[arg(long, value_parser = label)]
        name: String,
        #[command(flatten)]
        common: Common,
    },
    /// Revoke a certificate by adding it to the revocation list, revoked.pem.
    ///
    /// Afterwards, copy the list to every node, set tls.peers.revoked and, if clients use
    /// certificates, tls.clients.revoked. Then send SIGHUP to each node.
    Revoke {
        /// Directory that contains ca.pem and ca-key.pem. The list revoked.pem is written there.
        #[arg(long)]
        ca: PathBuf,
        /// The node or client certificate to revoke, as a PEM file.
        certificate: PathBuf,
    },
}

#[derive(Debug, Args)]
struct ClusterName {
    /// Name of the cluster (the setting cluster.name).
    #[arg(long, default_value = "replicad", value_parser = label)]
    cluster: String,
}

#[derive(Debug, Args)]
struct Common {
    /// Output directory for the certificate and its private key. Created if missing. Existing files
    /// are never overwritten.
    #[arg(long)]
    out: PathBuf,
    /// Validity period in days. Nodes reject an expired certificate.
    #[arg(long, default_value_t = 3650)]
    days: u32,
}

pub(super) fn cert(options: &CertOptions) -> Result<(), CliError> {
    for (what, path) in make(&options.what)? {
        say(format_args!("{what}  {}", path.display()))?;
    }
    Ok(())
}

/// The files that were written, each with what it holds.
fn make(what: &What) -> Result<Vec<(&'static str, PathBuf)>, CertificateError> {
    let written = match what {
        What::Revoke { ca, certificate } => {
            return Ok(vec![("revocation list", revoke(ca, certificate)?)]);
        }
        What::Ca { name, common } => make_authority(&common.out, &name.cluster, common.days),
        What::Node {
            ca,
            id,
            shared: _,
            host,
            name,
            common,
        } => {
            let authority = Authority::load(ca)?;
            let out = &common.out;
            match id {
                Some(id) => authority.make_node(out, &name.cluster, NodeId(*id), host, common.days),
                None => authority.make_shared(out, &name.cluster, host, common.days),
            }
        }
        What::Client { ca, name, common } => {
            Authority::load(ca)?.make_client(&common.out, name, common.days)
        }
    }?;
    Ok(vec![
        ("certificate", written.certificate),
        ("private key", written.key),
    ])
}

pub(super) fn label(text: &str) -> Result<String, String> {
    if is_label(text) {
        Ok(text.to_owned())
    } else {
        Err(
            "must be 1 to 32 characters from a-z, 0-9 and -, and must not start or end with -"
                .into(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, Command};
    use clap::Parser as _;
    use std::path::Path;

    fn run(words: &[&str], out: &Path) -> Result<(), CliError> {
        let out = out.display().to_string();
        let line = ["replicad", "cert"].iter().chain(words);
        let line = line.copied().chain(["--out", &out]);
        match Cli::try_parse_from(line).expect("a command").command {
            Some(Command::Cert(options)) => cert(&options),
            other => panic!("{other:?} is another command"),
        }
    }

    #[test]
    fn an_authority_signs_for_nodes_and_clients() {
        let dir = tempfile::tempdir().expect("a directory");
        let ca = dir.path().join("ca");
        let out = dir.path().join("out");
        let ca_text = ca.display().to_string();
        run(&["ca", "--cluster", "demo"], &ca).expect("an authority");
        let node = [
            "node",
            "--ca",
            &ca_text,
            "--id",
            "3",
            "--cluster",
            "demo",
            "--host",
            "::1",
        ];
        run(&node, &out).expect("a certificate");
        run(&["client", "--ca", &ca_text, "--name", "app"], &out).expect("a certificate");
        for file in [
            "node-3.pem",
            "node-3-key.pem",
            "client-app.pem",
            "client-app-key.pem",
        ] {
            assert!(out.join(file).is_file(), "{file}");
        }
        let again = run(&node, &out).expect_err("they are there");
        assert!(again.to_string().contains("node-3-key.pem"), "{again}");
        let nowhere = run(&["client", "--ca", "/nowhere", "--name", "app"], &out);
        assert!(nowhere.is_err());
    }
}
