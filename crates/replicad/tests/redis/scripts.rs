//! Fixed sequences of commands. A script separates its commands with `; `, and starts without keys.

/// Cases that random commands reach rarely or never. Both servers must reply alike.
pub(crate) const ALIKE: &[&str] = &[
    // Deadlines that are invalid or overflow change nothing.
    "SET k v; SET k w EX 0; SET k w PX -1; SET k w EXAT 0; SET k w EX x; SET k w EX; GET k",
    "SET k v EX 9223372036854775807; SET k v PX 9223372036854775807; EXISTS k",
    "SET k v EX 100000 PX 100000000; SET k v EX 100000 KEEPTTL; SET k v NX XX; EXISTS k",
    "SETEX k 0 v; PSETEX k -1 v; SETEX k x v; SETEX k 9223372036854775807 v; EXISTS k",
    "SET k v; EXPIRE k 9223372036854775807; PEXPIRE k 9223372036854775807; \
     EXPIREAT k 9223372036854775807; EXPIRE k -9223372036854775807; TTL k",
    "SET k v; EXPIRE k 100000 NX XX; EXPIRE k 100000 GT LT; EXPIRE k 100000 SOON; TTL k",
    "SET k v; GETEX k EX 0; GETEX k EX 100000 PERSIST; GETEX k KEEPTTL; GETEX k NX; TTL k",
    "set k v ex 100000 nx; expire k 200000 gt; ttl k; getex k persist; ttl k",
    // A past deadline deletes a key of any type, and its successor starts afresh.
    "SET k v; EXPIRE k -1; EXISTS k; SET k v PXAT 1; GET k; SETNX k w; TTL k",
    "INCRBY k 5; PEXPIREAT k 1; TYPE k; INCR k; TTL k",
    "SADD k a b; EXPIREAT k 0; SADD k c; SMEMBERS k; TTL k",
    "HSET k a 1; PEXPIRE k 0; HSET k b 2; HGETALL k; TTL k",
    "SET k v; GETEX k PXAT 1; GET k",
    // Edits keep a deadline. Replacing or emptying a key drops it.
    "SET k 5 EXAT 4000000000; INCR k; EXPIRETIME k; SET k v KEEPTTL; EXPIRETIME k; GETSET k w; TTL k",
    "INCR k; EXPIREAT k 4000000000; DECR k; EXPIRETIME k; SET k v KEEPTTL; EXPIRETIME k",
    "SADD k a; EXPIREAT k 4000000000; SADD k b; EXPIRETIME k; SREM k a b; TTL k; SADD k c; TTL k",
    "HSET k a 1; EXPIREAT k 4000000000; HINCRBY k a 1; EXPIRETIME k; HDEL k a; HSET k b 1; TTL k",
    "HSET k a 1; EXPIREAT k 4000000000; DEL k; HSET k a 1; TTL k",
    "SADD k a; EXPIREAT k 4000000009; EXPIREAT k 4000000001; EXPIRETIME k; PERSIST k; PERSIST k",
    // Integers.
    "INCRBY k 0; GET k; DECRBY k 9223372036854775807; DECRBY k 2; GET k",
    "SET k 9223372036854775807; INCR k; DECR k; INCRBY k 2; GET k",
    "SET k -9223372036854775808; DECR k; INCRBY k 0; DECRBY k -9223372036854775808; GET k",
    "SET k +1; INCR k; SET k 01; INCR k; SET k -0; INCR k; SET k 1.0; INCR k",
    "HSET k f 9223372036854775807 g 01; HINCRBY k f 1; HINCRBY k g 1; HINCRBY k h 0; HGETALL k",
    // Hashes and scans.
    "HSET k f 1 f 2; HGET k f; HSET k f; HSET k f 1 g; HMSET k f 1 g; HDEL k f f; EXISTS k",
    "HSCAN k 0; SSCAN k 0; HSET k f 1; HSCAN k x; HSCAN k 0 COUNT 0; HSCAN k 0 MATCH; SSCAN k 0",
    "SADD k a; SSCAN k 0 COUNT x; SSCAN k 0 TYPE set; HSCAN k 0",
    // Blocks.
    "EXEC; DISCARD; MULTI; EXEC; MULTI; MULTI; SET k v; EXEC; GET k",
    "MULTI; SET k v; NONSENSE; EXEC; GET k; MULTI; SET k v; GET; EXEC; GET k",
    "MULTI; SET k v; SADD k a; INCR k; GET k; EXEC",
    "MULTI; INCR k; EXPIRE k 100000 NX; TTL k; DEL k; HSET k f 1; TYPE k; TTL k; EXEC",
    "MULTI; MSET a 1 b 2; EXPIRE a 100000; EXPIRE b 100000; MGET a b; EXEC; TTL a; TTL b",
    "MULTI; SET a 1; KEYS *; FLUSHDB; SET b 2; DBSIZE; EXEC; MGET a b",
    "MULTI; SET k v; DISCARD; GET k",
    "SET a 1; INCR b; SADD c x; HSET d f 1; KEYS *; FLUSHDB SOON; FLUSHDB SYNC; KEYS *; DBSIZE",
    "SET a 1; FLUSHDB ASYNC; GET a",
];

/// The intended differences: a script, and our reply to its last command, to which Redis replies
/// otherwise. The command reference gives the reasons. The generator avoids these cases.
pub(crate) const DIFFERENT: &[(&str, &str)] = &[
    // A block refuses a command that replicad does not support, and is then discarded.
    ("MULTI; SET k v; LPUSH l a; EXEC", "Error(\"EXECABORT\")"),
    // The commands on a key are one write, so no command that runs alone may come between them.
    (
        "MULTI; SET k v; KEYS *; GET k; EXEC",
        "Error(\"EXECABORT\")",
    ),
    // Arguments are checked before the key is read.
    ("GETEX k EX 0", "Error(\"ERR\")"),
    ("SSCAN k 0 MATCH", "Error(\"ERR\")"),
    // There is one database.
    ("SELECT 1", "Error(\"ERR\")"),
    // A block is not atomic across keys, so it cannot depend on other keys either.
    ("WATCH k", "Error(\"ERR\")"),
    // There are no lists, sorted sets, scripts or channels.
    ("LPUSH k a", "Error(\"ERR\")"),
    ("ZADD k 1 a", "Error(\"ERR\")"),
    ("EVAL return(1) 0", "Error(\"ERR\")"),
    ("PUBLISH channel message", "Error(\"ERR\")"),
];
