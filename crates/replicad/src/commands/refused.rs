//! The Redis commands that `replicad` does not support, with the reason that the error gives.

use super::quoted;
use crate::resp::reply::Reply;

/// Commands, subcommands and options that are refused for the same reason.
pub(super) struct Refused {
    /// Their names: a command, or a command with its subcommand or option.
    pub(super) names: &'static [&'static str],
    /// Why they are refused.
    pub(super) reason: &'static str,
}

/// All that is refused with a reason.
pub(super) static REFUSED: &[Refused] = &[
    Refused {
        names: &[
            "SET IFDEQ",
            "SET IFDNE",
            "DELEX IFDEQ",
            "DELEX IFDNE",
            "DIGEST",
        ],
        reason: "values have no digests; compare the value itself with IFEQ or IFNE",
    },
    Refused {
        names: &["APPEND", "SETRANGE", "SETBIT", "BITFIELD", "BITOP"],
        reason: "values can only be written whole; use GET, change the value in the client, and \
                 write it with SET IFEQ",
    },
    Refused {
        names: &["INCRBYFLOAT", "HINCRBYFLOAT"],
        reason: "counters are integers, because a floating-point sum depends on the order of the \
                 additions",
    },
    Refused {
        names: &[
            "GETRANGE",
            "SUBSTR",
            "GETBIT",
            "BITCOUNT",
            "BITPOS",
            "BITFIELD_RO",
            "LCS",
        ],
        reason: "values can only be read whole; use GET and process the value in the client",
    },
    Refused {
        names: &[
            "RENAME", "RENAMENX", "COPY", "MOVE", "SWAPDB", "SMOVE", "MSETNX",
        ],
        reason: "it changes two keys atomically, but each key is replicated independently",
    },
    Refused {
        names: &[
            "SINTER",
            "SINTERCARD",
            "SINTERSTORE",
            "SUNION",
            "SUNIONSTORE",
            "SDIFF",
            "SDIFFSTORE",
        ],
        reason: "it reads several keys atomically, but each key is replicated independently; \
                 combine the results of SMEMBERS in the client",
    },
    Refused {
        names: &["SPOP"],
        reason: "two nodes could pop the same member concurrently",
    },
    Refused {
        names: &["RANDOMKEY", "SRANDMEMBER", "HRANDFIELD"],
        reason: "there is no random access; use SCAN, SSCAN or HSCAN",
    },
    Refused {
        names: &[
            "LPUSH",
            "LPUSHX",
            "RPUSH",
            "RPUSHX",
            "LPOP",
            "RPOP",
            "LLEN",
            "LRANGE",
            "LINDEX",
            "LSET",
            "LINSERT",
            "LREM",
            "LTRIM",
            "LPOS",
            "LMOVE",
            "LMPOP",
            "RPOPLPUSH",
            "BLPOP",
            "BRPOP",
            "BLMOVE",
            "BLMPOP",
            "BRPOPLPUSH",
        ],
        reason: "there is no list type; the available types are strings, counters, sets and \
                 hashes",
    },
    Refused {
        names: &["HSTRLEN"],
        reason: "use HGET and measure the value in the client",
    },
    Refused {
        names: &["HEXPIRE", "HPEXPIRE", "HTTL", "HPTTL", "HPERSIST"],
        reason: "a deadline belongs to a whole key; use EXPIRE, or one key per field",
    },
    Refused {
        names: &[
            "ZADD",
            "ZREM",
            "ZINCRBY",
            "ZSCORE",
            "ZMSCORE",
            "ZCARD",
            "ZCOUNT",
            "ZLEXCOUNT",
            "ZRANGE",
            "ZRANGESTORE",
            "ZRANGEBYSCORE",
            "ZRANGEBYLEX",
            "ZREVRANGE",
            "ZREVRANGEBYSCORE",
            "ZREVRANGEBYLEX",
            "ZRANK",
            "ZREVRANK",
            "ZREMRANGEBYRANK",
            "ZREMRANGEBYSCORE",
            "ZREMRANGEBYLEX",
            "ZPOPMIN",
            "ZPOPMAX",
            "BZPOPMIN",
            "BZPOPMAX",
            "ZMPOP",
            "BZMPOP",
            "ZINTER",
            "ZINTERCARD",
            "ZINTERSTORE",
            "ZUNION",
            "ZUNIONSTORE",
            "ZDIFF",
            "ZDIFFSTORE",
            "ZRANDMEMBER",
            "ZSCAN",
            "GEOADD",
            "GEODIST",
            "GEOHASH",
            "GEOPOS",
            "GEORADIUS",
            "GEORADIUS_RO",
            "GEORADIUSBYMEMBER",
            "GEORADIUSBYMEMBER_RO",
            "GEOSEARCH",
            "GEOSEARCHSTORE",
        ],
        reason: "there is no sorted set or geospatial type; the available types are strings, \
                 counters, sets and hashes",
    },
    Refused {
        names: &[
            "XADD",
            "XREAD",
            "XREADGROUP",
            "XRANGE",
            "XREVRANGE",
            "XLEN",
            "XDEL",
            "XTRIM",
            "XACK",
            "XCLAIM",
            "XAUTOCLAIM",
            "XPENDING",
            "XGROUP",
            "XINFO",
            "XSETID",
            "PFADD",
            "PFCOUNT",
            "PFMERGE",
            "PFDEBUG",
            "PFSELFTEST",
        ],
        reason: "there is no stream or HyperLogLog type; the available types are strings, \
                 counters, sets and hashes",
    },
    Refused {
        names: &["WATCH", "UNWATCH"],
        reason: "a transaction cannot depend on other keys or on earlier reads; use SET IFEQ or \
                 DELEX IFEQ to change a string only if it is unchanged",
    },
    Refused {
        names: &[
            "EVAL",
            "EVAL_RO",
            "EVALSHA",
            "EVALSHA_RO",
            "SCRIPT",
            "FCALL",
            "FCALL_RO",
            "FUNCTION",
        ],
        reason: "there is no scripting, because a script would have to run atomically",
    },
    Refused {
        names: &[
            "SUBSCRIBE",
            "UNSUBSCRIBE",
            "PSUBSCRIBE",
            "PUNSUBSCRIBE",
            "SSUBSCRIBE",
            "SUNSUBSCRIBE",
            "PUBLISH",
            "SPUBLISH",
            "PUBSUB",
            "MONITOR",
            "CLIENT TRACKING",
            "CLIENT CACHING",
            "CLIENT GETREDIR",
            "CLIENT TRACKINGINFO",
        ],
        reason: "replicad is not a message broker and does not push messages to clients",
    },
    Refused {
        names: &["CLIENT REPLY"],
        reason: "every command gets a reply, because a client could not otherwise learn the \
                 outcome of a write",
    },
    Refused {
        names: &["LOLWUT"],
        reason: "replicad does not generate artwork",
    },
    Refused {
        names: &[
            "SORT",
            "SORT_RO",
            "OBJECT",
            "DUMP",
            "RESTORE",
            "RESTORE-ASKING",
            "MIGRATE",
            "MEMORY",
        ],
        reason: "it depends on Redis's internal storage; use `replicad dump` and `replicad load` \
                 to move data, and R.EXPLAIN to inspect a key",
    },
    Refused {
        names: &["ACL"],
        reason: "the only user is `default`, and its password grants access to all commands",
    },
    Refused {
        names: &["WAIT", "WAITAOF"],
        reason: "a write already waits for the replicas that its consistency level requires; set \
                 the level with R.LEVEL",
    },
    Refused {
        names: &[
            "CLUSTER",
            "REPLICAOF",
            "SLAVEOF",
            "ROLE",
            "FAILOVER",
            "SYNC",
            "PSYNC",
            "REPLCONF",
            "ASKING",
            "READONLY",
            "READWRITE",
        ],
        reason: "there is no primary and there are no hash slots; any node accepts any command, \
                 and REPLICAD STATUS describes the cluster",
    },
    Refused {
        names: &[
            "SAVE",
            "BGSAVE",
            "BGREWRITEAOF",
            "LASTSAVE",
            "SHUTDOWN",
            "DEBUG",
            "LATENCY",
            "SLOWLOG",
            "MODULE",
            "CONFIG SET",
            "CONFIG REWRITE",
            "CONFIG RESETSTAT",
            "CLIENT KILL",
            "CLIENT LIST",
            "CLIENT PAUSE",
            "CLIENT UNPAUSE",
            "CLIENT UNBLOCK",
            "CLIENT NO-EVICT",
            "CLIENT NO-TOUCH",
        ],
        reason: "nodes are administered from the command line on their own machine, not by clients",
    },
];

/// The refusal of a command, if there is a reason for it.
pub(super) fn command(name: &[u8]) -> Option<Reply> {
    refusal(&quoted(name))
}

/// The refusal of a subcommand or option of a command, if there is a reason for it.
pub(super) fn part(command: &str, part: &[u8]) -> Option<Reply> {
    refusal(&format!("{command} {}", quoted(part)))
}

fn refusal(name: &str) -> Option<Reply> {
    REFUSED.iter().find_map(|refused| {
        let mut names = refused.names.iter();
        let known = names.find(|known| known.eq_ignore_ascii_case(name))?;
        Some(Reply::error(format!(
            "{known} is not supported: {}",
            refused.reason
        )))
    })
}
