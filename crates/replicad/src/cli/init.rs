//! `replicad init`: writes the configuration, the certificates and the password of a new cluster.

mod hosts;

use clap::Args;
use replica::NodeId;
use replica::api::MAX_NODES;
use replica_runtime::net::certificates::{Authority, make_authority, make_revocation_list};
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};

use super::cert::label;
use super::table::escaped;
use super::{CliError, cannot, say};
use hosts::{Host, Place};

#[derive(Debug, Args)]
pub(super) struct InitOptions {
    /// Name or IP address of each node. PORT is its client port, by default 7001. The node also uses
    /// PORT + 100 for its peers and PORT + 200 for its status page. Repeat `localhost` to try a
    /// cluster on this machine.
    #[arg(value_name = "HOST[:PORT]", required = true, num_args = 1..=MAX_NODES as usize)]
    hosts: Vec<Host>,
    /// The directory to create.
    #[arg(long, value_name = "DIR", default_value = "replicad-cluster")]
    out: PathBuf,
    /// Name of the cluster (the setting cluster.name).
    #[arg(long, value_name = "NAME", default_value = "replicad", value_parser = label)]
    cluster: String,
    /// Another name or IP address under which clients reach any node, such as that of a load
    /// balancer. May be repeated.
    #[arg(long, value_name = "HOST")]
    alias: Vec<String>,
    /// Validity period of the certificates in days.
    #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,
    /// Accept host names that this machine cannot resolve.
    #[arg(long)]
    no_lookup: bool,
    /// Write one directory for all nodes, for a Kubernetes StatefulSet. The nodes share a
    /// certificate, and start with --ordinal. Implies --no-lookup.
    #[arg(long)]
    shared: bool,
}

pub(super) fn init(options: &InitOptions) -> Result<(), CliError> {
    let places = hosts::place(&options.hosts)?;
    if options.shared && places.iter().any(|place| place.port != places[0].port) {
        return Err("with --shared, all hosts need the same port".into());
    }
    if !options.no_lookup && !options.shared {
        let look_up = |host: &str| (host, 0).to_socket_addrs().map(drop);
        hosts::check_names(&places, look_up)?;
    }
    create_private_directory(&options.out)?;
    if let Err(error) = write_all(options, &places) {
        // This process has created the directory, so it holds nothing else.
        let _best_effort = fs::remove_dir_all(&options.out);
        return Err(error);
    }
    say(instructions(options, &places).trim_end())
}

fn write_all(options: &InitOptions, places: &[Place]) -> Result<(), CliError> {
    let out = &options.out;
    let cluster = &options.cluster;
    let days = options.days;
    let ca = make_authority(&out.join("ca"), cluster, days)?;
    let revoked = make_revocation_list(&out.join("ca"))?;
    let authority = Authority::load(&out.join("ca"))?;
    let mut random = [0; 16];
    getrandom::fill(&mut random)?;
    let password = format!("{:032x}\n", u128::from_le_bytes(random));
    let copy = |from: &Path, to: PathBuf| fs::copy(from, &to).map_err(cannot("write", &to));
    let directory = |name: &str| {
        let directory = out.join(name);
        create_private_directory(&directory)?;
        copy(&ca.certificate, directory.join("ca.pem"))?;
        write_private(&directory.join("password"), &password)?;
        Ok::<_, CliError>(directory)
    };
    directory("client")?;
    let groups = if options.shared {
        vec![(None, places)]
    } else {
        (1..).map(Some).zip(places.chunks(1)).collect()
    };
    for (id, group) in groups {
        let directory = directory(&id.map_or("nodes".into(), |id| format!("node-{id}")))?;
        let hosts = group.iter().flat_map(Place::names);
        let hosts: Vec<String> = hosts.chain(options.alias.iter().cloned()).collect();
        match id {
            Some(id) => authority.make_node(&directory, cluster, NodeId(id), &hosts, days)?,
            None => authority.make_shared(&directory, cluster, &hosts, days)?,
        };
        copy(&revoked, directory.join("revoked.pem"))?;
        let text = configuration(cluster, id, &group[0], places);
        write_private(&directory.join("node.toml"), &text)?;
    }
    Ok(())
}

