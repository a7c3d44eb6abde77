//! Runs a store that keeps all concurrent writes, with custom message delivery and JSON messages.
//!
//! Each version has a vector clock. Concurrent versions are kept as siblings until a write that has
//! seen them replaces them. Messages may be delayed, duplicated and reordered.
//!
//! ```text
//! cargo run -p replica --example siblings
//! ```

use replica::codec::Json;
use replica::siblings::{Node, UpdateError};

fn values(node: &Node<Json>, key: &str) -> Vec<String> {
    let versions = node.versions(key).into_iter();
    versions
        .map(|(value, _)| String::from_utf8_lossy(&value).into_owned())
        .collect()
}

fn main() -> Result<(), UpdateError> {
    let nodes: [Node<Json>; 3] = [0, 1, 2].map(|id| Node::new(id, 3));
    let [phone, laptop, tablet] = &nodes;

    // Two devices write the same key concurrently.
    phone.put("cart".into(), b"tea".to_vec())?;
    laptop.put("cart".into(), b"coffee".to_vec())?;
    let (tea, coffee) = (phone.take_messages(), laptop.take_messages());
    assert!(std::str::from_utf8(&tea[0]).is_ok_and(|json| json.contains("vector_clock")));

    // Deliver the messages to all nodes. Order does not matter, and duplicates are harmless.
    for message in coffee.iter().chain(&tea).chain(&coffee) {
        for node in &nodes {
            node.deliver(message.clone())?;
        }
    }
    for node in &nodes {
        assert!(node.process_messages().refused.is_empty());
        assert_eq!(values(node, "cart"), ["tea", "coffee"], "both are kept");
    }
    let clocks: Vec<Vec<usize>> = tablet.get("cart").into_iter().map(|(_, c)| c).collect();
    assert_eq!(clocks, [[1, 0, 0], [0, 1, 0]], "neither has seen the other");

    // The application merges the siblings. Its write has seen both versions, so it replaces both.
    let merged = values(tablet, "cart").join(" and ");
    tablet.put("cart".into(), merged.into_bytes())?;
    for message in tablet.take_messages() {
        phone.deliver(message.clone())?;
        laptop.deliver(message)?;
    }
    for node in [phone, laptop] {
        assert_eq!(node.process_messages().applied, 1);
        let versions = node.get("cart");
        assert_eq!(versions, [(b"tea and coffee".to_vec(), vec![1, 1, 1])]);
    }

    // The node ignores a late copy of a replaced version and rejects a malformed message. Neither
    // changes the stored value.
    phone.deliver(coffee[0].clone())?;
    phone.deliver(b"{}".to_vec())?;
    let processed = phone.process_messages();
    assert_eq!((processed.superfluous, processed.refused.len()), (1, 1));
    assert_eq!(values(phone, "cart"), ["tea and coffee"]);
    Ok(())
}
