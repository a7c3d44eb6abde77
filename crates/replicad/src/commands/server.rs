//! The node as a server: INFO, COMMAND, CONFIG, TIME.

use bytes::Bytes;
use replica::protocol::Counters;
use std::fmt::{Display, Write};
use std::sync::atomic::Ordering;

use super::table::{self, ADMIN, Keys, READ, READ_MUCH, Spec, command};
use super::{Session, Started, glob, is, order, quoted, syntax, unknown_subcommand, wrong_arity};
use crate::backend::{Impairment, NodeState};
use crate::backpressure::memory;
use crate::model::unix_time;
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "INFO [section ...]",
        -1,
        READ_MUCH,
        Keys::NONE,
        "server",
        "Returns information about this node, which presents itself as a standalone Redis 7.2 \
         primary. replicad_version is the real version, used_memory is the resident memory, and \
         Keyspace counts only this node's keys. In the section Node, stores_all_keys is 1 if the \
         node forwards no commands.",
        info,
    ),
    command(
        "COMMAND [COUNT|LIST|INFO|DOCS|GETKEYS|HELP [argument ...]]",
        -1,
        READ_MUCH,
        Keys::NONE,
        "server",
        "Lists and describes the supported commands, or extracts the keys from a command.",
        commands,
    ),
    command(
        "CONFIG GET pattern [pattern ...]",
        -2,
        ADMIN,
        Keys::NONE,
        "server",
        "Returns the few settings that Redis clients and tools query.",
        config,
    ),
    command(
        "TIME",
        1,
        READ,
        Keys::NONE,
        "server",
        "Returns this node's clock as Unix seconds and microseconds.",
        time,
    ),
];

/// The Redis version that INFO reports. Clients derive from it which connection commands they can
/// send, such as `HELLO` and `CLIENT SETINFO`.
const REDIS_VERSION: &str = "7.2.0";

fn info(session: &mut Session, arguments: &[Bytes]) -> Started {
    let is_named = |name: &str| arguments.iter().any(|argument| is(argument, name));
    let all =
        arguments.is_empty() || is_named("all") || is_named("default") || is_named("everything");
    let mut text = String::new();
    sections(session, |title, fields| {
        if all || is_named(title) {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            let _ = write!(text, "{gap}# {title}\r\n");
            for (name, value) in fields {
                let _ = write!(text, "{name}:{value}\r\n");
            }
        }
    });
    Reply::text(text).into()
}

/// Calls `section` with the title and the fields of each section of INFO.
#[rustfmt::skip]
fn sections(session: &Session, mut section: impl FnMut(&str, &[(&str, &dyn Display)])) {
    let backend = session.backend();
    let info = backend.info();
    let limits = backend.limits();
    let impairments = backend.impairments();
    let connections = session.shared.connections.load(Ordering::Relaxed);
    let used_memory = memory::resident_bytes();
    let max_memory = session.backend().limits().max_memory_bytes;
    let metrics = &session.shared.metrics;
    let is_loading = matches!(info.state, NodeState::Recovering | NodeState::Waiting);
    let expires = backend.expiring_count();
    let cluster = backend.cluster().map(|id| id.to_string());
    let layout_version = backend.layout().map_or(0, |layout| layout.version());
    let partitions = backend.partition_statuses();
    let is_catching_up = partitions.iter().any(|partition| partition.is_catching_up);
    let counters = partitions.iter().map(|partition| partition.counters);
    let counters = counters.fold(Counters::default(), Counters::plus);

    section("Server", &[
        ("redis_version", &REDIS_VERSION),
        ("redis_mode", &"standalone"),
        ("replicad_version", &env!("CARGO_PKG_VERSION")),
        ("arch_bits", &usize::BITS),
        ("process_id", &std::process::id()),
        ("tcp_port", &info.port),
        ("uptime_in_seconds", &info.uptime.as_secs()),
    ]);
    section("Clients", &[
        ("connected_clients", &connections),
        ("maxclients", &limits.max_connections),
        ("blocked_clients", &"0"),
    ]);
    section("Memory", &[
        ("used_memory", &used_memory),
        ("used_memory_rss", &used_memory),
        ("maxmemory", &max_memory),
        ("maxmemory_policy", &"noeviction"),
    ]);
    section("Persistence", &[
        ("loading", &u8::from(is_loading)),
        ("rdb_bgsave_in_progress", &"0"),
        ("aof_rewrite_in_progress", &"0"),
    ]);
    section("Stats", &[
        ("total_connections_received", &metrics.accepted.get()),
        ("total_commands_processed", &metrics.completed.get()),
        ("total_net_input_bytes", &metrics.bytes_received.get()),
        ("total_net_output_bytes", &metrics.bytes_sent.get()),
        ("rejected_connections", &metrics.refused.get()),
    ]);
    section("Replication", &[
        ("role", &"master"),
        ("connected_slaves", &"0"),
    ]);
    section("Cluster", &[("cluster_enabled", &"0")]);
    section("Node", &[
        ("node", &info.node.0),
        ("state", &info.state.as_str()),
        ("rejects_writes", &Impairment::list(&impairments)),
        ("cluster_id", &cluster.unwrap_or_default()),
        ("layout_version", &layout_version),
        ("nodes", &info.nodes),
        ("write_quorum", &info.write_quorum),
        ("read_quorum", &info.read_quorum),
        ("stores_all_keys", &u8::from(backend.owns_everything())),
        ("conflict", &backend.conflict().as_str()),
        ("max_key_bytes", &limits.max_key_bytes),
        ("max_value_bytes", &limits.max_value_bytes),
        ("max_collection_bytes", &backend.max_collection_bytes()),
        ("catching_up", &u8::from(is_catching_up)),
        ("fetched_new_bytes", &counters.fetched_new_bytes),
        ("fetched_duplicate_bytes", &counters.fetched_duplicate_bytes),
    ]);
    section("Keyspace", &[("db0", &format!("keys={},expires={expires},avg_ttl=0", info.keys))]);
}

