//! `replicad completions` and `replicad man`: the command line in forms for shells and for `man`.

use clap::{Args, CommandFactory as _};
use clap_complete::Shell;
use std::path::PathBuf;

use super::{Cli, CliError, cannot, say};

#[derive(Debug, Args)]
pub(super) struct CompletionsOptions {
    /// The shell that will read the script.
    shell: Shell,
}

#[derive(Debug, Args)]
pub(super) struct ManOptions {
    /// Write a page for every subcommand to this directory, instead of printing the main page. Older
    /// pages in the directory are replaced.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

pub(super) fn completions(options: &CompletionsOptions) -> Result<(), CliError> {
    // The generator panics if it cannot write, as on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(options.shell, &mut Cli::command(), "replicad", &mut script);
    say(String::from_utf8_lossy(&script).trim_end())
}

pub(super) fn man(options: &ManOptions) -> Result<(), CliError> {
    let Some(directory) = &options.out else {
        let mut page = Vec::new();
        clap_mangen::Man::new(Cli::command().disable_help_subcommand(true)).render(&mut page)?;
        return say(String::from_utf8_lossy(&page).trim_end());
    };
    let created = std::fs::create_dir_all(directory);
    let written = created.and_then(|()| clap_mangen::generate_to(Cli::command(), directory));
    written.map_err(cannot("write", directory))
}
