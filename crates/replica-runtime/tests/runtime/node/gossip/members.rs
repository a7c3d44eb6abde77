//! Gossip nodes that start with seeds, and their lists of members.

use replica_runtime::net::certificates::{Authority, make_authority};
use replica_runtime::net::tls::{PeerTls, Trust};
use replica_runtime::stores::{Gossip, Sibling};
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Error, MemberEvent, Node, NodeId, Siblings, StartError, Value};
use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use crate::node::{LIMIT, TestResult, Text, on_disk, text, until};

/// Returns a builder for a node that is its own seed, and its address.
fn seed() -> (Builder, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    (Node::gossip([address]).listener(listener), address)
}

fn copy(seed: impl std::fmt::Display) -> Builder {
    Node::gossip([seed]).listen("127.0.0.1:0")
}

fn ids<V: Value>(node: &Node<V>) -> BTreeSet<NodeId> {
    node.members().iter().map(|member| member.id).collect()
}

async fn until_all_list_each_other<V: Value>(nodes: &[Node<V>]) {
    until(async || {
        let all: BTreeSet<NodeId> = nodes.iter().map(Node::id).collect();
        all.len() == nodes.len() && nodes.iter().all(|node| ids(node) == all)
    })
    .await;
}

#[tokio::test]
async fn copies_form_a_cluster_around_a_named_seed_that_starts_last_and_goes_away() -> TestResult {
    let (seed, address) = seed();
    let mut nodes = Vec::new();
    for _ in 0..14 {
        let name = format!("localhost:{}", address.port());
        nodes.push(copy(name).start::<Gossip>().await?);
    }
    nodes.push(seed.start().await?);
    until_all_list_each_other(&nodes).await;
    // The seed has had a link to every node.
    until(async || nodes.iter().all(|it| it.status().learned_peers.len() <= 8)).await;

    nodes.pop().expect("the seed").shutdown().await.ok();
    until_all_list_each_other(&nodes).await;
    for node in &nodes {
        node.put(node.id().to_string(), "v").await?;
    }
    until(async || nodes.iter().all(|node| node.status().keys == 14)).await;
    Ok(())
}

