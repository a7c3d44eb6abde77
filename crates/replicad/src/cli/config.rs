//! `replicad config`: prints the settings, or checks a file.

use clap::Args;
use std::path::PathBuf;

use super::{CliError, say};
use crate::config::{ConfigArgs, default_file};

#[derive(Debug, Args)]
pub(super) struct ConfigOptions {
    /// Validate this configuration file and list the guarantees that its settings weaken.
    /// Environment variables and --set overrides are applied first.
    #[arg(long, value_name = "FILE")]
    check: Option<PathBuf>,
    /// Override one setting for the check, as with `replicad start --set`. May be repeated.
    #[arg(long, value_name = "SECTION.KEY=VALUE", requires = "check")]
    set: Vec<String>,
    /// Check the file for a node that is started with --join, and so needs no cluster.nodes.
    #[arg(long, requires = "check")]
    joining: bool,
}

pub(super) fn config(options: &ConfigOptions) -> Result<(), CliError> {
    let Some(path) = &options.check else {
        return say(default_file().trim_end());
    };
    let arguments = ConfigArgs {
        config: Some(path.clone()),
        set: options.set.clone(),
        ..ConfigArgs::default()
    };
    let settings = arguments.load()?;
    if options.joining {
        settings.check_joining()?;
    } else {
        settings.check()?;
    }
    super::start::options(&settings, false)?;
    say(format_args!("{} is valid", path.display()))?;
    // A joining node takes its quorums from the cluster.
    let applies = |note: &String| !(options.joining && note.starts_with("store:"));
    for sentence in settings.gives_up().into_iter().filter(applies) {
        say(format_args!("- {sentence}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_checked_with_the_changes_that_are_asked_for() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("node.toml");
        std::fs::write(&path, default_file()).expect("written");
        let check = |set: &[&str]| {
            config(&ConfigOptions {
                check: Some(path.clone()),
                set: set.iter().copied().map(str::to_owned).collect(),
                joining: false,
            })
        };
        let error = check(&[]).expect_err("it names no nodes").to_string();
        assert!(error.contains("node.id is not set"), "{error}");
        let nodes =
            r#"cluster.nodes=[{id=1,address="a:1"},{id=2,address="b:1"},{id=3,address="c:1"}]"#;
        check(&["node.id=1", nodes]).expect("it is valid");
        let error = check(&["node.id=1", nodes, "auth.password_hash=$argon2id$..."]);
        let error = error.expect_err("it is no hash").to_string();
        assert!(error.contains("auth.password_hash"), "{error}");
        let missing = [
            "tls.peers.ca=/no/ca",
            "tls.peers.cert=/no/cert",
            "tls.peers.key=/no/key",
        ];
        let all: Vec<&str> = ["node.id=1", nodes].into_iter().chain(missing).collect();
        let error = check(&all)
            .expect_err("there is no certificate")
            .to_string();
        assert!(error.contains("/no/cert"), "{error}");
    }
}
