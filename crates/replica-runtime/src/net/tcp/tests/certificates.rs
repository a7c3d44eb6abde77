//! Who can speak with which certificate.

use super::*;
use crate::net::certificates::{Authority, CertificateError, make_authority, revoke};
use crate::net::tls::{self, PeerTls, TlsError, Trust};
use std::path::Path;
use tempfile::TempDir;

/// The authority of a cluster named demo, with the certificates of three nodes and a client.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path();
        make_authority(path, "demo", 10).expect("an authority");
        let authority = Authority::load(path).expect("an authority");
        for node in 1..=3 {
            let hosts = ["localhost".into(), "127.0.0.1".into()];
            let made = authority.make_node(path, "demo", NodeId(node), &hosts, 10);
            made.expect("a certificate");
        }
        authority
            .make_client(path, "app", 10)
            .expect("a certificate");
        Self(dir)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn revoke(&self, stem: &str) {
        let certificate = self.path().join(format!("{stem}.pem"));
        revoke(self.path(), &certificate).expect("it is the authority's");
    }

    /// What whoever has these files speaks with, the list of what is revoked among them if there is one by now.
    fn load(&self, stem: &str) -> PeerTls {
        let file = |name: String| self.path().join(name);
        let certificate = file(format!("{stem}.pem"));
        let key = file(format!("{stem}-key.pem"));
        let authority = file("ca.pem".into());
        let list = file("revoked.pem".into());
        let trust = Trust {
            revoked: list.exists().then_some(&*list),
            ..of(&authority)
        };
        PeerTls::load(trust, &certificate, &key).expect("they fit together")
    }
}

/// Whoever has a certificate of an authority.
const fn of(authority: &Path) -> Trust<'_> {
    let revoked = None;
    Trust { authority, revoked }
}

/// Node 1 with its certificate, and node `id` with some other or none; what becomes of them.
async fn meet(
    first: PeerTls,
    id: u32,
    second: Option<PeerTls>,
) -> ([TcpTransport; 2], [Records; 2]) {
    let (listeners, nodes) = listeners(3).await;
    let mut listeners = listeners.into_iter();
    let mut start = |node: u32, tls: Option<PeerTls>| {
        let mut options = options(node, &nodes);
        options.tls = tls;
        let (handler, records) = recorder();
        let listener = listeners.nth(if node == 1 { 0 } else { node as usize - 2 });
        let transport = TcpTransport::start_on(listener.expect("one"), options, handler);
        (transport.expect("it starts"), records)
    };
    let (one, at_one) = start(1, Some(first));
    let (other, at_other) = start(id, second);
    ([one, other], [at_one, at_other])
}

#[tokio::test]
async fn nodes_with_certificates_of_one_authority_talk() {
    let files = Files::new();
    let ([one, two], [at_one, at_two]) =
        meet(files.load("node-1"), 2, Some(files.load("node-2"))).await;
    assert_eq!(next(&at_one.reachable).await, (NodeId(2), true));
    assert_eq!(next(&at_two.reachable).await, (NodeId(1), true));
    let large = vec![7; 3 << 20];
    one.send(NodeId(2), large.clone());
    assert!(next(&at_two.messages).await == (NodeId(1), large.into()));
    two.send(NodeId(1), Bytes::from_static(b"back"));
    assert_eq!(next(&at_one.messages).await.1, b"back"[..]);
    assert!(!format!("{:?}", one.shared.options).contains("PRIVATE"));
}

#[tokio::test]
async fn the_certificate_of_one_node_does_not_speak_as_another() {
    let files = Files::new();
    let ([one, _three], [at_one, at_three]) =
        meet(files.load("node-1"), 3, Some(files.load("node-2"))).await;
    until("it is refused", || one.counters().refused.load(Relaxed) > 0).await;
    // The other way, the dialling side sees that the certificate is not that of node 3.
    until("it is noticed", || {
        one.trouble(NodeId(3))
            .is_some_and(|trouble| trouble.contains("TLS: "))
    })
    .await;
    assert!(at_one.reachable.try_recv().is_err() && at_three.reachable.try_recv().is_err());
    let refused = files.load("node-2").check(NodeId(3), "demo");
    assert!(
        matches!(refused, Err(TlsError::AnotherNode { .. })),
        "{refused:?}"
    );
    assert!(files.load("node-2").check(NodeId(2), "other").is_err());
    assert!(files.load("node-2").check(NodeId(2), "demo").is_ok());
}

#[tokio::test]
async fn the_reason_reaches_whoever_has_the_certificate_of_another() {
    let files = Files::new();
    let ([one, three], _) = meet(files.load("node-1"), 3, Some(files.load("node-2"))).await;
    until("it is told", || {
        three.trouble(NodeId(1)).as_deref()
            == Some(
                "the peer refused: the connecting node claims to be node 3, but its certificate \
                 was not issued for that node",
            )
    })
    .await;
    drop(one);
}

