//! The syntax of TSV and CSV rows.
//!
//! A field that starts with a quote may hold separators, line ends and doubled quotes. It ends at a
//! quote that is followed by a separator or the end of the line. Any other quote is an ordinary
//! character. The `csv` crate only writes: its reader never reports a misplaced quote, and would
//! read `"Heat" (1995)` as `Heat (1995)`.
//!
//! In TSV, `base64:` before a field says that its bytes follow in base64. The writer uses it for
//! every field that would otherwise not be read back as it is.

use base64::{Engine, engine::general_purpose::STANDARD};
use std::borrow::Cow;
use std::io;

const BASE64_PREFIX: &str = "base64:";

/// Bounds the memory of a row that consists of separators. A spreadsheet has no more columns.
const MAX_COLUMNS: usize = 16_384;

/// How the fields of a row are separated.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    /// Whether a quote is always an ordinary character.
    pub(super) is_literal: bool,
    /// Whether the spaces after a separator are left out of the next field.
    pub(super) skips_spaces: bool,
}

/// One field, without its quotes.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) bytes: Vec<u8>,
    pub(super) is_quoted: bool,
}

/// The state of a row after one of its lines.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Parsed {
    Complete,
    /// A quoted field continues in the next line.
    Open,
    /// The rest of the row cannot be read, for this reason.
    Bad(String),
}

/// Parses one row, line by line.
#[derive(Debug)]
pub(super) struct Parser {
    dialect: Dialect,
    /// The fields that have ended.
    pub(super) fields: Vec<Field>,
    /// The start of a quoted field that continues in the next line.
    open: Option<Vec<u8>>,
    /// Whether each separator so far is followed by a space, or ends the row.
    pub(super) is_spaced: bool,
}

impl Parser {
    pub(super) fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            fields: Vec::new(),
            open: None,
            is_spaced: true,
        }
    }

    /// Parses the next line of the row. `end` is its line end, which a quoted field keeps.
    pub(super) fn line(&mut self, mut text: &[u8], end: &[u8]) -> Parsed {
        let separator = self.dialect.separator;
        while self.fields.len() < MAX_COLUMNS {
            if self.open.is_none()
                && !self.dialect.is_literal
                && let [b'"', rest @ ..] = text
            {
                self.open = Some(Vec::new());
                text = rest;
            }
            let is_quoted = self.open.is_some();
            let (bytes, rest) = match self.open.take() {
                Some(mut bytes) => match unquote(text, &mut bytes) {
                    Some(rest) => (bytes, rest),
                    None => {
                        bytes.extend_from_slice(end);
                        self.open = Some(bytes);
                        return Parsed::Open;
                    }
                },
                None => {
                    let length = text.iter().position(|&byte| byte == separator);
                    let (bytes, rest) = text.split_at(length.unwrap_or(text.len()));
                    (bytes.to_vec(), rest)
                }
            };
            if rest.first().is_some_and(|&byte| byte != separator) {
                return Parsed::Bad(bad_quote("has text after its closing quote"));
            }
            self.fields.push(Field { bytes, is_quoted });
            match rest {
                [] => return Parsed::Complete,
                [_, rest @ ..] => text = rest,
            }
            self.is_spaced &= matches!(text, [] | [b' ', ..]);
            while self.dialect.skips_spaces
                && let [b' ', rest @ ..] = text
            {
                text = rest;
            }
        }
        Parsed::Bad(format!("the row has more than {MAX_COLUMNS} columns"))
    }
}

/// Words the reason for a row whose quoted field has this `flaw`.
pub(super) fn bad_quote(flaw: &str) -> String {
    format!("a quoted field {flaw}; pass --literal if the quotes are part of the data")
}

/// Appends the content of a quoted field to `bytes`. Returns the text after the closing quote, or
/// `None` if the line has no closing quote.
fn unquote<'a>(mut text: &'a [u8], bytes: &mut Vec<u8>) -> Option<&'a [u8]> {
    while let Some(quote) = text.iter().position(|&byte| byte == b'"') {
        bytes.extend_from_slice(&text[..quote]);
        match &text[quote + 1..] {
            [b'"', rest @ ..] => text = rest,
            rest => return Some(rest),
        }
        bytes.push(b'"');
    }
    bytes.extend_from_slice(text);
    None
}

/// Decodes a field that has the base64 prefix. Returns `None` for any other field.
pub(super) fn decode(field: &[u8]) -> Option<Result<Vec<u8>, base64::DecodeError>> {
    let encoded = field.strip_prefix(BASE64_PREFIX.as_bytes())?;
    Some(STANDARD.decode(encoded))
}

/// Checks whether a field of a header is this column name.
pub(super) fn is_name(field: &[u8], name: &str) -> bool {
    field.trim_ascii().eq_ignore_ascii_case(name.as_bytes())
}

/// Checks whether a field ends with a word that is common in the names of columns.
pub(super) fn is_common_name(field: &[u8]) -> bool {
    const WORDS: &str = "address age amount category city code count country date description \
        email id key label name number price quantity sku status text title type url user \
        username value";
    let mut words = field.trim_ascii().rsplit(|byte| b" _-.".contains(byte));
    (words.next()).is_some_and(|last| WORDS.split(' ').any(|word| is_name(last, word)))
}

/// Writes TSV rows that `load` reads back without any flag.
pub(super) struct Writer<W: io::Write> {
    output: csv::Writer<W>,
    /// Whether all rows so far could be titles above a header.
    is_at_top: bool,
}

impl<W: io::Write> Writer<W> {
    pub(super) fn new(output: W) -> Self {
        let mut builder = csv::WriterBuilder::new();
        builder.delimiter(b'\t').has_headers(false);
        Self {
            output: builder.from_writer(output),
            is_at_top: true,
        }
    }

    pub(super) fn row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        // `load` skips or refuses a header, an empty row and a line that declares the separator.
        let would_be_skipped = (self.is_at_top && is_common_name(key) && is_common_name(value))
            || matches!((key, value), (b"" | b"sep=", b""));
        self.is_at_top &= value.trim_ascii().is_empty();
        let fields = [encode(key, would_be_skipped), encode(value, false)];
        let written = self.output.write_record(fields);
        written.map_err(|error| match error.into_kind() {
            csv::ErrorKind::Io(cause) => cause,
            other => io::Error::other(format!("{other:?}")),
        })
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

fn encode(field: &[u8], force_base64: bool) -> Cow<'_, [u8]> {
    let is_plain = |text: &str| !text.starts_with(BASE64_PREFIX) && !text.starts_with('\u{feff}');
    if !force_base64 && str::from_utf8(field).is_ok_and(is_plain) {
        return Cow::Borrowed(field);
    }
    Cow::Owned(format!("{BASE64_PREFIX}{}", STANDARD.encode(field)).into_bytes())
}
