//! Request options, encodings, subscriptions and status.

use replica_runtime::crdt::counter::GCounter;
use replica_runtime::testing::Cluster;
use replica_runtime::{Error, IdempotencyKey, LastWriterWins, Level, NodeState};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::node::{Text, patient, text, until_reaches};

#[tokio::test]
async fn update_with_one_idempotency_key_counts_once_through_any_node() -> Result<(), Error> {
    let cluster = Cluster::<GCounter>::start_with(3, patient).await;
    let add = async |id, key: &mut IdempotencyKey| {
        let add = cluster
            .node(id)
            .update_as("n", |counter, me| counter.increment(me, 1).is_ok());
        add.idempotent(key).await?;
        Ok::<_, Error>(
            cluster
                .node(id)
                .get("n")
                .await?
                .map(|counter| counter.value()),
        )
    };
    let mut key = IdempotencyKey::random();
    assert_eq!(add(1, &mut key).await?, Some(1));
    assert_eq!(add(2, &mut key).await?, Some(1));
    assert_eq!(
        add(3, &mut IdempotencyKey::resume(key.id())).await?,
        Some(1)
    );
    assert_eq!(add(3, &mut IdempotencyKey::random()).await?, Some(2));
    Ok(())
}

#[tokio::test]
async fn self_describing_values_round_trip() -> Result<(), Error> {
    let cluster = Cluster::<LastWriterWins<serde_json::Value>>::start_with(3, patient).await;
    let value = json!({ "name": "Ada", "tags": [1, -2.5, null, { "deep": true }] });
    cluster.node(1).put(b"\xff\x00", &value).await?;
    assert_eq!(cluster.node(2).get(b"\xff\x00").await?, Some(value));
    let too_deep = (0..300).fold(json!(0), |inner, _| json!([inner]));
    assert!(matches!(
        cluster.node(1).put("k", &too_deep).await,
        Err(Error::Encode(_))
    ));
    Ok(())
}

#[tokio::test]
async fn renamed_type_with_a_new_field_reads_old_values() -> Result<(), Error> {
    #[derive(Serialize, Deserialize)]
    struct User {
        name: String,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Person {
        #[serde(default)]
        age: u8,
        name: String,
    }
    let mut cluster = Cluster::<LastWriterWins<User>>::start_with(3, patient).await;
    cluster
        .node(1)
        .put("ada", &User { name: text("Ada") })
        .await?;
    cluster.stop(3).await;
    let upgraded = cluster
        .builder(3)
        .value_name("User")
        .start::<LastWriterWins<Person>>()
        .await;
    let upgraded = upgraded.expect("it starts");
    assert_eq!(
        upgraded.get("ada").await?,
        Some(Person {
            age: 0,
            name: text("Ada")
        })
    );
    upgraded.shutdown().await.ok();

    let wrong = cluster
        .builder(3)
        .value_name("User")
        .start::<LastWriterWins<u8>>()
        .await;
    assert!(matches!(
        wrong.expect("it starts").get("ada").await,
        Err(Error::Decode(_))
    ));
    Ok(())
}

#[tokio::test]
async fn subscription_reports_its_prefix_and_ends_at_shutdown() -> Result<(), Error> {
    let mut cluster = Cluster::<Text>::start_with(3, patient).await;
    let far = cluster.node(3).clone();
    let mut users = far.subscribe("user:");
    cluster
        .node(1)
        .put("page:1", &text("v"))
        .level(Level::All)
        .await?;
    cluster
        .node(1)
        .put("user:ada", &text("v"))
        .level(Level::All)
        .await?;
    assert_eq!(users.recv().await, Some(Ok("user:ada".into())));
    assert_eq!(
        far.get("user:ada").level(Level::One).await?,
        Some(text("v"))
    );
    assert_eq!(far.local_keys("user:").await?, ["user:ada"]);

    cluster.stop(3).await;
    while let Some(key) = users.recv().await {
        assert_eq!(key, Ok("user:ada".into()));
    }
    assert_eq!(far.get("user:ada").await, Err(Error::Stopped));
    assert_eq!(far.status().state, NodeState::Stopped);
    Ok(())
}

#[tokio::test]
async fn status_is_plain_data_that_names_the_unreachable_peer() {
    let mut cluster = Cluster::<Text>::start_with(3, patient).await;
    cluster.stop(3).await;
    until_reaches(cluster.node(1), 1).await;
    let status = serde_json::to_value(cluster.node(1).status()).expect("it serialises");
    assert_eq!(
        (&status["node"], &status["state"]),
        (&json!(1), &json!("up"))
    );
    let reachable = |peer: usize| &status["peers"][peer]["is_reachable"];
    assert_eq!((reachable(0), reachable(1)), (&json!(true), &json!(false)));
    assert!(status["peers"][1]["trouble"].is_string(), "{status}");
}
