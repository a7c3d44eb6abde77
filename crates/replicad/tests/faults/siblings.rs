//! The scenarios of stores that keep siblings, played on processes.

use system_tests::siblings::{Driver, Values, all, play};

use crate::cluster::{Cluster, Plan, until};
use crate::talk::{Shown, get, put};

/// Longer than any scenario takes, in milliseconds: nothing is sent again, and nothing compared, by itself.
const NEVER_MS: u64 = 3_600_000;

/// Plays each on a cluster of its own.
pub(crate) fn play_all() {
    for scenario in all() {
        println!("{}", scenario.name);
        let patient = Plan::patient();
        let mut cluster = Cluster::begun(Plan {
            nodes: scenario.nodes,
            store: "conflict = \"siblings\"\npartitions = 1".into(),
            timeouts: format!("{}\nsync_interval_ms = {NEVER_MS}", patient.timeouts),
            has_relays: true,
            ..patient
        });
        play(&mut cluster, &scenario).unwrap_or_else(|error| panic!("{error}"));
    }
}

impl Driver for Cluster {
    fn name(&self) -> &'static str {
        "processes"
    }

    fn put(&mut self, node: u32, key: &str, value: &str) {
        let written = self.ask::<i64>(node, &put(key, value, "ONE"));
        written.expect("one node is enough");
        // Its question goes behind the write: when all have answered, that has arrived or is lost.
        self.until_up();
    }

    fn get(&mut self, node: u32, key: &str) -> Values {
        let shown = self.ask(node, &get(key, "ONE")).and_then(Shown::read);
        shown.expect("its own copy").values.into_iter().collect()
    }

    fn cut(&mut self, from: u32, to: u32) {
        self.relay(to).lose_messages_of(from);
    }

    fn heal(&mut self) {
        self.nodes().for_each(|node| self.relay(node).heal());
    }

    fn settle(&mut self) -> bool {
        // What nodes say when they meet again may be lost with the next connection that ends.
        until("the nodes are equal", || {
            self.nodes().for_each(|node| self.relay(node).hang_up());
            self.until_up();
            self.is_equal(&mut None)
        });
        true
    }

    fn comes_to_hold(&mut self, node: u32, key: &str, values: &Values) -> bool {
        let what = format!("node {node} holds {values:?}");
        until(&what, || self.get(node, key) == *values);
        true
    }

    fn violations(&mut self) -> Vec<String> {
        self.check_health();
        Vec::new()
    }
}
