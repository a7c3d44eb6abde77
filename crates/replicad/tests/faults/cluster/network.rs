//! The network between the processes, and what can be done to it.

use super::{Cluster, inside, ip};
use crate::relay::Relay;
use crate::world::{output, run};

impl Cluster {
    /// Connects a node's network to the bridge.
    pub(super) fn wire(&self, node: u32) {
        run(&format!("ip netns add n{node}"));
        run(&format!(
            "ip link add v{node} type veth peer name eth0 netns n{node}"
        ));
        run(&format!("ip link set v{node} master br0 up"));
        run(&format!("ip -n n{node} addr add {}/24 dev eth0", ip(node)));
        run(&format!("ip -n n{node} link set eth0 up"));
        run(&format!("ip -n n{node} link set lo up"));
    }

    /// Drops what a node gets from another.
    pub(crate) fn cut(&self, from: u32, to: u32) {
        run(&inside(
            to,
            &format!("iptables -A INPUT -s {} -j DROP", ip(from)),
        ));
    }

    /// Packets that were dropped on their way to a node, since its network was last mended.
    pub(crate) fn dropped(&self, node: u32) -> u64 {
        let listed = output(&inside(node, "iptables -L INPUT -v -n -x"));
        let text = String::from_utf8_lossy(&listed.stdout).into_owned();
        let packets = text.lines().filter_map(|line| {
            let mut words = line.split_whitespace();
            let packets: u64 = words.next()?.parse().ok()?;
            (words.nth(1)? == "DROP").then_some(packets)
        });
        packets.sum()
    }

    /// Packets of a node that were held up or dropped because it may send but little.
    pub(crate) fn delayed(&self, node: u32) -> u64 {
        let shown = output(&inside(node, "tc -s qdisc show dev eth0"));
        let text = String::from_utf8_lossy(&shown.stdout).into_owned();
        let shaped = text.split("qdisc ").filter(|of| of.starts_with("tbf"));
        let counted = shaped.flat_map(|of| {
            let words: Vec<&str> = of.split([' ', ',', '(', ')']).collect();
            let behind = |name: &str| {
                let at = words.iter().position(|word| *word == name)?;
                words.get(at + 1)?.parse::<u64>().ok()
            };
            [behind("dropped"), behind("overlimits")]
        });
        counted.flatten().sum()
    }

    /// Refuses, as a closed port does, what a node gets from another, but for refusals.
    pub(crate) fn refuse(&self, from: u32, to: u32) {
        let rule = format!(
            "-s {} -p tcp -m tcp ! --tcp-flags RST RST -j REJECT --reject-with tcp-reset",
            ip(from)
        );
        run(&inside(to, &format!("iptables -A INPUT {rule}")));
    }

    /// Drops a part of all packets that a node gets.
    pub(crate) fn lose(&self, node: u32, part: f64) {
        let rule = format!("-m statistic --mode random --probability {part} -j DROP");
        run(&inside(node, &format!("iptables -A INPUT -i eth0 {rule}")));
    }

    /// Makes what a node sends slow: few bytes a second, and what waits for them waits long.
    pub(crate) fn slow_down(&self, node: u32) {
        let shape = "root tbf rate 500kbit burst 5kb latency 400ms";
        run(&inside(node, &format!("tc qdisc add dev eth0 {shape}")));
    }

    /// The relay through which others reach a node.
    pub(crate) fn relay(&self, node: u32) -> &Relay {
        &self.setup.relays[&node]
    }

    /// Takes over the address of a node that does not run.
    pub(crate) fn take_place_of(&self, node: u32) {
        run(&format!("ip link set v{node} down"));
        run(&format!("ip addr add {}/24 dev br0", ip(node)));
        self.forget_neighbours();
    }

    /// Gives the address back.
    pub(crate) fn give_place_back(&self, node: u32) {
        run(&format!("ip addr del {}/24 dev br0", ip(node)));
        run(&format!("ip link set v{node} up"));
        self.forget_neighbours();
    }

    /// Makes everybody ask again which machine has which address.
    fn forget_neighbours(&self) {
        run("ip neigh flush all");
        for node in self.nodes() {
            run(&format!("ip -n n{node} neigh flush all"));
        }
    }

    /// Mends the whole network.
    pub(crate) fn heal(&self) {
        for node in self.nodes() {
            run(&inside(node, "iptables -F INPUT"));
            // There may be none.
            let _none = output(&inside(node, "tc qdisc del dev eth0 root"));
        }
    }
}
