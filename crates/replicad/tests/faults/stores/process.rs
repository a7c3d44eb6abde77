//! One node process, and the pipes to it.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use super::messages::{Command, Id, Reply};
use crate::cluster::until;
use crate::world::{lock, run};

type OnReply = Box<dyn FnOnce(Reply) + Send>;

pub(super) struct Process {
    child: Child,
    /// A thread writes the commands, because the pipe to a paused process fills up.
    commands: Option<Sender<(Id, Command)>>,
    waiting: Arc<Mutex<BTreeMap<Id, OnReply>>>,
    reader: Option<JoinHandle<()>>,
}

impl Process {
    pub(super) fn spawn(program: &mut std::process::Command) -> Self {
        let piped = program.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = piped.spawn().expect("the node program starts");
        let mut input = child.stdin.take().expect("a pipe");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (commands, queued) = mpsc::channel();
        thread::spawn(move || {
            for command in queued {
                let line = serde_json::to_string(&command).expect("plain data") + "\n";
                let _process_has_ended = input.write_all(line.as_bytes());
            }
        });

        let waiting = Arc::new(Mutex::new(BTreeMap::<Id, OnReply>::new()));
        let callers = Arc::clone(&waiting);
        let reader = thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                // A kill can cut the last line short.
                let Ok((id, reply)) = serde_json::from_str(&line) else {
                    break;
                };
                let on_reply = lock(&callers).remove(&id);
                on_reply.expect("one reply to each command")(reply);
            }
            lock(&callers).clear();
        });
        Self {
            child,
            commands: Some(commands),
            waiting,
            reader: Some(reader),
        }
    }

    /// Sends a command. If the process ends before it replies, `on_reply` is dropped.
    pub(super) fn send(&self, id: Id, command: Command, on_reply: OnReply) {
        lock(&self.waiting).insert(id, on_reply);
        let commands = self.commands.as_ref().expect("the input is open");
        commands.send((id, command)).expect("the writer runs");
    }

    pub(super) fn signal(&self, signal: &str) {
        run(&format!("kill -{signal} {}", self.child.id()));
    }

    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child process")
    }

    /// Waits for all replies, and then lets the node shut down.
    pub(super) fn shut_down(mut self) {
        until("the node has replied", || lock(&self.waiting).is_empty());
        self.commands = None;
        until("the node has shut down", || self.exit_status().is_some());
        let status = self.exit_status().expect("the process has ended");
        assert!(status.success(), "the node shut down with {status}");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _has_ended = self.child.kill();
        let _status = self.child.wait();
        if let Some(reader) = self.reader.take() {
            let _has_panicked = reader.join();
        }
    }
}
