//! The guide's recipe for nginx, in front of a node.

use crdt::Text;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};
use tokio_tungstenite::tungstenite::ClientRequestBuilder;

use crate::socket::Socket;
use crate::{TestResult, nodes};

const GUIDE: &str = include_str!("../../../../docs/library/sync.md");

/// Dropping it kills the process.
struct Nginx {
    child: Child,
    address: SocketAddr,
    tls: TlsConnector,
    directory: TempDir,
}

pub(crate) fn find() -> Result<&'static str, String> {
    let runs = |program: &&str| Command::new(program).arg("-v").output().is_ok();
    let program = ["nginx", "/usr/sbin/nginx"].into_iter().find(runs);
    program.ok_or_else(|| "nginx is not installed".into())
}

pub(crate) async fn check_recipe(program: &str) -> TestResult {
    let (_, rest) = GUIDE.split_once("```nginx").ok_or("there is no recipe")?;
    let (recipe, _) = rest.split_once("```").ok_or("the recipe has no end")?;
    let node = nodes::start(1)?.remove(0);

    let nginx = Nginx::start(program, recipe, node.address).await?;
    let page = nginx.connect(&nginx.origin()).await?;
    let mut page = page.map_err(|status| format!("the page gets the status {status}"))?;
    page.open::<Text>("text/1", "write").await?;

    // The usual mistake drops the port.
    let mistaken = replace(recipe, "$http_host", "$host");
    let mistaken = Nginx::start(program, &mistaken, node.address).await?;
    assert_eq!(mistaken.connect(&mistaken.origin()).await?.err(), Some(403));
    let log = node.log()?;
    let warning = log.lines().find(|it| it.contains("allow_origin"));
    let names_host = |it: &str| it.contains("WARN") && it.contains("Host header `localhost`");
    assert!(warning.is_some_and(names_host), "{log}");

    let foreign = nginx.connect("https://other.example").await?;
    assert_eq!(foreign.err(), Some(403));
    Ok(())
}

impl Nginx {
    /// Runs `recipe` with the addresses and the files of this test.
    async fn start(program: &str, recipe: &str, node: SocketAddr) -> TestResult<Self> {
        let directory = tempfile::tempdir()?;
        let root = directory.path();
        let identity = rcgen::generate_simple_self_signed(["localhost".into()])?;
        fs::write(root.join("app.crt"), identity.cert.pem())?;
        fs::write(root.join("app.key"), identity.signing_key.serialize_pem())?;
        let mut roots = RootCertStore::empty();
        roots.add(identity.cert.der().clone())?;
        let tls = ClientConfig::builder_with_provider(crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();

        let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        let server = replace(recipe, "listen 443", &format!("listen {address}"));
        let server = replace(&server, "127.0.0.1:8201", &node.to_string());
        let server = replace(&server, "/etc/ssl", &root.to_string_lossy());
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let paths = paths.map(|it| format!("{it}_temp_path {it};")).concat();
        let config = format!(
            "daemon off; master_process off; pid pid; events {{}} \
             http {{ access_log off; {paths} {server} }}"
        );
        fs::write(root.join("nginx.conf"), config)?;
        let mut command = Command::new(program);
        command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]);
        let mut nginx = Self {
            child: command.arg(root).spawn()?,
            address,
            tls: Arc::new(tls).into(),
            directory,
        };
        // nginx writes this file once it listens.
        while !nginx.directory.path().join("pid").exists() {
            if let Some(status) = nginx.child.try_wait()? {
                return Err(format!("nginx has ended: {status}").into());
            }
            time::sleep(Duration::from_millis(10)).await;
        }
        Ok(nginx)
    }

    fn origin(&self) -> String {
        format!("https://localhost:{}", self.address.port())
    }

    /// Connects as a page from `origin` does.
    async fn connect(&self, origin: &str) -> TestResult<Result<Socket<TlsStream<TcpStream>>, u16>> {
        let stream = TcpStream::connect(self.address).await?;
        let stream = self.tls.connect("localhost".try_into()?, stream).await?;
        let url = format!("wss://localhost:{}/sync", self.address.port());
        let request = ClientRequestBuilder::new(url.parse()?).with_header("Origin", origin);
        Socket::upgrade(request, stream).await
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

#[track_caller]
fn replace(recipe: &str, from: &str, to: &str) -> String {
    assert!(recipe.contains(from), "the recipe lacks {from}");
    recipe.replace(from, to)
}