fn commands(_: &mut Session, arguments: &[Bytes]) -> Started {
    let Some((subcommand, names)) = arguments.split_first() else {
        return Reply::Array(table::all().map(description).collect()).into();
    };
    let reply = match (&*quoted(subcommand).to_lowercase(), names) {
        ("count", []) => Reply::count(table::all().count()),
        ("list", []) => {
            let names = table::all().map(|spec| Reply::text(spec.name.to_lowercase()));
            Reply::Array(names.collect())
        }
        ("getkeys", [name, ..]) => keys_of(name, names),
        ("info", []) => Reply::Array(table::all().map(description).collect()),
        ("info", _) => {
            let described = |name: &Bytes| table::find(name).map_or(Reply::Null, description);
            Reply::Array(names.iter().map(described).collect())
        }
        ("docs", _) => {
            let wanted =
                |spec: &&Spec| names.is_empty() || names.iter().any(|it| is(it, spec.name));
            Reply::Map(table::all().filter(wanted).map(documentation).collect())
        }
        _ => unknown_subcommand("COMMAND", subcommand),
    };
    reply.into()
}

/// The keys among the words of a command.
fn keys_of(name: &[u8], words: &[Bytes]) -> Reply {
    let Some(spec) = table::find(name).filter(|spec| spec.accepts(words.len())) else {
        return Reply::error("Invalid command specified, or a wrong number of its arguments");
    };
    let keys = order::keys_of(spec, words);
    if keys.is_empty() {
        Reply::error("The command has no key arguments")
    } else {
        Reply::Array(keys.into_iter().map(Reply::Bulk).collect())
    }
}

/// What `COMMAND INFO` says of one command, in the ten fields of Redis 7.
fn description(spec: &Spec) -> Reply {
    Reply::Array(vec![
        Reply::text(spec.name.to_lowercase()),
        Reply::Integer(spec.arity),
        Reply::Array(spec.flags.iter().map(|flag| Reply::Simple(flag)).collect()),
        Reply::count(spec.keys.first),
        Reply::Integer(spec.keys.last),
        Reply::count(spec.keys.step),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
    ])
}

fn documentation(spec: &Spec) -> (Reply, Reply) {
    let mut fields = vec![
        ("summary", Reply::text(spec.summary)),
        ("since", Reply::text("0.1.0")),
        ("group", Reply::text(spec.group)),
        ("syntax", Reply::text(spec.syntax)),
    ];
    let arguments = syntax::arguments(spec.syntax);
    fields.extend(arguments.map(|arguments| ("arguments", arguments)));
    (Reply::text(spec.name.to_lowercase()), Reply::fields(fields))
}

fn time(_: &mut Session, _: &[Bytes]) -> Started {
    let since = unix_time();
    let parts = [since.as_secs(), since.subsec_micros().into()];
    Reply::Array(parts.map(|part| Reply::text(part.to_string())).into()).into()
}

/// `CONFIG GET pattern ...`: the settings that client libraries and tools look at. Nothing can be
/// set.
fn config(session: &mut Session, arguments: &[Bytes]) -> Started {
    let subcommand = &arguments[0];
    let patterns = &arguments[1..];
    if !is(subcommand, "get") {
        return unknown_subcommand("CONFIG", subcommand).into();
    }
    if patterns.is_empty() {
        return wrong_arity("config|get").into();
    }
    if let Err(error) = glob::check_length(patterns) {
        return Reply::error(error).into();
    }
    let patterns: Vec<_> = patterns
        .iter()
        .map(|pattern| pattern.to_ascii_lowercase())
        .collect();
    let matching = settings(session)
        .into_iter()
        .filter(|(name, _)| patterns.iter().any(|p| glob::matches(p, name.as_bytes())))
        .map(|(name, value)| (name, Reply::text(value)));
    Reply::fields(matching).into()
}

fn settings(session: &Session) -> Vec<(&'static str, String)> {
    let limits = session.backend().limits();
    let idle = limits.idle_timeout;
    let max_memory = session.backend().limits().max_memory_bytes;
    vec![
        ("appendonly", "yes".into()),
        ("databases", "1".into()),
        ("maxclients", limits.max_connections.to_string()),
        ("maxmemory", max_memory.to_string()),
        ("maxmemory-policy", "noeviction".into()),
        ("port", session.backend().info().port.to_string()),
        ("proto-max-bulk-len", limits.max_value_bytes.to_string()),
        ("save", String::new()),
        ("timeout", idle.map_or(0, |idle| idle.as_secs()).to_string()),
    ]
}
