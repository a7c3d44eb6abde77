//! The time of the in-process stores' calls, on one thread and on two.

use cpu_time::{ProcessTime, ThreadTime};
use std::sync::Barrier;
use std::time::Instant;

use super::subjects::{self, Named, Subject, pass};
use super::{KEYS, sample};
use crate::measure::{Sample, median};
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

pub fn rows(report: &mut Report) {
    unstable_writes(report);
    writes(report, subjects::MAJORITY_INSERT, 7.0);
    writes(report, subjects::TIMESTAMPED_PUT, 9.0);
    writes(report, subjects::CAUSAL_PUT, 9.0);
    for (name, build) in [
        subjects::MAJORITY_GET,
        subjects::SIBLING_GET,
        subjects::GOSSIP_GET,
    ] {
        let name = format!("two threads: {name}");
        if report.wants(&name) {
            let subject = build();
            report.add(&two_threads(name, |threads| real_time(&subject, threads)));
        }
    }
}

fn unstable_writes(report: &mut Report) {
    let (name, build) = subjects::UNSTABLE_GET;
    let name = format!("CPU time: {name}");
    if report.wants(&name) {
        let row = Row::new(name, Unit::Nanoseconds).target(Target::AtMostTimesFloor(2.0));
        let (floor, build_floor) = subjects::CAUSAL_GET;
        let contest = report.contest(row).repeat(Side::Ours, thread_time(build()));
        let contest = contest.repeat(Side::Floor(floor), thread_time(build_floor()));
        report.add(&contest.finish());
    }
}

fn writes(report: &mut Report, (name, build): Named, target: f64) {
    let name = format!("CPU time: {name}");
    if report.wants(&name) {
        let row = Row::new(name, Unit::Nanoseconds).target(Target::AtMostTimesFloor(target));
        let (floor, build_floor) = subjects::MAP_INSERT;
        let contest = report
            .contest(row)
            .repeat(Side::Ours, process_time(build()));
        let contest = contest.repeat(Side::Floor(floor), thread_time(build_floor()));
        report.add(&contest.finish());
    }
}

/// Returns the row of how much faster two threads are than one, beside papaya. `time` runs the
/// given number of threads, and returns the real time for each call of any of them.
pub fn two_threads(name: String, mut time: impl FnMut(usize) -> Sample) -> Row {
    const REPETITIONS: usize = 15;
    let papaya = subjects::PAPAYA_GET.1();
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..REPETITIONS {
        ours.push(100.0 * time(1).nanos / time(2).nanos);
        theirs.push(100.0 * real_time(&papaya, 1).nanos / real_time(&papaya, 2).nanos);
    }
    Row::new(name + ", against the rate of one", Unit::Share)
        .with(Side::Ours, median(&mut ours))
        .with(Side::Peer("papaya", ""), median(&mut theirs))
        .target(Target::AtLeastBest(0.9))
}

/// Times passes by the CPU time of the calling thread.
pub fn thread_time(subject: Subject) -> impl FnMut() -> Sample {
    let mut caller = (subject.caller)();
    move || {
        let start = ThreadTime::now();
        let expected = pass(&subject.entries, &mut caller);
        sample(start.elapsed(), KEYS, expected)
    }
}

/// Times passes by the CPU time of all threads, which includes the cluster's background work.
pub fn process_time(subject: Subject) -> impl FnMut() -> Sample {
    let mut caller = (subject.caller)();
    move || {
        let start = ProcessTime::now();
        let expected = pass(&subject.entries, &mut caller);
        sample(start.elapsed(), KEYS, expected)
    }
}

/// Times one pass on each of `threads` threads, which start at different keys.
fn real_time(subject: &Subject, threads: usize) -> Sample {
    let barrier = &Barrier::new(threads);
    let results: Vec<_> = std::thread::scope(|scope| {
        let spawn = |thread| {
            let mut caller = (subject.caller)();
            let (last, first) = subject.entries.split_at(thread * KEYS / threads);
            scope.spawn(move || {
                barrier.wait();
                let start = Instant::now();
                let expected = pass(first, &mut caller) + pass(last, &mut caller);
                (start.elapsed(), expected)
            })
        };
        let threads: Vec<_> = (0..threads).map(spawn).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|it| it.expect("no panic")).collect()
    });
    let longest = results.iter().map(|it| it.0).max().unwrap_or_default();
    sample(longest, threads * KEYS, results.iter().map(|it| it.1).sum())
}
