//! A key moves between the two keyspaces while another client uses it.

use super::script::text;
use super::*;

const TO_STRING: [&str; 2] = ["DEL k", "SET k v"];
const TO_HASH: [&str; 2] = ["DEL k", "HSET k f v"];

impl Real {
    /// Runs `other` on a second connection before each request of this one, with the request's
    /// number.
    fn interrupt(&self, mut other: impl FnMut(&mut Self, u32) + Send + 'static) {
        let node = Arc::clone(&self.node);
        let shared = Arc::clone(&self.session.shared);
        let session = Session::new(shared, Queue::default());
        let mut connection = Self { node, session };
        let mut number = 0;
        *self.node.interruption.lock().expect("no panic") = Some(Box::new(move || {
            other(&mut connection, number);
            number += 1;
        }));
    }

    fn stop_interrupting(&self) {
        *self.node.interruption.lock().expect("no panic") = None;
    }
}

#[test]
fn key_exists_between_the_requests_of_a_transaction_that_changes_its_type() {
    let with_deadline = ["DEL k", "SADD k m", "EXPIRE k 9", "SCARD k"];
    for mut c in Real::both_kinds() {
        c.script("SET k v => OK");
        c.interrupt(|other, _| other.script("EXISTS k => 1"));
        for (lines, replies) in [
            (&TO_HASH[..], "[1 1]"),
            (&TO_STRING, "[1 OK]"),
            (&with_deadline, "[1 1 1 1]"),
            (&TO_STRING, "[1 OK]"),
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
fn write_that_deletes_the_hidden_hash_of_a_running_transaction_does_not_lose_both_values() {
    for write in [
        "SET k v",
        "SET k w",
        "SET k w EX 9",
        "EXPIRE k 9",
        "SET k w XX",
    ] {
        for mut c in Real::both_kinds() {
            for at in 0..6 {
                c.script("SET k v => OK");
                c.interrupt(move |other, request| {
                    if request == at {
                        other.run(write);
                    }
                });
                c.transaction(&TO_HASH);
                c.stop_interrupting();
                assert_eq!(text(&c.run("EXISTS k")), "1", "{write} before request {at}");
            }
        }
    }
}

#[test]
fn transaction_does_not_undo_a_write_to_its_new_hash() {
    let transaction = ["DEL k", "HSET k f v g v", "EXPIRE k 9"];
    for (write, check) in [
        ("HDEL k f", "HGET k f => nil"),
        ("HSET k f 7", "HINCRBY k f 1 => 8"),
        ("PERSIST k", "TTL k => -1"),
    ] {
        for mut c in Real::both_kinds() {
            c.script("SET k v => OK");
            // The write runs as soon as the hash is visible.
            let (done, has_run) = std::sync::mpsc::channel();
            let mut done = Some(done);
            c.interrupt(move |other, _| {
                if text(&other.run("TYPE k")) == "hash"
                    && let Some(done) = done.take()
                {
                    other.run(write);
                    done.send(()).expect("the test waits");
                }
            });
            c.transaction(&transaction);
            c.run("EXISTS k");
            c.stop_interrupting();
            assert_eq!(has_run.try_recv(), Ok(()), "{write}");
            c.script(check);
        }
    }
}

#[test]
fn deletion_during_the_transaction_leaves_the_whole_hash_or_nothing() {
    for mut c in Real::both_kinds() {
        for at in 0..6 {
            c.script("SET k v => OK");
            c.interrupt(move |other, request| {
                if request == at {
                    other.run("DEL k");
                }
            });
            c.transaction(&["DEL k", "HSET k f v g v"]);
            c.stop_interrupting();
            let fields = text(&c.run("HLEN k"));
            assert!(
                fields == "2" || fields == "0",
                "{fields} after request {at}"
            );
        }
    }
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