/// Returns the configuration of the node `id`, or of all nodes. Host names need no escaping.
fn configuration(cluster: &str, id: Option<u32>, own: &Place, places: &[Place]) -> String {
    let (id, stem) = match id {
        Some(id) => (format!("id = {id}\n"), format!("node-{id}")),
        None => (String::new(), "node".into()),
    };
    let mut nodes = String::new();
    for (id, place) in (1..).zip(places) {
        let address = place.peer_address();
        let client = place.client_address();
        let _ = writeln!(
            nodes,
            "  {{ id = {id}, address = {address:?}, client = {client:?} }},"
        );
    }
    let [clients, peers, metrics] = own.listen_addresses();
    format!(
        r#"# `replicad config` prints all settings.

[node]
{id}data_dir = "data"
paths_relative_to = "file"

[cluster]
name = "{cluster}"
nodes = [
{nodes}]

[listen]
clients = "{clients}"
peers = "{peers}"

[tls]
peers = {{ cert = "{stem}.pem", key = "{stem}-key.pem", ca = "ca.pem", revoked = "revoked.pem" }}
clients = {{ cert = "{stem}.pem", key = "{stem}-key.pem" }}

[auth]
password_file = "password"

[metrics]
listen = "{metrics}" # the status page and the metrics need no password
"#
    )
}

fn instructions(options: &InitOptions, places: &[Place]) -> String {
    let path = |name: &str| quoted(&options.out.join(name));
    let mut text = format!(
        "wrote the cluster {} to {}\n\n",
        options.cluster,
        quoted(&options.out)
    );
    if options.shared {
        let nodes = path("nodes");
        text += "store the nodes' files in Kubernetes:\n";
        let _ = writeln!(
            text,
            "  kubectl create secret generic replicad --from-file {nodes}"
        );
    } else {
        text += "copy each node's directory to its host, and start the node there:\n";
        for (id, place) in (1..).zip(places) {
            let config = path(&format!("node-{id}/node.toml"));
            let first = if id == 1 { " --bootstrap" } else { "" };
            let _ = writeln!(
                text,
                "  replicad start --config {config}{first}  # {}",
                place.host
            );
        }
        let Place { host, port } = &places[0];
        let config = path("node-1/node.toml");
        let ca = path("client/ca.pem");
        let _ = write!(
            text,
            "omit --bootstrap at later starts\n\n\
             connect:\n  replicad status --config {config}\n  \
             REDISCLI_AUTH=$(cat {}) redis-cli -h {host} -p {port} --tls --cacert {ca}\n\
             the status page is at http://{} on the first host\n",
            path("client/password"),
            places[0].listen_addresses()[2],
        );
    }
    let client = path("client");
    let ca = path("ca");
    text + &format!(
        "\ngive {client} to applications, and keep {ca} off the nodes: it issues certificates"
    )
}

/// Formats a path as one word of a shell command.
fn quoted(path: &Path) -> String {
    let text = escaped(&path.to_string_lossy());
    if text
        .chars()
        .all(|c| c.is_alphanumeric() || "-_./".contains(c))
    {
        text
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Creates a directory that only its owner can read. Fails if anything exists at the path.
fn create_private_directory(path: &Path) -> Result<(), CliError> {
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    let parent = path.parent().map_or(Ok(()), fs::create_dir_all);
    parent.map_err(cannot("create", path))?;
    builder.create(path).map_err(|cause| match cause.kind() {
        io::ErrorKind::AlreadyExists => format!(
            "{} already exists, and nothing was changed; choose a new directory with --out",
            path.display()
        )
        .into(),
        _ => cannot("create", path)(cause),
    })
}

fn write_private(path: &Path, text: &str) -> Result<(), CliError> {
    let mut options = fs::OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create_new(true).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(cannot("write", path))
}
