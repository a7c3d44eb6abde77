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

mod layout;

use bytes::Bytes;
use replica::NodeId;
use serde::Serialize;
use std::path::PathBuf;
use std::sync::Arc;

use super::errors::request_error;
use super::options;
use super::table::{ADMIN, Keys, Spec, command};
use super::{Session, Started, is, number, quoted, unknown_subcommand, wrong_arity};
use crate::backend::AdminError;
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[command(
    "REPLICAD STATUS|EXPLAIN|VERIFY|SNAPSHOT|HORIZON|BOOTSTRAP|LAYOUT|FAIL|RECOVER|HELP [argument ...]",
    -2,
    ADMIN,
    Keys::NONE,
    "server",
    "Administers the cluster: status, verification, snapshots, bootstrap, layout changes, node \
     failure and recovery.",
    replicad,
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

fn replicad(session: &mut Session, arguments: &[Bytes]) -> Started {
    let (subcommand, rest) = (&arguments[0], &arguments[1..]);
    if is(subcommand, "status") {
        return if rest.is_empty() {
            status(session)
        } else {
            wrong_arity("replicad|status").into()
        };
    }
    if is(subcommand, "explain") {
        return match rest {
            [key] => explain(session, key.clone()),
            _ => wrong_arity("replicad|explain").into(),
        };
    }
    if is(subcommand, "verify") {
        return match rest {
            [] => verify(session, false),
            [option] if is(option, "stores") => verify(session, true),
            _ => wrong_arity("replicad|verify").into(),
        };
    }
    if is(subcommand, "snapshot") {
        return match rest {
            [path] => snapshot(session, path),
            _ => wrong_arity("replicad|snapshot").into(),
        };
    }
    if is(subcommand, "horizon") {
        return match rest {
            [timestamp] => horizon(session, timestamp),
            _ => wrong_arity("replicad|horizon").into(),
        };
    }
    if is(subcommand, "bootstrap") {
        return match rest {
            [] => bootstrap(session),
            _ => wrong_arity("replicad|bootstrap").into(),
        };
    }
    if is(subcommand, "layout") {
        return layout::layout(session, rest);
    }
    if is(subcommand, "fail") {
        return match rest {
            [node] => fail(session, node),
            _ => wrong_arity("replicad|fail").into(),
        };
    }
    if is(subcommand, "recover") {
        return match rest {
            [node] => recover(session, node, false),
            [node, option] if is(option, "accept-loss") => recover(session, node, true),
            [_, option] => {
                Reply::error(format!("unknown option '{}' of RECOVER", quoted(option))).into()
            }
            _ => wrong_arity("replicad|recover").into(),
        };
    }
    if is(subcommand, "help") {
        return Reply::Array(HELP.iter().map(|line| Reply::Simple(line)).collect()).into();
    }
    unknown_subcommand("REPLICAD", subcommand).into()
}

fn status(session: &Session) -> Started {
    let shared = Arc::clone(&session.shared);
    Started::held(async move { json(shared.backend.status().await) })
}

fn explain(session: &Session, key: Bytes) -> Started {
    let shared = Arc::clone(&session.shared);
    Started::held(async move {
        match shared.backend.explain(key).await {
            Ok(spaces) => json(Ok(spaces)),
            Err(error) => request_error(&error).into(),
        }
    })
}

fn verify(session: &Session, stores: bool) -> Started {
    let shared = Arc::clone(&session.shared);
    Started::held(async move { json(shared.backend.verify(stores).await) })
}

fn snapshot(session: &Session, path: &Bytes) -> Started {
    let Ok(path) = std::str::from_utf8(path) else {
        return Reply::error("the snapshot path must be valid UTF-8").into();
    };
    let (shared, path) = (Arc::clone(&session.shared), PathBuf::from(path));
    Started::held(async move { json(shared.backend.snapshot(path).await) })
}

fn horizon(session: &Session, timestamp: &Bytes) -> Started {
    let timestamp = match options::timestamp(timestamp) {
        Ok(timestamp) => timestamp,
        Err(refusal) => return refusal.into(),
    };
    let shared = Arc::clone(&session.shared);
    Started::held(async move { json(shared.backend.raise_horizon(timestamp).await) })
}

fn json(answer: Result<impl Serialize, AdminError>) -> Started {
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => return Reply::error(error).into(),
    };
    match serde_json::to_string(&answer) {
        Ok(json) => Reply::text(json).into(),
        Err(error) => Reply::error(error).into(),
    }
}

fn bootstrap(session: &Session) -> Started {
    let shared = Arc::clone(&session.shared);
    Started::held(async move {
        match shared.backend.bootstrap().await {
            Ok(cluster) => Reply::text(cluster).into(),
            Err(error) => Reply::error(error).into(),
        }
    })
}

fn fail(session: &Session, node: &Bytes) -> Started {
    let Some(node) = node_id(node) else {
        return not_a_node(node).into();
    };
    let shared = Arc::clone(&session.shared);
    Started::held(async move { done(shared.backend.fail(node).await) })
}

fn recover(session: &Session, node: &Bytes, accept_loss: bool) -> Started {
    let Some(node) = node_id(node) else {
        return not_a_node(node).into();
    };
    let shared = Arc::clone(&session.shared);
    Started::held(async move { done(shared.backend.recover(node, accept_loss).await) })
}

fn node_id(word: &[u8]) -> Option<NodeId> {
    number(word)
        .and_then(|number| u32::try_from(number).ok())
        .map(NodeId)
}

fn not_a_node(word: &[u8]) -> Reply {
    Reply::error(format!("'{}' is not a valid node number", quoted(word)))
}

fn done(result: Result<(), AdminError>) -> Started {
    match result {
        Ok(()) => Reply::OK.into(),
        Err(error) => Reply::error(error).into(),
    }
}
