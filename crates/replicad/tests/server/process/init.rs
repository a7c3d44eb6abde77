//! Clusters that `replicad init` sets up, and the reloading of their certificates.

use crate::common::cluster::{ProcessCluster, Setup};
use crate::common::{complaint, replicad, run, runtime, until};
use crate::process::{temporary, text};
use replica_runtime::net::tls;
use replicad::client::Client;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

type Cluster = ProcessCluster<Init>;

/// Three nodes that `replicad init` configures, each on a loopback address of its own.
struct Init {
    hosts: [String; 3],
    /// The flags that `init` printed for each node.
    flags: Vec<String>,
}

impl Setup for Init {
    type Node = usize;

    fn start_command(cluster: &Cluster, id: usize) -> Command {
        let log = File::create(cluster.log(id)).expect("a file");
        let mut command = cluster.command(&format!("start {}", cluster.setup.flags[id - 1]));
        command.stdout(Stdio::null()).stderr(log);
        command
    }

    fn status(cluster: &Cluster, id: usize) -> Option<serde_json::Value> {
        let line = format!("status --json --config replicad-cluster/node-{id}/node.toml");
        let status: serde_json::Value = serde_json::from_slice(&cluster.run(&line).stdout).ok()?;
        status["nodes"].is_array().then_some(status)
    }
}

impl Cluster {
    /// Runs `init`, and then exactly the start commands that it prints.
    fn init() -> Self {
        let [a, b, ..] = getrandom::u32().expect("randomness").to_le_bytes();
        let mut cluster = Self::with_setup(Init {
            hosts: [1, 2, 3].map(|id| format!("127.{}.{b}.{id}", a.max(1))),
            flags: Vec::new(),
        });
        let printed = cluster.done(&format!("init {}", cluster.setup.hosts.join(" ")));
        let commands = printed
            .lines()
            .filter_map(|it| it.trim().strip_prefix("replicad start"));
        for (id, line) in (1..).zip(commands) {
            let (flags, _host) = line.split_once('#').expect("a comment");
            cluster.setup.flags.push(flags.to_owned());
            cluster.start(id);
        }
        assert_eq!(cluster.started().len(), 3, "{printed}");
        until(|| cluster.up_at(1) == 3);
        cluster
    }

    /// Returns a path in the directory that `init` created.
    fn generated(&self, name: &str) -> PathBuf {
        self.path("replicad-cluster").join(name)
    }

    fn copy(&self, from: &str, to: &str) {
        fs::copy(self.generated(from), self.generated(to)).expect("copied");
    }

    /// Sends SIGHUP to a node, and waits until it logs `message` once more.
    fn reload(&self, id: usize, message: &str) {
        let log = self.log(id);
        let count = || {
            fs::read_to_string(&log)
                .expect("a log")
                .matches(message)
                .count()
        };
        let before = count();
        self.signal(id, "HUP");
        until(|| count() > before);
    }

    /// Connects to node 1 with the files for applications, and optionally a client certificate.
    async fn client(&self, name: Option<&str>) -> Client {
        let file = |end| Some(self.generated(&format!("client/client-{}{end}.pem", name?)));
        let cert = file("");
        let key = file("-key");
        let own = cert.as_deref().zip(key.as_deref());
        let config = tls::for_clients(&self.generated("client/ca.pem"), own).expect("valid");
        let host = &self.setup.hosts[0];
        let address = format!("{}:7001", self.setup.hosts[0]);
        let connected = Client::connect_in_tls(&address, host, config).await;
        let mut client = connected.expect("the certificate has the host's name");
        let refused = client.call(&[b"GET", b"k"]).await.expect_err("no password");
        assert!(refused.to_string().starts_with("NOAUTH"), "{refused}");
        let password = fs::read_to_string(self.generated("client/password")).expect("a file");
        let reply = client.call(&[b"AUTH", password.trim().as_bytes()]).await;
        assert_eq!(reply.expect("the password is right"), text("OK"));
        client
    }

