//! The authorisation hook, and tokens whose access changes.

use crdt::document::cluster::internal::{PROTOCOL, ToDevice};
use crdt_client::{SyncError, Token};
use replica_runtime::sync::axum::extract::Request;
use replica_runtime::sync::axum::{self, Extension, Router, middleware};
use replica_runtime::sync::{Access, AccessRequest};
use replica_runtime::{Documents, Node};
use std::future::{pending, ready};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::watch;

use crate::support::*;

const TOKEN: &str = "first-secret";

/// A server under `/sync` that gives one token access to the note [`NAME`].
struct Guarded {
    url: String,
    grant: watch::Sender<(&'static str, Access)>,
    /// The URL and the headers of each connection.
    handshakes: watch::Receiver<Vec<String>>,
}

impl Guarded {
    fn start(node: &Node<Documents>, access: Access) -> Self {
        let (grant, granted) = watch::channel((TOKEN, access));
        let authorise = move |request: AccessRequest| {
            assert!(!format!("{request:?}").contains("secret"));
            let (token, access) = *granted.borrow();
            let is_granted = request.token == token && request.document == NAME;
            ready(if is_granted { access } else { Access::Denied })
        };
        let server = node.sync_server(authorise).documents::<Note>("");
        let server = server.limits(|it| it.reauthorise = Duration::from_millis(20));
        let (log, handshakes) = watch::channel(Vec::new());
        let record = middleware::map_request(move |request: Request| {
            log.send_modify(|log| log.push(format!("{request:?}")));
            ready(request)
        });
        let router = Router::new().nest("/sync", server.routes()).layer(record);
        let url = Endpoint::start_router(router).url + "/sync";
        Self {
            url,
            grant,
            handshakes,
        }
    }
}

#[tokio::test]
async fn expired_token_is_renewed_on_the_open_connection_and_is_in_no_url() -> TestResult {
    let cluster = cluster(1).await;
    let server = Guarded::start(cluster.node(1), Access::Write);
    let granted = server.grant.subscribe();
    let (fetches, fetched) = watch::channel(0);
    let token = Token::from_fn(move || {
        fetches.send_modify(|count| *count += 1);
        ready(Ok::<_, String>(granted.borrow().0.to_owned()))
    });
    let note = open(&client(&server.url, token).await, NAME).await?;
    server.grant.send(("second-secret", Access::Write))?;
    until(|| *fetched.borrow() == 2).await;
    store(&note, "!").await?;
    assert_eq!(read(cluster.node(1), NAME).await?, page("!"));
    assert_matches!(&server.handshakes.borrow()[..], [only] if !only.contains("secret"));
    Ok(())
}

#[tokio::test]
async fn revoked_device_neither_sends_nor_receives_until_it_reconnects_with_access() -> TestResult {
    let cluster = cluster(1).await;
    let server = Guarded::start(cluster.node(1), Access::Write);
    let client = client(&server.url, TOKEN).await;
    let note = open(&client, NAME).await?;
    server.grant.send((TOKEN, Access::Denied))?;
    until(|| note.status().error == Some(SyncError::Denied)).await;
    write(cluster.node(1), NAME, "?").await?;
    assert_eq!(store(&note, "!").await, Err(SyncError::Denied));
    assert_eq!(read(cluster.node(1), NAME).await?, page("?"));
    assert_eq!(body(&note), page("!"));

    server.grant.send((TOKEN, Access::Write))?;
    client.reconnect();
    note.stored().bounded().await?;
    assert_eq!(read(cluster.node(1), NAME).await?, body(&note));
    Ok(())
}

#[tokio::test]
async fn upgrade_to_write_uploads_a_refused_edit_only_on_request_and_a_downgrade_refuses_the_next()
-> TestResult {
    let cluster = cluster(1).await;
    let server = Guarded::start(cluster.node(1), Access::Read);
    let note = device(&server.url, TOKEN).await?;
    assert_eq!(store(&note, "!").await, Err(SyncError::ReadOnly));
    server.grant.send((TOKEN, Access::Write))?;
    until(|| note.status().error == Some(SyncError::Withheld)).await;
    assert_eq!(read(cluster.node(1), NAME).await?, page(""));
    note.upload_withheld();
    note.stored().bounded().await?;
    assert!(!note.status().is_read_only && note.status().error.is_none());
    server.grant.send((TOKEN, Access::Read))?;
    until(|| note.status().is_read_only).await;
    assert_eq!(store(&note, "?").await, Err(SyncError::ReadOnly));
    assert_eq!(read(cluster.node(1), NAME).await?, page("!"));
    Ok(())
}

#[tokio::test]
async fn denied_document_stays_empty_and_does_not_disturb_another() -> TestResult {
    let cluster = cluster(1).await;
    write(cluster.node(1), "private", &page("")).await?;
    let server = Guarded::start(cluster.node(1), Access::Write);
    let client = client(&server.url, TOKEN).await;
    let note = open(&client, NAME).await?;
    let private = client.document("private").await?;
    assert_eq!(verdict(private.synced()).await, Err(SyncError::Denied));
    store(&note, "!").await?;
    assert_eq!(body(&private), "");
    Ok(())
}

#[tokio::test]
async fn failed_token_function_and_undecided_hook_are_reported_and_retried() -> TestResult {
    let cluster = cluster(1).await;
    let server = Guarded::start(cluster.node(1), Access::Undecided);
    let (answer, answered) = watch::channel(Err("signed out"));
    let token = Token::from_fn(move || ready(answered.borrow().clone()));
    let note = client(&server.url, token).await.document(NAME).await?;
    until(|| is_unavailable(&note, "signed out")).await;
    answer.send(Ok(TOKEN.into()))?;
    until(|| is_unavailable(&note, "cannot be checked")).await;
    assert_eq!(body(&note), "");
    server.grant.send((TOKEN, Access::Read))?;
    note.synced().bounded().await?;
    assert_eq!((body(&note), note.status().error), (page(""), None));
    Ok(())
}

#[tokio::test]
async fn hook_that_never_answers_counts_as_undecided() -> TestResult {
    let cluster = cluster(1).await;
    let server = cluster.node(1).sync_server(|_| pending());
    let server = server.limits(|it| it.heartbeat = Duration::from_millis(150));
    let url = Endpoint::start(server.documents::<Note>("")).url;
    let note = client(&url, TOKEN).await.document(NAME).await?;
    until(|| is_unavailable(&note, "cannot be checked")).await;
    assert!(!note.status().is_loaded);
    Ok(())
}

#[tokio::test]
async fn hook_reads_the_upgrade_request_and_the_peer_and_debug_hides_them() -> TestResult {
    let cluster = cluster(1).await;
    let (sender, requests) = watch::channel(None);
    let server = || {
        let sender = sender.clone();
        let authorise = move |request: AccessRequest| {
            sender.send_replace(Some(request));
            ready(Access::Read)
        };
        cluster.node(1).sync_server(authorise).documents::<Note>("")
    };
    let (listener, nested) = Endpoint::bind();
    let router: Router = server().routes().layer(Extension(7_u8));
    let service = router.into_make_service_with_connect_info::<SocketAddr>();
    tokio::spawn(axum::serve(listener, service).into_future());
    for (mut endpoint, extension) in [(Endpoint::start(server()), None), (nested, Some(&7_u8))] {
        endpoint.url += "/?key=secret";
        let request = endpoint.request().with_sub_protocol(PROTOCOL);
        let request = request.with_header("Cookie", "session=secret");
        let mut raw = RawSocket::handshake(request).await.unwrap();
        raw.send(1, &open_request(NAME, "")).await;
        assert_matches!(raw.receive().await.1, ToDevice::Opened { .. });
        let request = requests.borrow().clone().ok_or("the hook has not run")?;
        assert_eq!(request.headers()["cookie"], "session=secret");
        assert_eq!(request.uri().query(), Some("key=secret"));
        assert_eq!(request.extensions().get(), extension);
        let peer = request.peer_address().ok_or("there is no address")?;
        assert!(peer.ip().is_loopback() && peer != endpoint.address);
        assert!(!format!("{request:?}").contains("secret"));
    }
    Ok(())
}
