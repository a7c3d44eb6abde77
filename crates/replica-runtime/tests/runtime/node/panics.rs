//! Application code that panics or abandons its change.

use replica_runtime::testing::Cluster;
use replica_runtime::{Edits, IdempotencyKey, Level};

use crate::node::visits::{UNENCODABLE, UNEXPECTED, UNWRITABLE, Visit};
use crate::node::{HOUR, TestResult, on_disk, patient, restart_all_but_node_3};

/// The numbers of visits that make an absent, a small and a large value.
const SIZES: [u32; 3] = [0, 2, 60];

async fn visit(cluster: &Cluster<Edits<Visit>>, visitors: u32) -> TestResult {
    for visitor in 0..visitors {
        let apply = cluster.node(visitor % 3 + 1).apply("k", Visit::By(visitor));
        apply.level(Level::All).await?;
    }
    Ok(())
}

#[tokio::test]
async fn operation_that_panics_fails_through_every_node_and_changes_nothing() -> TestResult {
    let directory = tempfile::tempdir()?;
    let on_disk = on_disk(directory.path());
    // One node forwards its requests.
    let sharded = move |id, builder| on_disk(id, builder).replication_factor(2).partitions(1);
    let cluster = Cluster::<Edits<Visit>>::start_with(3, sharded).await;
    for visitors in SIZES {
        visit(&cluster, visitors).await?;
        let before = cluster.node(1).get("k").await?;
        for node in cluster.nodes() {
            for operation in [Visit::Abandon { panics: true }, Visit::By(UNWRITABLE)] {
                let error = node.apply("k", operation).await.expect_err("it panics");
                assert!(!error.may_take_effect(), "{error}");
                assert!(error.to_string().contains("a bug in the application"));
                assert_eq!(node.get("k").level(Level::One).await?, before);
            }
        }
    }
    visit(&cluster, 3).await?;
    let read = cluster.node(1).get("k").await?;
    assert_eq!(read.map(|(count, _)| count.value()), Some(65));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn operation_that_returns_false_changes_nothing_at_any_size() -> TestResult {
    let directory = tempfile::tempdir()?;
    let mut cluster = Cluster::<Edits<Visit>>::start_with(3, on_disk(directory.path())).await;
    let abandon = || Visit::Abandon { panics: false };
    let mut before = None;
    for visitors in SIZES {
        visit(&cluster, visitors).await?;
        before = cluster.node(1).get("k").await?;
        for node in cluster.nodes() {
            node.apply("k", abandon()).await?;
            node.apply_with_ttl("k", abandon(), HOUR).await?;
            let mut key = IdempotencyKey::random();
            node.apply("k", abandon()).idempotent(&mut key).await?;
            assert_eq!(node.get("k").level(Level::One).await?, before);
        }
    }
    restart_all_but_node_3(&mut cluster).await;
    assert_eq!(cluster.node(1).get("k").await?, before);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn panic_while_a_node_inspects_a_value_does_not_stop_the_node() -> TestResult {
    let cluster = Cluster::<Edits<Visit>>::start_with(1, patient).await;
    let node = cluster.node(1);
    node.apply("k", Visit::By(UNEXPECTED)).await?;
    assert_eq!(node.local_keys("").await?, ["k"]);
    node.delete("k").await?;
    assert_eq!(node.get("k").await?, None);
    Ok(())
}

#[tokio::test]
async fn cluster_without_disks_refuses_a_change_that_it_cannot_send() -> TestResult {
    let cluster = Cluster::<Edits<Visit>>::start_with(3, patient).await;
    let node = cluster.node(1);
    for visitors in SIZES {
        visit(&cluster, visitors).await?;
        let before = node.get("k").await?;
        let apply = node.apply("k", Visit::By(UNENCODABLE)).level(Level::One);
        let error = apply.await.expect_err("it is refused").to_string();
        assert!(error.contains("cannot be encoded"), "{error}");
        assert_eq!(node.get("k").level(Level::One).await?, before);
    }
    Ok(())
}
