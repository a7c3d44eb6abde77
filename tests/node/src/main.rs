//! One node of a store of `replica_runtime::stores`, with default settings, for `tests/faults`.
//!
//! The program executes the numbered commands on its standard input concurrently, and writes each
//! reply with the command's number to its standard output. It shuts down when the input ends.

mod disk;
mod messages;
mod store;

use replica_runtime::replica::Token;
use replica_runtime::{Builder, Call, Error, Level, Node, Session, stores};
use std::any::Any;
use std::io::Write as _;
use std::sync::atomic::Ordering::Relaxed;
use tokio::runtime::Runtime;

use messages::{Action, Command, Consistency, Contents, Disk, Id, Reply, Request, Settings, Store};
use store::KeyValue;

/// The default of the gossip store.
const FANOUT: u32 = 5;

fn main() {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let settings = std::env::args().nth(1).expect("the settings");
    let settings: Settings = serde_json::from_str(&settings).expect("valid settings");
    let builder = Node::builder(settings.node).peers(settings.peers);
    // The tests of upgrades begin with nodes that had this name by default.
    let builder = builder.cluster_name("replica").insecure();
    let builder = match settings.disk {
        Disk::Directory(path) => builder.data_dir(path),
        Disk::Adjustable => builder.storage(disk::AdjustableDisk::default()),
    };
    match settings.store {
        Store::Majority => serve::<stores::Majority>(builder),
        Store::Timestamped => serve::<stores::Timestamped>(builder),
        Store::Causal => serve::<stores::Causal>(builder),
        Store::Sibling => serve::<stores::Sibling>(builder),
        Store::Gossip => serve::<stores::Gossip>(builder),
        Store::GossipSibling => serve::<stores::Sibling>(builder.gossip(FANOUT)),
    }
}

fn serve<S: KeyValue>(builder: Builder) {
    let runtime = Runtime::new().expect("a runtime");
    let started = runtime.block_on(builder.start::<S>());
    let node = started.expect("the node starts");
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let (id, command) = serde_json::from_str(&line).expect("a valid command");
        let node = node.clone();
        runtime.spawn(async move {
            let result = execute(&node, id, command).await;
            let reply = result.unwrap_or_else(|error| Reply::Failed {
                error: error.to_string(),
                may_take_effect: error.may_take_effect(),
            });
            let line = serde_json::to_string(&(id, reply)).expect("plain data serialises");
            let _test_has_ended = writeln!(std::io::stdout(), "{line}");
        });
    }
    if let Err(error) = runtime.block_on(node.shutdown()) {
        eprintln!("{error}");
    }
}

async fn execute<S: KeyValue>(node: &Node<S>, id: Id, command: Command) -> Result<Reply, Error> {
    match command {
        Command::Request(request) => return run(node, id, request).await,
        Command::CountKeys => return Ok(Reply::Keys(node.status().keys)),
        Command::Timestamp => {
            let timestamped = (node as &dyn Any).downcast_ref::<Node<stores::Timestamped>>();
            let timestamp = timestamped.expect("the timestamped store").timestamp();
            assert!(timestamp.is_ok() || node.status().is_clock_ahead);
            return timestamp.map(Reply::Timestamp);
        }
        Command::Dump => return dump(node).await.map(Reply::Contents),
        Command::AwaitReady => node.ready().await?,
        Command::DelayCommits { ms } => disk::COMMIT_MS.store(ms, Relaxed),
    }
    Ok(Reply::Done {
        values: Vec::new(),
        token: None,
    })
}

async fn run<S: KeyValue>(node: &Node<S>, id: Id, request: Request) -> Result<Reply, Error> {
    let key = request.key.as_bytes();
    let consistency = &request.consistency;
    let mut session = session(node, consistency);
    let mut values = Vec::new();
    match request.action {
        Action::Get => {
            let get = S::get(node, key);
            values = S::ids(with_options(get, consistency, &mut session).await?);
        }
        Action::Put { bytes } => {
            let put = S::put(node, key, store::value(id, bytes), request.timestamp);
            with_options(put, consistency, &mut session).await?;
        }
        Action::Delete => {
            let delete = S::delete(node, key, request.timestamp);
            with_options(delete, consistency, &mut session).await?;
        }
    }
    let token = session.map(|session| session.token().to_bytes());
    Ok(Reply::Done { values, token })
}

fn session<S: KeyValue>(node: &Node<S>, consistency: &Consistency) -> Option<Session> {
    let Consistency::Session(token) = consistency else {
        return None;
    };
    let mut session = node.session();
    if let Some(token) = token {
        let token = Token::from_bytes(token).expect("a token of another node");
        session.token_mut().join(&token);
    }
    Some(session)
}

fn with_options<'a, T: 'a>(
    call: Call<'a, T>,
    consistency: &Consistency,
    session: &'a mut Option<Session>,
) -> Call<'a, T> {
    match (consistency, session) {
        (Consistency::Linearizable, _) => call.level(Level::Linearizable),
        (_, Some(session)) => call.session(session),
        (_, None) => call,
    }
}

async fn dump<S: KeyValue>(node: &Node<S>) -> Result<Contents, Error> {
    let mut contents = Contents::new();
    for key in node.local_keys("").await? {
        let found = S::get(node, &key).level(Level::One).await?;
        contents.insert(String::from_utf8_lossy(&key).into_owned(), S::ids(found));
    }
    Ok(contents)
}
