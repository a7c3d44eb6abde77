//! One client connection: commands start in the order they arrive and overlap in flight; replies go
//! out in the same order.
//!
//! Two halves run as one task. The reading half admits and starts commands; the writing half awaits
//! their replies in turn. The queue between them is bounded in commands and in bytes, and the output
//! buffer in bytes, so a client that sends and never reads stops being read and costs no more memory. The bytes are
//! those of the commands, and counted for themselves those of the answers that have come and wait for their turn; an answer
//! that finds no room is dropped, and asked for again at its turn.
//! Long commands of all connections together are bounded too: where there is no room a connection waits and is not
//! read, until the node has answered enough of those before. Those who read long commands take turns ([`crate::backpressure::rota`]), and
//! long commands and replies slow down for short ones ([`crate::backpressure::throttle`]).
//!
//! A connection that stands still in the middle of a command or of a reply is cut off after a while. Where the replies that
//! clients have not read take too much room in all connections together, that while is short. Nobody waits for others to
//! read.

mod reading;
mod writing;

use bytes::BytesMut;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time;

use crate::backend::BoxFuture;
use crate::backpressure::share::Counted;
use crate::commands::Shared;
use crate::model::password::Queue;
use crate::resp::reply::{Protocol, Reply};
use crate::telemetry::metrics::Watch;
use reading::{Reading, skip_all};
use writing::{Output, send_replies};

/// Commands of this length and longer are bounded in all connections together. Shorter ones never wait for them. Of the
/// replies that a connection has encoded as many bytes are nobody's concern.
const LONG_BYTES: usize = 64 * 1024;

/// A started command on its way to the writing half.
struct Pending {
    reply: Replying,
    protocol: Protocol,
    watch: Watch,
    /// The share that the command or its reply has of the bytes that may be in flight.
    _permit: Option<OwnedSemaphorePermit>,
    /// Whether long commands slow down for this one, if its reply is short too.
    is_short: bool,
}

enum Replying {
    Ready(Reply),
    /// A longer one, which is counted while it waits.
    Long {
        reply: Reply,
        _unread: Counted,
    },
    Waiting(BoxFuture<Reply>),
    /// Short replies one after the other, as they go out.
    Encoded(BytesMut),
}

/// How long what still comes is read after the last reply. A socket that is closed with bytes unread is reset, and
/// replies that the client has not read yet are lost with it.
const LINGER: Duration = Duration::from_secs(2);

/// Serves a connection until the client closes it, breaks the protocol, stands still, or the server
/// stops. In `auth_queue` clients of its address wait until their passwords are checked.
///
/// # Errors
///
/// If the connection is lost, or the client does not read.
pub(crate) async fn run(
    reader: impl AsyncRead + Unpin,
    writer: impl AsyncWrite + Unpin,
    shared: Arc<Shared>,
    auth_queue: Queue,
    shutdown: watch::Receiver<bool>,
) -> io::Result<()> {
    let limits = shared.backend.limits();
    let (queue, pending) = mpsc::channel(limits.max_pipeline.max(1));
    let unanswered = Arc::new(AtomicUsize::new(0));
    let unread = shared.unread.of_connection();
    let output = Output::new(writer, &shared, unread.count(0));
    let reading = Reading::new(
        reader,
        &shared,
        auth_queue,
        shutdown,
        queue,
        &unanswered,
        unread,
    );
    let _writes = reading.session.write_guard();
    let replies = send_replies(output, pending, &unanswered, &shared.throttle);
    let (reader, ()) = tokio::try_join!(reading.run(), replies)?;
    let _in_time = time::timeout(LINGER, skip_all(reader)).await;
    Ok(())
}
