//! Connects to the Redis server that an import reads.

use clap::Args;
use percent_encoding::percent_decode_str;
use replica_runtime::net::tls;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::ring};
use url::Url;

use super::server::{Server, ServerError};
use crate::cli::CliError;
use crate::cli::table::escaped;
use crate::cli::target::password_in;
use crate::client::{Client, ClientError, Value};
use crate::config::address::host;

const DEFAULT_PORT: u16 = 6379;

/// How long the source may take to accept the connection and the first commands.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Args)]
pub(super) struct SourceOptions {
    /// The source: `redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]`, or `rediss://` for TLS.
    // clap would print an invalid value, including its password.
    url: String,
    /// File whose first line is the source's password. Unlike the URL, it is not visible to other
    /// users of this machine.
    #[arg(long, value_name = "FILE")]
    source_password_file: Option<PathBuf>,
    /// Verify a `rediss://` source against this CA certificate (PEM), instead of those of the system.
    #[arg(long, value_name = "FILE")]
    source_tls_ca: Option<PathBuf>,
    /// Client certificate (PEM), for a source that requires one.
    #[arg(long, value_name = "FILE", requires_all = ["source_tls_ca", "source_tls_key"])]
    source_tls_cert: Option<PathBuf>,
    /// Private key of that certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "source_tls_cert")]
    source_tls_key: Option<PathBuf>,
    /// Import from a replica even if its link to its primary is down.
    #[arg(long)]
    allow_stale: bool,
}

impl SourceOptions {
    /// Refuses a replica that reports that it does not follow its primary.
    pub(super) async fn check_link(&self, source: &mut Server) -> Result<(), ServerError> {
        let is_down = match source.call(&[b"INFO"]).await? {
            Value::Bytes(info) => {
                String::from_utf8_lossy(&info).contains("master_link_status:down")
            }
            _ => false,
        };
        let cause = "it is a replica whose link to its primary is down, so its data may be stale or \
                     incomplete; import from the primary, or pass --allow-stale";
        if is_down && !self.allow_stale {
            Err(source.error(cause.into()))
        } else {
            Ok(())
        }
    }
}

/// The parts of a Redis URL.
#[derive(PartialEq, Eq)]
struct Location {
    address: String,
    uses_tls: bool,
    user: Vec<u8>,
    password: Option<Vec<u8>>,
    database: u32,
}

impl Location {
    /// Parses a URL. The error does not repeat it, because it may contain a password.
    fn parse(text: &str) -> Result<Self, String> {
        let url = Url::parse(text).map_err(|error| error.to_string())?;
        if !matches!(url.scheme(), "redis" | "rediss") {
            return Err("it must start with redis:// or rediss://".into());
        }
        if url.query().is_some() || url.fragment().is_some() {
            return Err("it has a '?' or '#'; percent-encode these in a password".into());
        }
        let database = match url.path().trim_start_matches('/') {
            "" => Ok(0),
            number => number.parse().map_err(|_| "its database is not a number"),
        };
        let host = url.host_str().ok_or("it has no host")?;
        let decode = |text| percent_decode_str(text).collect();
        Ok(Self {
            address: format!("{host}:{}", url.port().unwrap_or(DEFAULT_PORT)),
            uses_tls: url.scheme() == "rediss",
            user: decode(url.username()),
            password: url.password().map(decode),
            database: database?,
        })
    }
}

/// Returns a connection to the chosen database, and the number of its keys.
pub(super) async fn connect(options: &SourceOptions) -> Result<(Server, u64), CliError> {
    let mut location = Location::parse(&options.url)
        .map_err(|cause| format!("the source is not a URL like redis://HOST:PORT/0: {cause}"))?;
    if let Some(path) = &options.source_password_file {
        location.password = Some(password_in(path)?.into());
    }
    if options.source_tls_ca.is_some() && !location.uses_tls {
        return Err("--source-tls-ca needs a rediss:// URL".into());
    }
    let tls = location.uses_tls.then(|| tls_config(options)).transpose()?;
    let name = format!("the source {}", location.address);
    let cause = match tokio::time::timeout(CONNECT_TIMEOUT, greet(&location, tls)).await {
        Ok(Ok((client, keys))) => return Ok((Server::new(name, client), keys)),
        Err(_) => format!("no reply within {CONNECT_TIMEOUT:?}"),
        Ok(Err(ClientError::Connect { cause, .. } | ClientError::Tls { cause, .. })) => cause.to_string(),
        Ok(Err(ClientError::Lost { .. } | ClientError::Protocol { .. })) => {
            "it does not speak the Redis protocol; check the port, and whether it needs rediss:// or \
             a client certificate".into()
        }
        Ok(Err(ClientError::Refused(why))) if why.starts_with("NOAUTH") => {
            "it needs a password; pass --source-password-file".into()
        }
        Ok(Err(error)) => error.to_string(),
    };
    Err(format!("cannot read from {name}: {cause}").into())
}

