//! A key moves between the two keyspaces while another client uses it.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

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

    fn stop_interrupting(&self) {
        *self.node.interruption.lock().expect("no panic") = None;
    }
}

#[test]
fn key_exists_between_the_requests_of_a_transaction_that_changes_its_type() {
    for (lines, replies) in [
        (&TO_HASH[..], "[1 1]"),
        (&["DEL k", "SADD k m", "EXPIRE k 9", "SCARD k"], "[1 1 1 1]"),
        (&["DEL k", "INCR k", "INCR k"], "[1 1 2]"),
    ] {
        for mut c in Real::both_kinds() {
            c.script("SET k v => OK");
            let (started, readers) = mpsc::channel();
            c.interrupt(move |other, _| {
                assert!(!text(&other.run("KEYS *")).contains("retype"));
                // A read may have to wait for the transaction.
                let mut reader = other.another();
                let reader = thread::spawn(move || reader.script("EXISTS k => 1"));
                let start = Instant::now();
                while !reader.is_finished() && start.elapsed() < Duration::from_millis(50) {
                    thread::yield_now();
                }
                started.send(reader).expect("the test waits");
            });
            assert_eq!(text(&c.transaction(lines)), replies);
            c.stop_interrupting();
            readers
                .iter()
                .for_each(|it| it.join().expect("the key exists"));
            c.interrupt(|other, _| other.script("EXISTS k => 1"));
            assert_eq!(text(&c.transaction(&TO_STRING)), "[1 OK]");
            c.stop_interrupting();
        }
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
    for mut c in Real::without_locks() {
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
fn transaction_undoes_no_write_to_its_hash_and_loses_none_of_its_own() {
    for (write, check) in [
        ("SET k w", "EXISTS k => 1"),
        ("HSET k g v", "HLEN k => 2"),
        ("HDEL k f", "EXISTS k => 0"),
    ] {
        let mut applied = 0;
        for at in 0..8 {
            let [mut c, _] = Real::without_locks();
            c.script("SET k v => OK");
            let (written, replies) = mpsc::channel();
            c.interrupt(move |other, request| {
                if request == at {
                    written
                        .send(text(&other.run(write)))
                        .expect("the test waits");
                }
            });
            c.transaction(&TO_HASH);
            c.stop_interrupting();
            if replies.iter().any(|reply| reply == "1" || reply == "OK") {
                applied += 1;
                c.script(check);
            }
        }
        assert!(applied > 0, "{write}");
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

#[test]
fn transaction_whose_connection_ends_while_it_posts_its_notice_deletes_nothing() {
    let mut c = Real::replica();
    c.script("SET k v => OK");
    let (sizes, seen) = mpsc::channel();
    c.interrupt(move |other, _| sizes.send(other.run("DBSIZE")).expect("the test waits"));
    c.transaction(&TO_HASH);
    c.stop_interrupting();
    c.script("DBSIZE => 1");
    let after_post = seen.iter().position(|size| size == Reply::Integer(2));
    let after_post = after_post.expect("the transaction posts a notice");

    let mut c = Real::replica();
    c.script("SET k v => OK");
    let mut guard = Some(c.session.write_guard());
    c.interrupt(move |_, request| {
        if request as usize + 1 == after_post {
            drop(guard.take());
        }
    });
    c.transaction(&TO_HASH);
    c.stop_interrupting();
    c.another().script("GET k => 'v'; DBSIZE => 1");
}
