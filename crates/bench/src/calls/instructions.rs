//! The instructions of one call on the calling thread, counted by callgrind in a child process.

use std::fs;
use std::process::{Command, Stdio};

use super::subjects::{self, Named, pass};
use crate::Fallible;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};
use crate::server::callgrind;

/// The internal command that makes the calls.
pub const COMMAND: &str = "calls-job";

/// The calls that are counted, after one call for each key.
const CALLS: usize = 20_000;

/// Each subject, with its target in map reads.
const ROWS: [(Named, Option<f64>); 9] = [
    (subjects::GOSSIP_GET, None),
    (subjects::OPTIMISED_GET, Some(1.5)),
    (subjects::SIBLING_GET, Some(2.5)),
    (subjects::CAUSAL_GET, Some(3.0)),
    (subjects::UNSTABLE_GET, None),
    (subjects::MAJORITY_GET, Some(15.0)),
    (subjects::MAJORITY_INSERT, None),
    (subjects::TIMESTAMPED_PUT, None),
    (subjects::CAUSAL_PUT, None),
];

pub fn rows(report: &mut Report) -> Fallible<()> {
    let name = |subject: &str| format!("instructions: {subject}");
    let is_wanted = |((subject, _), _): &(Named, _)| report.wants(&name(subject));
    let wanted: Vec<_> = ROWS.into_iter().filter(is_wanted).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let (floor, _) = subjects::MAP_GET;
    let map_read = count(floor)?;
    for ((subject, _), target) in wanted {
        let mut row = Row::new(name(subject), Unit::Count).with(Side::Floor(floor), map_read);
        if let Some(times) = target {
            row = row.target(Target::AtMostTimesFloor(times));
        }
        report.add(&row.with(Side::Ours, count(subject)?));
    }
    Ok(())
}

fn count(subject: &str) -> Fallible<f64> {
    let folder = callgrind::folder().join("calls");
    fs::create_dir_all(&folder)?;
    let profile = folder.join(subject.replace(' ', "-") + ".out");
    let status = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--fair-sched=yes"])
        .args(["--instr-atstart=no", "--toggle-collect=*::counted"])
        .arg(format!("--callgrind-out-file={}", profile.display()))
        .arg(std::env::current_exe()?)
        .args([COMMAND, subject])
        .status()
        .map_err(|error| format!("cannot run valgrind: {error}"))?;
    if !status.success() {
        return Err(format!("counting the instructions of {subject} failed with {status}").into());
    }
    match callgrind::total(&fs::read_to_string(profile)?, "Ir")? {
        0 => Err("callgrind has counted nothing; keep the symbols".into()),
        total => Ok(total as f64 / CALLS as f64),
    }
}

/// Makes the calls of the subject with this name, under callgrind.
pub fn serve(name: &str) -> Fallible<()> {
    let mut all = ROWS.iter().map(|(it, _)| it).chain([&subjects::MAP_GET]);
    let (_, build) = all.find(|it| it.0 == name).ok_or("unknown subject")?;
    let subject = build();
    let mut caller = (subject.caller)();
    pass(&subject.entries, &mut caller);
    start_instrumentation()?;
    let expected = counted(&mut || pass(&subject.entries[..CALLS], &mut caller));
    assert_eq!(expected, CALLS, "the calls with the expected result");
    Ok(())
}

fn start_instrumentation() -> Fallible<()> {
    let mut vgdb = Command::new("vgdb")
        .args([
            "--max-invoke-ms=0",
            &format!("--pid={}", std::process::id()),
        ])
        .args(["instrumentation", "on"])
        .stderr(Stdio::null())
        .spawn()?;
    // Without ptrace, valgrind serves the command only while this process is running.
    while vgdb.try_wait()?.is_none() {
        std::hint::spin_loop();
    }
    Ok(())
}

/// Callgrind counts only within this function.
#[inline(never)]
fn counted(work: &mut dyn FnMut() -> usize) -> usize {
    std::hint::black_box(work())
}
