//! The half of a connection that admits commands and starts them, while there is room for their replies.

use bytes::{Bytes, BytesMut};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{self, Instant};

use super::{LONG_BYTES, Pending, Replying};
use crate::backpressure::share::{Allowance, Share, Unread};
use crate::commands::{self, Session, Shared, Started, size_of_command};
use crate::model::password::Queue;
use crate::resp::admit::{Admitted, Admitter};
use crate::resp::reply::Reply;
use crate::server::stopped;
use crate::telemetry::metrics::Watch;

/// Bytes read at a time when nothing is known about what comes.
const READ_BYTES: usize = 16 * 1024;
/// Room below which more is made then.
const LEAST_READ_BYTES: usize = 2 * 1024;

/// Replies up to about this length are encoded as soon as they are known; longer ones share their memory with the
/// store until it is their turn.
const SHORT_BYTES: usize = 1024;
/// How much is encoded before it is handed to the writing half.
const ENCODED_BYTES: usize = 16 * 1024;

/// The most consecutive commands on one key that are examined together.
const MAX_RUN: usize = 32;

/// The number of commands in flight from which an overloaded node stops reading a connection.
const OVERLOADED_PIPELINE: usize = 16;
/// How often such a connection checks whether it may continue.
const OVERLOADED_PAUSE: Duration = Duration::from_millis(10);

/// The half that reads commands and starts them.
pub(super) struct Reading<R> {
    reader: R,
    shutdown: watch::Receiver<bool>,
    admitter: Admitter,
    pub(super) session: Session,
    queue: mpsc::Sender<Pending>,
    /// Commands whose answers the writing half still waits for.
    unanswered: Arc<AtomicUsize>,
    /// Short replies that have not been handed to the writing half, and their commands' share of the bytes in flight.
    encoded: BytesMut,
    encoded_permit: Option<OwnedSemaphorePermit>,
    /// What a long command in the buffer has of the room for those of all connections.
    unfinished: Share,
    /// Whether the command that is being started is short, and of a client that is let in.
    is_short: bool,
    unread: Arc<Unread>,
    pipeline: Arc<Semaphore>,
    pipeline_bytes: u32,
    /// What each key of a command with many counts of them, so that no more keys than commands are in flight.
    key_bytes: usize,
    /// When a client that has to name a password must have done so.
    introduction: Option<Instant>,
    stall_timeout: Duration,
    idle_timeout: Option<Duration>,
    shared: Arc<Shared>,
}

impl<R: AsyncRead + Unpin> Reading<R> {
    pub(super) fn new(
        reader: R,
        shared: &Arc<Shared>,
        auth_queue: Queue,
        shutdown: watch::Receiver<bool>,
        queue: mpsc::Sender<Pending>,
        unanswered: &Arc<AtomicUsize>,
        unread: Arc<Unread>,
    ) -> Self {
        let limits = shared.backend.limits();
        let pipeline_bytes = u32::try_from(limits.max_pipeline_bytes)
            .unwrap_or(u32::MAX)
            .max(1);
        let pipeline = Arc::new(Semaphore::new(pipeline_bytes as usize));
        let mut session = Session::new(Arc::clone(shared), auth_queue);
        // Not from those of the commands: a client that sends all of them before it reads would wait for itself.
        session.allowance = Allowance::of(limits.max_pipeline_bytes, &unread);
        Self {
            reader,
            shutdown,
            admitter: Admitter::new(limits, commands::may_be_stored_key),
            // A time too far to be reckoned with is none.
            introduction: Instant::now().checked_add(limits.handshake_timeout),
            session,
            queue,
            unanswered: Arc::clone(unanswered),
            encoded: BytesMut::new(),
            encoded_permit: None,
            unfinished: Share::default(),
            is_short: false,
            unread,
            pipeline,
            pipeline_bytes,
            key_bytes: (pipeline_bytes as usize).div_ceil(limits.max_pipeline.max(1)),
            stall_timeout: limits.stall_timeout,
            idle_timeout: limits.idle_timeout,
            shared: Arc::clone(shared),
        }
    }

    /// Returns the reader, from which more may come that is not wanted.
    pub(super) async fn run(mut self) -> io::Result<R> {
        let mut buffer = BytesMut::new();
        while self.start_admitted(&mut buffer).await {
            // Commands cost nothing while they wait in the socket, and cannot time out there.
            while self.unanswered.load(Ordering::Relaxed) >= OVERLOADED_PIPELINE
                && self.shared.backend.is_overloaded()
            {
                time::sleep(OVERLOADED_PAUSE).await;
            }

            let missing = self.admitter.missing(&buffer);
            // As the buffer doubles: a few times for a value, in however small pieces it comes.
            if buffer.len() >= LONG_BYTES && is_short_of_room(&buffer, missing) {
                self.shared.rota.turn().await;
            }
            reserve(&mut buffer, missing);
            if self.read(&mut buffer).await? == 0 {
                break;
            }
        }
        Ok(self.reader)
    }