async fn greet(
    location: &Location,
    tls: Option<Arc<ClientConfig>>,
) -> Result<(Client, u64), ClientError> {
    let address = &location.address;
    let mut client = match tls {
        Some(config) => Client::connect_in_tls(address, host(address), config).await?,
        None => Client::connect_to(address).await?,
    };
    match (&location.user[..], &location.password) {
        (b"", None) => Value::Null,
        (b"", Some(password)) => client.call(&[b"AUTH", password]).await?,
        (user, password) => {
            let password = password.as_deref().unwrap_or_default();
            client.call(&[b"AUTH", user, password]).await?
        }
    };
    if location.database != 0 {
        let database = location.database.to_string();
        client.call(&[b"SELECT", database.as_bytes()]).await?;
    }
    // A user that may only read keys cannot run INFO.
    client.queue(&[b"INFO"]);
    let info = match client.receive().await? {
        Value::Bytes(info) => String::from_utf8_lossy(&info).into_owned(),
        _ => String::new(),
    };
    if info.contains("replicad_version:") {
        let advice = "it is a replicad node; use `replicad dump` and `replicad load`";
        return Err(ClientError::Refused(advice.into()));
    }
    print_notes(&info, location.database);
    match client.call(&[b"DBSIZE"]).await? {
        Value::Integer(keys) => Ok((client, keys.unsigned_abs())),
        other => Err(other.unexpected("DBSIZE")),
    }
}

/// Names the data of the source that is outside the import.
#[expect(clippy::print_stderr, reason = "the notes are for the user")]
fn print_notes(info: &str, database: u32) {
    if !info.lines().any(|line| line.starts_with("role:")) {
        eprintln!(
            "note: the source does not describe itself in INFO, so the import could not check \
             whether it is one shard of a Redis Cluster, is a stale replica, or has keys in other \
             databases; an ACL user needs +info for these checks"
        );
    }
    for (name, value) in info.lines().filter_map(|line| line.split_once(':')) {
        let other = name
            .strip_prefix("db")
            .and_then(|it| it.parse::<u32>().ok());
        if let Some(other) = other.filter(|other| *other != database) {
            let keys = escaped(value.split(',').next().unwrap_or_default());
            eprintln!(
                "note: database {other} ({keys}) is not imported; end the URL with /{other} to import it"
            );
        } else if (name, value) == ("cluster_enabled", "1") {
            eprintln!("note: the source is one shard of a Redis Cluster; import each primary");
        }
    }
}

fn tls_config(options: &SourceOptions) -> Result<Arc<ClientConfig>, CliError> {
    if let Some(authority) = &options.source_tls_ca {
        let own = options
            .source_tls_cert
            .as_deref()
            .zip(options.source_tls_key.as_deref());
        return Ok(tls::for_clients(authority, own)?);
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err("this system has no CA certificates; pass --source-tls-ca".into());
    }
    #[expect(clippy::allow_attributes, reason = "only newer rustls warns")]
    #[allow(
        deprecated,
        reason = "the post-quantum provider needs a large C library"
    )]
    let provider = ring::default_provider();
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let builder = builder.with_safe_default_protocol_versions()?;
    Ok(Arc::new(
        builder.with_root_certificates(roots).with_no_client_auth(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_gives_the_address_the_credentials_and_the_database() {
        let expected = Location {
            address: "[::1]:6379".into(),
            uses_tls: true,
            user: b"ada".into(),
            password: Some(b"p@ss/\xff".into()),
            database: 3,
        };
        assert!(Location::parse("rediss://ada:p%40ss%2F%FF@[::1]/3") == Ok(expected));
    }

    #[test]
    fn wrong_url_is_refused_without_its_password() {
        for url in [
            "db:6379",
            "http://:secret@db",
            "redis://:secret@db/x",
            "redis://:secret#@db",
            "redis://:secret@db:99999",
            "redis://",
        ] {
            let error = Location::parse(url).err().expect(url);
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
