//! `replicad explain`: what a node knows of a key.

use clap::Args;

use super::{CliError, Query, ask_json, print_json, say};
use crate::backend::explanation::KeyExplanation;

#[derive(Debug, Args)]
pub(super) struct ExplainOptions {
    /// The key to inspect.
    key: String,
    #[command(flatten)]
    query: Query,
}

pub(super) async fn explain(options: &ExplainOptions) -> Result<(), CliError> {
    let mut client = options.query.target.connect().await?;
    let key = options.key.as_bytes();
    let spaces: Vec<KeyExplanation> = ask_json(&mut client, "REPLICAD EXPLAIN", &[key]).await?;
    if options.query.json {
        return print_json(&serde_json::json!({ "key": options.key, "spaces": spaces }));
    }
    spaces
        .iter()
        .try_for_each(|space| say(space.text.trim_end()))
}