    fn certificate_expiry(&self, id: usize) -> f64 {
        let mut stream = TcpStream::connect((&*self.setup.hosts[id - 1], 7201)).expect("connected");
        write!(stream, "GET /metrics HTTP/1.1\r\nhost: node\r\n\r\n").expect("sent");
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).expect("text");
        let name = r#"replicad_certificate_expiry_seconds{setting="tls.peers.cert"} "#;
        let value = metrics.lines().find_map(|line| line.strip_prefix(name));
        value.expect("the metric").parse().expect("a number")
    }
}

const RELOADED: &str = "reloaded the certificates";

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs all of 127.0.0.0/8")]
fn init_and_one_command_per_node_give_a_cluster_with_tls_and_a_password() {
    let cluster = Cluster::init();
    let written = runtime().block_on(async {
        let mut client = cluster.client(None).await;
        client.call(&[b"SET", b"k", b"v"]).await
    });
    assert_eq!(written.expect("a quorum"), text("OK"));
    // `dump` connects to every node.
    assert_eq!(
        cluster.done("dump --config replicad-cluster/node-2/node.toml"),
        "k\tv\n"
    );
    let address = format!("{}:7001", cluster.setup.hosts[2]);
    assert!(
        !cluster
            .run(&format!("dump --address {address}"))
            .status
            .success()
    );
    let mut dump = cluster.command("dump");
    dump.env("REPLICAD_ADDRESS", address)
        .env("REPLICAD_TLS_CA", cluster.generated("client/ca.pem"))
        .env(
            "REPLICAD_PASSWORD_FILE",
            cluster.generated("client/password"),
        );
    assert_eq!(dump.output().expect("it runs").stdout, b"k\tv\n");

    assert!(cluster.generated("node-3/data/node.json").is_file());
    assert!(!cluster.generated("node-3/ca-key.pem").exists());
    for secret in [
        "",
        "node-1/password",
        "node-1/node-1-key.pem",
        "ca/ca-key.pem",
    ] {
        let mode = fs::metadata(cluster.generated(secret))
            .expect("a file")
            .permissions();
        assert_eq!(mode.mode() & 0o077, 0, "{secret}");
    }
    let password = fs::read(cluster.generated("client/password")).expect("a file");
    assert!(complaint(&cluster.run("init localhost")).contains("already exists"));
    assert_eq!(
        fs::read(cluster.generated("client/password")).ok(),
        Some(password)
    );
}

