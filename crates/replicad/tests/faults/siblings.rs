//! The scenarios of stores that keep siblings, played on processes.

use system_tests::siblings::{Driver, Scenario, Step, Values, all, play};

use crate::cluster::{Cluster, Plan, until};
use crate::talk::{Shown, get, put};

/// Whether TCP can do what it asks. It sends again what was lost as soon as the network is mended, and a cut stops it both ways.
fn can_be_played(scenario: &Scenario) -> bool {
    scenario.steps.windows(2).all(|steps| match steps {
        [Step::Cut(..), _] => false,
        [Step::Heal, next] => *next == Step::Settle,
        _ => true,
    })
}

/// Plays each on a cluster of its own.
pub(crate) fn play_all() {
    for scenario in all().into_iter().filter(can_be_played) {
        println!("{}", scenario.name);
        let mut cluster = Cluster::begun(Plan {
            nodes: scenario.nodes,
            store: "conflict = \"siblings\"\npartitions = 1".into(),
            ..Plan::patient()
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
    }

    fn get(&mut self, node: u32, key: &str) -> Values {
        let shown = self.ask(node, &get(key, "ONE")).and_then(Shown::read);
        shown.expect("its own copy").values.into_iter().collect()
    }

    fn cut(&mut self, from: u32, to: u32) {
        Self::cut(self, from, to);
    }

    fn heal(&mut self) {
        Self::heal(self);
    }

    fn settle(&mut self) -> bool {
        self.until_equal();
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
