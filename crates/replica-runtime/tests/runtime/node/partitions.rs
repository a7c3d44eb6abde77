//! The default number of partitions, and growing a cluster that has it.

use replica_runtime::testing::Cluster;
use replica_runtime::{Change, Level};

use crate::node::{TestResult, Text, on_disk, patient, text};

#[tokio::test]
async fn three_default_founders_spread_their_keys_to_a_fourth_node() -> TestResult {
    let mut cluster = Cluster::<Text>::start_with(3, patient).await;
    for key in 0..20 {
        cluster.node(1).put(key.to_string(), &text("v")).await?;
    }
    let fourth = cluster.join().await;
    cluster.change(Change::new().add(fourth)).await?;
    let keys = cluster.node(fourth).local_keys("").await?;
    assert!((1..20).contains(&keys.len()), "{keys:?}");
    Ok(())
}

#[tokio::test]
async fn default_founder_keeps_the_single_partition_of_its_directory_or_its_peers() -> TestResult {
    let root = tempfile::tempdir()?;
    let disk = on_disk(root.path());
    let single = on_disk(root.path());
    let single = move |id, builder| single(id, builder).partitions(1);
    let mut cluster = Cluster::<Text>::start_with(3, single).await;
    let mut writer = cluster.node(1).session();
    let put = cluster.node(1).put("k", &text("v"));
    put.session(&mut writer).await?;
    cluster.stop(3).await;
    for home in ["directory", "memory", "wiped", "directory"] {
        let peers = [1, 2].map(|id| (id, cluster.address(id)));
        let builder = replica_runtime::Node::builder(3).in_memory().peers(peers);
        let builder = patient(3, builder).listen("127.0.0.1:0");
        if home == "wiped" {
            std::fs::remove_dir_all(root.path().join("3"))?;
        }
        let node = match home {
            "memory" => builder.start::<Text>().await?,
            _ => disk(3, builder).start().await?,
        };
        let mut reader = node.session();
        reader.token_mut().join(writer.token());
        let read = node.get("k").level(Level::One).session(&mut reader);
        assert_eq!(read.await?, Some(text("v")), "{home}");
        assert!(reader.token().partitions().all(|it| it.0 == 0), "{home}");
        assert_eq!(node.invite(4)?.terms.partitions, 1, "{home}");
        node.shutdown().await.ok();
    }
    cluster.shutdown().await;
    Ok(())
}
