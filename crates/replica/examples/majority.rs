//! Runs an in-process store of strings that survives the loss of a node.
//!
//! Three nodes each store every key, and every read and write needs a majority. The example writes
//! while one node is down, recovers that node from the other two, and shows that a node in a
//! minority partition returns errors.
//!
//! ```text
//! cargo run -p replica --example majority
//! ```

use replica::{MajorityError, MajorityStore};
use std::error::Error;
use std::time::Duration;

fn main() -> Result<(), Box<dyn Error>> {
    let store = MajorityStore::new(3)?;
    let (a, b, c) = (store.node(1), store.node(2), store.node(3));

    // A write that starts after another was acknowledged wins, whichever nodes the two writes use.
    a.insert("colour", "red")?;
    b.insert("colour", "blue")?;
    assert_eq!(c.get("colour")?.as_deref(), Some("blue"));

    // Two of three nodes are a majority, so writes still succeed. Requests to the failed node fail.
    store.fail(3);
    for number in 0..1_000 {
        a.insert(&format!("key {number}"), "written while a node was down")?;
    }
    b.delete("colour")?;
    assert!(matches!(c.get("colour"), Err(MajorityError::NodeFailed(_))));

    // The node restarts empty under a new replica ID, and serves once it has caught up.
    store.recover(3)?;
    store.wait_until_up(3, Duration::from_secs(10))?;
    assert_eq!(
        c.get("key 999")?.as_deref(),
        Some("written while a node was down")
    );
    assert_eq!(c.get("colour")?, None, "what was deleted stays deleted");

    // A node that cannot reach a majority returns errors instead of possibly stale data.
    store.partition(&[1], &[2, 3]);
    assert!(a.insert("colour", "green").is_err() && a.get("colour").is_err());
    b.insert("colour", "white")?;
    store.heal();
    assert_eq!(a.get("colour")?.as_deref(), Some("white"));
    Ok(())
}
