//! Runs one measurement in a child process, which has its own peak memory, CPU time and network.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::process::{Command, ExitCode, Stdio};

use super::{catch_up, chitchat, gossip, members};
use crate::Fallible;

/// The internal command that runs a job.
pub const COMMAND: &str = "scale-job";

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Job {
    Gossip {
        size: gossip::Size,
        fanout: u32,
    },
    Chitchat(gossip::Size),
    CatchUp(catch_up::Store, catch_up::Case),
    /// A cluster with this many members.
    Members(members::Library, u16),
    /// A cluster whose members write.
    Writes(members::Library),
    /// The member with this index.
    Member(members::Library, u16),
}

impl Job {
    /// Runs this job in a child process, and returns its result.
    pub fn run<T: DeserializeOwned>(&self) -> Fallible<T> {
        Ok(serde_json::from_slice(&output(&mut self.command()?)?)?)
    }

    pub fn command(&self) -> Fallible<Command> {
        let program = std::env::current_exe()?;
        let mut command = if matches!(
            self,
            Self::CatchUp(..) | Self::Members(..) | Self::Writes(_)
        ) {
            let mut unshare = Command::new("unshare");
            unshare.args(["--map-root-user", "--net"]).arg(program);
            unshare
        } else {
            Command::new(program)
        };
        command.arg(COMMAND).arg(serde_json::to_string(self)?);
        Ok(command)
    }
}

/// Runs the job that `text` encodes in this process, and prints its result as JSON.
pub fn serve(text: &str) -> ExitCode {
    match measure(text) {
        Ok(result) => {
            println!("{result}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn measure(text: &str) -> Fallible<Value> {
    Ok(match serde_json::from_str(text)? {
        Job::Gossip { size, fanout } => json!(gossip::converge(size, fanout)?),
        Job::Chitchat(size) => json!(chitchat::converge(size)?),
        Job::CatchUp(store, case) => json!(catch_up::measure(&store, case)?),
        Job::Members(library, nodes) => json!(members::measure(library, nodes)?),
        Job::Writes(library) => json!(members::writes::measure(library)?),
        Job::Member(library, index) => members::serve(library, index).map(|()| Value::Null)?,
    })
}

/// Runs a command that must succeed, and returns its standard output.
pub(super) fn output(command: &mut Command) -> Fallible<Vec<u8>> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("cannot run {command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?} failed with {}", output.status).into());
    }
    Ok(output.stdout)
}
