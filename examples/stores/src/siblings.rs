//! The sibling store: vector clocks keep concurrent values side by side.

use rand::SeedableRng as _;
use rand::rngs::ChaCha8Rng;
use rand::seq::SliceRandom as _;
use replica::stores::siblings::Node;
use std::collections::BTreeMap;

use crate::support::{Result, Size, check, counting, key, say, value};

const NODES: usize = 5;

pub(crate) fn run(size: Size) -> Result {
    let writes = size.choose(1_000, 100_000);
    say!("Sibling store: {NODES} nodes, {writes} reordered writes")?;
    let nodes: Vec<Node> = (0..NODES).map(|id| Node::new(id, NODES)).collect();

    // No node hears of another before it has finished, so each writer's last value of a key stays.
    let mut model: BTreeMap<String, BTreeMap<usize, String>> = BTreeMap::new();
    let mut put = |writer: usize, key: String, value: String| {
        model
            .entry(key.clone())
            .or_default()
            .insert(writer, value.clone());
        nodes[writer].put(key, value.into())
    };
    put(0, "drink".into(), "coffee".into())?;
    put(1, "drink".into(), "tea".into())?;
    for number in counting("writes", writes) {
        put(number as usize % NODES, key(number / 8), value(number))?;
    }

    let mut messages: Vec<_> = nodes.iter().flat_map(Node::take_messages).collect();
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for node in &nodes[..NODES - 1] {
        messages.shuffle(&mut rng);
        deliver(node, &messages)?;
    }
    let both = values(&nodes[2], "drink")?;
    say!("  conflict  nodes 0 and 1 write one key at once; node 2 reads {both:?}")?;
    say!("  failure   node 4 is cut off, and every message to it is lost")?;

    let state = nodes[0].all_messages()?;
    deliver(&nodes[4], &state)?;
    say!(
        "  recovery  node 0 sends it {} current versions",
        state.len()
    )?;

    for (key, by_writer) in &model {
        let mut expected: Vec<String> = by_writer.values().cloned().collect();
        expected.sort();
        for node in &nodes {
            check(key, &values(node, key)?, &expected)?;
        }
    }
    say!("  checked   all {} keys on every replica", model.len())
}

fn deliver(node: &Node, messages: &[Vec<u8>]) -> Result {
    for message in messages {
        node.deliver(message.clone())?;
    }
    node.process_messages();
    Ok(())
}

/// Returns the concurrent values of `key`, sorted.
fn values(node: &Node, key: &str) -> Result<Vec<String>> {
    let mut values = Vec::new();
    for (value, _clock) in node.get(key) {
        values.push(String::from_utf8(value)?);
    }
    values.sort();
    Ok(values)
}
