//! Splits TSV and CSV text into records, and infers the separator.

use std::io::{self, BufRead};

use super::lines::Lines;
use super::source::{is_line_end, whole_lines};
use super::{ReadOptions, invalid};
use crate::cli::tsv::{Dialect, Field, Parsed, Parser, bad_quote, is_common_name, is_name};

/// The number of records from which the separator is inferred.
const SAMPLE_RECORDS: usize = 100;

/// The fields of one row.
pub(super) struct Record {
    pub(super) line: u64,
    pub(super) last_line: u64,
    pub(super) fields: Vec<Field>,
    /// The reason why the rest of the row, after `fields`, cannot be read.
    pub(super) flaw: Option<String>,
    is_spaced: bool,
}

impl Record {
    /// Returns the index of the column with this name, if the record is a header.
    pub(super) fn column(&self, name: &str) -> Option<usize> {
        self.fields
            .iter()
            .position(|field| is_name(&field.bytes, name))
    }

    /// Checks whether the record has the column names `key` and `value`.
    pub(super) fn is_obvious_header(&self) -> bool {
        self.column("key").is_some() && self.column("value").is_some()
    }

    /// Checks whether the record is likely to be the header of `rows`: it has only names, and one
    /// of them is common or stands above numbers. If the input may be a dump, both names must be
    /// common.
    pub(super) fn is_likely_header(&self, rows: &[Self], is_csv: bool) -> bool {
        let mut names = self.fields.iter().map(|field| field.bytes.trim_ascii());
        if !is_csv && self.fields.len() == 2 {
            return names.all(is_common_name);
        }
        let text = |bytes| str::from_utf8(bytes).unwrap_or_default();
        let is_word = |name| text(name).starts_with(char::is_alphabetic);
        let has_numbers = |column: usize| {
            let fields = rows.iter().filter_map(|row| row.fields.get(column));
            let mut texts = fields.map(|field| String::from_utf8_lossy(&field.bytes));
            rows.len() > 1 && texts.all(|it| it.trim().parse::<f64>().is_ok())
        };
        names.clone().all(is_word)
            && (names.any(is_common_name) || (0..self.fields.len()).any(has_numbers))
    }

    /// Checks whether all fields from this index on are blank.
    pub(super) fn is_blank_from(&self, index: usize) -> bool {
        let mut fields = self.fields.iter().skip(index);
        fields.all(|field| field.bytes.trim_ascii().is_empty())
    }
}

/// Reads the next record. A misplaced quote affects only the line that opens the quote: the lines
/// after it are read again as records of their own.
pub(super) fn next(
    lines: &mut Lines<impl BufRead>,
    dialect: Dialect,
) -> io::Result<Option<Record>> {
    let Some(first) = lines.next_filled()? else {
        return Ok(None);
    };
    let mut parser = Parser::new(dialect);
    let (mut parsed, mut size) = match &first.text {
        Ok(text) => (parser.line(text, first.end), text.len()),
        Err(reason) => (Parsed::Bad(reason.clone()), 0),
    };
    let fields_in_first = parser.fields.len();
    let limit = lines.max_bytes;
    let mut taken = Vec::new();
    let mut overlong = None;
    let mut last_line = first.number;
    let flaw = loop {
        match parsed {
            Parsed::Complete => break None,
            Parsed::Bad(reason) => break Some(reason),
            Parsed::Open => {}
        }
        let Some(line) = lines.next()? else {
            break Some(bad_quote("is not closed"));
        };
        size += line.text.as_ref().map_or(0, Vec::len) + 1;
        parsed = match &line.text {
            Ok(text) if size <= limit => parser.line(text, line.end),
            _ => Parsed::Bad(bad_quote(&format!(
                "is not closed within {limit} bytes (--max-line-bytes)"
            ))),
        };
        last_line = line.number;
        match &line.text {
            Ok(text) => taken.extend(text.iter().chain(line.end)),
            Err(_) => overlong = Some(line),
        }
    };
    if flaw.is_some() {
        parser.fields.truncate(fields_in_first);
        lines.put_back(first.number, &taken, overlong);
        last_line = first.number;
    }
    Ok(Some(Record {
        line: first.number,
        last_line,
        is_spaced: parser.is_spaced,
        fields: parser.fields,
        flaw,
    }))
}

/// Returns the separator that a first line such as `sep=;` declares for Excel.
pub(super) fn declared_separator(sample: &[u8]) -> Option<u8> {
    match sample.split(is_line_end).next()? {
        [b's', b'e', b'p', b'=', separator] | [b'"', b's', b'e', b'p', b'=', separator, b'"'] => {
            Some(*separator)
        }
        _ => None,
    }
}

/// Checks whether most rows of `sample` look typed by hand, with a space after every separator.
pub(super) fn is_spaced(sample: &[u8], separator: u8) -> io::Result<bool> {
    let dialect = Dialect {
        separator,
        is_literal: false,
        skips_spaces: true,
    };
    let mut lines = Lines::new(whole_lines(sample), usize::MAX);
    let mut lead = 0_i64;
    while let Some(record) = next(&mut lines, dialect)? {
        if !record.is_blank_from(1) {
            lead += if record.is_spaced { 1 } else { -1 };
        }
    }
    Ok(lead > 0 && separator != b' ')
}

/// Infers the separator of CSV: the one that yields a header, or else clearly the most rows.
pub(super) fn infer_separator(sample: &[u8], options: &ReadOptions) -> io::Result<u8> {
    let mut counts = Vec::new();
    for separator in *b",;\t" {
        let dialect = Dialect {
            separator,
            is_literal: options.literal,
            skips_spaces: !options.literal,
        };
        let mut lines = Lines::new(whole_lines(sample), usize::MAX);
        let mut rows = 0_usize;
        for _ in 0..SAMPLE_RECORDS {
            match next(&mut lines, dialect)? {
                Some(record) if record.is_obvious_header() => return Ok(separator),
                Some(record) => {
                    // A quoted value that the sample cuts off still shows its separator.
                    let fields = record.fields.len() + usize::from(record.flaw.is_some());
                    rows += usize::from(fields > 1);
                }
                None => break,
            }
        }
        counts.push((rows, separator));
    }
    counts.sort_by_key(|(rows, _)| std::cmp::Reverse(*rows));
    let (most, best) = counts[0];
    let (second_most, second) = counts[1];
    match most {
        0 if sample.trim_ascii().is_empty() => Ok(best),
        0 => Err(invalid(
            "the rows have no comma, semicolon or tab; pass --separator, or --format lines to make \
             each line a key",
        )),
        _ if 10 * second_most >= 9 * most => Err(invalid(format!(
            "the separator could be {:?} or {:?}; pass --separator",
            char::from(best),
            char::from(second)
        ))),
        _ => Ok(best),
    }
}
