//! A timestamped node whose clock is a day ahead.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use super::cluster::{Cluster, current_program};
use super::messages::{Command, Reply, Store};
use super::shape::Shape;
use crate::cluster::{faketime, until};

const CLOCK: &str = "/run/clock";
const PROGRAM: &str = "/run/node-with-clock";

/// The longest time until a node has heard its peers' clocks, with a margin.
const HEARING: Duration = Duration::from_secs(8);

pub(crate) fn wrong_clock_stops_timestamps_that_would_hide_later_writes() {
    let store = Store::Timestamped;
    let cluster = Cluster::start(Shape { store, nodes: 3 }, &[]);
    let timestamp = |node| match cluster.ask(node, Command::Timestamp) {
        Reply::Timestamp(time) => Some(time),
        Reply::Failed { error, .. } if error.contains("ahead") => None,
        other => panic!("{other:?}"),
    };
    let restart_with_lead = |hours| {
        cluster.kill(1);
        set_lead(hours);
        cluster.launch(1, Path::new(PROGRAM));
    };
    write_program();

    restart_with_lead(0);
    sleep(HEARING);
    let before = timestamp(1).expect("the clock is right");
    set_lead(24);
    assert_eq!(timestamp(1), None);
    sleep(HEARING);
    assert!(timestamp(2).is_some(), "the other clocks are right");
    set_lead(0);
    let after = timestamp(1).expect("the clock is right again");
    assert!(before < after);
    until("another node's timestamp wins", || {
        timestamp(2) > Some(after)
    });

    // A node that has heard no peer cannot check its first timestamp.
    cluster.network.partition(&[1]);
    restart_with_lead(24);
    assert!(timestamp(1).is_some());
    cluster.network.heal();
    until("the node hears its peers", || timestamp(1).is_none());
    set_lead(0);
    assert_eq!(timestamp(1), None, "it would still be a day ahead");
    restart_with_lead(0);
    sleep(HEARING);
    assert!(timestamp(1).is_some());
}

/// Replaces the file in one step, because the node reads it at any time.
fn set_lead(hours: u32) {
    let next = format!("{CLOCK}.next");
    fs::write(&next, format!("+{hours}h\n")).expect("a file");
    fs::rename(next, CLOCK).expect("a file");
}

/// Writes a script that runs the node program with the wall clock of [`set_lead`].
fn write_program() {
    let library = faketime().expect("faketime is installed");
    let script = format!(
        "#!/bin/sh\nLD_PRELOAD='{library}' FAKETIME_TIMESTAMP_FILE={CLOCK} FAKETIME_NO_CACHE=1 \
         FAKETIME_DONT_FAKE_MONOTONIC=1 DONT_FAKE_MONOTONIC=1 exec '{}' \"$@\"\n",
        current_program().display()
    );
    fs::write(PROGRAM, script).expect("a file");
    fs::set_permissions(PROGRAM, fs::Permissions::from_mode(0o755)).expect("a file");
}
