//! Several value types on one gossip node.

use replica_runtime::disk::restore_snapshot;
use replica_runtime::testing::Cluster;
use replica_runtime::{CollectionError, Error, LastWriterWins, Mismatch, Node, Siblings, stores};

use crate::node::{HOUR, LIMIT, TestResult, Text, on_disk, patient, text, until};

type Number = LastWriterWins<u64>;

fn other_type(opened: Result<Node<Text>, CollectionError>) -> (String, String) {
    match opened {
        Err(CollectionError::ValueType { ours, theirs, .. }) => (ours, theirs),
        other => panic!("the types differ, but the result is {other:?}"),
    }
}

#[tokio::test]
async fn collections_have_their_own_keys_and_subscriptions() -> TestResult {
    let cluster = Cluster::<Text>::gossip_with(2, patient).await;
    let [first, second] = [1, 2].map(|id| cluster.node(id));
    let numbers = first.collection::<Number>("numbers").await?;
    let drinks = first.collection::<Siblings<String>>("drinks").await?;
    first.put("key", &text("text")).await?;
    numbers.put("key", &1).await?;
    drinks.put("key", &text("tea")).await?;

    let numbers_there = second.collection::<Number>("numbers").await?;
    let drinks_there = numbers_there
        .collection::<Siblings<String>>("drinks")
        .await?;
    assert_eq!(numbers_there.get("key").await?, Some(1));
    assert_eq!(drinks_there.get("key").await?.values, ["tea"]);
    let mut changes = numbers_there.subscribe("");
    first.put("other", &text("text")).await?;
    first
        .collection::<Number>("numbers")
        .await?
        .put("second", &2)
        .await?;
    assert_eq!(changes.recv().await, Some(Ok("second".into())));
    let collections = second.status().collections;
    let keys: Vec<_> = collections.iter().map(|it| (&*it.name, it.keys)).collect();
    assert_eq!(keys, [("numbers", 2), ("drinks", 1)]);

    numbers_there.shutdown().await?;
    assert_eq!(changes.recv().await, None);
    assert_eq!(second.get("key").await, Err(Error::Stopped));
    assert!(matches!(
        second.collection::<Number>("late").await,
        Err(CollectionError::Node(Error::Stopped))
    ));
    Ok(())
}

#[tokio::test]
async fn rolling_deploy_adds_a_collection_that_the_old_copies_cannot_relay() -> TestResult {
    let mut cluster = Cluster::<Text>::gossip_with(12, patient).await;
    let mut opened = Vec::new();
    for id in 1..=4 {
        cluster.restart(id).await;
        let numbers = cluster.node(id).collection::<Number>("numbers").await?;
        assert_eq!(numbers.status().keys, opened.len());
        numbers.put(id.to_string(), &1).await?;
        opened.push(numbers);
        until(async || opened.iter().all(|it| it.status().keys == opened.len())).await;
    }
    assert_eq!(cluster.node(12).status().collections, []);

    opened[0].put("last", &1).await?;
    for node in &opened[..3] {
        node.shutdown().await?;
    }
    assert_eq!(opened[3].get("last").await?, Some(1));
    Ok(())
}

#[tokio::test]
async fn collections_catch_up_after_a_partition() -> TestResult {
    let mut cluster = Cluster::<Text>::gossip_with(3, patient).await;
    let mut numbers = Vec::new();
    for node in cluster.nodes() {
        numbers.push(node.collection::<Number>("numbers").await?);
    }
    cluster.partition([3]);
    numbers[0].put("left", &1).await?;
    numbers[2].put("right", &1).await?;
    until(async || cluster.node(3).members().len() == 1).await;
    assert_eq!(numbers[2].get("left").await?, None);
    cluster.heal();
    until(async || numbers.iter().all(|it| it.status().keys == 2)).await;
    Ok(())
}

