//! Chooses the IP address that a node on `0.0.0.0` publishes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// The maximum number of local addresses, and of remote addresses for each local one.
const MAX_IPS: usize = 64;

/// The local ends of the connections with other nodes. A host can have addresses that only some
/// nodes reach, such as that of a container bridge.
#[derive(Default)]
pub(super) struct LocalIps(BTreeMap<IpAddr, Usage>);

struct Usage {
    is_default_route: bool,
    has_accepted: bool,
    remotes: BTreeSet<IpAddr>,
}

impl LocalIps {
    /// Records a connection that this node has accepted or opened.
    pub(super) fn note(&mut self, local: IpAddr, remote: IpAddr, is_accepted: bool) {
        let local = local.to_canonical();
        if self.0.len() >= MAX_IPS && !self.0.contains_key(&local) {
            return;
        }
        let usage = self.0.entry(local).or_insert_with(|| Usage {
            is_default_route: is_default_route(local),
            has_accepted: false,
            remotes: BTreeSet::new(),
        });
        usage.has_accepted |= is_accepted;
        if usage.remotes.len() < MAX_IPS {
            usage.remotes.insert(remote.to_canonical());
        }
    }

    /// Returns the local address that is connected to the most remote addresses.
    pub(super) fn most_used(&self) -> Option<IpAddr> {
        let most = self.0.iter().max_by_key(|(_, usage)| usage.remotes.len());
        most.map(|(ip, _)| *ip)
    }

    /// Returns the address of the default route if another node has connected to it, or else the
    /// address that most nodes use.
    ///
    /// An address counts only once this node has accepted a connection in its IP family. Until
    /// then, this node may be behind NAT, or listen only in the other family.
    pub(super) fn best(&self) -> Option<IpAddr> {
        let listens_like = |ip: &IpAddr| {
            let mut accepting = self.0.iter().filter(|(_, usage)| usage.has_accepted);
            accepting.any(|(other, _)| other.is_ipv4() == ip.is_ipv4())
        };
        let candidates = self.0.iter().filter(|(ip, _)| listens_like(ip));
        let best = candidates.max_by_key(|(ip, usage)| {
            let is_main = usage.is_default_route && usage.has_accepted;
            let on_a_tie = (usage.is_default_route, usage.has_accepted);
            (!ip.is_loopback(), is_main, usage.remotes.len(), on_a_tie)
        });
        best.map(|(ip, _)| *ip)
    }
}

/// Returns whether `local` is the source address of the default route. This looks up the route to
/// an address that is reserved for documentation, and sends nothing.
fn is_default_route(local: IpAddr) -> bool {
    let (any, far): (IpAddr, IpAddr) = if local.is_ipv4() {
        (Ipv4Addr::UNSPECIFIED.into(), [192, 0, 2, 1].into())
    } else {
        (
            Ipv6Addr::UNSPECIFIED.into(),
            [0x2001, 0xdb8, 0, 0, 0, 0, 0, 1].into(),
        )
    };
    let source = UdpSocket::bind(SocketAddr::new(any, 0)).and_then(|socket| {
        socket.connect(SocketAddr::new(far, 9))?;
        socket.local_addr()
    });
    source.is_ok_and(|it| it.ip() == local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_of_a_bridge_gives_way_to_the_one_that_reaches_remote_nodes() {
        let bridge = IpAddr::from([203, 0, 113, 1]);
        let network = IpAddr::from([198, 51, 100, 1]);
        let mut ips = LocalIps::default();
        ips.note(bridge, [203, 0, 113, 2].into(), true);
        assert_eq!(ips.best(), Some(bridge));

        ips.note(network, [198, 51, 100, 2].into(), false);
        for host in 3..200 {
            ips.note(network, [198, 51, 100, host].into(), false);
            ips.note(bridge, [203, 0, 113, 2].into(), true);
            ips.note(Ipv4Addr::LOCALHOST.into(), [127, 0, 0, host].into(), true);
            assert_eq!(ips.best(), Some(network));
        }
    }

    #[test]
    fn node_that_has_accepted_nothing_publishes_nothing() {
        let mut ips = LocalIps::default();
        ips.note([198, 51, 100, 1].into(), [198, 51, 100, 2].into(), false);
        assert_eq!(ips.best(), None);
        ips.note(Ipv6Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into(), true);
        assert_eq!(ips.best(), Some(Ipv6Addr::LOCALHOST.into()));
    }
}
