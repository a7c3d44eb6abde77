//! Lines on their way out of the process.
//!
//! Whoever reads a node's output may stall or go away, and the disk that it goes to may be full. None of it must hold up or end the
//! node: a thread of its own writes the lines, and those that find no room or cannot be written are dropped and counted.
//! (`tracing-appender` bounds lines and not bytes, and prints when it is stopped while its output stalls.)

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Duration;

/// Where a line goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stream {
    Output,
    Error,
}

impl Stream {
    /// Writes a line at once, however long that takes.
    pub(crate) fn write(self, line: &[u8]) -> io::Result<()> {
        match self {
            Self::Output => io::stdout().write_all(line),
            Self::Error => io::stderr().write_all(line),
        }
    }
}

enum Job {
    Write(Stream, Vec<u8>),
    /// Somebody wants to know that all before it is through.
    Confirm(Sender<()>),
}

/// A bounded queue of lines, and the thread that writes them in their order.
#[derive(Debug)]
pub(crate) struct Spool {
    jobs: Sender<Job>,
    counts: Arc<Counts>,
    max_bytes: usize,
}

#[derive(Debug, Default)]
struct Counts {
    waiting_bytes: AtomicUsize,
    dropped: AtomicU64,
}

impl Spool {
    /// A spool in which so many bytes may wait for `write`, and one line more.
    pub(crate) fn start(
        max_bytes: usize,
        mut write: impl FnMut(Stream, &[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let counts = Arc::new(Counts::default());
        let counted = Arc::clone(&counts);
        let work = move |job| match job {
            Job::Write(stream, line) => {
                if write(stream, &line).is_err() {
                    counted.dropped.fetch_add(1, Relaxed);
                }
                counted.waiting_bytes.fetch_sub(line.len(), Relaxed);
            }
            Job::Confirm(waiter) => {
                let _gone = waiter.send(());
            }
        };
        let thread = thread::Builder::new().name("log".into());
        thread.spawn(move || queue.into_iter().for_each(work))?;
        Ok(Self {
            jobs,
            counts,
            max_bytes,
        })
    }

    /// Takes a line, or drops it. Never waits.
    pub(crate) fn push(&self, stream: Stream, line: &[u8]) {
        let with_line = |waiting| (waiting < self.max_bytes).then_some(waiting + line.len());
        let room = self
            .counts
            .waiting_bytes
            .fetch_update(Relaxed, Relaxed, with_line);
        if room.is_err() || self.jobs.send(Job::Write(stream, line.to_vec())).is_err() {
            self.counts.dropped.fetch_add(1, Relaxed);
        }
    }

    /// Waits until what was taken is through, at most so long, and tells whether it is.
    pub(crate) fn flush(&self, patience: Duration) -> bool {
        let (waiter, through) = mpsc::channel();
        self.jobs.send(Job::Confirm(waiter)).is_ok() && through.recv_timeout(patience).is_ok()
    }

    /// Lines that were dropped so far.
    pub(crate) fn dropped(&self) -> u64 {
        self.counts.dropped.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    #[test]
    fn a_reader_that_stalls_costs_the_lines_that_find_no_room() {
        let (pipe, reader) = mpsc::sync_channel(0);
        let write = move |_, line: &[u8]| pipe.send(line.to_vec()).map_err(io::Error::other);
        let spool = Spool::start(4, write).expect("a thread");
        for line in ["one", "two", "lost"] {
            spool.push(Stream::Error, line.as_bytes());
        }
        assert!(!spool.flush(Duration::from_millis(1)));
        assert_eq!(spool.dropped(), 1);
        assert_eq!(reader.iter().take(2).collect::<Vec<_>>(), [b"one", b"two"]);
        assert!(spool.flush(PATIENCE));
        spool.push(Stream::Error, b"longer than all the room");
        assert_eq!(reader.recv().expect("a line"), b"longer than all the room");
    }

    #[test]
    fn unwritable_line_is_counted_and_frees_its_buffer_space() {
        let full = |_, _: &[u8]| Err(io::ErrorKind::StorageFull.into());
        let spool = Spool::start(4, full).expect("a thread");
        spool.push(Stream::Output, b"a line");
        assert!(spool.flush(PATIENCE));
        assert_eq!(spool.dropped(), 1);
        assert_eq!(spool.counts.waiting_bytes.load(Relaxed), 0);
    }
}
