//! The size limits of values that merge.

use replica_runtime::crdt::{Causal, Text};
use replica_runtime::testing::Cluster;
use replica_runtime::{Edits, Error, Level, RequestError, Table};

use crate::node::visits::Visit;
use crate::node::{TestResult, on_disk, patient};

#[tokio::test]
async fn value_that_merged_beyond_the_limit_can_shrink_but_not_grow() -> TestResult {
    let cluster = Cluster::<Causal<Text>>::start_with(3, patient).await;
    let append = |id, length| {
        let edit = cluster
            .node(id)
            .edit("k", move |text| text.push_str(&"x".repeat(length)));
        edit.level(Level::One).into_future()
    };
    // Both edits read the key before any node runs again on this thread.
    tokio::try_join!(append(1, 600_000), append(2, 600_000))?;
    let remove = cluster.node(3).edit("k", |text| text.remove(..1_000));
    remove.level(Level::All).await??;
    let read = cluster.node(1).get("k").await?;
    assert_eq!(read.map(|text| text.len()), Some(1_199_000));
    // The tombstone takes more bytes than the character.
    cluster
        .node(1)
        .edit("k", |text| text.remove(5..6))
        .await??;
    let replace = cluster.node(1).edit("k", |text| text.splice(50..52, "y"));
    assert!(replace.await.is_err());
    assert!(matches!(
        append(1, 100).await,
        Err(Error::Request(RequestError::ValueTooLarge {
            limit: 1_048_576,
            ..
        }))
    ));
    Ok(())
}

#[tokio::test]
async fn operations_cannot_grow_a_value_beyond_the_cell_limit_but_can_remove() -> TestResult {
    let directory = tempfile::tempdir()?;
    let start = async |limit| {
        let on_disk = on_disk(directory.path());
        let limited = move |id, builder| {
            on_disk(id, builder).configure(move |config| config.max_cell_bytes = limit)
        };
        Cluster::<Edits<Visit>>::start_with(1, limited).await
    };
    let cluster = start(10_000).await;
    for (length, fits) in [
        (20_000, false),
        (2_000, true),
        (20_000, false),
        (7_000, true),
        (1_000, false),
    ] {
        match cluster.node(1).apply("k", Visit::Sign(length)).await {
            Ok(()) if fits => {}
            Err(Error::Request(RequestError::CellTooLarge { limit: 10_000, .. })) if !fits => {}
            other => panic!("{length} characters: {other:?}"),
        }
    }
    cluster.shutdown().await;

    // The tombstone takes more bytes than the character.
    let cluster = start(5_000).await;
    cluster.node(1).apply("k", Visit::Erase).await?;
    let read = cluster.node(1).get("k").await?;
    assert_eq!(read.map(|(_, (_, book))| book.len()), Some(8_999));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn table_takes_a_single_value_above_the_cell_limit() -> TestResult {
    let limited = |id, builder| patient(id, builder).configure(|it| it.max_cell_bytes = 10_000);
    let cluster = Cluster::<Table<String, String>>::start_with(1, limited).await;
    cluster.node(1).put("k", "a", &"x".repeat(20_000)).await?;
    Ok(())
}
