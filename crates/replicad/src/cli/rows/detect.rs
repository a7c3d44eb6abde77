//! Infers the format of an input from its file name and its first lines.

use std::io;
use std::path::Path;

use super::source::sample_lines;
use super::{RowFormat, invalid};

/// Commands that usually start the lines of a Redis script.
const COMMANDS: [&str; 22] = [
    "SET",
    "MSET",
    "SETEX",
    "DEL",
    "INCR",
    "INCRBY",
    "DECR",
    "DECRBY",
    "SADD",
    "SREM",
    "HSET",
    "RPUSH",
    "SELECT",
    "R.PUT",
    "R.SET",
    "R.DEL",
    "PSETEX",
    "SETNX",
    "HMSET",
    "PEXPIRE",
    "EXPIREAT",
    "PEXPIREAT",
];

/// Returns the format, or an error that names the formats that the input could have.
pub(super) fn format(path: &Path, sample: &[u8]) -> io::Result<RowFormat> {
    let name = path.to_string_lossy().to_ascii_lowercase();
    let name = Path::new(name.strip_suffix(".gz").unwrap_or(&name));
    let first = sample_lines(sample).next().unwrap_or_default().trim_ascii();
    let is_json = matches!(first, [b'{' | b'[', ..]);
    let is_resp = is_array_header(first);
    match name.extension().and_then(|extension| extension.to_str()) {
        Some("tsv" | "tab") => Ok(RowFormat::Tsv),
        Some("csv") => Ok(RowFormat::Csv),
        Some("json") => Ok(RowFormat::Json),
        Some("jsonl" | "ndjson") if matches!(first, [b'[', ..] | b"{") => Ok(RowFormat::Json),
        Some("jsonl" | "ndjson") => Ok(RowFormat::Jsonl),
        Some("lines") => Ok(RowFormat::Lines),
        Some("resp" | "aof" | "commands" | "redis") => Ok(RowFormat::Commands),
        Some("txt") => match candidates(sample, is_json, is_resp)[..] {
            [] => Ok(RowFormat::Lines),
            ref candidates => Err(ambiguous(candidates)),
        },
        _ if is_resp => Ok(RowFormat::Commands),
        _ if is_json => Ok(RowFormat::Json),
        _ => Err(ambiguous(&candidates(sample, is_json, is_resp))),
    }
}

/// Checks whether a sample has a command in RESP encoding, whose arguments are arbitrary bytes.
pub(super) fn has_resp(sample: &[u8]) -> bool {
    // An append-only file may start with a comment, and the sample may end there.
    sample.starts_with(b"#TS:") || sample_lines(sample).any(is_array_header)
}

fn is_array_header(line: &[u8]) -> bool {
    matches!(line, [b'*', digits @ ..] if !digits.is_empty() && digits.iter().all(u8::is_ascii_digit))
}

/// Lists the formats other than `lines` that the sample resembles.
fn candidates(sample: &[u8], is_json: bool, is_resp: bool) -> Vec<&'static str> {
    let lines: Vec<&[u8]> = sample_lines(sample).collect();
    let half_are = |test: fn(&[u8]) -> bool| {
        let count = lines.iter().filter(|line| test(line)).count();
        count > 0 && 2 * count >= lines.len()
    };
    let has_separator = |line: &[u8]| line.contains(&b',') || line.contains(&b';');
    let formats = [
        ("tsv", lines.iter().any(|line| line.contains(&b'\t'))),
        ("csv", !is_json && half_are(has_separator)),
        ("json", is_json),
        ("commands", is_resp || half_are(is_command)),
    ];
    let resembled = formats.into_iter().filter(|(_, resembles)| *resembles);
    resembled.map(|(name, _)| name).collect()
}

fn is_command(line: &[u8]) -> bool {
    let mut words = line.trim_ascii().split(|byte| *byte == b' ');
    let name = words.next().unwrap_or_default();
    let is_known = |command: &&str| name.eq_ignore_ascii_case(command.as_bytes());
    words.next().is_some() && COMMANDS.iter().any(is_known)
}

fn ambiguous(candidates: &[&str]) -> io::Error {
    let formats = match candidates {
        [] => "tsv, csv, jsonl, json or commands".to_owned(),
        _ => candidates.join(" or --format "),
    };
    invalid(format!(
        "cannot infer the format; pass --format {formats}, or --format lines to make each line a \
         key"
    ))
}
