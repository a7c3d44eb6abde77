//! The cluster: the REPLICAD family, which `replicad status` and `replicad node` speak.
//!
//! | command | reply |
//! |---|---|
//! | `REPLICAD STATUS` | a [`ClusterStatus`](crate::backend::ClusterStatus) as JSON |
//! | `REPLICAD EXPLAIN key` | a [`KeyExplanation`](crate::backend::explanation::KeyExplanation) for each space, as JSON |
//! | `REPLICAD VERIFY [STORES]` | a [`ClusterVerification`](crate::backend::verification::ClusterVerification) as JSON |
//! | `REPLICAD SNAPSHOT path` | a [`SnapshotReport`](replica_runtime::disk::SnapshotReport) as JSON, once it is made |
//! | `REPLICAD HORIZON t` | a [`HorizonReport`](crate::backend::HorizonReport) as JSON |
//! | `REPLICAD BOOTSTRAP` | the id of the new cluster, once this node has begun |
//! | `REPLICAD LAYOUT SHOW` | the node's [`Layout`](replica::layout::Layout) as JSON |
//! | `REPLICAD LAYOUT STATUS` | a [`LayoutStatus`](replica::layout::LayoutStatus) as JSON |
//! | `REPLICAD LAYOUT PLAN change` | a [`Plan`](replica::layout::Plan) as JSON |
//! | `REPLICAD LAYOUT APPLY plan [part ...]` | the version that the nodes have agreed on |
//! | `REPLICAD FAIL n` | `OK` once node n is down |
//! | `REPLICAD RECOVER n [ACCEPT-LOSS]` | `OK` once node n has come back empty and is catching up |
//! | `REPLICAD HELP` | these lines |

use bytes::Bytes;
use replica::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::PathBuf;
use std::sync::Arc;

use super::errors::request_error;
use super::options;
use super::table::{ADMIN, Keys, Spec, command};
use super::{Session, Started, is, number, quoted, unknown_subcommand, wrong_arity};
use crate::backend::{AdminError, Backend, BoxFuture};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[command(
    "REPLICAD STATUS|EXPLAIN|VERIFY|SNAPSHOT|HORIZON|BOOTSTRAP|LAYOUT|FAIL|RECOVER|HELP [argument ...]",
    -2,
    ADMIN,
    Keys::NONE,
    "server",
    "Administers the cluster: status, verification, snapshots, bootstrap, layout changes, node \
     failure and recovery.",
    |session, arguments| replicad(session, arguments).unwrap_or_else(Started::from),
)];

const HELP: &[&str] = &[
    "REPLICAD STATUS",
    "    Returns the state and replication lag of every node, as JSON.",
    "REPLICAD EXPLAIN <key>",
    "    Returns this node's replication metadata for a key, as JSON.",
    "REPLICAD VERIFY [STORES]",
    "    Compares the replicas and returns JSON. With STORES, each node also checks its store file.",
    "REPLICAD SNAPSHOT <path>",
    "    Copies the store of this node to a new directory on its machine.",
    "REPLICAD HORIZON <timestamp>",
    "    Makes all nodes reject writes at or below the timestamp, so tombstones up to it can be purged.",
    "REPLICAD BOOTSTRAP",
    "    Creates a new cluster and returns its ID. All nodes must be running and hold no data.",
    "REPLICAD LAYOUT SHOW|STATUS",
    "    Returns the nodes and the replicas of each partition, or the progress of a change, as JSON.",
    "REPLICAD LAYOUT PLAN <change>",
    "    Checks a change and returns its plan, both as JSON. Changes nothing.",
    "REPLICAD LAYOUT APPLY <plan> [<part> ...]",
    "    Starts a planned change and returns the new layout version. A long plan is sent in parts.",
    "REPLICAD FAIL <node>",
    "    Simulates the failure of a node in a single-process cluster. The node loses its data.",
    "REPLICAD RECOVER <node> [ACCEPT-LOSS]",
    "    Restarts a failed node with no data; it then catches up from the other nodes. ACCEPT-LOSS",
    "    accepts the loss of writes that only the lost nodes had acknowledged.",
    "REPLICAD HELP",
    "    Prints this help.",
];

