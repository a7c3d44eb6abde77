//! Validates the combination of settings, and lists the guarantees that they weaken.

use replica::MultiValue;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use super::address::{host, is_loopback, is_wildcard, port};
use super::error::{SettingsError, SettingsErrors};
use super::settings::{Conflict, NodeEntry, Settings, SyncMode, find};
use crate::limits::MIN_SET_BYTES;
use crate::model::unix_time;
use replica_runtime::net::tls::expiry;

/// A certificate gets a warning when it expires within this many days.
const RENEWAL_DAYS: u64 = 30;

/// The partitions that a node can compare per second with a seventh of a slow CPU.
const EASY_COMPARISONS: u64 = 2_048;

const DAY_SECONDS: u64 = 24 * 60 * 60;

impl Settings {
    /// Checks that all required settings are present, and that no settings contradict each other.
    ///
    /// # Errors
    /// Lists every missing or contradictory setting.
    pub fn check(&self) -> Result<(), SettingsErrors> {
        let mut errors = Vec::new();
        self.check_nodes(&mut errors);
        self.check_quorums(&mut errors);
        self.check_local(errors)?;
        self.strings().validate().map_err(SettingsError::Store)?;
        Ok(())
    }

    /// Checks the settings of a node that learns the nodes and the quorums from a member.
    pub(crate) fn check_joining(&self) -> Result<(), SettingsErrors> {
        let mut errors = Vec::new();
        self.check_nodes(&mut errors);
        let is_missing_list =
            |error: &_| matches!(error, SettingsError::Missing { key, .. } if *key != "node.id");
        errors.retain(|error| !is_missing_list(error));
        self.check_local(errors)
    }

    /// Checks the certificates, ports and sizes, and reports their errors after `errors`.
    fn check_local(&self, mut errors: Vec<SettingsError>) -> Result<(), SettingsErrors> {
        self.check_certificates(&mut errors);
        self.check_ports(&mut errors);
        self.check_sizes(&mut errors);
        if errors.is_empty() {
            Ok(())
        } else {
            Err(SettingsErrors(errors))
        }
    }

    /// Returns this node's entry in `cluster.nodes`.
    pub(crate) fn own_entry(&self) -> Option<&NodeEntry> {
        let mut nodes = self.cluster.nodes.iter();
        nodes.find(|node| Some(node.id) == self.node.id)
    }

    /// Returns the address that this node asks its peers to connect to.
    ///
    /// That is `listen.peers`, unless the node's entry in `cluster.nodes` describes the same port
    /// better: with a host name, or with an IP address in place of a wildcard.
    pub(crate) fn advertised_address(&self) -> &str {
        let listen = &self.listen.peers;
        let entry = self.own_entry().map(|own| &own.address);
        let is_better = |entry: &&String| {
            port(entry) == port(listen)
                && (is_wildcard(listen) || host(entry).parse::<IpAddr>().is_err())
        };
        entry.filter(is_better).unwrap_or(listen)
    }

    fn check_nodes(&self, errors: &mut Vec<SettingsError>) {
        let is_there = [
            ("node.id", self.node.id.is_some()),
            ("cluster.nodes", !self.cluster.nodes.is_empty()),
        ];
        for (key, _) in is_there.into_iter().filter(|(_, is_there)| !is_there) {
            let allowed = find(key).map_or_else(String::new, |s| s.kind.allowed());
            errors.push(SettingsError::Missing { key, allowed });
        }
        let mut ids: Vec<u32> = self.cluster.nodes.iter().map(|node| node.id).collect();
        ids.sort_unstable();
        if !ids.iter().copied().eq(1..=ids.len() as u32) {
            errors.push(SettingsError::NodeIds {
                count: ids.len(),
                ids,
            });
        }
        let mut at = BTreeMap::new();
        for node in &self.cluster.nodes {
            if let Some(first) = at.insert(&node.address, node.id) {
                errors.push(SettingsError::Same {
                    first: format!("node {first}"),
                    second: format!("node {} of cluster.nodes", node.id),
                    what: node.address.clone(),
                });
            }
        }
    }

    fn check_quorums(&self, errors: &mut Vec<SettingsError>) {
        let chosen = [
            ("store.write_quorum", self.store.write_quorum),
            ("store.read_quorum", self.store.read_quorum),
        ];
        for (second, quorum) in chosen {
            if self.store.read_optimised && quorum.is_some() {
                errors.push(SettingsError::Both {
                    first: "store.read_optimised",
                    second,
                });
            }
        }
    }

