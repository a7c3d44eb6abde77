//! Who gets in where the files of nodes name certificates.

use crate::common::{complaint, free_ports, replicad, run, until};
use crate::process::nodes::{Cluster, append};
use crate::process::operations::figure;
use crate::process::{temporary, utf8};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use std::fs::{self, File};
use std::process::Output;

/// A directory with an authority and the certificates that it has given out: of three nodes, and of two clients.
struct Issued(tempfile::TempDir);

impl Issued {
    fn new() -> Self {
        let issued = Self(temporary());
        let dir = utf8(issued.0.path());
        cert(&["ca", "--out", dir]);
        for id in ["1", "2", "3"] {
            cert(&[
                "node",
                "--ca",
                dir,
                "--out",
                dir,
                "--host",
                "127.0.0.1",
                "--id",
                id,
            ]);
        }
        for name in ["app", "stolen"] {
            cert(&["client", "--ca", dir, "--out", dir, "--name", name]);
        }
        issued
    }

    fn file(&self, stem: &str) -> String {
        utf8(&self.0.path().join(format!("{stem}.pem"))).to_owned()
    }

    fn revoke(&self, stem: &str) {
        cert(&["revoke", "--ca", utf8(self.0.path()), &self.file(stem)]);
    }

    /// A section of settings for a node that shows its certificate from here, and believes that authority.
    fn section(&self, name: &str, id: usize, believed: &Self) -> String {
        let [cert, key] = ["", "-key"].map(|end| self.file(&format!("node-{id}{end}")));
        let ca = believed.file("ca");
        format!("[tls.{name}]\nca = {ca:?}\ncert = {cert:?}\nkey = {key:?}\n")
    }

    /// The line that goes behind it once something is revoked.
    fn revoked(&self) -> String {
        format!("revoked = {:?}\n", self.file("revoked"))
    }
}

fn cert(words: &[&str]) {
    let made = run(&[&["cert"], words].concat());
    assert!(made.status.success(), "{}", complaint(&made));
}

#[test]
fn a_node_with_a_foreign_certificate_a_revoked_one_or_none_stays_outside() {
    let ours = Issued::new();
    let theirs = Issued::new();
    let mut cluster = Cluster::new();
    let plain = fs::read_to_string(cluster.config(2)).expect("a file");
    for i in 0..3 {
        append(&cluster.config(i), &ours.section("peers", i + 1, &ours));
    }
    cluster = cluster.begin();
    cluster.kill(2);
    ours.revoke("node-3");
    for i in 0..2 {
        cluster.stop(i);
        append(&cluster.config(i), &ours.revoked());
        cluster.start(i);
    }
    // A stranger believes both authorities: itself, or it would not start, and those that it is after.
    let authority = fs::read_to_string(ours.file("ca")).expect("a file");
    append(theirs.file("ca").as_ref(), &authority);
    for (section, complaint) in [
        (ours.section("peers", 3, &ours), "CertificateRevoked"),
        (theirs.section("peers", 3, &theirs), "received fatal alert"),
        (String::new(), "not connected"),
    ] {
        fs::write(cluster.config(2), plain.clone() + &section).expect("written");
        cluster.start_with(2, File::create(cluster.log(2)).expect("a file").into());
        until(|| fs::read_to_string(cluster.log(2)).is_ok_and(|log| log.contains(complaint)));
        until(|| cluster.up_at(0) >= 2);
        assert_eq!(cluster.up_at(0), 2, "{section}");
        cluster.kill(2);
    }
}