    /// Reads what there is. Nothing if the client or the server has ended the conversation, or the client
    /// has been silent for too long.
    async fn read(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        loop {
            let until = self.until(buffer);
            // Who keeps sending has no more time for it.
            if self.session.is_stranger() && until.is_some_and(|until| until <= Instant::now()) {
                return Ok(0);
            }
            tokio::select! {
                biased;
                () = stopped(&mut self.shutdown) => return Ok(0),
                read = self.reader.read_buf(buffer) => {
                    if let Ok(bytes) = &read {
                        self.shared.metrics.bytes_received.inc_by(*bytes as u64);
                    }
                    return read;
                }
                () = sleep_until(until) => {
                    if self.session.is_stranger() || !self.awaits_answers() {
                        tracing::debug!("closing the connection of a client that timed out");
                        return Ok(0);
                    }
                }
            }
        }
    }

    /// Until when the next bytes must have come.
    fn until(&self, buffer: &BytesMut) -> Option<Instant> {
        if self.session.is_stranger() {
            return self.introduction;
        }
        let patience = if self.admitter.is_partial(buffer) {
            Some(self.stall_timeout)
        } else {
            self.idle_timeout
        };
        Instant::now().checked_add(patience?)
    }

    /// Whether the client has sent a command whose reply is not written yet: it is not idle then.
    fn awaits_answers(&self) -> bool {
        self.pipeline.available_permits() < self.pipeline_bytes as usize
    }

    /// Starts every whole command in the buffer. False if no more are to be read.
    async fn start_admitted(&mut self, buffer: &mut BytesMut) -> bool {
        let arrived = buffer.len();
        let goes_on = self.start_each(buffer).await;
        if arrived >= LONG_BYTES {
            self.bound_unfinished(buffer);
            if buffer.len() < arrived {
                // Else the connection would keep the memory of its longest command.
                *buffer = BytesMut::from(&buffer[..]);
            }
        }
        self.hand_over().await && goes_on
    }

    /// Counts what is left in the buffer if it is long, or refuses it.
    fn bound_unfinished(&mut self, buffer: &mut BytesMut) {
        self.unfinished = Share::default();
        if buffer.len() >= LONG_BYTES {
            match Share::try_take(buffer.len(), &self.shared.unfinished) {
                Some(share) => self.unfinished = share,
                None => self.admitter.crowd_out(buffer),
            }
        }
    }

    async fn start_each(&mut self, buffer: &mut BytesMut) -> bool {
        let mut was_stranger = self.session.is_stranger();
        let mut run: Vec<Vec<Bytes>> = Vec::new();
        loop {
            let is_stranger = self.session.is_stranger();
            if is_stranger && !was_stranger {
                // The client has forgotten the password on purpose, and may name it again.
                let patience = self.shared.backend.limits().handshake_timeout;
                self.introduction = Instant::now().checked_add(patience);
            }
            was_stranger = is_stranger;
            self.admitter.set_stranger(is_stranger);
            let next = self.admitter.next(buffer);
            let continues = matches!((&next, run.first()), (Ok(Some(Admitted::Command(words))), Some(first))
                if run.len() < MAX_RUN && words.get(1) == first.get(1));
            if !continues && !self.start_run(&mut run).await {
                return false;
            }
            self.is_short = false;
            match next {
                Ok(None) => return true,
                // Only RESET, which has no argument, makes an authenticated client a stranger.
                Ok(Some(Admitted::Command(words))) if !is_stranger && words.len() > 1 => {
                    run.push(words);
                }
                Ok(Some(Admitted::Command(words))) => {
                    if !self.start(&words, None).await {
                        return false;
                    }
                }
                Ok(Some(Admitted::Refused(refusal))) => {
                    let reply = commands::not_admitted(&mut self.session, &refusal);
                    let watch = commands::watch(b"");
                    if !self.enqueue(Replying::Ready(reply), watch, None).await {
                        return false;
                    }
                }
                Err(error) => {
                    let reply = Reply::error(error);
                    let watch = commands::watch(b"");
                    self.enqueue(Replying::Ready(reply), watch, None).await;
                    return false;
                }
            }
        }
    }