#[tokio::test]
async fn collection_survives_a_restart_without_it_and_a_snapshot() -> TestResult {
    let root = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::gossip_with(1, on_disk(root.path())).await;
    cluster.node(1).put("key", &text("text")).await?;
    let numbers = cluster.node(1).collection::<Number>("numbers").await?;
    numbers.put_with_ttl("key", &1, HOUR).await?;
    numbers.snapshot(root.path().join("snapshot")).await?;
    numbers.put("later", &2).await?;

    cluster.restart(1).await;
    cluster.node(1).put("other", &text("text")).await?;
    let (ours, theirs) = other_type(cluster.node(1).collection("numbers").await);
    assert_eq!(
        [ours, theirs],
        ["last-writer-wins String", "last-writer-wins u64"]
    );
    cluster.restart(1).await;
    let numbers = cluster.node(1).collection::<Number>("numbers").await?;
    assert_eq!(
        numbers.local_entries("").await?.values,
        [("key".into(), 1), ("later".into(), 2)]
    );

    cluster.stop(1).await;
    std::fs::remove_dir_all(root.path().join("1"))?;
    restore_snapshot(&root.path().join("snapshot"), &root.path().join("1"), None)?;
    cluster.restart(1).await;
    assert_eq!(cluster.node(1).get("key").await?, Some(text("text")));
    let numbers = cluster.node(1).collection::<Number>("numbers").await?;
    assert_eq!(numbers.local_keys("").await?, ["key"]);
    Ok(())
}

#[tokio::test]
async fn other_type_is_refused_by_the_node_and_by_its_members() -> TestResult {
    let mut cluster = Cluster::<Text>::gossip_with(2, patient).await;
    cluster.node(1).collection::<Number>("numbers").await?;
    cluster.wait_until_settled(LIMIT).await;
    for node in cluster.nodes() {
        let (ours, theirs) = other_type(node.collection("numbers").await);
        assert_eq!(
            [ours, theirs],
            ["last-writer-wins String", "last-writer-wins u64"]
        );
    }
    assert_eq!(cluster.node(2).status().collections, []);
    let renamed = cluster
        .node(2)
        .collection_as::<LastWriterWins<u32>>("numbers", "u64");
    renamed.await?.synced().await?;

    // Each side opens the name before it hears of the other.
    cluster.partition([1]);
    let opening = cluster.node(1).collection::<Number>("late");
    let (first, second) = tokio::join!(opening, cluster.node(2).collection::<Text>("late"));
    let first = first?;
    let second = second?;
    cluster.heal();
    until(async || first.synced().await.is_err() && second.synced().await.is_err()).await;
    let Err(Error::Mismatch {
        cause: Mismatch::Collection { name, .. },
        ..
    }) = first.synced().await
    else {
        panic!("the types differ");
    };
    assert_eq!(name, "late");
    Ok(())
}

#[tokio::test]
async fn bad_names_unfit_types_and_too_many_collections_are_refused() -> TestResult {
    let cluster = Cluster::<Text>::gossip(1).await;
    let node = cluster.node(1);
    for name in [String::new(), "n".repeat(129)] {
        assert!(matches!(
            node.collection::<Text>(&name).await,
            Err(CollectionError::Name(_))
        ));
    }
    assert!(matches!(
        node.collection::<stores::Sibling>("a").await,
        Err(CollectionError::UnfitType(_))
    ));
    assert!(matches!(
        node.collection::<stores::Timestamped>("a").await,
        Err(CollectionError::UnfitType(_))
    ));
    for number in 0..64 {
        node.collection::<Text>(&number.to_string()).await?;
    }
    assert!(matches!(
        node.collection::<Text>("64").await,
        Err(CollectionError::TooMany)
    ));
    node.collection::<Text>("63").await?;

    let quorums = Cluster::<Text>::start(1).await;
    assert!(matches!(
        quorums.node(1).collection::<Text>("a").await,
        Err(CollectionError::NeedsGossip)
    ));
    Ok(())
}
