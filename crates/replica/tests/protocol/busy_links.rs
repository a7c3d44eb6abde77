//! Anti-entropy of a node at which large messages arrive all the time.

use replica::protocol::{Node, NodeOutput, Now};
use replica::{Config, Lww, NodeId};
use std::collections::BTreeSet;

/// Incarnations are drained and tombstones purged only after replies from all replicas.
#[test]
fn node_with_a_busy_link_still_syncs_with_every_replica() {
    let config = Config::new(NodeId(1), 3);
    let mut node = Node::<Lww>::bootstrap(config, 1, Now::default()).expect("a valid node");
    let mut asked = BTreeSet::new();
    for elapsed_ms in (0..60_000).step_by(50) {
        let now = Now {
            elapsed_ms,
            unix_ms: elapsed_ms,
        };
        // The messages come from a node that only forwards requests.
        node.handle_receiving(NodeId(4), now);
        node.handle_timeout(now);
        for output in node.take_ready().outputs {
            if let NodeOutput::Send { to, .. } = output {
                asked.insert(to.0);
            }
        }
    }
    assert_eq!(asked, BTreeSet::from([2, 3]));
}
