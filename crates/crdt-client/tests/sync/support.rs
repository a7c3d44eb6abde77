//! Document types, clusters, devices and waiting.

mod edits;
mod laptop;
mod machines;
mod network;

use crdt::document::cluster::internal::{Bytes, Operation, Reply};
use crdt::{AddWinsSet, Crdt, OrJson, RichText, Text, Tree};
use crdt_client::{Client, SharedDocument, SyncError, Token};
use replica_runtime::replica::Command;
use replica_runtime::replica::api::Mode;
use replica_runtime::replica::policies::chunks::Chunks;
use replica_runtime::sync::{Access, AccessRequest, Server};
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Documents, Error, Node};
use std::panic::Location;
use std::path::Path;
use std::time::Duration;
use tokio::time;

pub(crate) use edits::{RICH_EDITS, fill_template};
pub(crate) use laptop::Laptop;
pub(crate) use machines::{
    HEARTBEAT_MS, PING, Shared, TestCache, TestDevice, blank, delta, frame, opened,
};
pub(crate) use network::{Endpoint, Proxy, RawSocket, Traffic, open_request};

pub(crate) type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The name of the document in tests that need only one.
pub(crate) const NAME: &str = "note";

/// The size limit of a document in a [`small_cluster`].
pub(crate) const LIMIT_BYTES: usize = 8 << 10;

/// No wait takes this long unless it hangs.
const HANG: Duration = Duration::from_secs(60);

#[derive(Crdt)]
pub(crate) struct Note {
    pub(crate) body: Text,
    pub(crate) tags: AddWinsSet<String>,
}

/// A later version of [`Note`].
#[derive(Crdt)]
#[crdt(rename = "Note")]
pub(crate) struct RichNote {
    pub(crate) body: Text,
    pub(crate) tags: AddWinsSet<String>,
    pub(crate) outline: Tree<Text>,
    pub(crate) summary: RichText,
    pub(crate) settings: OrJson,
}

macro_rules! assert_matches {
    ($value:expr, $pattern:pat $(if $guard:expr)?) => {
        match $value {
            $pattern $(if $guard)? => {}
            other => panic!("{other:?} does not match {}", stringify!($pattern $(if $guard)?)),
        }
    };
}
pub(crate) use assert_matches;

pub(crate) trait Bounded: Future + Sized {
    /// Panics if the future hangs.
    #[track_caller]
    fn bounded(self) -> impl Future<Output = Self::Output> {
        let caller = Location::caller();
        async move {
            let result = time::timeout(HANG, self).await;
            result.unwrap_or_else(|_| panic!("the wait at {caller} hangs"))
        }
    }
}

impl<F: Future> Bounded for F {}

/// Waits for a condition, and panics if it never holds.
#[track_caller]
pub(crate) fn until(mut holds: impl FnMut() -> bool) -> impl Future<Output = ()> {
    let polling = async move {
        while !holds() {
            time::sleep(Duration::from_millis(3)).await;
        }
    };
    polling.bounded()
}

/// Returns letters that compress badly.
pub(crate) fn letters(count: usize) -> String {
    let mut state = count as u64;
    let next = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        char::from(b'a' + ((state >> 33) % 26) as u8)
    };
    (0..count).map(next).collect()
}

/// Returns the initial text of a document, and `suffix`. Replication treats tiny values specially.
pub(crate) fn page(suffix: &str) -> String {
    letters(2_000) + suffix
}

/// Keeps requests from timing out on a busy machine.
pub(crate) fn patient(builder: Builder) -> Builder {
    builder.configure(|config| config.request_timeout_ms = 30_000)
}

/// Starts a cluster in which the document [`NAME`] has a [`page`].
pub(crate) async fn cluster_with(
    nodes: u32,
    configure: impl Fn(u32, Builder) -> Builder + Send + Sync + 'static,
) -> Cluster<Documents> {
    let configure = move |id, builder| configure(id, patient(builder));
    let cluster = Cluster::start_with(nodes, configure).bounded().await;
    write(cluster.node(1), NAME, &page("")).await.unwrap();
    cluster
}

