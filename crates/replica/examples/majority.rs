//! Runs a store of strings through a write conflict, a node failure and the loss of its quorum.
//!
//! Three nodes each store every key, and every read and write needs two of them.
//!
//! ```text
//! cargo run -p replica --example majority
//! ```

use replica::MajorityStore;
use replica::stores::MajorityError;
use std::error::Error;
use std::thread;
use std::time::Duration;

fn main() -> Result<(), Box<dyn Error>> {
    let store = MajorityStore::new(3)?;
    let a = store.node(1);
    let b = store.node(2);
    let c = store.node(3);

    // Two clients write the same key at the same time. All nodes pick the same winner.
    thread::scope(|threads| {
        threads.spawn(|| a.insert("key1", "value1").expect("all nodes are up"));
        threads.spawn(|| b.insert("key1", "value2").expect("all nodes are up"));
    });
    let winner = a.get("key1")?;
    assert!(matches!(winner.as_deref(), Some("value1" | "value2")));
    assert_eq!(b.get("key1")?, winner);
    assert_eq!(c.get("key1")?, winner);

    // Node C fails and loses its data. A and B are still a majority, so writes succeed.
    store.fail(3);
    a.insert("key2", "value3")?;
    assert!(matches!(c.get("key2"), Err(MajorityError::NodeFailed(_))));

    // C restarts empty, and copies the data from A and B before it serves requests.
    store.recover(3)?;
    store.wait_until_up(3, Duration::from_secs(10))?;
    assert_eq!(c.get("key1")?, winner);
    assert_eq!(c.get("key2")?.as_deref(), Some("value3"));

    // A network partition cuts A off. A misses a delete, but never returns the stale value.
    store.partition(&[1], &[2, 3]);
    b.delete("key2")?;
    assert!(a.get("key2").is_err());
    store.heal();
    assert_eq!(a.get("key2")?, None);

    // With two nodes down there is no majority, so reads and writes fail.
    store.fail(2);
    store.fail(3);
    assert!(matches!(
        a.get("key1"),
        Err(MajorityError::Replication { needed: 2, .. })
    ));
    assert!(matches!(
        a.insert("key3", "value4"),
        Err(MajorityError::Replication { needed: 2, .. })
    ));
    Ok(())
}
