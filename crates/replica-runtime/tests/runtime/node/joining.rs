//! Joining a cluster over TCP, and moving to another address.

use replica_runtime::crdt::PnCounter;
use replica_runtime::testing::Cluster;
use replica_runtime::{
    Builder, Change, Error, JoinError, Mismatch, Node, NodeId, NodeState, StartError,
};
use std::net::TcpListener;

use crate::node::{TestResult, Text, join_error, on_disk, patient, text, until, until_reaches};

/// Returns the builder of a node that listens on a new port, and knows no other node.
fn alone(id: u32) -> Builder {
    Node::builder(id).in_memory().listen("127.0.0.1:0")
}

#[tokio::test]
async fn joined_node_restarts_from_its_directory_and_rejoins_after_losing_it() -> TestResult {
    let root = tempfile::tempdir()?;
    let disk = on_disk(root.path());
    let mut cluster = Cluster::<Text>::start_with(3, on_disk(root.path())).await;
    cluster.node(1).put("k", &text("v")).await?;
    let joined = disk(4, alone(4)).join(cluster.address(3));
    let node = joined.start::<Text>().await?;
    assert_eq!(node.get("k").await?, Some(text("v")), "it forwards");
    assert_eq!(node.status().keys, 0);

    // It is not a member yet, so only its directory knows the others.
    node.shutdown().await.ok();
    let node = disk(4, alone(4)).start::<Text>().await?;
    cluster.change(Change::new().replace(3, 4)).await?;
    assert_eq!(node.local_keys("").await?, ["k"]);

    node.shutdown().await.ok();
    cluster.stop(3).await;
    let without_seed = disk(4, alone(4)).join(cluster.address(3));
    let node = without_seed.start::<Text>().await?;
    node.put("k", &text("w")).await?;

    node.shutdown().await.ok();
    std::fs::remove_dir_all(root.path().join("4"))?;
    let wiped = disk(4, alone(4)).join(cluster.address(2));
    let node = wiped.start::<Text>().await?;
    until(async || node.local_keys("").await.is_ok_and(|keys| keys == ["k"])).await;
    cluster.stop(1).await;
    until_reaches(&node, 1).await;
    assert_eq!(node.get("k").await?, Some(text("w")));
    node.shutdown().await.ok();
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn founding_node_moves_to_another_address_without_a_restart_of_the_others() -> TestResult {
    let root = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::start_with(3, on_disk(root.path())).await;
    cluster.node(1).put("k", &text("v")).await?;
    cluster.stop(3).await;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let moved = cluster.builder(3).listener(listener).advertise(address);
    let moved = moved.start::<Text>().await?;
    until_reaches(&moved, 2).await;
    assert_eq!(moved.get("k").await?, Some(text("v")));

    cluster
        .change(Change::new().address(3, address.to_string()))
        .await?;
    let layout = cluster.node(2).settled().await?;
    let recorded = layout.members().map(|(_, it)| it.address.clone());
    let expected = [cluster.address(1), cluster.address(2), address];
    assert!(
        recorded.eq(expected.map(|it| Some(it.to_string()))),
        "{layout:?}"
    );
    cluster.stop(1).await;
    until_reaches(cluster.node(2), 1).await;
    cluster.node(2).put("k", &text("w")).await?;
    moved.shutdown().await.ok();
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn refused_node_is_told_why_and_stores_nothing() -> TestResult {
    let root = tempfile::tempdir()?;
    let cluster = Cluster::<Text>::start_with(2, patient).await;
    let joining = |id, seed| {
        let builder = on_disk(root.path())(id, alone(id)).join(seed);
        builder.configure(|config| config.request_timeout_ms = 200)
    };
    let seed = cluster.address(1);
    until_reaches(cluster.node(1), 1).await;
    for id in [1, 2] {
        let error = join_error(joining(id, seed).start().await);
        assert_eq!(error, JoinError::InUse(NodeId(id)));
    }
    let error = join_error(joining(5_000, seed).start().await);
    assert_eq!(error, JoinError::InvalidId(NodeId(5_000)));
    let other_type = joining(3, seed).start::<PnCounter>().await;
    assert!(
        matches!(
            other_type,
            Err(StartError::Mismatch(Mismatch::ValueType { .. }))
        ),
        "{other_type:?}"
    );

    let other = Cluster::<Text>::start_with(1, patient).await;
    let node = joining(3, other.address(1)).start::<Text>().await?;
    node.shutdown().await.ok();
    let error = join_error(joining(3, seed).start().await);
    assert!(matches!(error, JoinError::OtherCluster { .. }), "{error}");
    cluster.node(2).put("k", &text("v")).await?;
    Ok(())
}

#[tokio::test]
async fn wiped_founder_stops_its_second_cluster_when_a_node_with_data_starts() -> TestResult {
    let root = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::start_with(1, on_disk(root.path())).await;
    let seed = cluster.address(1);
    let second = || on_disk(root.path())(2, alone(2)).join(seed).start::<Text>();
    let node = second().await?;
    node.put("k", &text("v")).await?;
    cluster
        .change(Change::new().add(2).replication_factor(2))
        .await?;
    node.shutdown().await.ok();
    cluster.stop(1).await;
    std::fs::remove_dir_all(root.path().join("1"))?;
    cluster.restart(1).await;
    cluster.node(1).ready().await?;

    let node = second().await?;
    until(async || cluster.node(1).status().state == NodeState::Stopped).await;
    assert_eq!(node.status().keys, 1);
    cluster.stop(1).await;
    let error = cluster
        .builder(1)
        .start::<Text>()
        .await
        .expect_err("it must not serve");
    assert!(error.to_string().contains("a second cluster"), "{error}");
    node.shutdown().await.ok();
    Ok(())
}

#[tokio::test]
async fn wiped_founder_stops_when_the_members_of_its_grown_cluster_return() -> TestResult {
    let root = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::start_with(1, on_disk(root.path())).await;
    let [second, third] = [cluster.join().await, cluster.join().await];
    cluster.change(Change::new().add(second).add(third)).await?;
    cluster.node(1).put("k", &text("v")).await?;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    std::fs::remove_dir_all(root.path().join("1"))?;
    cluster.restart(1).await;
    cluster.node(1).ready().await?;
    for id in 2..=3 {
        cluster.restart(id).await;
    }
    until(async || cluster.node(1).status().state == NodeState::Stopped).await;
    let error = cluster.node(1).get("k").await.expect_err("it has no data");
    assert!(error.to_string().contains("second cluster"), "{error}");
    cluster.node(2).ready().await?;
    assert_eq!(cluster.node(2).get("k").await?, Some(text("v")));
    Ok(())
}

#[tokio::test]
async fn sole_node_keeps_serving_when_a_node_of_an_unrelated_cluster_dials_it() -> TestResult {
    let root = tempfile::tempdir()?;
    let other = Cluster::<Text>::start_with(2, on_disk(root.path())).await;
    other.shutdown().await;
    let sole = Cluster::<Text>::start_with(1, patient).await;
    let stranger = on_disk(root.path())(2, alone(2)).peers([(1, sole.address(1))]);
    let stranger = stranger.start::<Text>().await?;
    until(async || matches!(stranger.local_keys("").await, Err(Error::Mismatch { .. }))).await;
    sole.node(1).put("k", &text("v")).await?;
    stranger.shutdown().await.ok();
    Ok(())
}

#[cfg(feature = "certificates")]
#[tokio::test]
async fn with_tls_only_a_node_with_its_own_certificate_joins() -> TestResult {
    use replica_runtime::net::certificates::{Authority, make_authority};
    use replica_runtime::net::tcp::{self, TransportOptions};
    use replica_runtime::net::tls::{PeerTls, Trust};
    use std::path::Path;

    let ours = tempfile::tempdir()?;
    let foreign = tempfile::tempdir()?;
    let ca = make_authority(ours.path(), "replica", 1)?.certificate;
    let foreign_ca = make_authority(foreign.path(), "replica", 1)?.certificate;
    let issue = |by: &Path, id, authority: &Path| {
        let files =
            Authority::load(by).and_then(|it| it.make_node(by, "replica", NodeId(id), &[], 1));
        let files = files.expect("a certificate");
        let revoked = None;
        PeerTls::load(Trust { authority, revoked }, &files.certificate, &files.key).expect("valid")
    };
    let [first, second, third] = [1, 2, 3].map(|id| issue(ours.path(), id, &ca));
    let configure = move |id, builder| patient(id, builder).tls(first.clone());
    let cluster = Cluster::<Text>::start_with(1, configure).await;
    let seed = cluster.address(1).to_string();

    let refusals = [
        (2, third, "was not issued for that node"),
        (2, issue(foreign.path(), 2, &ca), "received fatal alert"),
        (
            4,
            issue(ours.path(), 4, &foreign_ca),
            "invalid peer certificate",
        ),
    ];
    for (id, tls, expected) in refusals {
        let mut options = TransportOptions::new(NodeId(id), "replica", "", Vec::new());
        options.tls = Some(tls);
        let error = tcp::join(&seed, &options, None, crate::node::LIMIT).await;
        assert!(
            matches!(&error, Err(JoinError::Refused { reason, .. }) if reason.contains(expected)),
            "{error:?}"
        );
    }
    let plain = join_error(patient(2, alone(2)).join(&seed).start().await);
    assert!(matches!(plain, JoinError::Refused { .. }), "{plain}");

    let node = patient(2, alone(2)).tls(second).join(&seed).start::<Text>();
    node.await?.put("k", &text("v")).await?;
    assert_eq!(cluster.node(1).get("k").await?, Some(text("v")));
    Ok(())
}
