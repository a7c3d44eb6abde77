//! A process that is measured: its processor time, its memory, and its end.

use std::io;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

/// Ticks in a second of the times in `/proc`. Linux shows them in this unit on all machines.
const TICKS: u64 = 100;

/// A child process, killed when it is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts it without input; what it prints is dropped.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        let silent = command.stdin(Stdio::null()).stdout(Stdio::null());
        silent.stderr(Stdio::null()).spawn().map(Self)
    }

    /// Returns the CPU time of all threads so far.
    pub fn cpu(&self) -> Duration {
        cpu_time(&std::fs::read_to_string(self.file("stat")).unwrap_or_default())
    }

    /// Returns the name and the CPU time so far of each thread.
    pub fn threads(&self) -> io::Result<Vec<(String, Duration)>> {
        let mut threads = Vec::new();
        for task in std::fs::read_dir(self.file("task"))? {
            let task = task?.path();
            let read = |file| std::fs::read_to_string(task.join(file));
            // The files are missing if the thread has just exited.
            if let (Ok(name), Ok(stat)) = (read("comm"), read("stat")) {
                threads.push((name.trim_end().into(), cpu_time(&stat)));
            }
        }
        Ok(threads)
    }

    /// Returns whether the process is alive. A process that has exited has no resident memory.
    pub fn is_running(&self) -> bool {
        self.resident_bytes() > 0
    }

    /// Bytes of memory that it has in use.
    pub fn resident_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(self.file("status")).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().trim_end_matches(" kB").parse::<u64>().ok());
        kib.unwrap_or_default() * 1024
    }

    /// Ends it at once.
    pub fn kill(&mut self) {
        // It may have ended by itself.
        let _ended = self.0.kill();
        let _status = self.0.wait();
    }

    /// Asks it to end, and waits until it has.
    pub fn stop(&mut self) -> io::Result<ExitStatus> {
        let id = self.0.id().to_string();
        Command::new("kill").args(["-TERM", &id]).status()?;
        self.0.wait()
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Returns the path of one of its files in `/proc`.
    pub fn file(&self, name: &str) -> String {
        format!("/proc/{}/{name}", self.0.id())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the sum of the user and system time in the text of a `stat` file of `/proc`.
fn cpu_time(stat: &str) -> Duration {
    // The name of the program, in parentheses, may contain spaces.
    let fields = stat.rsplit(')').next().unwrap_or_default();
    let ticks = fields.split_whitespace().skip(11).take(2);
    let ticks: u64 = ticks.filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 1000 / TICKS)
}