    /// Starts and removes commands that have the same first argument. Returns `false` if no more
    /// are to be read.
    async fn start_run(&mut self, run: &mut Vec<Vec<Bytes>>) -> bool {
        let is_mixed = run.windows(2).any(|pair| pair[0][0] != pair[1][0]);
        let mut started = Vec::new().into_iter();
        for (at, words) in run.iter().enumerate() {
            if is_mixed && started.len() == 0 {
                let commands = self.within_limits(&run[at..]);
                started = commands::start_together(&mut self.session, commands).into_iter();
            }
            if !self.start(words, started.next()).await {
                return false;
            }
        }
        run.clear();
        true
    }

    /// Returns the leading commands that may be in flight now, and are small even together.
    fn within_limits<'c>(&self, commands: &'c [Vec<Bytes>]) -> &'c [Vec<Bytes>] {
        let limit = self.pipeline.available_permits().min(LONG_BYTES);
        let mut bytes = 0;
        let fitting = commands
            .iter()
            .take(self.queue.capacity())
            .take_while(|words| {
                bytes += size_of_command(words);
                bytes < limit
            });
        &commands[..fitting.count()]
    }

    /// Starts a command unless it has `started` with others, and waits until the next one may
    /// start. Returns `false` if no more are to be read.
    async fn start(&mut self, words: &[Bytes], started: Option<Started>) -> bool {
        let watch = commands::watch(words.first().map_or(b"", |name| name));
        let size = size_of_command(words);
        let of_keys = commands::many_keys(words).saturating_mul(self.key_bytes);
        let Some(permit) = self.permit(size.max(of_keys)).await else {
            return false;
        };
        // Strangers are refused at once, and nobody waits behind them or for them.
        let is_let_in = !self.session.is_stranger();
        let is_long = is_let_in && size >= LONG_BYTES;
        self.is_short = is_let_in && !is_long;
        if is_long && !(self.pass_throttle(size).await && self.hold_share(size).await) {
            return false;
        }
        self.session.is_behind = self.unanswered.load(Ordering::Relaxed) > 0;
        let mut started = started.unwrap_or_else(|| commands::start(&mut self.session, words));
        loop {
            match started {
                Started::Ready(reply) => {
                    return self.enqueue(Replying::Ready(reply), watch, permit).await;
                }
                Started::Waiting(reply) => {
                    return self.enqueue(Replying::Waiting(reply), watch, permit).await;
                }
                Started::Held(rest) => {
                    if !self.hand_over().await {
                        return false;
                    }
                    started = rest.await;
                }
                Started::Resumed(rest) => {
                    if !self.hand_over().await {
                        return false;
                    }
                    // It may wait for replies that the client has to read first.
                    self.session.share = Share::default();
                    let resume = rest.await;
                    if is_long && !self.hold_share(size).await {
                        return false;
                    }
                    started = resume(&mut self.session);
                }
                Started::Last(reply) => {
                    self.enqueue(Replying::Ready(reply), watch, permit).await;
                    return false;
                }
            }
        }
    }

    /// Waits until a long command may start. False if the writing half is gone.
    async fn pass_throttle(&mut self, size: usize) -> bool {
        let is_there = self.hand_over().await;
        if is_there {
            self.shared.throttle.pass(size).await;
        }
        is_there
    }

    /// Holds a share of the bytes that all connections may have in progress for a long command, when there is room.
    /// False if the writing half is gone.
    async fn hold_share(&mut self, size: usize) -> bool {
        if !self.hand_over().await {
            return false;
        }
        self.session.share = Share::take(size, &self.shared.long).await;
        true
    }

    /// A share of the bytes that may be in flight, when there is room; more than all counts as all. `None` if the writing
    /// half is gone.
    async fn permit(&mut self, bytes: usize) -> Option<Option<OwnedSemaphorePermit>> {
        let share = u32::try_from(bytes).unwrap_or(u32::MAX);
        let share = share.min(self.pipeline_bytes);
        if let Ok(permit) = Arc::clone(&self.pipeline).try_acquire_many_owned(share) {
            return Some(Some(permit));
        }
        // What is held back here may be what takes the room.
        if !self.hand_over().await {
            return None;
        }
        let permit = Arc::clone(&self.pipeline).acquire_many_owned(share);
        Some(permit.await.ok())
    }

    /// Hands a reply to the writing half, when there is room. False if that half is gone.
    async fn enqueue(
        &mut self,
        reply: Replying,
        watch: Watch,
        mut permit: Option<OwnedSemaphorePermit>,
    ) -> bool {
        // All that the command asks has been asked, and its client may be slow to read.
        self.session.share = Share::default();
        let reply = match reply {
            // With others in the queue each counts as one, so that their number stays bounded.
            Replying::Ready(reply)
                if reply.is_shorter_than(SHORT_BYTES)
                    && self.queue.capacity() == self.queue.max_capacity() =>
            {
                self.shared.metrics.answered(watch, &reply);
                if self.is_short {
                    self.shared.throttle.note_short();
                }
                if reply
                    .encode(self.session.protocol, &mut self.encoded)
                    .is_err()
                {
                    return false;
                }
                match (&mut self.encoded_permit, permit) {
                    (Some(held), Some(permit)) => held.merge(permit),
                    (held, permit) => *held = held.take().or(permit),
                }
                return self.encoded.len() < ENCODED_BYTES || self.hand_over().await;
            }
            Replying::Ready(reply) if !reply.is_shorter_than(SHORT_BYTES) => {
                drop(permit);
                let bytes = reply.bytes();
                // All the room is there when it is its turn.
                let share = if self.unread.is_in_the_way() {
                    usize::MAX
                } else {
                    bytes
                };
                let Some(held) = self.permit(share).await else {
                    return false;
                };
                permit = held;
                Replying::Long {
                    reply,
                    _unread: self.unread.count(bytes),
                }
            }
            reply => reply,
        };
        if !self.hand_over().await {
            return false;
        }
        if matches!(reply, Replying::Waiting(_)) {
            self.unanswered.fetch_add(1, Ordering::Relaxed);
        }
        self.send(reply, watch, permit).await
    }

    /// Hands what is encoded to the writing half. False if that half is gone.
    async fn hand_over(&mut self) -> bool {
        if self.encoded.is_empty() {
            return true;
        }
        let encoded = self.encoded.split();
        let permit = self.encoded_permit.take();
        self.send(Replying::Encoded(encoded), commands::watch(b""), permit)
            .await
    }

    async fn send(
        &mut self,
        reply: Replying,
        watch: Watch,
        permit: Option<OwnedSemaphorePermit>,
    ) -> bool {
        let is_short = self.is_short && !matches!(reply, Replying::Encoded(_));
        self.queue
            .send(Pending {
                reply,
                protocol: self.session.protocol,
                watch,
                _permit: permit,
                is_short,
            })
            .await
            .is_ok()
    }
}