#[test]
fn a_client_needs_a_certificate_that_the_node_believes() {
    let ours = Issued::new();
    let theirs = Issued::new();
    let mut cluster = Cluster::new();
    ours.revoke("client-stolen");
    let settings = ours.section("clients", 1, &ours) + &ours.revoked();
    append(&cluster.config(0), &settings);
    cluster.start(0);
    let address = format!("127.0.0.1:{}", cluster.port(0));
    let ca = ours.file("ca");
    let ask = ["explain", "k", "--address", &address, "--tls-ca", &ca];
    let with = |issued: &Issued, name: &str| {
        let [cert, key] = ["", "-key"].map(|end| issued.file(&format!("client-{name}{end}")));
        run(&[&ask[..], &["--tls-cert", &cert, "--tls-key", &key]].concat())
    };
    // The node has no cluster, and says so to who gets in.
    let got_in = |output: &Output| complaint(output).contains("LOADING");
    until(|| got_in(&with(&ours, "app")));
    for refused in [run(&ask), with(&theirs, "app"), with(&ours, "stolen")] {
        assert!(!got_in(&refused), "{}", complaint(&refused));
    }
}

#[test]
fn the_end_of_a_certificate_is_told_before_it_comes() {
    let ours = Issued::new();
    let mut cluster = Cluster::new();
    let metrics = free_ports();
    let ca = utf8(ours.0.path());
    let new = Issued(temporary());
    cert(&[
        "node",
        "--ca",
        ca,
        "--out",
        utf8(new.0.path()),
        "--id",
        "1",
        "--days",
        "3",
    ]);
    let config = cluster.config(0);
    append(
        &config,
        &(new.section("peers", 1, &ours) + &ours.section("clients", 1, &ours)),
    );
    append(
        &config,
        &format!("[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n"),
    );
    let checked = run(&["config", "--check", utf8(&config)]);
    let said = String::from_utf8_lossy(&checked.stdout);
    assert!(
        said.contains("tls.peers.cert: the certificate expires within"),
        "{said}"
    );
    assert!(!said.contains("tls.clients.cert: the"), "{said}");
    cluster.start(0);
    let name = r#"replicad_certificate_expiry_seconds{setting="tls.peers.cert"}"#;
    until(|| figure(metrics, name).is_some());
    let now = std::time::UNIX_EPOCH
        .elapsed()
        .expect("after 1970")
        .as_secs_f64();
    let days = (figure(metrics, name).expect("a figure") - now) / 86_400.0;
    assert_eq!(days.round(), 3.0);
}

/// Creates a CA that expires in `ca_year`, and a certificate of node 1 with these `usages`.
fn issued_elsewhere(ca_year: i32, usages: &[ExtendedKeyUsagePurpose]) -> Issued {
    let issued = Issued(temporary());
    let write = |stem: &str, pem: String| fs::write(issued.file(stem), pem).expect("written");
    let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().expect("a key"));
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.not_after = rcgen::date_time_ymd(ca_year, 1, 1);
    write("ca", ca.self_signed(&ca_key).expect("a CA").pem());
    write("ca-key", ca_key.serialize_pem());
    let mut node = CertificateParams::new(["node-1.replicad.replicad".to_owned()]).expect("a name");
    node.extended_key_usages = usages.to_vec();
    let signed = node.signed_by(&key, &Issuer::new(ca, ca_key));
    write("node-1", signed.expect("a certificate").pem());
    write("node-1-key", key.serialize_pem());
    issued
}

/// Runs `config --check` for node 1 with its certificate in the section `tls.<section>`.
fn check(issued: &Issued, section: &str) -> Output {
    let cluster = Cluster::new();
    append(&cluster.config(0), &issued.section(section, 1, issued));
    run(&["config", "--check", utf8(&cluster.config(0))])
}

#[test]
fn expired_ca_is_named_by_the_check_and_issues_no_certificate() {
    let issued = issued_elsewhere(2001, &[]);
    for section in ["peers", "clients"] {
        let checked = check(&issued, section);
        let expected = format!("tls.{section}.ca: the certificate has expired");
        assert!(
            String::from_utf8_lossy(&checked.stdout).contains(&expected),
            "{checked:?}"
        );
    }
    let dir = utf8(issued.0.path());
    let refused = run(&["cert", "node", "--ca", dir, "--out", dir, "--id", "2"]);
    assert!(
        complaint(&refused).contains("ca.pem has expired"),
        "{refused:?}"
    );
}

