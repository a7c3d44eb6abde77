//! The bodies of this crate's fuzz targets. Each function takes arbitrary bytes and panics if it
//! finds a bug. A test can therefore replay saved inputs without the fuzzer.

use bytes::{Bytes, BytesMut};
use redis_protocol::{resp2, resp3};
use replica::api::RequestId;
use replica::policies::register::Register;
use replica::protocol::{Node, Now};
use replica::{Config, Level, MultiValue, NodeId};
use replica_runtime::host::wire;
use std::sync::Arc;
use tokio::sync::watch;

use crate::backend::Backend;
use crate::commands::{Shared, may_be_stored_key};
use crate::limits::Limits;
use crate::model::password::Queue;
use crate::model::policies::{Records, StorePolicy, StringPolicy};
use crate::model::store::{ConflictPolicy, Operation, StoreRequest};
use crate::node::stepped::{Stepped, check_invariants};
use crate::node::wire::{KeyspaceMessage, PeerMessage};
use crate::resp::admit::{Admitted, Admitter, ProtocolError};
use crate::resp::reply::Protocol;
use crate::server::connection;
use replica_runtime::net::tcp::check_first_frame;

/// Fuzzes the parser of client commands. The first byte of `input` is a chunk size.
///
/// Checks that the remaining bytes yield the same commands whole and in chunks, and that no command
/// has too many arguments.
pub fn client(input: &[u8]) {
    let Some((piece, bytes)) = input.split_first() else {
        return;
    };
    let limits = small_limits();
    let whole = admitted(bytes, bytes.len().max(1), &limits);
    let pieces = admitted(bytes, usize::from(*piece).max(1), &limits);
    assert_eq!(whole, pieces, "cutting at {piece} changes what is admitted");
    for command in whole.0 {
        if let Admitted::Command(words) = command {
            assert!(words.len() <= limits.max_arguments, "{} words", words.len());
        }
    }
}

/// Returns limits that short inputs can exceed.
fn small_limits() -> Limits {
    Limits {
        max_key_bytes: 64,
        max_value_bytes: 256,
        max_arguments: 16,
        max_frame_bytes: 1024,
        max_skipped_bytes: 4096,
        max_reply_bytes: 4096,
        scan_cursors: 4,
        ..Limits::default()
    }
}

/// The commands in a stream that arrives in pieces, and how it ends.
fn admitted(
    bytes: &[u8],
    piece: usize,
    limits: &Limits,
) -> (Vec<Admitted>, Result<(), ProtocolError>) {
    let mut admitter = Admitter::new(limits, may_be_stored_key);
    let mut buffer = BytesMut::new();
    let mut commands = Vec::new();
    for piece in bytes.chunks(piece) {
        buffer.extend_from_slice(piece);
        loop {
            match admitter.next(&mut buffer) {
                Ok(Some(command)) => commands.push(command),
                Ok(None) => break,
                Err(error) => return (commands, Err(error)),
            }
        }
    }
    (commands, Ok(()))
}

/// Fuzzes the execution of client commands on an in-memory cluster of three nodes. The first byte
/// of `input` chooses the conflict policy and the replication factor.
///
/// Checks that each command gets one reply in the negotiated protocol version, and that the
/// replicas keep their invariants.
pub fn commands(input: &[u8]) {
    let Some((first, bytes)) = input.split_first() else {
        return;
    };
    let owners = 2 + u32::from(first / 4 % 2);
    match first % 4 {
        0 => commands_of::<Register>(ConflictPolicy::Hybrid, owners, bytes),
        1 => commands_of::<Register>(ConflictPolicy::Lamport, owners, bytes),
        2 => commands_of::<Register>(ConflictPolicy::Caller, owners, bytes),
        _ => commands_of::<MultiValue>(ConflictPolicy::Siblings, owners, bytes),
    }
}

fn commands_of<S: StringPolicy>(conflict: ConflictPolicy, owners: u32, bytes: &[u8]) {
    let limits = small_limits();
    let (commands, ended) = admitted(bytes, bytes.len().max(1), &limits);
    let cluster = Arc::new(Stepped::<S>::new(conflict, owners, limits));
    let backend = Arc::clone(&cluster) as Arc<dyn Backend>;
    let replies = replies(backend, bytes);
    let mut rest = &replies[..];
    let mut protocol = Protocol::default();
    for command in &commands {
        let words: &[Bytes] = match command {
            Admitted::Command(words) => words,
            Admitted::Refused(_) => &[],
        };
        protocol = protocol_behind(words, protocol, rest);
        rest = after_reply(rest, protocol).unwrap_or_else(|cause| {
            panic!(
                "{command:?} has no reply of version {}: {cause}",
                protocol.version()
            )
        });
        if words
            .first()
            .is_some_and(|name| name.eq_ignore_ascii_case(b"quit"))
            && rest.is_empty()
        {
            return cluster.check_invariants();
        }
    }
    if ended.is_err() {
        rest = after_reply(rest, protocol).expect("what is no command is answered");
    }
    assert_eq!(rest, b"", "more is answered than was asked");
    cluster.check_invariants();
}

