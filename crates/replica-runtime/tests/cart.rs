//! Runs `examples/cart.rs` as three processes, kills them and wipes their disks.

#[path = "../examples/cart.rs"]
mod example;

use libtest_mimic::{Arguments, Trial};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

/// Makes this program run the example instead of the tests.
const RUN_EXAMPLE: &str = "RUN_CART_EXAMPLE";

/// How long the test waits for a line before it gives up.
const LIMIT: Duration = Duration::from_secs(120);

/// One run of the example. Dropping it kills the process with SIGKILL.
struct Process {
    child: Child,
    lines: Receiver<String>,
}

impl Process {
    fn line(&self) -> String {
        self.lines
            .recv_timeout(LIMIT)
            .expect("the example prints a line")
    }

    fn ask(&self, line: &str) -> String {
        writeln!(self.child.stdin.as_ref().expect("a pipe"), "{line}").expect("the example runs");
        self.line()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

struct Machines {
    directory: tempfile::TempDir,
    addresses: Vec<String>,
}

impl Machines {
    fn new() -> Self {
        // Below the ephemeral range, so that no connection takes the port of a killed node.
        let first = 20_000 + (std::process::id() % 10_000) as u16;
        let free = (first..).filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
        Self {
            directory: tempfile::tempdir().expect("a directory"),
            addresses: free
                .take(3)
                .map(|port| format!("127.0.0.1:{port}"))
                .collect(),
        }
    }

    fn disk(&self, id: u32) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Starts the given nodes, and waits until they are ready.
    fn start<const N: usize>(&self, ids: [u32; N]) -> [Process; N] {
        let processes = ids.map(|id| self.spawn(id));
        processes
            .iter()
            .for_each(|process| assert_eq!(process.line(), "ready"));
        processes
    }

    fn spawn(&self, id: u32) -> Process {
        let mut command = Command::new(std::env::current_exe().expect("a path"));
        command
            .env(RUN_EXAMPLE, "1")
            .arg(id.to_string())
            .arg(self.disk(id))
            .args(&self.addresses);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("the example starts");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| sender.send(line))
        });
        Process { child, lines }
    }
}

fn carts_survive_sigkill_and_wiped_disks() {
    let machines = Machines::new();
    let [one, two, three] = machines.start([1, 2, 3]);
    assert_eq!(one.ask("ada milk"), r#"{"milk"}"#);
    drop(three);
    let both = r#"{"milk", "tea"}"#;
    assert_eq!(two.ask("ada tea"), both, "two nodes are a majority");

    drop((one, two));
    let [one, two, three] = machines.start([1, 2, 3]);
    assert_eq!(
        three.ask("ada"),
        both,
        "the disks hold every acknowledged write"
    );

    // In the end, no disk that saw the writes is left. Node 1 also proposes a new cluster each time.
    let wipe = |id, process: Process| {
        drop(process);
        std::fs::remove_dir_all(machines.disk(id)).expect("the disk exists");
        let [process] = machines.start([id]);
        process
    };
    let nodes = [wipe(1, one), wipe(2, two), wipe(3, three)];
    for node in &nodes {
        assert_eq!(node.ask("ada"), both);
    }
    assert_eq!(nodes[0].ask("ada jam"), r#"{"jam", "milk", "tea"}"#);
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    if std::env::var_os(RUN_EXAMPLE).is_some() {
        return example::main();
    }
    let trial = Trial::test("carts_survive_sigkill_and_wiped_disks", || {
        carts_survive_sigkill_and_wiped_disks();
        Ok(())
    });
    libtest_mimic::run(&Arguments::from_args(), vec![trial]).exit()
}
