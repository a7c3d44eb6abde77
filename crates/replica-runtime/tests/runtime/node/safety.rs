//! Settings that would let strangers in or lose data, and the shared secret.

use replica_runtime::net::tls::TlsError;
use replica_runtime::net::{Frame, Transport};
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Error, Node, NodeId, StartError};
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};

use crate::node::{TestResult, Text, patient, text};

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";

fn gossip(seeds: &[SocketAddr]) -> (Builder, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let builder = Node::gossip(seeds.iter().copied()).listener(listener);
    (builder.cluster_name("shop"), address)
}

#[tokio::test]
async fn node_beyond_loopback_needs_protection_and_a_name_and_stores_nothing_without() -> TestResult
{
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("data");
    let kinds: [fn() -> Builder; 3] = [
        || Node::gossip(["127.0.0.1:1"]).listen("0.0.0.0:0"),
        || Node::builder(1).peers([(1, "0.0.0.0:0")]),
        || Node::builder(1).listener(TcpListener::bind("0.0.0.0:0").expect("a port")),
    ];
    for kind in kinds {
        let start = |change: fn(Builder) -> Builder| change(kind().data_dir(&data)).start::<Text>();
        let open = start(|it| it.cluster_name("shop")).await;
        assert!(matches!(open, Err(StartError::Unprotected(_))), "{open:?}");
        for nameless in [
            start(|it| it.secret(OLD)).await,
            start(Builder::insecure).await,
        ] {
            assert!(matches!(nameless, Err(StartError::NoClusterName(_))));
        }
        assert!(!data.exists());
        let named = || kind().in_memory().cluster_name("shop");
        named()
            .secret(OLD)
            .start::<Text>()
            .await?
            .shutdown()
            .await
            .ok();
        named()
            .insecure()
            .start::<Text>()
            .await?
            .shutdown()
            .await
            .ok();
    }
    Ok(())
}

#[tokio::test]
async fn only_nodes_with_the_secret_and_the_name_get_the_data() -> TestResult {
    let (first, seed) = gossip(&[]);
    let first = first.secret(OLD).start::<Text>().await?;
    first.put("key", &text("private")).await?;

    let from_file = gossip(&[seed]).0.secret(format!("{OLD}\r\n"));
    let member = from_file.start::<Text>().await?;
    member.synced().await?;
    assert_eq!(member.get("key").await?, Some(text("private")));

    let strangers: [fn(Builder) -> Builder; 3] = [
        |it| it.secret(NEW),
        |it| it.secret(NEW).accept_secret(OLD),
        |it| it.secret(OLD).cluster_name("staging"),
    ];
    for stranger in strangers {
        let stranger = stranger(gossip(&[seed]).0).start::<Text>().await?;
        let refused = stranger.synced().await;
        assert!(
            matches!(refused, Err(Error::SeedRefused { .. })),
            "{refused:?}"
        );
        assert_eq!(stranger.get("key").await?, None);
    }
    assert_eq!(first.members().len(), 2);
    Ok(())
}

#[tokio::test]
async fn secret_changes_in_three_rounds_while_a_quorum_serves() -> TestResult {
    let secrets = Arc::new(Mutex::new((OLD, OLD)));
    let current = Arc::clone(&secrets);
    let mut cluster = Cluster::<Text>::start_with(3, move |id, builder| {
        let (own, accepted) = *current.lock().expect("no panic");
        patient(id, builder).secret(own).accept_secret(accepted)
    })
    .await;
    for (round, next) in [(OLD, NEW), (NEW, OLD), (NEW, NEW)].into_iter().enumerate() {
        *secrets.lock().expect("no panic") = next;
        for id in 1..=3 {
            let value = format!("{round}/{id}");
            cluster.node(id).put("key", &value).await?;
            cluster.stop(id).await;
            cluster.restart(id).await;
            assert_eq!(cluster.node(id).get("key").await?, Some(value));
        }
    }
    Ok(())
}

#[tokio::test]
async fn unusable_secret_is_refused_and_not_shown() {
    for secret in ["", "hunter2", &OLD[1..], &format!("{}\n", &OLD[1..])] {
        let own = gossip(&[]).0.secret(secret);
        for builder in [own, gossip(&[]).0.secret(OLD).accept_secret(secret)] {
            let error = builder.start::<Text>().await.expect_err("it is too short");
            assert!(matches!(
                error,
                StartError::Tls(TlsError::ShortSecret { .. })
            ));
            assert!(secret.is_empty() || !format!("{error} {error:?}").contains(secret));
        }
    }
    let misnamed = gossip(&[]).0.secret(OLD).cluster_name("my shop");
    let misnamed = misnamed.start::<Text>().await;
    assert!(matches!(
        misnamed,
        Err(StartError::Tls(TlsError::Underivable { .. }))
    ));
    let without_own = gossip(&[]).0.accept_secret(OLD).start::<Text>().await;
    assert!(matches!(without_own, Err(StartError::NoSecret)));
}

struct Open;

impl Transport for Open {
    fn send(&self, _: NodeId, _: Frame) {}
}

#[tokio::test]
async fn custom_transport_must_be_secure_by_itself() -> TestResult {
    let builder = || Node::builder(1).in_memory().transport([], |_| Ok(Open));
    let open = builder().start::<Text>().await;
    assert!(matches!(open, Err(StartError::InsecureTransport)));
    let ignored = builder().secret(OLD).start::<Text>().await;
    assert!(matches!(
        ignored,
        Err(StartError::Conflicting("secret", "transport"))
    ));
    builder().insecure().start::<Text>().await?.ready().await?;
    Ok(())
}

#[tokio::test]
async fn node_with_quorums_needs_a_place_for_its_data() -> TestResult {
    let builder = || Node::builder(1).listen("127.0.0.1:0");
    let lost = builder().start::<Text>().await;
    assert!(matches!(lost, Err(StartError::NoStorage)));
    builder().in_memory().start::<Text>().await?;
    builder().gossip(2).start::<Text>().await?;
    Ok(())
}

#[tokio::test]
async fn errors_under_gossip_name_gossip() -> TestResult {
    let node = gossip(&[]).0.start::<Text>().await?;
    let refused = node.put_if_absent("lock", &text("me"), None).await;
    assert!(refused.is_err_and(|it| it.to_string().contains("not gossip")));
    let joining = gossip(&[]).0.join("127.0.0.1:1").start::<Text>().await;
    assert!(matches!(joining, Err(StartError::GossipCannotJoin)));
    Ok(())
}