#[test]
fn init_with_a_wrong_host_leaves_nothing_behind() {
    let directory = temporary();
    for (arguments, expected) in [
        ("localhost http://db2", "expected one host"),
        ("db1 db1 --no-lookup", "two nodes would use db1:7001"),
        ("localhost --alias db:7001", "do not include a port"),
        ("db1:7001 db2:7002 --shared", "the same port"),
    ] {
        let mut command = replicad(&["init"]);
        let output = command
            .args(arguments.split(' '))
            .current_dir(&directory)
            .output();
        let output = output.expect("the program runs");
        assert!(
            !output.status.success() && complaint(&output).contains(expected),
            "{output:?}"
        );
        assert_eq!(fs::read_dir(&directory).expect("a directory").count(), 0);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs all of 127.0.0.0/8")]
fn sighup_locks_out_a_revoked_node_and_admits_it_with_a_new_certificate() {
    let cluster = Cluster::init();
    cluster.done("cert revoke --ca replicad-cluster/ca replicad-cluster/node-3/node-3.pem");
    for id in [1, 2] {
        cluster.copy("ca/revoked.pem", &format!("node-{id}/revoked.pem"));
        cluster.reload(id, RELOADED);
    }
    until(|| cluster.up_at(1) == 2);
    let refused = cluster.run(&format!(
        "status --config replicad-cluster/node-1/node.toml --address {}:7001",
        cluster.setup.hosts[2]
    ));
    assert!(complaint(&refused).contains("Revoked"), "{refused:?}");

    let host = &cluster.setup.hosts[2];
    let before = cluster.certificate_expiry(3);
    cluster.done(&format!(
        "cert node --ca replicad-cluster/ca --id 3 --host {host} --days 9 --out replicad-cluster/new"
    ));
    cluster.copy("new/node-3.pem", "node-3/node-3.pem");
    cluster.reload(3, "cannot reload the certificates");
    assert_eq!(
        cluster.certificate_expiry(3),
        before,
        "the key does not fit yet"
    );
    cluster.done("status --config replicad-cluster/node-3/node.toml");
    cluster.copy("new/node-3-key.pem", "node-3/node-3-key.pem");
    cluster.reload(3, RELOADED);
    assert!(cluster.certificate_expiry(3) < before);
    until(|| cluster.up_at(1) == 3);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs all of 127.0.0.0/8")]
fn sighup_disconnects_only_the_clients_whose_certificate_is_revoked() {
    let cluster = Cluster::init();
    for name in ["app", "stolen"] {
        cluster.done(&format!(
            "cert client --ca replicad-cluster/ca --name {name} --out replicad-cluster/client"
        ));
    }
    let path = cluster.generated("node-1/node.toml");
    let old = "clients = { ";
    let new = "clients = { ca = 'ca.pem', revoked = 'revoked.pem', ";
    let config = fs::read_to_string(&path).expect("a file").replace(old, new);
    fs::write(&path, &config).expect("written");
    cluster.reload(1, RELOADED);
    runtime().block_on(async {
        let mut app = cluster.client(Some("app")).await;
        let mut stolen = cluster.client(Some("stolen")).await;
        cluster
            .done("cert revoke --ca replicad-cluster/ca replicad-cluster/client/client-stolen.pem");
        cluster.copy("ca/revoked.pem", "node-1/revoked.pem");
        cluster.reload(1, RELOADED);
        assert!(stolen.call(&[b"PING"]).await.is_err());
        assert_eq!(app.call(&[b"PING"]).await.expect("connected"), text("PONG"));
    });
    // With --config, a subcommand presents the node's certificate.
    until(|| cluster.up_at(1) == 3);
    fs::write(&path, config.replace(new, "# ")).expect("written");
    cluster.reload(1, "turning TLS on or off needs a restart");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs all of 127.0.0.0/8")]
fn sighup_refuses_a_revocation_list_that_is_older_than_the_one_in_use() {
    let cluster = Cluster::init();
    cluster.copy("node-1/revoked.pem", "older.pem");
    cluster.done("cert revoke --ca replicad-cluster/ca replicad-cluster/node-3/node-3.pem");
    cluster.copy("ca/revoked.pem", "node-1/revoked.pem");
    cluster.reload(1, RELOADED);
    cluster.copy("older.pem", "node-1/revoked.pem");
    for _ in 0..2 {
        cluster.reload(1, "is older than the one in use");
    }
    cluster.copy("ca/revoked.pem", "node-1/revoked.pem");
    cluster.reload(1, RELOADED);
}

#[test]
fn completions_and_manual_pages_cover_the_subcommands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = String::from_utf8(run(&["completions", shell]).stdout).expect("text");
        assert!(script.contains("no-lookup"), "{shell}");
    }
    let directory = temporary();
    assert!(
        run(&["man", "--out", crate::process::utf8(directory.path())])
            .status
            .success()
    );
    let page = fs::read(directory.path().join("replicad.1")).expect("the main page");
    assert!(page.starts_with(run(&["man"]).stdout.trim_ascii_end()));
    let page = fs::read_to_string(directory.path().join("replicad-layout-plan.1"));
    assert!(page.expect("a page").contains(r"\-\-replication\-factor"));
}
