//! Writes the log to standard error, and start-up messages to standard output.
//!
//! The log never contains a value or a password, and keys are shortened. Logging never blocks: if
//! the reader is too slow, lines are dropped.
//!
//! Every line passes through `write`, which escapes control characters. No text from a client, a
//! peer, a file name or a panic can therefore start a line of its own.

use std::sync::OnceLock;
use std::time::Duration;
use std::{fmt, io};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::fmt::SubscriberBuilder;

use crate::config::{Log, LogFormat, LogLevel};
use crate::telemetry::panics::log_panics;
use crate::telemetry::spool::{Spool, Stream};

/// Bytes of a key that are shown.
const SHOWN_BYTES: usize = 32;

/// How long the last lines may take to be written.
const LAST_LINES_PATIENCE: Duration = Duration::from_secs(2);

static SPOOL: OnceLock<Spool> = OnceLock::new();

/// A guard that flushes the queued log lines when it is dropped. It waits at most two seconds.
#[derive(Debug)]
#[must_use = "the last lines are lost unless this is dropped after them"]
pub struct Logging(());

impl Drop for Logging {
    fn drop(&mut self) {
        flush();
    }
}

/// Waits a bounded time for the queued lines to be written.
pub(crate) fn flush() {
    if let Some(spool) = SPOOL.get() {
        spool.flush(LAST_LINES_PATIENCE);
    }
}

/// Starts logging events and panics for the whole process. A global `tracing` subscriber that is
/// already installed stays in place.
///
/// # Errors
/// Fails if the thread that writes the log cannot be created.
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
    // A subscriber that is already installed stays.
    let _has_one = match log.format {
        LogFormat::Text => tracing::subscriber::set_global_default(builder.finish()),
        LogFormat::Json => {
            let builder = builder.json().flatten_event(true);
            tracing::subscriber::set_global_default(builder.finish())
        }
    };
    log_panics();
    Ok(Logging(()))
}

/// Writes a line to standard output, for whoever has started the node.
pub(crate) fn tell(line: impl fmt::Display) {
    write(Stream::Output, &line.to_string());
}

/// Writes why the process has failed to standard error. Each line of `error` gets the same prefix.
pub(crate) fn tell_failure(error: impl fmt::Display) {
    for line in error.to_string().lines() {
        write(Stream::Error, &format!("error: {line}"));
    }
    flush();
}

/// Lines that were dropped since the process was started.
pub(crate) fn dropped_lines() -> u64 {
    SPOOL.get().map_or(0, Spool::dropped)
}

/// Writes `text` as exactly one line.
fn write(stream: Stream, text: &str) {
    let line = one_line(text);
    match SPOOL.get() {
        Some(spool) => spool.push(stream, line.as_bytes()),
        None => {
            let _best_effort = stream.write(line.as_bytes());
        }
    }
}

/// Escapes the characters that end a line or control a terminal, and appends a newline.
///
/// The escapes are those of JSON, so a JSON line keeps its meaning.
fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len() + 1);
    for character in text.chars() {
        match character {
            '\n' => line.push_str("\\n"),
            '\r' => line.push_str("\\r"),
            // Control characters, Unicode's line separators, and changes of text direction.
            '\0'..='\x1f'
            | '\x7f'..='\u{9f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => {
                line.push_str(&format!("\\u{:04x}", u32::from(character)));
            }
            _ => line.push(character),
        }
    }
    line.push('\n');
    line
}

/// Takes the log, a whole line at a time.
struct Lines;

impl io::Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        write(Stream::Error, text.strip_suffix('\n').unwrap_or(&text));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A key as it is logged: escaped, and cut after some bytes.
pub(crate) fn shown(key: &[u8]) -> String {
    let (start, rest) = key.split_at(key.len().min(SHOWN_BYTES));
    match rest.len() {
        0 => start.escape_ascii().to_string(),
        more => format!("{}... and {more} bytes", start.escape_ascii()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_json_keeps_its_meaning() {
        let text = "é\n\r\x1b[2K\u{85}\u{2028}\u{202e}";
        let escaped = r"é\n\r\u001b[2K\u0085\u2028\u202e";
        assert_eq!(one_line(text), format!("{escaped}\n"));
        let json = one_line(&serde_json::to_string(text).expect("JSON"));
        assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), text);
    }

    #[test]
    fn a_key_is_escaped_and_cut() {
        assert_eq!(shown(b"sky\n"), "sky\\n");
        let long = [b'x'; 100];
        let text = shown(&long);
        assert_eq!(text, format!("{}... and 68 bytes", "x".repeat(32)));
    }
}
