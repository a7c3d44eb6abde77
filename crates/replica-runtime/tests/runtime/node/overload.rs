//! Five times more requests than a cluster can serve.

use replica_runtime::crdt::Max;
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Call, Node, Value};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use system_tests::link::Link;
use system_tests::load::{Load, Rates, Results, assert_rate_is_kept};

use crate::node::Text;
use crate::node::slow_links::cluster_with_link;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a load of calls through the first `nodes` nodes.
fn load<V: Value>(
    cluster: &Cluster<V>,
    nodes: u32,
    call: fn(&Node<V>, usize) -> Call<'static, ()>,
) -> Load<impl FnMut(usize)> {
    let results = Arc::<Results>::default();
    Load::new(Arc::clone(&results), move |number| {
        let call = call(cluster.node(number as u32 % nodes + 1), number);
        let results = Arc::clone(&results);
        tokio::spawn(async move {
            let count = match call.await {
                Ok(()) => &results.completed,
                Err(error) if error.may_take_effect() => &results.wasted,
                Err(_) => &results.rejected,
            };
            count.fetch_add(1, Relaxed);
        });
    })
}

/// Measures five clusters in turn. The CPU sets their capacity, and a virtual machine's speed can
/// change by a quarter within one run.
async fn rates_of_five_clusters<V: Value>(
    call: fn(&Node<V>, usize) -> Call<'static, ()>,
) -> Vec<Rates> {
    let mut runs = Vec::new();
    for _ in 0..5 {
        let cluster = Cluster::start(3).await;
        runs.push(load(&cluster, 3, call).measure_rates(DEFAULT_TIMEOUT));
        cluster.shutdown().await;
    }
    runs
}

fn put<const BYTES: usize>(node: &Node<Text>, number: usize) -> Call<'static, ()> {
    node.put(number.to_string(), &"v".repeat(BYTES))
}

fn update(node: &Node<Max<u32>>, number: usize) -> Call<'static, ()> {
    node.update(number.to_string(), |value| *value = Max::of(1))
}

/// The link sets the capacity, so the test needs little CPU time.
#[tokio::test(flavor = "multi_thread")]
async fn overloaded_node_answers_every_call_and_recovers() {
    let link = Link::default();
    let cluster = cluster_with_link(2, &link, |builder| builder).await;
    link.limit(600_000);
    load(&cluster, 1, put::<1_000>).assert_recovers(600, Duration::from_secs(3));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures rates, on an otherwise idle machine"]
async fn overloaded_node_executes_few_writes_that_time_out() {
    let link = Link::default();
    let configure =
        |builder: Builder| builder.configure(|config| config.request_timeout_ms = 3_000);
    let cluster = cluster_with_link(2, &link, configure).await;
    link.limit(600_000);
    load(&cluster, 1, put::<1_000>).assert_little_is_wasted(600, Duration::from_secs(3));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures rates, on an otherwise idle machine"]
async fn overloaded_link_keeps_its_rate_of_puts() {
    let link = Link::default();
    let cluster = cluster_with_link(2, &link, |builder| builder).await;
    link.limit(600_000);
    assert_rate_is_kept(&[load(&cluster, 1, put::<1_000>).measure_rates(DEFAULT_TIMEOUT)]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures rates, on an otherwise idle machine"]
async fn overloaded_cluster_keeps_its_rate_of_puts() {
    assert_rate_is_kept(&rates_of_five_clusters(put::<64>).await);
}

/// An update is a read and a write with one deadline.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures rates, on an otherwise idle machine"]
async fn overloaded_cluster_keeps_its_rate_of_updates() {
    assert_rate_is_kept(&rates_of_five_clusters(update).await);
}