pub(crate) async fn cluster(nodes: u32) -> Cluster<Documents> {
    cluster_with(nodes, |_, builder| builder).await
}

pub(crate) async fn small_cluster() -> Cluster<Documents> {
    cluster_with(1, |_, it| {
        it.configure(|it| it.max_value_bytes = LIMIT_BYTES)
    })
    .await
}

pub(crate) async fn durable_cluster(root: &Path) -> Cluster<Documents> {
    let root = root.to_owned();
    cluster_with(3, move |id, it| it.data_dir(root.join(id.to_string()))).await
}

/// Reads the body of a note through server code.
pub(crate) async fn read(node: &Node<Documents>, name: &str) -> Result<String, Error> {
    let note = node.document::<Note>(name);
    note.read(|it| it.body.to_string()).bounded().await
}

/// Appends to the body of a note through server code.
pub(crate) async fn write(node: &Node<Documents>, name: &str, text: &str) -> Result<(), Error> {
    let note = node.document::<Note>(name);
    note.change(|it| it.body().push_str(text)).bounded().await
}

/// Returns a server of notes that knows the tokens `write` and `read`.
pub(crate) fn server(node: &Node<Documents>) -> Server {
    let authorise = async |request: AccessRequest| match request.token.as_str() {
        "write" => Access::Write,
        "read" => Access::Read,
        _ => Access::Denied,
    };
    node.sync_server(authorise).documents::<Note>("")
}

pub(crate) fn serve(node: &Node<Documents>) -> Endpoint {
    Endpoint::start(server(node))
}

pub(crate) async fn client(url: &str, token: impl Into<Token>) -> Client {
    Client::in_memory([url], token.into()).await.unwrap()
}

/// Opens a note, and waits until it is online.
pub(crate) async fn open(client: &Client, name: &str) -> TestResult<SharedDocument<Note>> {
    let note = client.document(name).await?;
    note.synced().bounded().await?;
    Ok(note)
}

/// Opens the note [`NAME`] on a new device, and waits until it is online.
pub(crate) async fn device(url: &str, token: &str) -> TestResult<SharedDocument<Note>> {
    open(&client(url, token).await, NAME).await
}

pub(crate) fn body(note: &SharedDocument<Note>) -> String {
    note.read(|it| it.body.to_string())
}

pub(crate) fn push(note: &SharedDocument<Note>, text: &str) {
    note.change(|it| it.body().push_str(text));
}

/// Appends to the body, and waits until the cluster has stored or refused the edit.
pub(crate) async fn store(note: &SharedDocument<Note>, text: &str) -> Result<(), SyncError> {
    push(note, text);
    verdict(note.stored()).await
}

/// Waits for a call that can fail only because the cluster refuses it.
pub(crate) async fn verdict(
    call: impl Future<Output = Result<(), crdt_client::Error>>,
) -> Result<(), SyncError> {
    call.bounded().await.map_err(|error| match error {
        crdt_client::Error::Sync(error) => error,
        other => panic!("the client has failed: {other}"),
    })
}

/// Returns whether the note is unavailable for a reason that includes `cause`.
pub(crate) fn is_unavailable(note: &SharedDocument<Note>, cause: &str) -> bool {
    let error = note.status().error;
    matches!(error, Some(SyncError::Unavailable { reason, .. }) if reason.contains(cause))
}

/// Reads the key of a document as a new cache does.
pub(crate) async fn read_key(node: &Node<Documents>, name: &str) -> TestResult<Reply> {
    let query = Command::execute(
        Bytes::from(name.to_owned()),
        Operation::default(),
        Mode::Read,
    );
    let outcome = node.to_raw().execute(query).await?;
    Ok(Chunks::reply(&outcome).ok_or("the reply is invalid")?)
}

/// Builds an error that has no public constructor.
pub(crate) fn too_large(size: u64, limit: u64) -> SyncError {
    let error = serde_json::json!({"TooLarge": {"size": size, "limit": limit}});
    serde_json::from_value(error).unwrap()
}