/// Returns all replies of a node to these bytes.
fn replies(backend: Arc<dyn Backend>, bytes: &[u8]) -> Vec<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.expect("a runtime without input and output");
    let shared = Arc::new(Shared::new(backend, None));
    let (_stop, stopped) = watch::channel(false);
    let mut replies = Vec::new();
    let served = connection::run(bytes, &mut replies, shared, Queue::default(), stopped);
    runtime
        .block_on(served)
        .expect("memory neither fails nor stalls");
    replies
}

/// Returns the protocol version of a command's reply. HELLO and RESET can change it.
fn protocol_behind(words: &[Bytes], before: Protocol, reply: &[u8]) -> Protocol {
    let is = |at: usize, text: &str| {
        let word = words.get(at);
        word.is_some_and(|word| word.eq_ignore_ascii_case(text.as_bytes()))
    };
    if is(0, "reset") && reply.starts_with(b"+") {
        return Protocol::Resp2;
    }
    if !is(0, "hello") || reply.starts_with(b"-") {
        return before;
    }
    if is(1, "2") {
        Protocol::Resp2
    } else if is(1, "3") {
        Protocol::Resp3
    } else {
        before
    }
}

/// Skips one reply and returns the remaining bytes.
fn after_reply(bytes: &[u8], protocol: Protocol) -> Result<&[u8], String> {
    let length = match protocol {
        Protocol::Resp2 => resp2::decode::decode(bytes).map(|read| read.map(|(_, length)| length)),
        Protocol::Resp3 => {
            resp3::decode::complete::decode(bytes).map(|read| read.map(|(_, length)| length))
        }
    };
    match length {
        Ok(Some(length)) => Ok(&bytes[length..]),
        Ok(None) => Err("the replies have ended".into()),
        Err(error) => Err(format!("{error} in {:?}", bytes.escape_ascii().to_string())),
    }
}

/// Fuzzes the handshake and the messages between nodes. The first byte of `input` chooses the
/// conflict policy.
///
/// If the remaining bytes decode as a message, checks that it survives an encoding round trip, with
/// and without copying its values. A node that receives it must keep its invariants.
pub fn peer(input: &[u8]) {
    check_first_frame(input.get(1..).unwrap_or_default());
    match input.split_first() {
        Some((first, frame)) if first % 2 == 0 => peer_of::<Register>(frame),
        Some((_, frame)) => peer_of::<MultiValue>(frame),
        None => {}
    }
}

fn peer_of<S: StringPolicy + PartialEq>(frame: &[u8]) {
    let read = PeerMessage::<S>::decode(frame);
    if let Some(sliced) = wire::decode_sliced(&Bytes::copy_from_slice(frame)) {
        assert_eq!(Ok(sliced), read, "slicing changes the message");
    }
    let Ok(message) = read else {
        return;
    };
    let bytes = message.encode();
    for least_bytes in [0, 1, 8] {
        let pieces = wire::encode_pieces(&message, least_bytes).into_bytes();
        assert_eq!(pieces, bytes, "in pieces it is something else");
    }
    let again = PeerMessage::<S>::decode(&bytes).map(|message| message.encode());
    assert_eq!(again, Ok(bytes), "it does not come back as it went");
    let (PeerMessage::Space(message) | PeerMessage::Named(_, message)) = message else {
        return;
    };
    match message {
        KeyspaceMessage::Strings(message) | KeyspaceMessage::Probed(message) => {
            told::<S>(&message, &Operation::put(Bytes::from_static(b"value")));
        }
        KeyspaceMessage::Records(message) => {
            told::<Records>(&message, &Operation::Increment { by: 1 });
        }
    }
}

/// Delivers a message to a serving node and to a recovering node.
fn told<P: StorePolicy>(message: &replica::protocol::MessageOf<P>, write: &Operation) {
    let now = |elapsed_ms| Now {
        elapsed_ms,
        unix_ms: 1_700_000_000_000 + elapsed_ms,
    };
    let config = Config::new(NodeId(1), 3);
    let serving = Node::<P>::bootstrap(config.clone(), 1, now(0));
    let recovering = Node::<P>::recover(config, 2, now(0));
    for mut node in [serving, recovering].map(|node| node.expect("a valid configuration")) {
        let request = StoreRequest::new(Bytes::from_static(b"key"), write.clone());
        let request = P::request(request.at(Level::One));
        node.handle_request(RequestId(1), request, now(1));
        node.handle_message(NodeId(2), message.clone(), now(2));
        node.handle_timeout(now(10_000));
        let _ready = node.take_ready();
        check_invariants(&node);
    }
}
