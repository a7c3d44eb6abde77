//! Hashes and sets.

use super::script::on_both_kinds_of_node;
use super::*;

#[test]
fn fields_of_a_hash_are_written_read_and_deleted() {
    on_both_kinds_of_node(
        "HGETALL h => []; HGET h a => nil; HLEN h => 0; HDEL h a => 0; HSCAN h 0 => ['0' []]
         HSET h b 1 a 0 a 2 => 2; HMSET h b 3 c x => OK; HSETNX h a 9 => 0; HSETNX h d 4 => 1
         HGET h a => '2'; HMGET h b z b => ['3' nil '3']; HEXISTS h a => 1; HEXISTS h z => 0
         HKEYS h => ['a' 'b' 'c' 'd']; HVALS h => ['2' '3' 'x' '4']; HLEN h => 4; TYPE h => hash
         HINCRBY h a 5 => 7; HINCRBY h e -1 => -1; HDEL h c c d e z => 3
         HGETALL h => ['a':'7' 'b':'3']; HSCAN h 0 COUNT 1 => ['0' ['a' '7' 'b' '3']]
         HSCAN h 0 NOVALUES MATCH b* => ['0' ['b']]; DEL h => 1; EXISTS h => 0",
    );
}

#[test]
fn members_of_a_set_are_added_read_and_removed() {
    on_both_kinds_of_node(
        "SMEMBERS s => []; SREM s a => 0; SADD s b a b => 2; SADD s a c => 1; SCARD s => 3
         SMEMBERS s => ['a' 'b' 'c']; SISMEMBER s a => 1; SMISMEMBER s z a => [0 1]
         SSCAN s 0 MATCH [ab] => ['0' ['a' 'b']]; SREM s a a z => 1; SREM s b c => 2
         TYPE s => none",
    );
}

#[test]
fn invalid_arguments_and_other_types_are_rejected() {
    on_both_kinds_of_node(
        "HSET h a 1 b => -ERR wrong number of arguments for 'hset' command
         HMSET h a 1 b => -ERR wrong number of arguments for 'hmset' command
         HSET h a 1 s x => 2; HINCRBY h s 1 => -ERR hash value is not an integer
         HINCRBY h a x => -ERR value is not an integer or out of range
         HINCRBY h a 9223372036854775807 => -ERR increment or decrement would overflow
         HSCAN h x => -ERR invalid cursor; HSCAN h 7 => -ERR invalid cursor: it has expired
         HSCAN h 0 COUNT 0 => -ERR syntax error; HSCAN h 0 MATCH => -ERR syntax error
         HSCAN h 0 TYPE hash => -ERR HSCAN option is not; SSCAN s 0 NOVALUES => -ERR syntax error
         SET t v => OK; INCR n => 1; SADD s a => 1
         HSET t f v => -WRONGTYPE; HSET n f v => -WRONGTYPE; HSET s f v => -WRONGTYPE
         HGETALL t => -WRONGTYPE; HLEN n => -WRONGTYPE; HSCAN s 0 => -WRONGTYPE
         SADD h a => -WRONGTYPE; SCARD h => -WRONGTYPE; SREM t a => -WRONGTYPE",
    );
}

#[test]
fn a_scan_of_a_large_collection_returns_each_lasting_element_once() {
    for (add, remove, scan, value) in [
        ("SADD", "SREM", "SSCAN k CURSOR COUNT 200", ""),
        ("HSET", "HDEL", "HSCAN k CURSOR COUNT 200 NOVALUES", " v"),
    ] {
        let mut c = Real::replica();
        let all: String = (0..600).map(|n| format!(" m{n:03}{value}")).collect();
        c.script(&format!("{add} k{all} => 600"));
        let mut cursor = "0".to_owned();
        let mut found = Vec::new();
        for page in 0..3 {
            let Reply::Array(reply) = c.run(&scan.replace("CURSOR", &cursor)) else {
                panic!("a page is an array");
            };
            let [Reply::Bulk(next), Reply::Array(items)] = &reply[..] else {
                panic!("a page has a cursor and items: {reply:?}");
            };
            cursor = String::from_utf8_lossy(next).into_owned();
            assert_eq!(cursor == "0", page == 2);
            found.extend(items.iter().cloned());
            c.script(&format!("{remove} k m{:03} => 1", page * 200 + 199));
        }
        let expected: Vec<_> = (0..600).map(|n| Reply::text(format!("m{n:03}"))).collect();
        assert_eq!(found, expected);
    }
}

#[test]
fn limits_on_collections_and_their_replies_are_named() {
    let limits = Limits {
        max_reply_bytes: 10,
        max_value_bytes: 8,
        ..Limits::default()
    };
    let mut c = Connection::with(limits);
    c.script(
        "HSET h a 12345678 b 12345678 => 2; HGETALL h => -ERR the reply is over the limit of 10
         HSET h a 123456789 => -ERR value of 9 bytes; SETEX k 1 123456789 => -ERR value of 9 bytes",
    );
    let size = 11;
    let limit = 10;
    let error = RequestError::CellTooLarge { size, limit };
    c.node.state().failures.insert(b'h', error);
    let error = c.error("HSET h c v");
    assert!(error.starts_with("ERR the set or hash would grow to 11 bytes, over the limit of 10"));
    assert!(error.contains("limits.peer_frame_bytes"), "{error}");
}

#[test]
fn a_reply_without_budget_is_read_again_at_its_turn() {
    let mut c = Connection::new();
    let value = "v".repeat(2_000);
    c.script(&format!("HSET h f {value} => 1"));
    let unread = Unread::new(usize::MAX).of_connection();
    c.session.allowance = Allowance::of(1, &unread);
    c.forget_requests();
    for started in [c.start("HGET h f"), c.start("HGET h f")] {
        let Started::Waiting(mut reply) = started else {
            panic!("reads overlap")
        };
        assert_eq!(ready(&mut reply), Reply::text(value.clone()));
    }
    // Each command reads both keyspaces.
    assert_eq!(c.request_count(), 2 * 2 + 1);
}
