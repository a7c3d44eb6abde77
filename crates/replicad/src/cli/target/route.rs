//! Finds a node's address and credentials in the flags, the environment and a configuration file.
//!
//! Flags override the environment, and the environment overrides the file in `REPLICAD_CONFIG`. A
//! file in `--config` describes the node completely, so only a password that it lacks is then taken
//! from the environment.

use replica_runtime::net::tls::{cluster_of, node_name};
use std::path::{Path, PathBuf};

use super::Target;
use crate::cli::{CliError, cannot};
use crate::config::address::{host, is_wildcard, join, port};
use crate::config::{ConfigArgs, read_password};
use crate::program::run_options::DEFAULT_PORT;

/// Everything that a connection needs.
pub(super) struct Route {
    pub(super) address: String,
    pub(super) tls: Option<Tls>,
    pub(super) password: Option<String>,
}

pub(super) struct Tls {
    pub(super) authority: PathBuf,
    pub(super) revoked: Option<PathBuf>,
    /// The client's certificate and key.
    pub(super) own: Option<(PathBuf, PathBuf)>,
    /// The name that the node's certificate must have.
    pub(super) name: String,
}

/// What a node's configuration file says about connecting to it.
#[derive(Default)]
struct Configured {
    address: Option<String>,
    uses_tls: bool,
    authority: Option<PathBuf>,
    /// The revocation list of `authority`.
    revoked: Option<PathBuf>,
    own: Option<(PathBuf, PathBuf)>,
    /// The node's name, if it presents its peer certificate to clients too.
    name: Option<String>,
    password_file: Option<PathBuf>,
}

