//! Runs a program under callgrind and reads the totals of its profile.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::process::Process;
use crate::Fallible;

/// The entry points of jemalloc (without the prefix `_rjem_`) and of the C library's allocator.
pub const ALLOCATORS: [&str; 6] = [
    "malloc",
    "calloc",
    "realloc",
    "mallocx",
    "rallocx",
    "posix_memalign",
];

/// Returns the folder in which the profiles are kept.
pub fn folder() -> PathBuf {
    let default = concat!(env!("CARGO_MANIFEST_DIR"), "/target");
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or(default.into(), PathBuf::from);
    target.join("callgrind")
}

/// Builds the library that makes a program's clock as slow as the program is under callgrind.
pub fn build_slow_clock(library: &Path) -> Fallible<()> {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/slow_clock.rs");
    let mut rustc = Command::new("rustc");
    rustc.args(["-O", "--edition=2024", "--crate-type=cdylib", source, "-o"]);
    if rustc.arg(library).status()?.success() {
        Ok(())
    } else {
        Err(format!("cannot build {source}").into())
    }
}

/// Returns a command that runs `program` under callgrind, which waits for [`set_counting`].
pub fn command(program: &Path, profile: &Path, clock: &Path) -> Command {
    let mut command = Command::new("valgrind");
    command
        .env("LD_PRELOAD", clock)
        .args(["--tool=callgrind", "--fair-sched=yes"])
        .args(["--collect-systime=yes", "--instr-atstart=no"])
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .arg(program);
    command
}

/// Starts or stops the counting in processes that run under callgrind.
pub fn set_counting(processes: &[Process], on: bool) -> Fallible<()> {
    for process in processes {
        let output = Command::new("vgdb")
            // Needs no ptrace: the node's timers wake valgrind up.
            .args(["--max-invoke-ms=0", &format!("--pid={}", process.id())])
            .args(["instrumentation", if on { "on" } else { "off" }])
            .output()?;
        if !output.status.success() {
            return Err(format!("vgdb: {}", String::from_utf8_lossy(&output.stderr)).into());
        }
    }
    Ok(())
}

/// Returns the total of an event, such as `Ir` or `sysCount`.
pub fn total(profile: &str, event: &str) -> Fallible<u64> {
    let words = |prefix| {
        let line = profile.lines().find_map(|line| line.strip_prefix(prefix));
        line.unwrap_or_default().split_whitespace()
    };
    let mut totals = words("events:").zip(words("totals:"));
    match totals.find(|(name, _)| *name == event) {
        Some((_, total)) => Ok(total.parse()?),
        None => Err(format!("the profile has no total of {event}").into()),
    }
}

/// Returns the number of calls to `functions`, except from one to another.
pub fn calls(profile: &str, functions: &[&str]) -> Fallible<u64> {
    let mut ids = HashSet::new();
    let mut is_caller = false;
    let mut is_callee = false;
    let mut calls = 0;
    for (field, value) in profile.lines().filter_map(|line| line.split_once('=')) {
        // A function is `(id) name` at first and `(id)` afterwards. The name may end in a symbol
        // version (`@GLIBC`) or a recursion depth (`'2`).
        let mut words = value.split([' ', '@', '\'']);
        let first = words.next().unwrap_or("");
        let name = words.next().unwrap_or("");
        if matches!(field, "fn" | "cfn") && functions.contains(&name.trim_start_matches("_rjem_")) {
            ids.insert(first);
        }
        match field {
            "fn" => is_caller = ids.contains(first),
            "cfn" => is_callee = ids.contains(first),
            "calls" if is_callee && !is_caller => calls += first.parse::<u64>()?,
            _ => {}
        }
    }
    match calls {
        0 => Err(format!("the profile has no call to {functions:?}; keep the symbols").into()),
        _ => Ok(calls),
    }
}
