//! The reader of `replicad load`: turns a stream of bytes into commands, in bounded memory.
//!
//! [`source`] removes compression and decodes text, [`detect`] chooses the format, and [`table`],
//! [`json`] and [`commands`] read one kind of format each. A flaw that affects one row makes that
//! row [`Content::Bad`]. A flaw that puts the meaning of the whole input in doubt is an error.

mod commands;
mod detect;
mod json;
mod lines;
mod records;
mod source;
mod table;

use clap::{Args, ValueEnum};
use std::io::{self, Read};
use std::path::Path;

use lines::Lines;
use source::{Source, TextEncoding};

/// How rows are written in a file that is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum RowFormat {
    /// A key and a value per row, separated by a tab. Fields may be quoted as in CSV. A field that
    /// starts with `base64:` is decoded from base64. See --literal.
    Tsv,
    /// A key and a value per row, separated by a comma, a semicolon or a tab. A quoted field may
    /// hold separators, line ends and doubled quotes. A row that is wider than the first is
    /// invalid.
    Csv,
    /// One JSON object per line with the fields `key` and `value`, or `key_base64` and
    /// `value_base64`. A value that is not a string is stored as its JSON text. A row with `fields`
    /// instead of a value is a hash, and `pxat` is a deadline in Unix milliseconds. `fields` is an
    /// array of objects with `key` and `value`, and several rows may add to one hash. Unknown
    /// fields are reported and ignored.
    Jsonl,
    /// An array of objects as in `jsonl`, or one object that maps keys to values. A top-level
    /// object that has the fields of a row is one row.
    Json,
    /// One key per line. The line number becomes the value.
    Lines,
    /// Redis commands: one per line, or in RESP encoding as in an append-only file and in the
    /// output of `replicad dump --format commands`. A line uses the quoting of redis-cli, and `#`
    /// starts a comment line. Transactions are not loaded atomically, and an oversized SADD or HSET
    /// is split.
    Commands,
}

/// The flags that say how to read the input.
#[derive(Debug, Clone, Args)]
pub(super) struct ReadOptions {
    /// Input format. By default, inferred from the file extension and the content.
    ///
    /// Each format's name is an extension, as are .tab, .ndjson, .txt (lines), and .resp, .aof and
    /// .redis (commands). A .txt file that resembles another format needs this flag. Without a
    /// known extension, only JSON and RESP are recognised. Empty rows are skipped.
    #[arg(long, value_enum)]
    format: Option<RowFormat>,
    /// Encoding of text without a byte order mark, such as windows-1252 or utf-16le. The default is
    /// UTF-8; files from Excel often need windows-1252. `binary` stores the bytes unchanged.
    #[arg(long, value_name = "NAME", value_parser = TextEncoding::parse)]
    encoding: Option<TextEncoding>,
    /// Field separator of CSV: one character, or `tab`. By default, inferred from the first 100
    /// rows, or from a first line such as `sep=;`.
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    separator: Option<u8>,
    /// Skip the header row and any title above it. By default, a header that has the columns `key`
    /// and `value` is skipped, and any other likely header is an error. A row is a likely header if
    /// it has only words, and one of them is a common name such as `id` or stands above numbers.
    #[arg(long, conflicts_with = "no_header")]
    header: bool,
    /// Load the first row even if it looks like a header.
    #[arg(long)]
    no_header: bool,
    /// Column that holds the key: a number from 1, a name in the header, or a JSON field.
    ///
    /// Without a header, the key is column 1 and the value column 2. Other columns are reported and
    /// ignored. An empty key is invalid, except in TSV with two columns. Naming a JSON field makes
    /// `pxat` and `fields` ordinary fields.
    #[arg(long, value_name = "COLUMN", value_parser = column)]
    key_column: Option<String>,
    /// Column that holds the value: a number from 1, a name in the header, or a JSON field.
    #[arg(long, value_name = "COLUMN", value_parser = column)]
    value_column: Option<String>,
    /// Store TSV and CSV fields exactly as written. Without this flag, the quotes around a field
    /// are removed, as are spaces after all separators of CSV, and a TSV field that starts with
    /// `base64:` is decoded.
    #[arg(long)]
    literal: bool,
    /// Load only the commands for this Redis database, from an input that uses SELECT. Without this
    /// flag, the load stops at a SELECT of a database other than 0.
    #[arg(long, value_name = "NUMBER")]
    database: Option<u64>,
    /// Maximum size of one row or transaction in the input, in bytes. A sixteenth of this number
    /// limits its arguments or JSON fields.
    #[arg(long, default_value_t = 16 * 1024 * 1024)]
    max_line_bytes: usize,
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected `tab`, or one ASCII character other than a quote or a line end"),
    }
}

fn column(text: &str) -> Result<String, &'static str> {
    match text.parse::<usize>() {
        Ok(0) => Err("columns are numbered from 1"),
        _ => Ok(text.to_owned()),
    }
}