#[tokio::test]
async fn certificates_of_strangers_and_clients_and_none_at_all_are_refused() {
    let ours = Files::new();
    let theirs = Files::new();
    for tls in [
        Some(theirs.load("node-2")),
        Some(ours.load("client-app")),
        None,
    ] {
        let with = tls.is_some();
        let ([one, two], [at_one, at_two]) = meet(ours.load("node-1"), 2, tls).await;
        until("it is refused", || one.counters().refused.load(Relaxed) > 0).await;
        until("both see trouble", || {
            let trouble = one.trouble(NodeId(2)).is_some() && two.trouble(NodeId(1)).is_some();
            trouble && one.counters().refused.load(Relaxed) > 1
        })
        .await;
        assert!(
            at_one.reachable.try_recv().is_err(),
            "with a certificate: {with}"
        );
        assert!(
            at_two.reachable.try_recv().is_err(),
            "with a certificate: {with}"
        );
    }
}

#[tokio::test]
async fn a_revoked_certificate_is_refused_both_ways_and_its_successor_is_not() {
    let files = Files::new();
    let stolen = files.load("node-2");
    // The list keeps what was revoked before.
    for stem in ["node-2", "client-app", "client-app"] {
        files.revoke(stem);
    }
    let ([one, _two], [at_one, _]) = meet(files.load("node-1"), 2, Some(stolen)).await;
    until("it is refused", || one.counters().refused.load(Relaxed) > 0).await;
    until("it is not dialled", || {
        one.trouble(NodeId(2))
            .is_some_and(|trouble| trouble.contains("Revoked"))
    })
    .await;
    assert!(at_one.reachable.try_recv().is_err());
    let authority = Authority::load(files.path()).expect("an authority");
    let made = authority.make_node(&files.path().join("new"), "demo", NodeId(2), &[], 10);
    made.expect("a certificate");
    let (_both, [at_one, _]) = meet(files.load("node-1"), 2, Some(files.load("new/node-2"))).await;
    assert_eq!(next(&at_one.reachable).await, (NodeId(2), true));
}

#[test]
fn an_authority_revokes_only_what_it_has_given_out_and_adds_only_to_its_own_list() {
    let ours = Files::new();
    let theirs = Files::new();
    let refused = |certificate: std::path::PathBuf| match revoke(ours.path(), &certificate) {
        Err(CertificateError::Foreign { path, .. }) => path,
        other => panic!("{other:?}"),
    };
    for certificate in [
        theirs.path().join("node-2.pem"),
        ours.path().join("ca.pem"),
        ours.path().join("node-2-key.pem"),
    ] {
        assert_eq!(refused(certificate.clone()), certificate);
    }
    theirs.revoke("node-2");
    let list = ours.path().join("revoked.pem");
    assert!(!list.exists());
    std::fs::copy(theirs.path().join("revoked.pem"), &list).expect("a copy");
    assert_eq!(refused(ours.path().join("node-2.pem")), list);
}

#[test]
fn files_that_do_not_fit_together_are_errors_that_name_them() {
    let files = Files::new();
    let file = |name: &str| files.path().join(name);
    let load = |ca: &str, certificate: &str, key: &str| {
        let loaded = PeerTls::load(of(&file(ca)), &file(certificate), &file(key));
        loaded.expect_err("they do not fit").to_string()
    };
    assert!(load("none.pem", "node-1.pem", "node-1-key.pem").contains("none.pem"));
    assert!(
        load("ca.pem", "node-1-key.pem", "node-1-key.pem")
            .contains("the file contains no certificate")
    );
    assert!(load("ca.pem", "node-1.pem", "ca.pem").contains("a private key"));
    let mixed = load("ca.pem", "node-1.pem", "node-2-key.pem");
    assert!(
        mixed.contains("node-1.pem") && mixed.contains("cannot be used"),
        "{mixed}"
    );
}

#[test]
fn clients_are_shown_a_certificate_and_may_be_asked_for_one() {
    let files = Files::new();
    let file = |name: &str| files.path().join(name);
    let certificate = file("node-1.pem");
    let key = file("node-1-key.pem");
    assert!(tls::client_facing(&certificate, &key, None).is_ok());
    assert!(tls::client_facing(&certificate, &key, Some(of(&file("ca.pem")))).is_ok());
    assert!(tls::client_facing(&certificate, &key, Some(of(&file("none.pem")))).is_err());
    assert!(tls::client_facing(&certificate, &file("node-2-key.pem"), None).is_err());
}

