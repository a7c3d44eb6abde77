//! The members' processes, and how many members each of them lists.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use super::Library;
use crate::Fallible;
use crate::scale::job::Job;

const TIMEOUT: Duration = Duration::from_secs(120);

pub struct Processes {
    library: Library,
    running: BTreeMap<u16, Process>,
    /// The processes that are shutting down.
    leaving: Vec<Process>,
    /// Each report is the index of a process, and the number of members that it lists.
    reporter: Sender<(u16, usize)>,
    reports: Receiver<(u16, usize)>,
}

struct Process {
    child: Child,
    members: usize,
}

impl Processes {
    pub fn new(library: Library) -> Self {
        let (reporter, reports) = channel();
        Self {
            library,
            running: BTreeMap::new(),
            leaving: Vec::new(),
            reporter,
            reports,
        }
    }

    /// Returns the number of open descriptors of each process, in the order of the indexes.
    pub fn descriptors(&self) -> Fallible<Vec<f64>> {
        let count = |process: &Process| {
            let directory = format!("/proc/{}/fd", process.child.id());
            Ok(std::fs::read_dir(directory)?.count() as f64)
        };
        self.running.values().map(count).collect()
    }

    /// Returns the seconds from the start of `change` until all list as many members as are
    /// running.
    pub fn time(&mut self, change: impl FnOnce(&mut Self) -> Fallible<()>) -> Fallible<f64> {
        let start = Instant::now();
        change(self)?;
        let expected = self.running.len();
        while self.running.values().any(|it| it.members != expected) {
            let left = TIMEOUT.saturating_sub(start.elapsed());
            let (index, members) = self.reports.recv_timeout(left).map_err(|_| {
                format!("the nodes did not list {expected} members within {TIMEOUT:?}")
            })?;
            if let Some(process) = self.running.get_mut(&index) {
                process.members = members;
            }
        }
        Ok(start.elapsed().as_secs_f64())
    }

    pub fn start(&mut self, index: u16) -> Fallible<()> {
        let mut command = Job::Member(self.library, index).command()?;
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        let reporter = self.reporter.clone();
        std::thread::spawn(move || {
            let mut counts = output.lines().map_while(|line| line.ok()?.parse().ok());
            counts.try_for_each(|members| reporter.send((index, members)))
        });
        self.running.insert(index, Process { child, members: 0 });
        Ok(())
    }

    pub fn shut_down(&mut self, index: u16) -> Fallible<()> {
        let mut process = self.running.remove(&index).ok_or("no such process")?;
        process.child.stdin.take();
        self.leaving.push(process);
        Ok(())
    }

    pub fn kill(&mut self, index: u16) -> Fallible<()> {
        let mut process = self.running.remove(&index).ok_or("no such process")?;
        Ok(process.child.kill()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _has_ended = self.child.kill().and_then(|()| self.child.wait());
    }
}
