//! The members' processes, and how many members each of them lists.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use super::Library;
use super::writes::Delays;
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
    /// Each process sends its delays once, after the writes.
    delay_reporter: Sender<Delays>,
    delays: Receiver<Delays>,
}

struct Process {
    child: Child,
    members: usize,
}

impl Processes {
    pub fn new(library: Library) -> Self {
        let (reporter, reports) = channel();
        let (delay_reporter, delays) = channel();
        Self {
            delay_reporter,
            delays,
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

    /// Returns the CPU time of the running processes.
    pub fn cpu_time(&self) -> Fallible<Duration> {
        let mut nanos = 0;
        for process in self.running.values() {
            for thread in std::fs::read_dir(format!("/proc/{}/task", process.child.id()))? {
                let counters = std::fs::read_to_string(thread?.path().join("schedstat"))?;
                nanos += counters.split(' ').next().unwrap_or("").parse::<u64>()?;
            }
        }
        Ok(Duration::from_nanos(nanos))
    }

    /// Lets all processes make their writes, and returns the delays at each.
    pub fn write(&mut self) -> Fallible<Vec<Delays>> {
        for process in self.running.values_mut() {
            writeln!(process.child.stdin.as_mut().expect("it is piped"))?;
        }
        let next = |_| Ok(self.delays.recv_timeout(TIMEOUT)?);
        self.running.keys().map(next).collect()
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
        let delay_reporter = self.delay_reporter.clone();
        std::thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if let Ok(members) = line.parse() {
                    let _has_ended = reporter.send((index, members));
                } else if let Ok(delays) = serde_json::from_str(&line) {
                    let _has_ended = delay_reporter.send(delays);
                }
            }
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
