//! Tests the shop with the public test tools.

use replica_runtime::LastWriterWins;
use replica_runtime::testing::Cluster;
use shop::{LIMIT, SESSION, Shop, WINDOW};
use std::time::Duration;

type TestResult = Result<(), Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(90);

async fn start() -> (Cluster<LastWriterWins<bool>>, Vec<Shop>) {
    let cluster = Cluster::gossip(3).await;
    let mut shops = Vec::new();
    for (number, node) in cluster.nodes().enumerate() {
        shops.push(
            Shop::open(node, &format!("copy {number}"))
                .await
                .expect("the shop opens"),
        );
    }
    cluster.wait_until_settled(PATIENCE).await;
    (cluster, shops)
}

#[tokio::test]
async fn session_works_through_any_copy_until_it_expires() -> TestResult {
    let (cluster, shops) = start().await;
    shops[0].log_in("token", "ada").await?;
    cluster.wait_until_settled(PATIENCE).await;
    assert_eq!(shops[2].user("token").await?.as_deref(), Some("ada"));
    cluster.advance_clocks(SESSION).await;
    assert_eq!(shops[2].user("token").await?, None);
    Ok(())
}

#[tokio::test]
async fn requests_on_both_sides_of_a_partition_count_towards_one_limit() -> TestResult {
    let (mut cluster, shops) = start().await;
    cluster.partition([1]);
    for _ in 0..LIMIT / 2 {
        assert!(shops[0].admit("ada").await? && shops[1].admit("ada").await?);
    }
    cluster.heal();
    cluster.wait_until_settled(PATIENCE).await;
    assert!(!shops[2].admit("ada").await?);
    cluster.advance_clocks(WINDOW).await;
    assert!(shops[2].admit("ada").await?);
    Ok(())
}

#[tokio::test]
async fn flag_outlasts_the_copy_that_set_it_and_its_endpoint_does_not() -> TestResult {
    let (mut cluster, shops) = start().await;
    assert_eq!(shops[2].endpoints().len(), 3);
    shops[0].set_flag("dark", true).await?;
    cluster.stop(1).await;
    cluster.wait_until_settled(PATIENCE).await;
    let id = cluster.join().await;
    let newcomer = Shop::open(cluster.node(id), "new").await?;
    assert!(newcomer.flag("dark")?);
    assert!(!newcomer.endpoints().contains(&"copy 0".to_owned()));
    Ok(())
}
