//! The processes of the nodes, and their traffic.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use crate::Result;

pub struct Cluster {
    processes: Vec<(Child, BufReader<ChildStdout>)>,
    seed: Option<String>,
    grace_s: u64,
}

impl Cluster {
    pub fn start(nodes: u64, grace_s: u64) -> Result<Self> {
        let mut cluster = Self {
            processes: Vec::new(),
            seed: None,
            grace_s,
        };
        (0..nodes).try_for_each(|_| cluster.add(""))?;
        Ok(cluster)
    }

    /// Starts a node, which has no disk if `directory` is empty.
    pub fn add(&mut self, directory: &str) -> Result {
        let mut child = Command::new(std::env::current_exe()?)
            .args(["node", &self.grace_s.to_string(), directory])
            .args(&self.seed)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        self.processes.push((child, output));
        let port = self.reply(self.processes.len() - 1)?;
        self.seed.get_or_insert(format!("127.0.0.1:{port}"));
        Ok(())
    }

    pub fn ask(&mut self, index: usize, command: &str) -> Result<i64> {
        self.send(index, command)?;
        self.reply(index)
    }

    pub fn ask_all(&mut self, command: &str) -> Result<Vec<i64>> {
        self.ask_each(|_| command.to_owned())
    }

    /// Lets all nodes work at once.
    pub fn ask_each(&mut self, command: impl Fn(u64) -> String) -> Result<Vec<i64>> {
        let all = 0..self.processes.len();
        all.clone()
            .try_for_each(|index| self.send(index, &command(index as u64)))?;
        all.map(|index| self.reply(index)).collect()
    }

    fn send(&mut self, index: usize, command: &str) -> Result {
        let input = self.processes[index].0.stdin.as_mut().expect("it is piped");
        Ok(writeln!(input, "{command}")?)
    }

    fn reply(&mut self, index: usize) -> Result<i64> {
        let mut line = String::new();
        self.processes[index].1.read_line(&mut line)?;
        Ok(line.trim().parse()?)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (child, _) in &mut self.processes {
            let _has_ended = child.kill().and_then(|()| child.wait());
        }
    }
}

/// Returns the bytes and packets on the loopback interface in a `period` that starts with `work`.
pub fn traffic_of(period: Duration, work: impl FnOnce() -> Result) -> Result<(u64, u64)> {
    let totals = || -> Result<(u64, u64)> {
        let table = std::fs::read_to_string("/proc/net/dev")?;
        let (_, row) = table.split_once("lo:").ok_or("no loopback interface")?;
        let columns: Vec<_> = row.split_whitespace().collect();
        Ok((columns[0].parse()?, columns[1].parse()?))
    };
    let start = Instant::now();
    let before = totals()?;
    work()?;
    std::thread::sleep(
        period
            .checked_sub(start.elapsed())
            .ok_or("the work has overrun its period")?,
    );
    let after = totals()?;
    Ok((after.0 - before.0, after.1 - before.1))
}
