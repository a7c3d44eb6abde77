//! A session that knows which key each of its writes has changed.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::CausalContext;
use replica::api::{PartitionId, Placement};
use replica::{Command, Guarantees, Level, RequestError, Session, Token};
use std::collections::BTreeMap;

use crate::schedules::{A, B, C};
use crate::support::{Bench, put};

fn resume(token: Token) -> Session {
    Session::resume(Placement::new(3, 3, 1), Guarantees::default(), token)
}

/// Runs a command at level `One`, and records its outcome if the node replies at once.
fn run(bench: &mut Bench, session: &mut Session, node: u32, command: Command) -> u64 {
    let key = command.key().clone();
    let request = bench.ask(node, session.request(command, Level::One).within(10));
    if let Some(Ok(outcome)) = bench.reply(request) {
        session.note_per_key(&key, outcome).expect("small");
    }
    request
}

fn get(key: &'static str) -> Command {
    Command::get(Bytes::from_static(key.as_bytes()))
}

/// Returns a session that has used C while C was cut off. Another client has written there too.
fn with_writes_only_at_c() -> (Bench, Session) {
    let mut bench = Bench::new(3, |_| ());
    let mut session = resume(Token::default());
    for key in ["written", "deleted", "seen", "read", "untouched"] {
        bench.put_at(A, key, "kept", Level::One);
    }
    bench.settle();
    bench.put_at(C, "seen", "lost", Level::One);
    bench.put_at(C, "unseen", "lost", Level::One);
    let delete = Command::delete("deleted".into());
    for command in [put("written", "lost"), delete, get("seen"), get("read")] {
        run(&mut bench, &mut session, C, command);
    }
    bench.lose_all();
    (bench, session)
}

#[test]
fn lost_write_fails_only_the_reads_of_its_own_key() {
    let (mut bench, session) = with_writes_only_at_c();
    bench.lose_data(C);
    bench.settle();
    bench.settle();
    let mut handed_over = resume(Token::default());
    let token = Token::from_bytes(&session.token().to_bytes()).expect("its own bytes");
    handed_over.token_mut().join(&token);
    for mut session in [session, handed_over] {
        for key in ["read", "untouched"] {
            let found = run(&mut bench, &mut session, B, get(key));
            assert_eq!(bench.read(found), Some("kept"), "{key}");
        }
        for key in ["written", "deleted", "seen"] {
            let refused = run(&mut bench, &mut session, B, get(key));
            let RequestError::SessionLost { partition, lost } = bench.failure(refused) else {
                panic!("{key}: {:?}", bench.reply(refused));
            };
            session.token_mut().prune(*partition, lost);
        }
        assert!(session.token().to_bytes().len() < 24, "only times are left");
    }
}

#[test]
fn read_waits_only_for_the_missing_writes_of_its_own_key() {
    let (mut bench, mut session) = with_writes_only_at_c();
    for (key, waits) in [("read", false), ("untouched", false), ("written", true)] {
        let read = run(&mut bench, &mut session, B, get(key));
        assert_eq!(bench.reply(read).is_none(), waits, "{key}");
    }
}

#[test]
fn token_with_keys_keeps_the_stored_format_and_every_dependency() {
    type Stored = (
        Timestamp,
        Timestamp,
        BTreeMap<PartitionId, (CausalContext, CausalContext)>,
    );
    let (_, session) = with_writes_only_at_c();
    let bytes = session.token().to_bytes();
    let ((_, _, partitions), rest): (Stored, _) =
        postcard::take_from_bytes(&bytes).expect("the same format");
    assert!(rest.is_empty());
    let (read, written) = &partitions[&PartitionId(0)];
    assert!(written.includes(&session.floor_of_reads(b"written").context));
    assert!(read.includes(&session.floor_of_reads(b"seen").context));
    assert_eq!((read.event_count(), written.event_count()), (1, 2));
}

#[test]
fn token_with_too_many_keys_stays_small_and_keeps_every_dependency() {
    let mut bench = Bench::new(3, |_| ());
    let mut joined = resume(Token::default());
    let keys: Vec<String> = (0..600).map(|key| key.to_string()).collect();
    for keys in keys.chunks(200) {
        let mut session = resume(Token::default());
        for key in keys {
            let put = Command::put(key.clone().into(), "v".into());
            run(&mut bench, &mut session, C, put);
        }
        assert!(session.token().to_bytes().len() < 4_096);
        joined.token_mut().join(session.token());
    }
    assert!(joined.token().to_bytes().len() < 4_096);
    for key in &keys {
        let floor = joined.floor_of_reads(key.as_bytes());
        assert!(floor.context.contains(bench.live(C, key).expect("written")));
    }
}

#[test]
fn full_token_records_the_key_of_a_new_write() {
    let mut bench = Bench::new(3, |_| ());
    let mut session = resume(Token::default());
    for key in 0..200 {
        let put = Command::put(key.to_string().into(), "v".into());
        run(&mut bench, &mut session, C, put);
    }
    run(&mut bench, &mut session, C, put("last", "v"));
    let dot = bench.live(C, "last").expect("written");
    assert!(session.floor_of_reads(b"last").context.contains(dot));
    assert!(!session.floor_of_reads(b"other").context.contains(dot));
}
