//! Checks the hosts of a new cluster, and gives each node its ports.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::str::FromStr;
use tokio_rustls::rustls::pki_types::DnsName;

use crate::config::address::{is_loopback, join};
use crate::program::run_options::DEFAULT_PORT;

/// The distances of a node's ports for clients, peers and metrics from its client port.
const OFFSETS: [u16; 3] = [0, 100, 200];

const MAX_PORT: u16 = u16::MAX - OFFSETS[2];

/// A host that no cluster can use.
#[derive(Debug, thiserror::Error)]
pub(super) enum HostError {
    #[error(
        "expected one host name or IP address and optionally a port, as in db1 or 10.0.0.1:7001"
    )]
    Syntax,
    #[error("other nodes cannot connect to this address; give the host's own name or address")]
    Unusable,
    #[error("the port must be a number from 1 to {MAX_PORT}")]
    Port,
    #[error(
        "two nodes would use {0}; name each host once, or give the nodes of one host different \
         ports (a node uses PORT, PORT + 100 and PORT + 200)"
    )]
    Collision(String),
    #[error("{remote} cannot reach {local}, which is a loopback address; give that host's name")]
    Mixed { local: String, remote: String },
    #[error(
        "cannot resolve the host {host}: {cause}; correct the name, or pass --no-lookup if only \
         the nodes can resolve it"
    )]
    Unknown { host: String, cause: io::Error },
}

/// A `HOST[:PORT]` argument.
#[derive(Debug, Clone)]
pub(super) struct Host {
    name: String,
    port: Option<u16>,
}

impl FromStr for Host {
    type Err = HostError;

    fn from_str(text: &str) -> Result<Self, HostError> {
        let (name, port) = match text.rsplit_once(':') {
            _ if text.contains('/') => return Err(HostError::Syntax),
            _ if text.parse::<IpAddr>().is_ok() || text.ends_with(']') => (text, None),
            Some((name, port)) => (name, Some(port)),
            None => (text, None),
        };
        let unbracketed = name.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let name = match unbracketed.unwrap_or(name).parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() || ip.is_multicast() => return Err(HostError::Unusable),
            Ok(ip) => ip.to_string(),
            Err(_) if DnsName::try_from(name).is_ok() => name.to_ascii_lowercase(),
            Err(_) => return Err(HostError::Syntax),
        };
        let number = |port: &str| port.parse().ok().filter(|it| (1..=MAX_PORT).contains(it));
        let port = port.map(|port| number(port).ok_or(HostError::Port));
        Ok(Self {
            name,
            port: port.transpose()?,
        })
    }
}

/// The host and the client port of one node.
#[derive(Debug)]
pub(super) struct Place {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Place {
    pub(super) fn client_address(&self) -> String {
        join(&self.host, self.port)
    }

    pub(super) fn peer_address(&self) -> String {
        join(&self.host, self.port + OFFSETS[1])
    }

    /// Returns the addresses on which the node listens for clients, peers and metrics.
    pub(super) fn listen_addresses(&self) -> [String; 3] {
        let hosts = if self.is_local() {
            [&*self.host; 3]
        } else if self.host.contains(':') {
            ["::", "::", "::1"]
        } else {
            ["0.0.0.0", "0.0.0.0", "127.0.0.1"]
        };
        std::array::from_fn(|at| join(hosts[at], self.port + OFFSETS[at]))
    }

    /// Returns the names for the node's certificate.
    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        let address = (self.host == "127.0.0.1").then(|| "localhost".into());
        [self.host.clone()].into_iter().chain(address)
    }

    fn is_local(&self) -> bool {
        is_loopback(&self.client_address())
    }
}

/// Gives each host its ports. A loopback host that is repeated without a port gets the next one.
pub(super) fn place(hosts: &[Host]) -> Result<Vec<Place>, HostError> {
    let mut places = Vec::<Place>::new();
    let mut taken = BTreeSet::new();
    for Host { name, port } in hosts {
        // Programs differ in whether `localhost` means IPv4 or IPv6.
        let host = if name == "localhost" {
            "127.0.0.1"
        } else {
            name
        };
        let earlier = places.iter().filter(|it| it.is_local() && it.host == host);
        let place = Place {
            host: host.into(),
            port: port.unwrap_or(DEFAULT_PORT + earlier.count() as u16),
        };
        for address in OFFSETS.map(|offset| join(host, place.port + offset)) {
            if !taken.insert(address.clone()) {
                return Err(HostError::Collision(address));
            }
        }
        places.push(place);
    }
    let find = |is_local| places.iter().find(|it| it.is_local() == is_local);
    match (find(true), find(false)) {
        (Some(local), Some(remote)) => Err(HostError::Mixed {
            local: local.host.clone(),
            remote: remote.host.clone(),
        }),
        _ => Ok(places),
    }
}

/// Checks that each host can be resolved.
pub(super) fn check_names(
    places: &[Place],
    look_up: impl Fn(&str) -> io::Result<()>,
) -> Result<(), HostError> {
    places.iter().try_for_each(|Place { host, .. }| {
        let host = host.clone();
        look_up(&host).map_err(|cause| HostError::Unknown { host, cause })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(line: &str) -> Result<Vec<Place>, HostError> {
        let hosts: Result<Vec<Host>, _> = line.split(' ').map(str::parse).collect();
        place(&hosts?)
    }

    #[test]
    fn each_node_gets_ports_of_its_own() {
        for (line, expected) in [
            ("DB1 db2:8000 db2", "db1:7101 db2:8100 db2:7101"),
            ("localhost 127.0.0.1", "127.0.0.1:7101 127.0.0.1:7102"),
            (
                "fd00::1 [fd00::2] [fd00::3]:1",
                "[fd00::1]:7101 [fd00::2]:7101 [fd00::3]:101",
            ),
        ] {
            let places = places(line).expect(line);
            let addresses = Vec::from_iter(places.iter().map(Place::peer_address));
            assert_eq!(addresses.join(" "), expected);
        }
    }

    #[test]
    fn wrong_hosts_are_refused_with_the_cause() {
        for (line, expected) in [
            ("db1,db2", "expected one host"),
            ("redis://db1", "expected one host"),
            ("10.0.0.256", "expected one host"),
            ("db\"1", "expected one host"),
            ("", "expected one host"),
            ("0.0.0.0", "cannot connect"),
            ("db1:0", "from 1 to 65335"),
            ("db1:65400", "from 1 to 65335"),
            ("db1 db2 DB1", "two nodes would use db1:7001"),
            ("db1 db1:7101", "two nodes would use db1:7101"),
            ("localhost db2", "db2 cannot reach 127.0.0.1"),
        ] {
            let error = places(line).expect_err(line).to_string();
            assert!(error.contains(expected), "{line}: {error}");
        }
        let look_up = |host: &str| match host {
            "db1" => Ok(()),
            _ => Err(io::Error::other("no such name")),
        };
        let unknown = check_names(&places("db1 bd2").expect("valid"), look_up);
        let error = unknown.expect_err("a typing error").to_string();
        assert!(error.contains("host bd2: no such name"), "{error}");
    }
}