impl Route {
    pub(super) fn find(
        target: &Target,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, CliError> {
        let flags = &target.connection;
        let any = |name: &str| environment(&format!("REPLICAD_{name}")).filter(|it| !it.is_empty());
        let variable = |name: &str| any(name).filter(|_| flags.config.is_none());
        let path = |name| variable(name).map(PathBuf::from);
        let file = flags.config.clone().or_else(|| path("CONFIG"));
        let file = file.map(Configured::read).transpose()?.unwrap_or_default();

        let local = |port| join("127.0.0.1", port);
        let chosen = target.address.clone().or_else(|| flags.port.map(local));
        let chosen = chosen.or_else(|| variable("ADDRESS"));
        // The file's node name does not fit an address that the user has chosen.
        let name = file
            .name
            .filter(|_| chosen.is_none() || flags.node.is_some());
        let name = flags
            .tls_name
            .clone()
            .or_else(|| variable("TLS_NAME"))
            .or(name);
        let name = name.map(|name| match (flags.node, cluster_of(&name)) {
            (Some(node), Some(cluster)) => node_name(node, cluster),
            _ => name,
        });
        let address = chosen
            .or(file.address)
            .unwrap_or_else(|| local(DEFAULT_PORT));

        let own = match flags.tls_cert.clone().zip(flags.tls_key.clone()) {
            None if path("TLS_CERT").is_some() != path("TLS_KEY").is_some() => {
                let advice = "set both REPLICAD_TLS_CERT and REPLICAD_TLS_KEY, or neither";
                return Err(advice.into());
            }
            None => path("TLS_CERT").zip(path("TLS_KEY")).or(file.own),
            given => given,
        };
        let authority = flags.tls_ca.clone().or_else(|| path("TLS_CA"));
        let revoked = file.revoked.filter(|_| authority.is_none());
        let tls = match authority.or(file.authority) {
            Some(authority) => Some(Tls {
                name: name.unwrap_or_else(|| host(&address).into()),
                authority,
                revoked,
                own,
            }),
            None if file.uses_tls || own.is_some() || name.is_some() => {
                let advice =
                    "a TLS connection needs the CA of the node's certificate: pass --tls-ca";
                return Err(advice.into());
            }
            None => None,
        };

        let given = file
            .password_file
            .clone()
            .filter(|_| flags.config.is_some());
        let first = flags.password_file.clone().or(given);
        let first = first.or_else(|| any("PASSWORD_FILE").map(PathBuf::from));
        let password = match (first, any("PASSWORD"), file.password_file) {
            (Some(path), ..) | (None, None, Some(path)) => Some(password_in(&path)?),
            (None, password, _) => password,
        };
        Ok(Self {
            address,
            tls,
            password,
        })
    }
}

impl Configured {
    fn read(path: PathBuf) -> Result<Self, CliError> {
        let arguments = ConfigArgs {
            config: Some(path),
            ..ConfigArgs::default()
        };
        let settings = arguments.load_as_client()?;
        let listen = &settings.listen.clients;
        let local = if !is_wildcard(listen) {
            listen.clone()
        } else if host(listen).contains(':') {
            join("::1", port(listen))
        } else {
            join("127.0.0.1", port(listen))
        };
        let listed = settings.own_entry().and_then(|own| own.client.clone());
        let name = node_name(settings.node_id(), &settings.cluster.name);
        let peers = settings.tls.peers;
        let clients = settings.tls.clients;
        let uses_tls = clients.cert.is_some();
        let has_one_certificate = uses_tls && clients.cert == peers.cert;
        Ok(Self {
            address: listed.or(Some(local)),
            uses_tls,
            // A node's certificate is also valid as a client certificate.
            own: clients.ca.as_ref().and(clients.cert.zip(clients.key)),
            authority: if has_one_certificate {
                peers.ca
            } else {
                clients.ca.or(peers.ca).filter(|_| uses_tls)
            },
            revoked: peers.revoked.filter(|_| has_one_certificate),
            name: has_one_certificate.then_some(name),
            password_file: settings.auth.password_file,
        })
    }
}

pub(in crate::cli) fn password_in(path: &Path) -> Result<String, CliError> {
    read_password(path).map_err(cannot("read the password from", path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use replica::NodeId;
    use std::fs;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        target: Target,
    }

    const CONFIG: &str = "
        node = { id = 2, paths_relative_to = 'file' }
        cluster.nodes = [{ id = 2, address = 'db2:7101', client = 'db2:7001' }]
        tls.peers = { ca = 'ca.pem', cert = 'own.pem', key = 'own-key.pem' }
        tls.clients = { cert = 'own.pem', key = 'own-key.pem' }
        auth.password_file = 'password'";

    /// Returns the address, the expected name and the password. `FILE` stands for a configuration.
    fn find(flags: &str, variables: &str, at: Option<u32>) -> String {
        let directory = tempfile::tempdir().expect("a directory");
        let config = directory.path().join("node.toml");
        fs::write(&config, CONFIG).expect("written");
        fs::write(directory.path().join("password"), "filed\n").expect("written");
        let expand = |word: &str| word.replace("FILE", &config.to_string_lossy());
        let words = ["line"].into_iter().chain(flags.split_whitespace());
        let target = Line::parse_from(words.map(expand)).target;
        let other = at.map(|node| target.at(NodeId(node), "other:1".into()));
        let route = Route::find(&other.unwrap_or(target), |name| {
            let mut pairs = variables.split(' ').filter_map(|it| it.split_once('='));
            let found = pairs.find(|(key, _)| Some(*key) == name.strip_prefix("REPLICAD_"));
            found.map(|(_, value)| expand(value))
        });
        route.map_or_else(
            |error| error.to_string(),
            |route| {
                let name = route.tls.map_or("plain".into(), |tls| tls.name);
                let password = route.password.unwrap_or("none".into());
                format!("{} {name} {password}", route.address)
            },
        )
    }

    #[test]
    fn flags_override_the_environment_which_overrides_only_its_own_file() {
        let own = "db2:7001 node-2.replicad.replicad";
        let all = "ADDRESS=e:1 TLS_CA=ca PASSWORD=env";
        for (flags, variables, expected) in [
            ("", "", "127.0.0.1:7001 plain none"),
            ("", all, "e:1 e env"),
            ("--port 9", all, "127.0.0.1:9 127.0.0.1 env"),
            ("--address [::1]:9 --tls-ca ca", "", "[::1]:9 ::1 none"),
            ("--config FILE", all, &format!("{own} filed")),
            ("", "CONFIG=FILE", &format!("{own} filed")),
            ("", "CONFIG=FILE PASSWORD=env", &format!("{own} env")),
            ("--config FILE --address db3:1", "", "db3:1 db3 filed"),
        ] {
            assert_eq!(
                find(flags, variables, None),
                expected,
                "{flags} {variables}"
            );
        }
    }

    #[test]
    fn another_node_is_expected_under_its_own_name_or_the_common_one() {
        for (flags, expected) in [
            (
                "--tls-ca ca --tls-name node-1.shop.replicad",
                " node-12.shop.replicad ",
            ),
            ("--tls-ca ca --tls-name db.example", " db.example "),
            ("--config FILE", " node-12.replicad.replicad "),
        ] {
            assert!(find(flags, "", Some(12)).contains(expected), "{flags}");
        }
    }

    #[test]
    fn incomplete_tls_options_never_fall_back_to_a_plain_connection() {
        for (flags, variables, expected) in [
            ("--tls-name db", "", "pass --tls-ca"),
            ("--tls-cert a --tls-key b", "", "pass --tls-ca"),
            ("", "TLS_CERT=a", "set both"),
        ] {
            assert!(find(flags, variables, None).contains(expected), "{flags}");
        }
    }
}
