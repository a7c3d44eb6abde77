//! Values that belong to the members.

use replica_runtime::testing::Cluster;
use replica_runtime::{Error, MemberState};

use crate::node::{LIMIT, TestResult, Text, patient, text, until};

fn values(state: &MemberState<u32>) -> Vec<u32> {
    let mut values: Vec<u32> = state
        .entries()
        .values
        .into_iter()
        .map(|(_, it)| it)
        .collect();
    values.sort_unstable();
    values
}

#[tokio::test]
async fn value_goes_with_its_member_and_returns_after_a_partition() -> TestResult {
    let mut cluster = Cluster::<Text>::gossip_with(4, patient).await;
    let mut states = Vec::new();
    for id in 1..=4 {
        let state = cluster.node(id).member_state::<u32>("port").await?;
        state.set(&id).await?;
        assert_eq!(state.get(cluster.node(id).id())?, Some(id));
        states.push(state);
    }
    cluster.wait_until_settled(LIMIT).await;
    assert_eq!(values(&states[0]), [1, 2, 3, 4]);

    cluster.stop(4).await;
    assert_eq!(states[3].set(&5).await, Err(Error::Stopped));
    while values(&states[0]) != [1, 2, 3] {
        states[0].changed().await?;
    }
    cluster.partition([3]);
    until(async || values(&states[0]) == [1, 2] && values(&states[2]) == [3]).await;
    states[1].clear().await?;
    cluster.heal();
    until(async || values(&states[0]) == [1, 3] && values(&states[2]) == [1, 3]).await;

    let id = cluster.join().await;
    assert_eq!(
        values(&cluster.node(id).member_state("port").await?),
        [1, 3]
    );
    Ok(())
}

/// G6.
#[tokio::test]
async fn process_at_the_address_of_a_crashed_one_replaces_it() -> TestResult {
    let mut cluster = Cluster::<Text>::gossip_with(3, patient).await;
    let observed = cluster.node(1).member_state::<u32>("start").await?;
    for start in 0..5 {
        cluster.crash(3).await;
        cluster.restart(3).await;
        cluster
            .node(3)
            .member_state("start")
            .await?
            .set(&start)
            .await?;
        until(async || values(&observed) == [start] && cluster.node(1).members().len() == 3).await;
    }
    Ok(())
}

#[tokio::test]
async fn value_of_another_type_hides_no_other_and_a_large_one_is_refused() -> TestResult {
    let cluster = Cluster::<Text>::gossip_with(2, patient).await;
    let number = cluster.node(1).member_state::<u32>("state").await?;
    let string = cluster.node(2).member_state::<String>("state").await?;
    number.set(&7).await?;
    let large = "v".repeat(60 << 10);
    string.set(&large).await?;
    cluster.wait_until_settled(LIMIT).await;
    let entries = number.entries();
    assert_eq!((entries.values.len(), entries.errors.len()), (1, 1));
    assert!(matches!(
        number.get(cluster.node(2).id()),
        Err(Error::Decode(_))
    ));

    let second = cluster.node(2).member_state::<String>("second").await?;
    let refused = second.set(&large).await;
    assert!(matches!(
        refused,
        Err(Error::MemberStateTooLarge { limit: 65_536, .. })
    ));
    assert_eq!(second.get(cluster.node(2).id())?, None);
    second.set(&text("small")).await?;
    assert_eq!(string.get(cluster.node(2).id())?, Some(large));
    Ok(())
}