    fn check_certificates(&self, errors: &mut Vec<SettingsError>) {
        let peers = &self.tls.peers;
        let clients = &self.tls.clients;
        let nodes = [
            ("tls.peers.ca", peers.ca.is_some()),
            ("tls.peers.cert", peers.cert.is_some()),
            ("tls.peers.key", peers.key.is_some()),
        ];
        let shown = [
            ("tls.clients.cert", clients.cert.is_some()),
            ("tls.clients.key", clients.key.is_some()),
        ];
        let asked = ("tls.clients.ca", clients.ca.is_some());
        let optional = [
            [asked, shown[0]],
            [("tls.clients.revoked", clients.revoked.is_some()), asked],
            [("tls.peers.revoked", peers.revoked.is_some()), nodes[0]],
        ];
        for group in [&nodes[..], &shown[..]] {
            let there = group.iter().find(|(_, is_there)| *is_there);
            let missing = group.iter().find(|(_, is_there)| !is_there);
            if let (Some((key, _)), Some((needs, _))) = (there, missing) {
                errors.push(SettingsError::Half { key, needs });
            }
        }
        for pair in optional {
            if let [(key, true), (needs, false)] = pair {
                errors.push(SettingsError::Half { key, needs });
            }
        }
    }

    fn check_ports(&self, errors: &mut Vec<SettingsError>) {
        for (key, address, is_encrypted, certificates) in self.ports() {
            if !is_encrypted && !is_loopback(address) && !self.listen.insecure {
                errors.push(SettingsError::Insecure {
                    key,
                    address: address.to_owned(),
                    certificates,
                });
            }
        }
        // A port without TLS has already been reported.
        if self.admits_any_client() && self.tls.clients.cert.is_some() && !self.listen.insecure {
            let address = self.listen.clients.clone();
            errors.push(SettingsError::NoAuthentication { address });
        }
        let metrics = self.metrics.listen.as_deref();
        let clients = &self.listen.clients[..];
        let peers = &self.listen.peers[..];
        for (first, address, second, other) in [
            ("listen.clients", clients, "listen.peers", Some(peers)),
            ("listen.clients", clients, "metrics.listen", metrics),
            ("listen.peers", peers, "metrics.listen", metrics),
        ] {
            if other.is_some_and(|other| exclude_each_other(address, other)) {
                errors.push(SettingsError::Same {
                    first: first.into(),
                    second: second.into(),
                    what: format!("port {}", port(address)),
                });
            }
        }
    }

    /// Returns whether other machines can connect with neither a password nor a certificate.
    fn admits_any_client(&self) -> bool {
        !is_loopback(&self.listen.clients)
            && self.auth.password_hash.is_none()
            && self.auth.password_file.is_none()
            && self.tls.clients.ca.is_none()
    }

    /// Returns each port's setting, its address, whether it has TLS, and the settings that enable
    /// TLS.
    fn ports(&self) -> [(&'static str, &str, bool, &'static str); 2] {
        [
            (
                "listen.clients",
                &self.listen.clients,
                self.tls.clients.cert.is_some(),
                "tls.clients.cert and key",
            ),
            (
                "listen.peers",
                &self.listen.peers,
                self.tls.peers.cert.is_some(),
                "tls.peers.ca, cert and key",
            ),
        ]
    }

    fn check_sizes(&self, errors: &mut Vec<SettingsError>) {
        let limits = &self.limits;
        let times = &self.timeouts;
        let one_of_each = limits.max_key_bytes + limits.max_value_bytes;
        let owners = self.strings().replication_factor as usize;
        let of_a_key = match self.store.conflict {
            Conflict::Siblings => {
                owners.saturating_mul(limits.max_value_bytes + MultiValue::SIBLING_BYTES)
            }
            _ => limits.max_value_bytes,
        };
        let largest = of_a_key.max(MIN_SET_BYTES);
        let checks = [
            (
                "limits.peer_frame_bytes",
                limits.peer_frame_bytes as u64,
                (largest + self.bytes_beside_values()) as u64,
                "so that one message can hold max_key_bytes + chunk_bytes + max_exception_bytes + \
                 64 KiB, plus the larger of a 1 MiB set and max_value_bytes (one value per \
                 replica if siblings are kept)",
            ),
            (
                "limits.max_frame_bytes",
                limits.max_frame_bytes as u64,
                (one_of_each + 1024) as u64,
                "so that one command can hold max_key_bytes + max_value_bytes + 1 KiB",
            ),
            (
                "limits.max_skipped_bytes",
                limits.max_skipped_bytes as u64,
                limits.max_frame_bytes as u64,
                "the value of max_frame_bytes",
            ),
            (
                "timeouts.dead_ms",
                times.dead_ms,
                times.heartbeat_ms + 1,
                "longer than heartbeat_ms",
            ),
            (
                "timeouts.reconnect_max_ms",
                times.reconnect_max_ms,
                times.reconnect_min_ms,
                "the value of reconnect_min_ms",
            ),
        ];
        for (key, value, least, because) in checks {
            if value < least {
                errors.push(SettingsError::TooSmall {
                    key,
                    value,
                    least,
                    because,
                });
            }
        }
    }