#[tokio::test]
async fn stream_starts_from_the_list_and_tells_a_shutdown_from_a_crash() -> TestResult {
    let (seed, address) = seed();
    let node = seed.start::<Gossip>().await?;
    let mut events = node.member_events();
    let Some(MemberEvent::Joined(own)) = events.recv().await else {
        panic!("the node is its own first member");
    };
    assert_eq!(
        (own.id, own.address),
        (node.id(), Some(address.to_string()))
    );

    let leaving = copy(address).start::<Gossip>().await?;
    until_all_list_each_other(&[node.clone(), leaving.clone()]).await;
    let Some(MemberEvent::Joined(member)) = events.recv().await else {
        panic!("a member has joined");
    };
    assert_eq!(member.id, leaving.id());
    leaving.shutdown().await.ok();
    assert_eq!(events.recv().await, Some(MemberEvent::Left(member)));

    let runtime = tokio::runtime::Runtime::new()?;
    let crashing = runtime.spawn(copy(address).start::<Gossip>()).await??;
    let Some(MemberEvent::Joined(member)) = events.recv().await else {
        panic!("a member has joined");
    };
    runtime.shutdown_background();
    assert_eq!(member.id, crashing.id());
    assert_eq!(events.recv().await, Some(MemberEvent::Failed(member)));

    node.shutdown().await.ok();
    assert_eq!(events.recv().await, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn synced_node_has_the_data_although_its_seed_is_new_and_writes_continue() -> TestResult {
    let (first, first_address) = seed();
    let first = first.start::<Siblings<String>>().await?;
    for key in 0..2_000 {
        first.put(format!("old {key}"), &text("v")).await?;
    }
    let writer = first.clone();
    let writes = tokio::spawn(async move {
        while writer.put("busy", &text("v")).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let last = copy(listener.local_addr()?).start::<Siblings<String>>();
    let last = last.await?;
    let middle = Node::gossip([first_address]).listener(listener);
    let _middle = middle.start::<Siblings<String>>().await?;
    last.synced().await?;
    assert_eq!(last.local_keys("old").await?.len(), 2_000);
    writes.abort();
    Ok(())
}

#[tokio::test]
async fn node_keeps_its_id_in_its_directory_and_a_copy_takes_another() -> TestResult {
    let root = tempfile::tempdir()?;
    let (seed, address) = seed();
    let start = |name| on_disk(root.path())(name, copy(address)).start::<Text>();
    let node = start(1).await?;
    node.put("kept", &text("v")).await?;
    let id = node.id();
    node.shutdown().await.ok();
    std::fs::create_dir(root.path().join("2"))?;
    for file in std::fs::read_dir(root.path().join("1"))? {
        let file = file?;
        std::fs::copy(file.path(), root.path().join("2").join(file.file_name()))?;
    }

    let mut nodes = vec![seed.start().await?, start(1).await?];
    assert_eq!(nodes[1].id(), id);
    until_all_list_each_other(&nodes).await;
    nodes.push(start(2).await?);
    until_all_list_each_other(&nodes).await;
    assert_eq!(nodes[1].id(), id);
    // The twins must also replicate without a third node.
    nodes.remove(0).shutdown().await.ok();
    until_all_list_each_other(&nodes).await;
    for node in &nodes {
        node.put(node.id().to_string(), &text("v")).await?;
    }
    until(async || nodes.iter().all(|node| node.status().keys == 3)).await;
    Ok(())
}

#[tokio::test]
async fn one_certificate_serves_all_copies() -> TestResult {
    let root = tempfile::tempdir()?;
    let path = root.path();
    make_authority(path, "test", 1)?;
    let written = Authority::load(path)?.make_shared(path, "replica", &[], 1)?;
    let trust = Trust {
        authority: &path.join("ca.pem"),
        revoked: None,
    };
    let tls = PeerTls::load(trust, &written.certificate, &written.key)?;
    let (seed, address) = seed();
    let stranger = copy(address).start::<Gossip>().await?;
    let mut nodes = vec![seed.tls(tls.clone()).start::<Gossip>().await?];
    for _ in 0..2 {
        nodes.push(copy(address).tls(tls.clone()).start().await?);
    }
    until_all_list_each_other(&nodes).await;
    assert_eq!(stranger.members().len(), 1);
    Ok(())
}

#[tokio::test]
async fn node_with_another_value_type_is_no_member_and_cannot_sync() -> TestResult {
    let (seed, address) = seed();
    let seed = seed.start::<Gossip>().await?;
    let node = copy(address).start::<Text>().await?;
    let synced = node.synced().await;
    assert!(matches!(synced, Err(Error::Mismatch { peer, .. }) if peer == seed.id()));
    assert_eq!((seed.members().len(), node.members().len()), (1, 1));
    Ok(())
}

#[tokio::test]
async fn node_that_its_only_seed_refuses_fails_to_sync() -> TestResult {
    let (seed, address) = seed();
    let _seed = seed.start::<Gossip>().await?;
    let node = copy(address)
        .cluster_name("other")
        .start::<Gossip>()
        .await?;
    let synced = tokio::time::timeout(LIMIT, node.synced()).await?;
    assert!(matches!(synced, Err(Error::SeedRefused { seed, .. }) if seed == address.to_string()));
    Ok(())
}

/// Nothing listens on this port, as at a private address that is seen from outside.
const UNREACHABLE: &str = "127.0.0.1:1";

#[tokio::test]
async fn seed_that_names_an_unreachable_address_is_dialled_where_it_has_replied() -> TestResult {
    let (seed, address) = seed();
    let seed = seed.advertise(UNREACHABLE).start::<Text>().await?;
    seed.put("key", &text("value")).await?;
    let node = copy(address).start::<Text>().await?;
    tokio::time::timeout(LIMIT, node.synced()).await??;
    assert_eq!(node.get("key").await?, Some(text("value")));
    Ok(())
}

#[tokio::test]
async fn node_that_its_seed_cannot_reach_fails_to_sync_and_names_the_address() -> TestResult {
    let (seed, address) = seed();
    let _seed = seed.start::<Text>().await?;
    let node = copy(address).advertise(UNREACHABLE).start::<Text>().await?;
    let error = (tokio::time::timeout(LIMIT, node.synced()).await?).expect_err("it has no link");
    let expected = format!("must reach this node at {UNREACHABLE}");
    assert!(error.to_string().contains(&expected), "{error}");
    Ok(())
}

#[tokio::test]
async fn test_cluster_under_gossip_settles_after_a_join_and_a_stop() {
    let mut cluster = Cluster::<Gossip>::start_with(3, |_, builder| builder.gossip(2)).await;
    cluster.join().await;
    cluster.wait_until_settled(LIMIT).await;
    assert_eq!(ids(cluster.node(4)), [1, 2, 3, 4].map(NodeId).into());
    cluster.stop(2).await;
    cluster.wait_until_settled(LIMIT).await;
    assert_eq!(ids(cluster.node(4)), [1, 3, 4].map(NodeId).into());
}

#[tokio::test]
async fn bad_seeds_and_settings_that_need_a_number_are_refused() {
    for seed in ["registry", "registry:", ":7000", "a:1,b:2", "tcp://a:1", ""] {
        let started = copy(seed).start::<Gossip>().await;
        assert!(matches!(started, Err(StartError::InvalidSeed(it)) if it == seed));
    }
    let started = copy("[::1]:7000").start::<Sibling>().await;
    assert!(matches!(started, Err(StartError::NeedsNumber(_))));
    let numbered = Node::builder(1_024).gossip(3).listen("127.0.0.1:0");
    let started = numbered.start::<Gossip>().await;
    assert!(matches!(started, Err(StartError::Config(_))));
}

#[tokio::test]
async fn test_clusters_settle_and_list_their_members() -> TestResult {
    for is_gossip in [true, false] {
        let configure = move |_, builder: Builder| {
            if is_gossip {
                builder.gossip(1)
            } else {
                builder
            }
        };
        let cluster = Cluster::<Text>::start_with(4, configure).await;
        for node in cluster.nodes() {
            let put = node.put(node.id().to_string(), &text("v"));
            put.level(replica_runtime::Level::One).await?;
        }
        cluster.wait_until_settled(LIMIT).await;
        for node in cluster.nodes() {
            assert_eq!(node.status().keys, 4);
            assert_eq!(ids(node), (1..=4).map(NodeId).collect());
        }
        cluster.shutdown().await;
    }
    Ok(())
}
