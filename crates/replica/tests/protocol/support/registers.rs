//! Requests for the one key of a schedule with the policy [`Register`].

use bytes::Bytes;
use replica::policies::register::{Register, RegisterWrite, StepResult};
use replica::{Command, Level, Outcome, Request};

use super::Bench;

const KEY: &str = "k";

impl Bench<Register> {
    /// Starts a plain write, or steps in their weakest mode.
    pub(crate) fn start_write(&mut self, node: u32, write: RegisterWrite, level: Level) -> u64 {
        let command = match write.steps() {
            [] => Command::write(KEY.into(), write),
            _ => write.into_command(KEY),
        };
        self.ask(node, Request::new(command, level))
    }

    /// Executes a write at level `Quorum`, with messages among `nodes` only.
    pub(crate) fn write_among(&mut self, nodes: &[u32], write: RegisterWrite) -> u64 {
        let request = self.start_write(nodes[0], write, Level::Quorum);
        self.run(|f| f.among(nodes));
        self.lose_all();
        let reply = self.reply(request);
        assert!(matches!(reply, Some(Ok(_))), "among {nodes:?}: {reply:?}");
        request
    }

    /// Returns the result of the first step of a completed request.
    pub(crate) fn result(&self, request: u64) -> StepResult {
        match self.reply(request) {
            Some(Ok(Outcome::Executed { reply, .. })) => {
                StepResult::decode(reply).expect("a valid reply").remove(0)
            }
            other => panic!("the reply is {other:?}"),
        }
    }

    /// Returns the value that a completed read has found.
    pub(crate) fn found(&self, request: u64) -> Option<Bytes> {
        match self.reply(request) {
            Some(Ok(Outcome::Read { cell, .. })) => cell.value().cloned(),
            other => panic!("the reply is {other:?}"),
        }
    }

    /// Returns the value that a node stores, even if it has expired.
    pub(crate) fn stored(&self, node: u32) -> Option<Bytes> {
        let cell = self.node(node).replica().map().get(KEY.as_bytes())?;
        cell.value().cloned()
    }
}
