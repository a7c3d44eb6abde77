//! Tables with two-part keys.

use replica_runtime::testing::Cluster;
use replica_runtime::{Batch, Error, IdempotencyKey, Level, Node, RequestError, Scan, Table, Ttl};
use std::time::Duration;

use crate::node::{HOUR, on_disk, patient, restart_all_but_node_3, text, until};

type Numbers = Table<String, u32>;

/// Returns a batch that puts each number below `count` under its three digits.
fn numbers(count: u32) -> Batch<String, u32> {
    let mut batch = Batch::new();
    for number in 0..count {
        batch.put(format!("{number:03}"), &number);
    }
    batch
}

/// Returns the values of each page.
async fn read(node: &Node<Numbers>, scan: Scan, level: Level) -> Result<Vec<Vec<u32>>, Error> {
    let mut pages = node.pages("t", scan);
    let mut values = Vec::new();
    while let Some(page) = pages.next_page() {
        let entries = page.level(level).await?;
        values.push(entries.into_iter().map(|(_, value)| value).collect());
    }
    Ok(values)
}

#[tokio::test]
async fn scans_return_ranges_in_pages_at_each_level() -> Result<(), Error> {
    let cluster = Cluster::<Numbers>::start_with(3, patient).await;
    let node = cluster.node(2);
    cluster
        .node(1)
        .write("t", &numbers(25))
        .level(Level::All)
        .await?;
    for level in [Level::One, Level::Quorum, Level::All] {
        let read = |scan| read(node, scan, level);
        assert_eq!(read(Scan::all()).await?, [Vec::from_iter(0..25)]);
        let prefix = Scan::prefix("02").limit(3);
        assert_eq!(read(prefix.clone()).await?, [&[20, 21, 22][..], &[23, 24]]);
        assert_eq!(
            read(prefix.reverse()).await?,
            [&[24, 23, 22][..], &[21, 20]]
        );
        assert_eq!(read(Scan::range("008".."010").limit(0)).await?, [[8], [9]]);
        assert_eq!(read(Scan::range(..="001").reverse()).await?, [[1, 0]]);
        assert_eq!(read(Scan::range("010".."008")).await?, [[0u32; 0]]);
    }
    let first = node.scan("t", Scan::all().limit(24)).await?;
    let rest = Scan::all().resume(first.next.expect("one entry is left"));
    let last = cluster.node(3).scan("t", rest).await?;
    assert_eq!((last.entries, last.next), (vec![(text("024"), 24)], None));

    let refused = node.put("t", "k", &1).level(Level::Linearizable).await;
    assert_eq!(refused, Err(RequestError::WritesHaveNoOrder.into()));
    Ok(())
}

#[tokio::test]
async fn table_survives_restarts_and_expires_with_one_node_down() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<Numbers>::start_with(3, on_disk(directory.path())).await;
    cluster
        .node(3)
        .write("t", numbers(200).expire(HOUR))
        .await?;
    // The table is large, so these changes are stored as deltas.
    cluster.node(1).put("t", "000", &1000).await?;
    cluster.node(2).delete("t", "001").await?;
    let mut batch = Batch::new();
    batch.delete_range("003".."100").delete_prefix("19");
    cluster.node(3).write("t", &batch).await?;
    restart_all_but_node_3(&mut cluster).await;

    let a = cluster.node(1);
    let b = cluster.node(2);
    assert_eq!(
        read(a, Scan::range(..="100"), Level::Quorum).await?,
        [[1000, 2, 100]]
    );
    assert_eq!((b.count("t").await?, b.get("t", "001").await?), (92, None));
    assert!(matches!(a.ttl("t").await?, Ttl::Expires { .. }));
    assert!(a.persist("t").await?);
    assert_eq!(b.ttl("t").await?, Ttl::Persistent);

    assert!(b.expire("t", Duration::from_millis(1)).await?);
    until(async || a.count("t").await == Ok(0)).await;
    assert!(a.local_keys("").await?.is_empty());
    a.put("t", "new", &1).await?;
    cluster.restart(3).await;
    assert_eq!(
        read(cluster.node(3), Scan::all(), Level::Quorum).await?,
        [[1]]
    );
    cluster.node(3).clear("t").await?;
    assert_eq!(cluster.node(1).ttl("t").await?, Ttl::Missing);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn session_reads_its_whole_batch_through_any_node() -> Result<(), Error> {
    let sharded = |id, builder| patient(id, builder).replication_factor(2);
    let cluster = Cluster::<Table<Vec<u8>, u32>>::start_with(3, sharded).await;
    let mut session = cluster.node(1).session();
    for round in 0..9 {
        let writer = cluster.node(round % 3 + 1);
        let reader = cluster.node((round + 1) % 3 + 1);
        let write = writer.write("t", Batch::new().put([0], &round).put([0xff], &round));
        write.level(Level::One).session(&mut session).await?;
        let mut pages = reader.pages("t", Scan::all().limit(1));
        let mut entries = Vec::new();
        while let Some(page) = pages.next_page() {
            entries.extend(page.level(Level::One).session(&mut session).await?);
        }
        assert_eq!(entries, [(vec![0], round), (vec![0xff], round)]);
    }
    Ok(())
}

#[tokio::test]
async fn batch_that_is_retried_or_too_large_changes_nothing() -> Result<(), Error> {
    let cluster = Cluster::<Table<String, String>>::start_with(3, patient).await;
    let node = cluster.node(1);
    let mut key = IdempotencyKey::random();
    node.put("t", "k", &text("first"))
        .idempotent(&mut key)
        .await?;
    node.put("t", "k", &text("second")).await?;
    cluster
        .node(2)
        .put("t", "k", &text("first"))
        .idempotent(&mut key)
        .await?;

    let large = "x".repeat(1 << 20);
    let refused = node
        .write("t", Batch::new().delete("k").put("l", &large))
        .await;
    assert!(matches!(
        refused,
        Err(Error::Request(RequestError::ValueTooLarge { .. }))
    ));
    node.write("t", &Batch::new()).await?;
    let page = cluster.node(3).scan("t", Scan::all()).await?;
    assert_eq!(page.entries, [(text("k"), text("second"))]);
    Ok(())
}

#[tokio::test]
async fn table_converges_and_expires_in_a_gossip_cluster() -> Result<(), Error> {
    let gossip = |id, builder| {
        let builder = patient(id, builder).gossip(2);
        builder.configure(|config| config.sync_interval_ms = 50)
    };
    let cluster = Cluster::<Numbers>::start_with(3, gossip).await;
    cluster.node(1).write("t", &numbers(50)).await?;
    cluster.node(2).put("t", "other", &1).await?;
    until(async || cluster.node(3).count("t").await == Ok(51)).await;
    assert!(
        cluster
            .node(3)
            .expire("t", Duration::from_millis(1))
            .await?
    );
    until(async || cluster.nodes().all(|node| node.status().keys == 0)).await;
    assert_eq!(cluster.node(1).get("t", "other").await?, None);
    Ok(())
}