#[test]
fn a_key_that_is_given_in_place_of_a_path_is_not_told() {
    let files = Files::new();
    let certificate = files.path().join("node-1.pem");
    let key = files.path().join("node-1-key.pem");
    let text = std::fs::read_to_string(&key).expect("a key");
    let secret = text.lines().nth(1).expect("a line");
    let text = Path::new(&text);
    let bare = Path::new(secret);
    for (certificate, key) in [(&*certificate, text), (&certificate, bare), (text, &key)] {
        let error = tls::client_facing(certificate, key, None).expect_err("no file");
        let told = format!("{error} {error:?}");
        assert!(told.contains("file") && !told.contains(secret), "{told}");
    }
}

#[test]
fn a_certificate_that_peers_would_refuse_shows_at_the_start() {
    let ours = Files::new();
    let theirs = Files::new();
    let objection = |stem: &str, node| match ours.load(stem).check(NodeId(node), "demo") {
        Err(TlsError::NotBelieved { cause, .. }) => cause,
        other => panic!("{stem}: {other:?}"),
    };
    let foreign = theirs.path().join("node-1");
    objection(foreign.to_str().expect("a path in UTF-8"), 1);

    let authority = Authority::load(ours.path()).expect("an authority");
    let made = authority.make_node(ours.path(), "demo", NodeId(4), &[], 0);
    let end = tls::expiry(&made.expect("a certificate").certificate).expect("it ends");
    let now = || {
        std::time::UNIX_EPOCH
            .elapsed()
            .expect("after 1970")
            .as_secs()
    };
    assert!(end <= now(), "it ends when it is made");
    while now() <= end {
        std::thread::sleep(Duration::from_millis(50));
    }
    assert!(objection("node-4", 4).contains("expired"));

    ours.revoke("node-2");
    assert!(objection("node-2", 2).contains("Revoked"));
    assert!(ours.load("node-1").check(NodeId(1), "demo").is_ok());
    theirs.revoke("node-2");
    let [from, to] = [&theirs, &ours].map(|files| files.path().join("revoked.pem"));
    std::fs::copy(from, to).expect("a copy");
    objection("node-1", 1);
}

#[test]
fn revocation_list_behind_an_older_one_is_an_error_and_revoking_again_merges_both() {
    let files = Files::new();
    let file = |name: &str| files.path().join(name);
    let authority = file("ca.pem");
    let list = file("revoked.pem");
    let [older, newer] = ["client-app", "node-2"].map(|stem| {
        files.revoke(stem);
        std::fs::read_to_string(&list).expect("a list")
    });
    let is_revoked = || files.load("node-2").check(NodeId(2), "demo").is_err();
    std::fs::write(&list, format!("{newer}{older}")).expect("written");
    assert!(is_revoked(), "this order loses no revocation");

    std::fs::write(&list, older + &newer).expect("written");
    let trust = Trust {
        revoked: Some(&list),
        ..of(&authority)
    };
    let certificate = file("node-1.pem");
    let key = file("node-1-key.pem");
    for error in [
        PeerTls::load(trust, &certificate, &key).err(),
        tls::client_facing(&certificate, &key, Some(trust)).err(),
    ] {
        assert!(
            matches!(error, Some(TlsError::IgnoredRevocations { .. })),
            "{error:?}"
        );
    }
    files.revoke("node-3");
    assert!(is_revoked());
}

#[tokio::test]
async fn replaced_trust_disconnects_a_revoked_peer_until_it_has_a_new_certificate() {
    let files = Files::new();
    let first = files.load("node-1");
    let second = files.load("node-2");
    let (transports, records) = meet(first.clone(), 2, Some(second.clone())).await;
    assert_eq!(next(&records[0].reachable).await, (NodeId(2), true));

    files.revoke("node-2");
    first.replace(&files.load("node-1"));
    assert_eq!(next(&records[0].reachable).await, (NodeId(2), false));
    let trouble = || transports[0].trouble(NodeId(2)).unwrap_or_default();
    until("the cause", || trouble().contains("Revoked")).await;
    let has_left = || is_disconnected(&transports[0], NodeId(2));
    until("both directions are closed", has_left).await;

    let authority = Authority::load(files.path()).expect("an authority");
    let shared = authority.make_shared(files.path(), "demo", &[], 10);
    shared.expect("a certificate");
    second.replace(&files.load("node"));
    assert_eq!(next(&records[0].reachable).await, (NodeId(2), true));
}

#[test]
fn shared_certificate_identifies_every_node_of_its_cluster_only() {
    let files = Files::new();
    let authority = Authority::load(files.path()).expect("an authority");
    let shared = authority.make_shared(files.path(), "demo", &[], 10);
    shared.expect("a certificate");
    crate::net::certificates::make_revocation_list(files.path()).expect("a list");
    let tls = files.load("node");
    for node in [1, 104, replica::api::MAX_NODES] {
        tls.check(NodeId(node), "demo").expect("it is valid");
    }
    assert!(tls.check(NodeId(1), "other").is_err());
}
