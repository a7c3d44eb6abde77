//! The heap that a gossip store needs to converge (E4). The allocator counts for the whole process,
//! so this program has one test. `FULL_TESTS=1` selects the large sizes, which need `--release`.

use peak_alloc::PeakAlloc;
use replica::GossipStore;
use std::time::Duration;

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

/// The numbers of nodes and of keys, and the limit in megabytes.
const USUAL: &[(u32, u32, usize)] = &[(1_000, 1, 100), (10, 10_000, 35)];
const FULL: &[(u32, u32, usize)] = &[
    (10, 100_000, 300),
    (100, 10_000, 300),
    (1_000, 1_000, 500),
    (1_000, 10_000, 3_000),
];

#[test]
fn gossip_store_converges_within_its_memory_target() {
    let is_full = std::env::var_os("FULL_TESTS").is_some();
    for &(nodes, keys, limit) in if is_full { FULL } else { USUAL } {
        HEAP.reset_peak_usage();
        let store = GossipStore::new(nodes, 5).and_then(|store| store.with_loss(0.1));
        let store = store.expect("a valid store");
        for key in 0..keys {
            let writer = store.node(1 + key % nodes);
            writer
                .put(&format!("{key:016}"), vec![0; 64])
                .expect("it is up");
        }

        let cluster = store.cluster();
        let has_settled = (0..1_800).any(|_| {
            let settled = cluster.wait_until_settled(Duration::from_secs(1));
            let megabytes = HEAP.peak_usage() / 1_000_000;
            assert!(
                megabytes < limit,
                "{nodes} nodes, {keys} keys: {megabytes} MB"
            );
            settled.is_ok()
        });
        assert!(has_settled, "{nodes} nodes, {keys} keys");
        for node in cluster.nodes() {
            let status = cluster.status(node.id()).expect("it is up");
            assert_eq!(status.entries, keys as usize);
        }
    }
}