/// Makes room for the next read: exactly what is missing of a value, so that storing it wastes
/// nothing, but never more than has arrived before, as the announced length may be a lie.
fn reserve(buffer: &mut BytesMut, missing: usize) {
    if is_short_of_room(buffer, missing) {
        buffer.reserve(match missing {
            0 => READ_BYTES,
            _ => missing.min(buffer.len().max(READ_BYTES)),
        });
    }
}

fn is_short_of_room(buffer: &BytesMut, missing: usize) -> bool {
    let least = match missing {
        0 => LEAST_READ_BYTES,
        _ => missing.min(READ_BYTES),
    };
    buffer.capacity() - buffer.len() < least
}

/// A moment that may never come.
async fn sleep_until(moment: Option<Instant>) {
    match moment {
        Some(moment) => time::sleep_until(moment).await,
        None => std::future::pending().await,
    }
}

/// Reads until the client has closed its half, and forgets it.
pub(super) async fn skip_all(mut reader: impl AsyncRead + Unpin) {
    let mut skipped = BytesMut::with_capacity(READ_BYTES);
    while let Ok(1..) = reader.read_buf(&mut skipped).await {
        skipped.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::fake::Fake;
    use crate::limits::Limits;

    #[tokio::test]
    async fn a_connection_does_not_keep_the_memory_of_a_long_command() {
        let shared = Arc::new(Shared::new(Arc::new(Fake::new(Limits::default())), None));
        let (_stop, shutdown) = watch::channel(false);
        let (queue, _replies) = mpsc::channel(1);
        let mut reading = Reading::new(
            tokio::io::empty(),
            &shared,
            Queue::default(),
            shutdown,
            queue,
            &Arc::default(),
            shared.unread.of_connection(),
        );
        let value = "v".repeat(LONG_BYTES);
        let sent = format!("*2\r\n$4\r\nECHO\r\n${LONG_BYTES}\r\n{value}\r\n*1");
        let mut buffer = BytesMut::from(sent.as_bytes());
        let long = buffer.as_ptr_range();
        assert!(reading.start_admitted(&mut buffer).await);
        assert_eq!(buffer, "*1");
        assert!(!long.contains(&buffer.as_ptr()));
    }
}
