//! Concurrent `INCR`s of one string through three processes.

use crate::common::sample;
use crate::process::clients::connect_to;
use crate::process::nodes::Cluster;
use redis::{Commands, RedisResult, cmd};
use std::collections::BTreeSet;

const CLIENTS: usize = 6;

/// Returns the number of increments that each client sends.
fn per_client() -> usize {
    sample(10, 40)
}

/// Increments `n` from several clients, and checks the replies against the final value.
fn increment_concurrently(cluster: &Cluster, level: &str, start: i64) -> RedisResult<Vec<i64>> {
    let connect = |i: usize| {
        let mut connection = connect_to(cluster, i % 3);
        cmd("R.LEVEL").arg(level).exec(&mut connection)?;
        RedisResult::Ok(connection)
    };
    let connections = (0..CLIENTS).map(connect).collect::<RedisResult<Vec<_>>>()?;
    let replies: Vec<RedisResult<i64>> = std::thread::scope(|scope| {
        let spawn = |mut connection: redis::Connection| {
            scope.spawn(move || {
                (0..per_client())
                    .map(|_| connection.incr("n", 1))
                    .collect::<Vec<_>>()
            })
        };
        let clients: Vec<_> = connections.into_iter().map(spawn).collect();
        let replies = clients.into_iter().map(|client| client.join());
        replies
            .flat_map(|replies| replies.expect("no panic"))
            .collect()
    });
    let numbers = replies.into_iter().collect::<RedisResult<Vec<i64>>>()?;
    for i in 0..3 {
        let total: i64 = connect(i)?.get("n")?;
        assert_eq!(total, start + (CLIENTS * per_client()) as i64, "node {i}");
    }
    Ok(numbers)
}

fn patient_cluster() -> Cluster {
    Cluster::of(3, "[timeouts]\nrequest_ms = 60000\ndead_ms = 60000\n").begin()
}

#[test]
fn concurrent_increments_of_a_string_are_all_counted_and_keep_its_deadline() -> RedisResult<()> {
    let cluster = patient_cluster();
    let mut client = connect_to(&cluster, 0);
    cmd("SET")
        .arg(&["n", "100", "EXAT", "4000000000"])
        .exec(&mut client)?;
    cluster.until_equal();
    let numbers = increment_concurrently(&cluster, "QUORUM", 100)?;
    assert_eq!(BTreeSet::from_iter(numbers).len(), CLIENTS * per_client());
    assert_eq!(client.expire_time::<_, i64>("n")?, 4_000_000_000);
    Ok(())
}

#[test]
fn linearizable_increments_of_a_new_key_return_each_number_once() -> RedisResult<()> {
    let numbers = increment_concurrently(&patient_cluster(), "LINEARIZABLE", 0)?;
    let expected: BTreeSet<i64> = (1..=(CLIENTS * per_client()) as i64).collect();
    assert_eq!(BTreeSet::from_iter(numbers), expected);
    Ok(())
}