#[test]
fn expiry_of_a_ca_is_a_metric() {
    let issued = issued_elsewhere(2001, &[]);
    let mut cluster = Cluster::new();
    let metrics = free_ports();
    let listen = format!("[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n");
    append(
        &cluster.config(0),
        &(issued.section("peers", 1, &issued) + &listen),
    );
    cluster.start(0);
    let expiry = |setting: &str| {
        let name = format!("replicad_certificate_expiry_seconds{{setting={setting:?}}}");
        figure(metrics, &name)
    };
    until(|| expiry("tls.peers.cert").is_some());
    assert_eq!(expiry("tls.peers.ca"), Some(978_307_200.0));
}

#[test]
fn node_certificate_with_only_one_of_the_two_usages_fails_the_check() {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    for (usage, section, missing) in [
        (ClientAuth, "peers", "serverAuth"),
        (ClientAuth, "clients", "serverAuth"),
        (ServerAuth, "peers", "client authentication"),
    ] {
        let checked = check(&issued_elsewhere(4000, &[usage]), section);
        assert!(!checked.status.success());
        assert!(complaint(&checked).contains(missing), "{checked:?}");
    }
}

/// Returns the last command in the manual's set-up steps that starts with `start`.
fn documented(start: &str) -> &'static str {
    let manual = include_str!("../../../../../docs/server/deployment.md");
    let (_, steps) = manual
        .split_once("## Set up a cluster by hand")
        .expect("a section");
    let (steps, _) = steps.split_once("\n## ").expect("its end");
    let mut commands = steps.split(['`', '\n']).map(str::trim);
    let found = commands.rfind(|command| command.starts_with(start));
    found.unwrap_or_else(|| panic!("the manual has no `{start}`"))
}

#[test]
fn documented_commands_set_up_a_cluster_with_tls_and_a_password() {
    let directory = temporary();
    let mut cluster = Cluster::new();
    let file = |name: &str| directory.path().join(name);
    fs::write(file("password.txt"), "secret\n").expect("written");
    let address = format!("127.0.0.1:{}", cluster.port(0));
    let attempt = |command: &str| {
        let command = command
            .replace("HOST:PORT", &address)
            .replace("HOST", "127.0.0.1");
        let words: Vec<_> = command.split(' ').skip(1).collect();
        let password = File::open(file("password.txt")).expect("a file");
        let mut program = replicad(&words);
        let ran = program.current_dir(&directory).stdin(password).output();
        ran.expect("the program runs")
    };
    let done = |command: &str| {
        let output = attempt(command);
        assert!(output.status.success(), "{command}: {}", complaint(&output));
        String::from_utf8(output.stdout).expect("text")
    };
    done(documented("replicad cert ca"));
    let hash = done(documented("replicad password"));
    // `Cluster::start` runs this command.
    assert_eq!(
        documented("replicad start"),
        "replicad start --config node.toml"
    );
    for (i, id) in ["1", "2", "3"].into_iter().enumerate() {
        done(&documented("replicad cert node").replace('1', id));
        let [cert, key] = ["", "-key"].map(|end| file(&format!("node-{id}/node-{id}{end}.pem")));
        let own = format!("cert = {cert:?}\nkey = {key:?}");
        let ca = file("ca/ca.pem");
        let auth = format!("[auth]\npassword_hash = {:?}", hash.trim());
        let tls = format!("[tls.peers]\nca = {ca:?}\n{own}\n[tls.clients]\n{own}");
        append(&cluster.config(i), &format!("{auth}\n{tls}\n"));
        fs::copy(cluster.config(i), file("node.toml")).expect("copied");
        done(documented("replicad config --check"));
        cluster.start(i);
    }
    until(|| std::net::TcpStream::connect(&address).is_ok());
    let bootstrap = documented("replicad bootstrap");
    done(bootstrap);
    let verify = bootstrap.replace("bootstrap", "verify");
    until(|| attempt(&verify).status.success());
}