fn replicad(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let name = quoted(&arguments[0]).to_lowercase();
    let ok = |()| Reply::OK;
    let recover = |node: NodeId, accept_loss: bool| {
        answer(session, move |it| it.recover(node, accept_loss), ok)
    };
    Ok(match (&*name, &arguments[1..]) {
        ("status", []) => answer(session, |it| it.status(), json),
        ("explain", [key]) => {
            let shared = Arc::clone(&session.shared);
            let key = key.clone();
            Started::try_held(async move {
                let spaces = shared.backend.explain(key).await;
                Ok(json(spaces.map_err(|error| request_error(&error))?).into())
            })
        }
        ("verify", []) => answer(session, |it| it.verify(false), json),
        ("verify", [option]) if is(option, "stores") => answer(session, |it| it.verify(true), json),
        ("snapshot", [path]) => match str::from_utf8(path).map(PathBuf::from) {
            Ok(path) => answer(session, move |it| it.snapshot(path), json),
            Err(_) => Reply::error("the snapshot path must be valid UTF-8").into(),
        },
        ("horizon", [time]) => {
            let time = options::timestamp(time)?;
            answer(session, move |it| it.raise_horizon(time), json)
        }
        ("bootstrap", []) => answer(session, |it| it.bootstrap(), Reply::text),
        ("layout", rest) => layout(session, rest)?,
        ("fail", [node]) => {
            let node = node_id(node)?;
            answer(session, move |it| it.fail(node), ok)
        }
        ("recover", [node]) => recover(node_id(node)?, false),
        ("recover", [node, option]) => {
            if is(option, "accept-loss") {
                recover(node_id(node)?, true)
            } else {
                Reply::error(format!("unknown option '{}' of RECOVER", quoted(option))).into()
            }
        }
        ("help", _) => Reply::Array(HELP.iter().map(|line| Reply::Simple(line)).collect()).into(),
        (
            "status" | "explain" | "verify" | "snapshot" | "horizon" | "bootstrap" | "fail"
            | "recover",
            _,
        ) => wrong_arity(&format!("replicad|{name}")).into(),
        _ => unknown_subcommand("REPLICAD", &arguments[0]).into(),
    })
}

/// Runs `REPLICAD LAYOUT`. Layouts, changes and plans travel as the JSON of the types in
/// [`replica::layout`].
fn layout(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    const ACTIONS: [&str; 4] = ["show", "status", "plan", "apply"];
    let backend = session.backend();
    Ok(match arguments {
        [action] if is(action, "show") => json(&*backend.layout().map_err(Reply::error)?).into(),
        [action] if is(action, "status") => answer(session, |it| it.layout_status(), json),
        [action, change] if is(action, "plan") => {
            let plan = backend.plan_layout(parse("change", change)?);
            plan.map_or_else(Reply::error, json).into()
        }
        // The plan of a cluster with many partitions is over the limit for one argument.
        [action, parts @ ..] if is(action, "apply") && !parts.is_empty() => {
            let plan = parse("plan", &parts.concat())?;
            let reply = |version: u32| Reply::Integer(version.into());
            answer(session, move |it| it.apply_layout(plan), reply)
        }
        [action, ..] if !ACTIONS.iter().any(|name| is(action, name)) => {
            unknown_subcommand("REPLICAD LAYOUT", action).into()
        }
        _ => wrong_arity("replicad|layout").into(),
    })
}

/// Holds the connection's next command until the node has a result, and replies with that.
///
/// `call` runs at the first poll, because the connection may wait or end before that.
fn answer<T: 'static>(
    session: &Session,
    call: impl FnOnce(&dyn Backend) -> BoxFuture<Result<T, AdminError>> + Send + 'static,
    reply: fn(T) -> Reply,
) -> Started {
    let shared = Arc::clone(&session.shared);
    Started::held(async move {
        let result = call(&*shared.backend);
        result.await.map_or_else(Reply::error, reply).into()
    })
}

fn json(value: impl Serialize) -> Reply {
    serde_json::to_string(&value).map_or_else(Reply::error, Reply::text)
}

fn node_id(word: &[u8]) -> Result<NodeId, Reply> {
    let id = number(word).and_then(|number| u32::try_from(number).ok());
    let invalid = || Reply::error(format!("'{}' is not a valid node number", quoted(word)));
    id.map(NodeId).ok_or_else(invalid)
}

/// Parses an argument. The error gives a position, because serde's message can quote any amount of
/// the argument.
fn parse<T: DeserializeOwned>(what: &str, text: &[u8]) -> Result<T, Reply> {
    serde_json::from_slice(text).map_err(|error| {
        Reply::error(format!(
            "the argument is not a {what} in this version's JSON format (line {}, column {}); use \
             `replicad layout` of the same version as the node",
            error.line(),
            error.column()
        ))
    })
}
