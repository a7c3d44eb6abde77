//! `replicad explain`: what a node knows of a key.

use clap::Args;

use super::{CliError, Target, ask_json, print_json, say};
use crate::backend::explanation::KeyExplanation;

#[derive(Debug, Args)]
pub(super) struct ExplainOptions {
    /// The key to inspect.
    key: String,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn explain(options: &ExplainOptions) -> Result<(), CliError> {
    let mut client = options.target.connect().await?;
    let key = options.key.as_bytes();
    let words = [b"REPLICAD", &b"EXPLAIN"[..], key];
    let spaces: Vec<KeyExplanation> = ask_json(&mut client, "REPLICAD EXPLAIN", &words).await?;
    if options.json {
        return print_json(&serde_json::json!({ "key": options.key, "spaces": spaces }));
    }
    spaces
        .iter()
        .try_for_each(|space| say(space.text.trim_end()))
}