    /// Returns the Unix time at which each configured certificate expires, by its setting.
    ///
    /// rustls ignores the expiry of a CA certificate, but most clients do not.
    pub(crate) fn certificate_expiries(&self) -> Vec<(&'static str, u64)> {
        let peers = &self.tls.peers;
        let clients = &self.tls.clients;
        let files = [
            ("tls.peers.cert", &peers.cert),
            ("tls.peers.ca", &peers.ca),
            ("tls.clients.cert", &clients.cert),
            ("tls.clients.ca", &clients.ca),
        ];
        let of = |(key, file): (_, &Option<PathBuf>)| Some((key, expiry(file.as_ref()?)?));
        files.into_iter().filter_map(of).collect()
    }

    /// Returns warnings for the operator, one sentence each: weakened guarantees, unencrypted
    /// ports, expiring certificates and the like. The list may be incomplete if
    /// [`check`](Self::check) fails.
    pub fn gives_up(&self) -> Vec<String> {
        let config = self.strings();
        let caller = self.store.conflict == Conflict::Caller;
        let lost = config.gives_up().into_iter();
        let mut said: Vec<String> = lost
            .filter(|lost| !(caller && *lost == replica::api::GivenUp::LaterWritesWin))
            .map(|lost| format!("store: {lost}"))
            .collect();
        let k = config.replication_factor;
        let w = config.write_quorum;
        let r = config.read_quorum;
        if w == k && k > 1 {
            said.push(format!(
                "store: writes to a key fail while any of its {k} replicas is down (W = K)"
            ));
        }
        if r == k && k > 1 {
            said.push(format!(
                "store: reads of a key fail while any of its {k} replicas is down (R = K)"
            ));
        }
        let owned = u64::from(config.partitions) * u64::from(k) / u64::from(config.nodes.max(1));
        let enough_ms = owned * 1000 / EASY_COMPARISONS;
        if config.sync_interval_ms < enough_ms {
            said.push(format!(
                "timeouts.sync_interval_ms: synchronising {owned} partitions this often may leave \
                 no CPU time for clients; set it to {enough_ms} or more, or use fewer \
                 store.partitions"
            ));
        }
        let interval = self.storage.interval_ms;
        match self.storage.sync {
            SyncMode::Always => {}
            SyncMode::Interval => said.push(format!(
                "storage.sync: writes acknowledged in the last {interval} ms may be lost if a \
                 write quorum of processes or machines fails at once; if a write quorum of \
                 processes is killed, those nodes do not serve until you run `replicad node \
                 recover --accept-loss`"
            )),
            SyncMode::None => said.push(
                "storage.sync: acknowledged writes that the operating system has not flushed may \
                 be lost if a write quorum of machines fails at once; if a write quorum of \
                 processes is killed, those nodes do not serve until you run `replicad node \
                 recover --accept-loss`"
                    .into(),
            ),
        }
        for (key, address, is_encrypted, certificates) in self.ports() {
            if is_loopback(address) {
                said.push(format!(
                    "{key}: {address} is a loopback address; only local programs can connect"
                ));
            } else if !is_encrypted {
                said.push(format!(
                    "{key}: {address} is not encrypted; set {certificates}"
                ));
            }
        }
        let now = unix_time().as_secs();
        for (key, end) in self.certificate_expiries() {
            match end.checked_sub(now).map(|left| left / DAY_SECONDS) {
                None => said.push(format!("{key}: the certificate has expired")),
                Some(days @ ..RENEWAL_DAYS) => said.push(format!(
                    "{key}: the certificate expires within {} days",
                    days + 1
                )),
                Some(_) => {}
            }
        }
        if let Some(listen) = &self.metrics.listen
            && !is_loopback(listen)
        {
            said.push(format!(
                "metrics.listen: anyone who can reach {listen} can read the metrics without a \
                 password"
            ));
        }
        if let Some(own) = self.own_entry()
            && port(&own.address) != port(&self.listen.peers)
        {
            said.push(format!(
                "listen.peers: {} has a different port than {}, this node's address in \
                 cluster.nodes; peers can connect only if the port is forwarded",
                self.listen.peers, own.address
            ));
        }
        if self.admits_any_client() {
            said.push(
                "auth.password_hash: no password is set, so clients can connect without one".into(),
            );
        }
        if self.listen.default_level == replica::Level::One {
            said.push(
                "listen.default_level: unless a client chooses a higher level, reads may be stale \
                 and losing one node can lose acknowledged writes"
                    .into(),
            );
        }
        said
    }
}

/// Returns whether listening on both addresses would conflict.
fn exclude_each_other(first: &str, second: &str) -> bool {
    port(first) == port(second)
        && port(first) != "0"
        && (host(first) == host(second) || is_wildcard(first) || is_wildcard(second))
}
