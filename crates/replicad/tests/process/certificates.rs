//! Who gets in where the files of nodes name certificates.

use crate::common::{complaint, free_ports, run};
use crate::nodes::{Cluster, append, until};
use crate::operations::figure;
use crate::{temporary, utf8};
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
    let (ours, theirs, mut cluster) = (Issued::new(), Issued::new(), Cluster::new());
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
    let (ours, theirs, mut cluster) = (Issued::new(), Issued::new(), Cluster::new());
    ours.revoke("client-stolen");
    let settings = ours.section("clients", 1, &ours) + &ours.revoked();
    append(&cluster.config(0), &settings);
    cluster.start(0);
    let (address, ca) = (format!("127.0.0.1:{}", cluster.clients[0]), ours.file("ca"));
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
    let (ours, mut cluster, metrics) = (Issued::new(), Cluster::new(), free_ports());
    let (ca, new) = (utf8(ours.0.path()), Issued(temporary()));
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
