//! Keeps concurrent writes as siblings, through delayed, reordered and duplicated messages.
//!
//! Each version of a key has a vector clock with one entry per node. A write replaces only the
//! versions that its node has seen.
//!
//! ```text
//! cargo run -p replica --example siblings
//! ```

use replica::siblings::{self, Node};
use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    connected_nodes()?;
    unreliable_delivery()
}

/// Connected nodes send their writes to each other.
fn connected_nodes() -> Result<(), Box<dyn Error>> {
    let nodes = siblings::connected(3)?;
    let phone = &nodes[0];
    let laptop = &nodes[1];
    let tablet = &nodes[2];

    // The laptop is offline, so these writes are concurrent. Both are kept.
    laptop.disconnect();
    phone.put("cart".into(), "tea".into())?;
    laptop.put("cart".into(), "coffee".into())?;
    laptop.reconnect();
    let tea = ("tea".into(), vec![1, 0, 0]);
    let coffee = ("coffee".into(), vec![0, 1, 0]);
    assert_eq!(tablet.get("cart"), [tea, coffee]);

    // The tablet has seen both siblings, so its write replaces both on every node.
    tablet.put("cart".into(), "both".into())?;
    for node in &nodes {
        assert_eq!(node.get("cart"), [("both".into(), vec![1, 1, 1])]);
    }
    Ok(())
}

/// With a plain `Node`, your code delivers the messages, in any order and any number of times.
fn unreliable_delivery() -> Result<(), Box<dyn Error>> {
    let phone = Node::try_new(0, 2)?;
    let laptop = Node::try_new(1, 2)?;
    phone.put("cart".into(), "tea".into())?;
    phone.put("cart".into(), "milk".into())?;
    let messages = phone.take_messages();

    // The second message overtakes the first, and arrives twice.
    laptop.deliver(messages[1].clone())?;
    laptop.deliver(messages[1].clone())?;
    assert_eq!(laptop.process_messages().applied, 1);

    // The first message arrives late. Its clock shows that it is outdated.
    laptop.deliver(messages[0].clone())?;
    assert_eq!(laptop.process_messages().applied, 0);

    assert_eq!(laptop.get("cart"), [("milk".into(), vec![2, 0])]);
    assert_eq!(laptop.get("cart"), phone.get("cart"));
    Ok(())
}