impl ReadOptions {
    /// Refuses a flag that would have no effect on this format.
    fn check(&self, format: RowFormat) -> io::Result<()> {
        let is_table = matches!(format, RowFormat::Tsv | RowFormat::Csv);
        let has_columns = !matches!(format, RowFormat::Lines | RowFormat::Commands);
        let is_commands = format == RowFormat::Commands;
        let flags = [
            ("--separator", self.separator.is_some() && !is_table),
            ("--header", self.header && !is_table),
            ("--literal", self.literal && !is_table),
            ("--key-column", self.key_column.is_some() && !has_columns),
            (
                "--value-column",
                self.value_column.is_some() && !has_columns,
            ),
            ("--database", self.database.is_some() && !is_commands),
        ];
        let format = format!("{format:?}").to_lowercase();
        match flags.iter().find(|(_, is_misplaced)| *is_misplaced) {
            Some((flag, _)) => Err(invalid(format!(
                "{flag} does not apply to the format {format}"
            ))),
            None => Ok(()),
        }
    }
}

/// The name and the arguments of a command.
pub(super) type Words = Vec<Vec<u8>>;

/// One result of reading.
#[derive(Debug)]
pub(super) struct Row {
    /// The number of the row's first line, from 1. RESP input counts commands instead of lines.
    pub(super) line: u64,
    pub(super) content: Content,
}

/// What the reader found.
#[derive(Debug)]
pub(super) enum Content {
    /// A command to send.
    Command(Words),
    /// A command with which a dump creates a counter. The key is its first argument.
    Counter(Words),
    /// A row that cannot be loaded, and the reason.
    Bad(String),
    /// A decision of the reader that the user should know about.
    Note(String),
}

/// Returns roughly how many bytes of memory a command takes.
pub(super) fn memory_of(words: &Words) -> usize {
    words.iter().map(|it| size_of_val(it) + it.capacity()).sum()
}

impl Content {
    fn set(pair: Result<(Vec<u8>, Vec<u8>), String>) -> Self {
        match pair {
            Ok((key, value)) => Self::Command(vec![b"SET".to_vec(), key, value]),
            Err(reason) => Self::Bad(reason),
        }
    }
}

/// Counts the keys and values that `--literal` would have read differently.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decoded {
    pub(super) quoted: u64,
    pub(super) base64: u64,
}

/// Receives each line number and its content. An error stops the reader.
type Sink<'a> = &'a mut dyn FnMut(u64, Content) -> io::Result<()>;

/// An input whose format is known.
pub(super) struct Rows {
    source: Source,
    format: RowFormat,
    options: ReadOptions,
}

impl Rows {
    /// Reads the start of `input` to find its compression, encoding and format.
    ///
    /// # Errors
    /// If the input cannot be read, or if its encoding or format is ambiguous or unsupported.
    pub(super) fn open(
        input: impl Read + Send + 'static,
        path: &Path,
        options: &ReadOptions,
    ) -> io::Result<Self> {
        // A slow pipe must not delay rows, unless the reader has to infer something from them.
        let needs_sample = matches!(
            options.format,
            None | Some(RowFormat::Csv | RowFormat::Json)
        );
        let mut source = Source::open(input, options.encoding, needs_sample)?;
        let format = match (options.format, options.separator) {
            (Some(format), _) => format,
            (None, Some(_)) => RowFormat::Csv,
            (None, None) => detect::format(path, &source.sample)?,
        };
        options.check(format)?;
        if format != RowFormat::Commands || !detect::has_resp(&source.sample) {
            source = source.into_text();
        }
        Ok(Self {
            source,
            format,
            options: options.clone(),
        })
    }

    /// Passes every row to `sink`.
    ///
    /// # Errors
    /// If the input cannot be read, is ambiguous or is incomplete, or if `sink` fails.
    pub(super) fn read(self, mut sink: impl FnMut(Row) -> io::Result<()>) -> io::Result<Decoded> {
        let sink: Sink<'_> = &mut |line, content| sink(Row { line, content });
        let Source { input, sample, .. } = self.source;
        let options = &self.options;
        if sample.is_empty() {
            sink(1, Content::Note("the input is empty".into()))?;
            return Ok(Decoded::default());
        }
        let lines = |input| Lines::new(input, options.max_line_bytes);
        match self.format {
            RowFormat::Tsv | RowFormat::Csv => {
                return table::read(lines(input), self.format, &sample, options, sink);
            }
            RowFormat::Jsonl => json::read_lines(lines(input), options, sink)?,
            RowFormat::Json => json::read_document(input, &sample, options, sink)?,
            RowFormat::Lines => read_keys(lines(input), sink)?,
            RowFormat::Commands => commands::read(lines(input), options, sink)?,
        }
        Ok(Decoded::default())
    }
}

fn read_keys(mut lines: Lines<impl io::BufRead>, sink: Sink<'_>) -> io::Result<()> {
    while let Some(line) = lines.next_filled()? {
        let value = line.number.to_string().into_bytes();
        sink(line.number, Content::set(line.text.map(|key| (key, value))))?;
    }
    Ok(())
}

/// Creates the error for an input that cannot be loaded as it is.
fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Words the reason for a `part` of the input that is larger than `--max-line-bytes`.
fn too_large(part: &str, limit: usize) -> String {
    format!("the {part} exceeds the limit of {limit} bytes (--max-line-bytes)")
}

/// Returns the most arguments or fields of a row of up to `limit` bytes. Each takes memory however
/// short it is.
fn max_items(limit: usize) -> usize {
    (limit / 16).max(1024)
}

/// Words the reason for a `part` of the input that has more than [`max_items`].
fn too_many(part: &str, limit: usize) -> String {
    let items = max_items(limit);
    format!("the {part} has more than {items} arguments or fields; raise --max-line-bytes")
}

#[cfg(test)]
#[path = "rows_tests.rs"]
mod tests;
