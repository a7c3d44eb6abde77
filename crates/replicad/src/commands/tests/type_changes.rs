//! A key moves between the two keyspaces while another client uses it.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use super::script::text;
use super::*;

const TO_STRING: [&str; 2] = ["DEL k", "SET k v"];
const TO_HASH: [&str; 2] = ["DEL k", "HSET k f v"];

impl Real {
    /// Runs `other` on a second connection before each request of this one, with the request's
    /// number.
    fn interrupt(&self, mut other: impl FnMut(&mut Self, u32) + Send + 'static) {
        let mut connection = self.another();
        let mut number = 0;
        *self.node.interruption.lock().expect("no panic") = Some(Box::new(move || {
            other(&mut connection, number);
            number += 1;
        }));
    }

    fn another(&self) -> Self {
        let node = Arc::clone(&self.node);
        let shared = Arc::clone(&self.session.shared);
        let session = Session::new(shared, Queue::default());
        Self { node, session }
    }

    fn has_hidden_record(&self) -> bool {
        let kinds = self.node.kinds(&"k".into());
        kinds.string && kinds.has_record()
    }

    fn stop_interrupting(&self) {
        *self.node.interruption.lock().expect("no panic") = None;
    }
}

#[test]
fn key_exists_between_the_requests_of_a_transaction_that_changes_its_type() {
    for mut c in Real::both_kinds() {
        c.script("SET k v => OK");
        c.interrupt(|other, _| other.script("EXISTS k => 1; TTL k => -1"));
        for (lines, replies) in [
            (&TO_HASH[..], "[1 1]"),
            (&TO_STRING, "[1 OK]"),
            (&["DEL k", "SADD k m", "SCARD k"], "[1 1 1]"),
            (&TO_STRING, "[1 OK]"),
            (&["DEL k", "INCR k", "INCR k"], "[1 1 2]"),
        ] {
            assert_eq!(text(&c.transaction(lines)), replies);
        }
        c.stop_interrupting();
    }
}

#[test]
fn read_finds_a_key_whose_type_changes_between_its_requests() {
    let reads = [
        ("EXISTS k", "0"),
        ("TYPE k", "none"),
        ("GET k", "nil"),
        ("HGET k f", "nil"),
        ("TTL k", "-2"),
        ("EXPIRE k 9", "0"),
        ("GETEX k EX 9", "nil"),
    ];
    for mut c in Real::both_kinds() {
        for (read, absent) in reads {
            // Bit 0 chooses the first type. Each further bit changes the type before one request.
            for schedule in 0..64 {
                let mut is_string = schedule & 1 == 1;
                c.transaction(if is_string { &TO_STRING } else { &TO_HASH });
                c.interrupt(move |other, request| {
                    if request < 5 && schedule >> (request + 1) & 1 == 1 {
                        is_string = !is_string;
                        other.transaction(if is_string { &TO_STRING } else { &TO_HASH });
                    }
                });
                assert_ne!(text(&c.run(read)), absent, "{read}, {schedule:#b}");
                c.stop_interrupting();
            }
        }
    }
}

#[test]
fn write_before_the_deletion_of_the_string_takes_nothing_from_the_new_hash() {
    for write in ["SET k v", "SET k w EX 9", "EXPIRE k 9", "DEL k"] {
        let mut c = Real::replica();
        c.script("SET k v => OK");
        let (written, writes) = mpsc::channel();
        let mut has_written = false;
        c.interrupt(move |other, _| {
            if !has_written && other.has_hidden_record() {
                has_written = true;
                written.send(other.run(write)).expect("the test waits");
            } else if has_written && text(&other.run("EXISTS k")) == "0" {
                // The transaction must not take this for its own record.
                other.script("HSET k g v => 1");
            }
        });
        c.transaction(&TO_HASH);
        c.stop_interrupting();
        assert!(writes.try_recv().is_ok(), "{write}");
        c.script("HGET k f => 'v'; TTL k => -1");
    }
}

#[test]
fn transaction_does_not_undo_a_write_to_its_new_hash() {
    for (write, reply, check) in [
        ("HDEL k f", "1", "EXISTS k => 0"),
        ("DEL k", "1", "EXISTS k => 0"),
        ("HSET k f 7", "0", "HINCRBY k f 1 => 8"),
        ("EXPIRE k 900 NX", "1", "PERSIST k => 1"),
    ] {
        for mut c in Real::both_kinds() {
            c.script("SET k v => OK");
            // The write starts as soon as the hash is visible.
            let (started, writers) = mpsc::channel();
            let mut has_started = false;
            c.interrupt(move |other, _| {
                if !has_started && text(&other.run("TYPE k")) == "hash" {
                    has_started = true;
                    let mut writer = other.another();
                    let writer = thread::spawn(move || text(&writer.run(write)));
                    started.send(writer).expect("the test waits");
                    thread::sleep(Duration::from_millis(50));
                }
            });
            c.transaction(&TO_HASH);
            c.stop_interrupting();
            let writer = writers.try_recv().expect("the hash was visible");
            assert_eq!(writer.join().expect("no panic"), reply, "{write}");
            c.script(check);
        }
    }
}

#[test]
fn draft_of_a_failed_transaction_becomes_the_record() {
    let mut c = Real::replica();
    c.script("HSET k f v => 1; PEXPIREAT k 9223371590417268353 => 1; TTL k => -1");
    c.script("EXPIRE k 900 NX => 1; HGET k f => 'v'; PERSIST k => 1");
}

#[test]
fn read_of_an_absent_key_makes_no_further_requests_if_the_probe_finds_no_record() {
    for (read, requests) in [("EXISTS k", 1), ("GET k", 1), ("HGET k f", 2)] {
        for mut c in Real::both_kinds() {
            c.interrupt(move |_, request| assert!(request < requests, "{read}"));
            c.run(read);
            c.stop_interrupting();
        }
    }
}

/// A peer may have replied before the transaction that wrote the tombstone and a record.
#[test]
fn read_that_finds_a_tombstone_does_not_rely_on_the_probe() {
    for (read, absent) in [("EXISTS k", "0"), ("GET k", "nil"), ("EXPIRE k 9", "0")] {
        let mut c = Real::replica();
        c.script("SET k v => OK; DEL k => 1");
        c.interrupt(|other, request| {
            if request == 1 {
                other.script("HSET k f v => 1");
            }
        });
        assert_ne!(text(&c.run(read)), absent, "{read}");
        c.stop_interrupting();
    }
}
