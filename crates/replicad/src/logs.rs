//! What a node says of itself: its log on standard error, and a few lines on standard output.
//!
//! Nothing that is logged holds a value or a password. A key is shown as `shown` gives it. The node never waits for whoever
//! reads: lines that are not taken are dropped.

use std::sync::OnceLock;
use std::time::Duration;
use std::{fmt, io};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::fmt::SubscriberBuilder;

use crate::config::{Log, LogFormat, LogLevel};
use crate::panics::log_panics;
use crate::spool::{Spool, Stream};

/// Bytes of a key that are shown.
const SHOWN_BYTES: usize = 32;

/// How long the last lines may take to be written.
const LAST_LINES_PATIENCE: Duration = Duration::from_secs(2);

static SPOOL: OnceLock<Spool> = OnceLock::new();

/// When this is dropped, the lines that wait are written, if that takes no more than two seconds.
#[derive(Debug)]
#[must_use = "the last lines are lost unless this is dropped after them"]
pub struct Logging(());

impl Drop for Logging {
    fn drop(&mut self) {
        flush();
    }
}

/// Has the lines that wait written, if that does not take long.
pub(crate) fn flush() {
    if let Some(spool) = SPOOL.get() {
        spool.flush(LAST_LINES_PATIENCE);
    }
}

/// Starts logging, panics included, for the rest of the life of the process. Whoever logs already goes on doing so.
///
/// # Errors
/// If the system refuses a thread.
pub fn install(log: &Log) -> io::Result<Logging> {
    let _has_one = SPOOL.set(Spool::start(log.buffer_bytes, Stream::write)?);
    let level = match log.level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    let builder = SubscriberBuilder::default()
        .with_max_level(level)
        .with_writer(|| Lines);
    let installed = match log.format {
        LogFormat::Text => tracing::subscriber::set_global_default(builder.finish()),
        LogFormat::Json => {
            let builder = builder.json().flatten_event(true);
            tracing::subscriber::set_global_default(builder.finish())
        }
    };
    log_panics();
    // Somebody else has said what to do with events, and that stands.
    let _logs_already = installed;
    Ok(Logging(()))
}

/// Writes a line to standard output, for whoever has started the node.
pub(crate) fn tell(line: impl fmt::Display) {
    write(Stream::Output, format!("{line}\n").as_bytes());
}

/// Writes the last line, which says why the process has failed, to standard error.
pub(crate) fn tell_failure(error: impl fmt::Display) {
    write(Stream::Error, format!("error: {error}\n").as_bytes());
    flush();
}

/// Lines that were dropped since the process was started.
pub(crate) fn dropped_lines() -> u64 {
    SPOOL.get().map_or(0, Spool::dropped)
}

fn write(stream: Stream, line: &[u8]) {
    match SPOOL.get() {
        Some(spool) => spool.push(stream, line),
        None => drop(stream.write(line)),
    }
}

/// Takes the log, a whole line at a time.
struct Lines;

impl io::Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        write(Stream::Error, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A key as it is logged: escaped, and cut after some bytes.
pub(crate) fn shown(key: &[u8]) -> impl fmt::Display {
    struct Shown<'k>(&'k [u8]);
    impl fmt::Display for Shown<'_> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let cut = self.0.len().min(SHOWN_BYTES);
            write!(f, "{}", self.0[..cut].escape_ascii())?;
            match self.0.len() - cut {
                0 => Ok(()),
                more => write!(f, "... and {more} bytes"),
            }
        }
    }
    Shown(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_escaped_and_cut() {
        assert_eq!(shown(b"sky\n").to_string(), "sky\\n");
        let long = [b'x'; 100];
        let text = shown(&long).to_string();
        assert_eq!(text, format!("{}... and 68 bytes", "x".repeat(32)));
    }
}
