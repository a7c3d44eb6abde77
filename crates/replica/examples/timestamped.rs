//! Runs a store with caller-supplied timestamps, for data that already has versions, such as sensor
//! readings or rows from another database.
//!
//! The highest timestamp wins, regardless of arrival order. Each key is stored on three of five
//! nodes.
//!
//! ```text
//! cargo run -p replica --example timestamped
//! ```

#![expect(
    clippy::disallowed_types,
    reason = "a caller that makes timestamps reads the clock"
)]

use crdt::clock::HybridClock;
use replica::{NodeId, Outcome, TimestampedStore};
use std::error::Error;
use std::time::{Duration, SystemTime};

const TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> Result<(), Box<dyn Error>> {
    let store = TimestampedStore::new(5, Some(3))?;
    let node = |number| store.node(number);

    // Writes arrive out of order. The older reading is acknowledged but changes nothing.
    assert!(node(1).put("cellar", "12 degrees", 200));
    assert!(node(2).put("cellar", "11 degrees", 100));
    assert_eq!(node(3).get("cellar").as_deref(), Some("12 degrees"));
    let outcome = node(4).try_put("cellar", "9 degrees", 50)?;
    let Outcome::Written { took_effect, .. } = outcome else {
        unreachable!("a write is answered as one");
    };
    assert!(!took_effect, "acknowledged, as something newer is held");

    // A delete hides every value with a lower timestamp, even one that arrives later. On equal
    // timestamps the value wins.
    assert!(node(5).delete("cellar", 200));
    assert_eq!(node(1).get("cellar").as_deref(), Some("12 degrees"));
    assert!(node(5).delete("cellar", 300));
    assert!(node(1).put("cellar", "late", 299));
    assert_eq!(node(2).get("cellar"), None);

    // While one replica is down, the other two keep serving. It restarts empty and catches up.
    let placement = store.cluster().placement();
    let owners = placement.owners(placement.partition_of(b"cellar"));
    store.cluster().fail(owners[0]);
    let up = owners[1].0;
    assert!(node(up).put("cellar", "13 degrees", 400));
    assert_eq!(node(up).get("cellar").as_deref(), Some("13 degrees"));
    store.cluster().recover(owners[0])?;
    store.cluster().wait_until_settled(TIMEOUT)?;

    // A network partition cuts off two of the three replicas. A majority of all nodes remains, so the
    // store keeps working: another node stands in, and hands the write over when the network heals.
    let cut_off = [owners[0], owners[2]];
    let rest: Vec<NodeId> = (1..=5)
        .map(NodeId)
        .filter(|n| !cut_off.contains(n))
        .collect();
    store.cluster().partition(&cut_off, &rest);
    assert!(node(up).put("cellar", "10 degrees", 450));
    assert_eq!(node(up).get("cellar").as_deref(), Some("10 degrees"));
    assert_eq!(
        node(cut_off[0].0).get("cellar").as_deref(),
        Some("13 degrees"),
        "stale"
    );
    store.cluster().heal();
    store.cluster().wait_until_settled(TIMEOUT)?;
    assert_eq!(
        node(cut_off[0].0).get("cellar").as_deref(),
        Some("10 degrees")
    );

    // A caller without its own versions can use a hybrid logical clock. Its timestamps are unique
    // if each caller has its own slot (here 1). They always increase, and they follow the wall
    // clock within the drift bound (here one minute).
    let mut clock = HybridClock::new(1, 60_000)?;
    let unix_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
    let first = clock.tick(unix_ms)?;
    let second = clock.tick(unix_ms - 1_000)?;
    assert!(first < second, "though the physical clock went back");
    assert!(node(up).put("cellar", "14 degrees", second.0));

    // Tombstones are kept forever unless you raise the horizon, a garbage-collection watermark. The
    // store then rejects writes at or below the horizon.
    store.raise_horizon(second.0);
    assert!(node(up).try_put("cellar", "ancient", 500).is_err());
    assert_eq!(node(up).get("cellar").as_deref(), Some("14 degrees"));
    Ok(())
}
