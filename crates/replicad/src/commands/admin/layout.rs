//! `REPLICAD LAYOUT`, which `replicad layout` sends. Layouts, changes and plans travel as the JSON
//! of the types in [`replica::layout`].

use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::sync::Arc;

use super::json;
use crate::commands::{Session, Started, is, unknown_subcommand, wrong_arity};
use crate::resp::reply::Reply;

const ACTIONS: [&str; 4] = ["show", "status", "plan", "apply"];

pub(super) fn layout(session: &Session, arguments: &[Bytes]) -> Started {
    let shared = Arc::clone(&session.shared);
    match arguments {
        [action] if is(action, "show") => match shared.backend.layout() {
            Ok(layout) => json(Ok(&*layout)),
            Err(error) => Reply::error(error).into(),
        },
        [action] if is(action, "status") => {
            Started::held(async move { json(shared.backend.layout_status().await) })
        }
        [action, change] if is(action, "plan") => match parse("change", change) {
            Ok(change) => json(shared.backend.plan_layout(change)),
            Err(refusal) => refusal.into(),
        },
        // The plan of a cluster with many partitions is over the limit for one argument.
        [action, parts @ ..] if is(action, "apply") && !parts.is_empty() => {
            let plan = match parse("plan", &parts.concat()) {
                Ok(plan) => plan,
                Err(refusal) => return refusal.into(),
            };
            Started::held(async move {
                match shared.backend.apply_layout(plan).await {
                    Ok(version) => Reply::Integer(version.into()).into(),
                    Err(error) => Reply::error(error).into(),
                }
            })
        }
        [action, ..] if !ACTIONS.iter().any(|name| is(action, name)) => {
            unknown_subcommand("REPLICAD LAYOUT", action).into()
        }
        _ => wrong_arity("replicad|layout").into(),
    }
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
