//! Reads TSV and CSV: finds the header, and takes the key and the value from their columns.

use std::io::{self, BufRead};

use super::lines::Lines;
use super::records::{self, Record};
use super::{Content, Decoded, ReadOptions, RowFormat, Sink, invalid};
use crate::cli::tsv::{self, Dialect};

/// The number of rows at the top of the input among which the header must be.
const HEADER_ROWS: usize = 20;
/// The number of rows with several lines that are reported one by one. The rest are counted.
const MULTILINE_NOTES: u64 = 10;

pub(super) fn read(
    mut lines: Lines<impl BufRead>,
    format: RowFormat,
    sample: &[u8],
    options: &ReadOptions,
    sink: Sink<'_>,
) -> io::Result<Decoded> {
    let is_csv = format == RowFormat::Csv;
    let declared = records::declared_separator(sample);
    if declared.is_some() {
        lines.next()?;
    }
    let separator = match options.separator.or(declared) {
        Some(separator) => separator,
        None if is_csv => records::infer_separator(sample, options)?,
        None => b'\t',
    };
    let dialect = Dialect {
        separator,
        is_literal: options.literal,
        skips_spaces: is_csv && !options.literal && records::is_spaced(sample, separator)?,
    };
    if dialect.skips_spaces {
        let note = "skipped the spaces after each separator; pass --literal if they are data";
        sink(1, Content::Note(note.into()))?;
    }
    let mut next = || records::next(&mut lines, dialect);
    let (header, top) = find_header(&mut next, is_csv, options)?;
    let mut table = Table::new(header, dialect, is_csv, options)?;
    let mut top = top.into_iter();
    let mut next = || top.next().map_or_else(&mut next, |record| Ok(Some(record)));
    let mut record = next()?;
    if let Some(Record { line, .. }) = table.header {
        let advice = if is_header_promised(options) {
            ""
        } else if record.is_none() && sample == b"key\tvalue\n" {
            // A dump of the single key `key` and an empty table are the same bytes.
            return Err(invalid(
                "the only row could be a header or data; pass --header or --no-header",
            ));
        } else {
            "; pass --no-header to load every row"
        };
        let above = if line > 1 {
            " and the lines above it"
        } else {
            ""
        };
        sink(
            line,
            Content::Note(format!("skipped the header{above}{advice}")),
        )?;
    }
    while let Some(row) = record {
        table.row(row, sink)?;
        record = next()?;
    }
    table.finish(sink)
}

/// Returns the columns that the flags choose by name.
fn column_names(options: &ReadOptions) -> impl Iterator<Item = &str> {
    let columns = options.key_column.iter().chain(&options.value_column);
    columns
        .map(String::as_str)
        .filter(|column| column.parse::<usize>().is_err())
}

fn is_header_promised(options: &ReadOptions) -> bool {
    options.header || column_names(options).next().is_some()
}

/// Returns the header, if there is one, and the data rows that were read in search of it.
fn find_header(
    mut next: impl FnMut() -> io::Result<Option<Record>>,
    is_csv: bool,
    options: &ReadOptions,
) -> io::Result<(Option<Record>, Vec<Record>)> {
    let names: Vec<&str> = column_names(options).collect();
    let is_promised = is_header_promised(options);
    let is_header = |record: &Record| match names[..] {
        [] => record.is_obvious_header(),
        _ => names.iter().all(|name| record.column(name).is_some()),
    };
    let is_title = |record: &Record| record.is_blank_from(1);
    let mut top = Vec::new();
    while !options.no_header
        && top.len() < HEADER_ROWS
        && let Some(record) = next()?
    {
        if is_header(&record) {
            return if is_promised || top.iter().all(is_title) {
                Ok((Some(record), Vec::new()))
            } else {
                Err(invalid(format!(
                    "line {} looks like a header, but the rows above it look like data; pass \
                     --header to skip them, or --no-header to load every row",
                    record.line
                )))
            };
        }
        // TSV may be a dump, in which a later row is data whatever it holds.
        let is_data = !is_title(&record) && !is_promised && !is_csv;
        top.push(record);
        if is_data {
            break;
        }
    }
    if !names.is_empty() {
        return Err(invalid(format!(
            "found no header with the column `{}` in the first {HEADER_ROWS} rows; give \
             --key-column and --value-column names from the header, or numbers",
            names.join("` and the column `")
        )));
    }
    let titles = top.iter().position(|record| !is_title(record));
    if !options.header {
        return match titles.map(|at| (&top[at], &top[at + 1..])) {
            Some((first, rows)) if first.is_likely_header(rows, is_csv) => Err(invalid(format!(
                "line {} may be a header; pass --header or --no-header",
                first.line
            ))),
            _ => Ok((None, top)),
        };
    }
    let mut rows = top.into_iter().skip(titles.unwrap_or(0));
    Ok((rows.next(), rows.collect()))
}

/// Counts the rows of one kind, and remembers the line of the latest.
#[derive(Default)]
struct Tally {
    rows: u64,
    line: u64,
}

impl Tally {
    /// Counts a row and returns the new count.
    fn add(&mut self, line: u64) -> u64 {
        self.rows += 1;
        self.line = line;
        self.rows
    }
}

/// Converts the records below the header.
struct Table {
    header: Option<Record>,
    dialect: Dialect,
    is_csv: bool,
    key: usize,
    value: usize,
    /// The number of columns of the header, or else of the first row.
    width: Option<usize>,
    /// Whether the user knows that other columns are ignored.
    knows_of_columns: bool,
    empty: Tally,
    multiline: Tally,
    decoded: Decoded,
}

impl Table {
    fn new(
        header: Option<Record>,
        dialect: Dialect,
        is_csv: bool,
        options: &ReadOptions,
    ) -> io::Result<Self> {
        let index = |flag: &Option<String>, name, default| {
            let column = flag.as_deref().unwrap_or(name);
            match column.parse::<usize>() {
                Ok(number) => number.saturating_sub(1),
                Err(_) => header
                    .as_ref()
                    .and_then(|header| header.column(column))
                    .unwrap_or(default),
            }
        };
        let key = index(&options.key_column, "key", 0);
        let value = index(&options.value_column, "value", 1);
        let are_chosen = options.key_column.is_some() && options.value_column.is_some();
        if key == value && !are_chosen {
            return Err(invalid(format!(
                "column {} would be both the key and the value; pass --key-column and \
                 --value-column",
                key + 1
            )));
        }
        Ok(Self {
            width: header.as_ref().map(|header| header.fields.len()),
            header,
            dialect,
            is_csv,
            key,
            value,
            knows_of_columns: are_chosen,
            empty: Tally::default(),
            multiline: Tally::default(),
            decoded: Decoded::default(),
        })
    }

    fn row(&mut self, record: Record, sink: Sink<'_>) -> io::Result<()> {
        let line = record.line;
        if self.is_empty(&record) {
            self.empty.add(line);
            return Ok(());
        }
        if self.repeats_header(&record) {
            return sink(line, Content::Note("skipped a repeated header".into()));
        }
        if record.last_line > line && self.multiline.add(line) <= MULTILINE_NOTES {
            let note = format!(
                "a quoted field spans lines {line} to {}; pass --literal if each line is a row",
                record.last_line
            );
            sink(line, Content::Note(note))?;
        }
        if let Err(reason) = self.check(&record) {
            return sink(line, Content::Bad(reason));
        }
        if !self.knows_of_columns && self.has_other_columns(&record) {
            self.knows_of_columns = true;
            let note = format!(
                "loading only column {} as the key and column {} as the value; --key-column and \
                 --value-column choose others",
                self.key + 1,
                self.value + 1
            );
            sink(line, Content::Note(note))?;
        }
        sink(line, Content::set(self.pair(record)))
    }

    fn is_empty(&self, record: &Record) -> bool {
        let is_empty = match &record.fields[..] {
            // In a dump, spaces are a key or a value like any other.
            [key, value] if !self.is_csv => key.bytes.is_empty() && value.bytes.is_empty(),
            _ => record.is_blank_from(0),
        };
        is_empty && record.flaw.is_none()
    }

    fn repeats_header(&self, record: &Record) -> bool {
        self.header.as_ref().is_some_and(|header| {
            let names = header.fields.iter().map(|field| &field.bytes);
            names.eq(record.fields.iter().map(|field| &field.bytes))
        })
    }

    fn has_other_columns(&self, record: &Record) -> bool {
        let mut fields = record.fields.iter().enumerate();
        record.flaw.is_some()
            || fields
                .any(|(at, field)| at != self.key && at != self.value && !field.bytes.is_empty())
    }

    /// Checks that a record has a key and a value. A flaw in a later column does not matter.
    fn check(&mut self, record: &Record) -> Result<(), String> {
        let columns = record.fields.len();
        let needed = self.key.max(self.value) + 1;
        if columns < needed {
            return Err(match (&record.flaw, columns, self.dialect.separator) {
                (Some(flaw), ..) => flaw.clone(),
                (_, 1, b'\t') => "the row has no tab between key and value".into(),
                (_, 1, other) => {
                    format!(
                        "the row has no {:?} between key and value",
                        char::from(other)
                    )
                }
                _ => format!("the row has {columns} columns, but column {needed} is needed"),
            });
        }
        let width = *self.width.get_or_insert(columns);
        if self.is_csv && !record.is_blank_from(width) {
            return Err(format!(
                "the row has {columns} columns instead of {width}; quote fields that contain {:?}",
                char::from(self.dialect.separator)
            ));
        }
        // Only a dump, which is TSV with two columns, has a reason to set the empty key.
        if record.fields[self.key].bytes.is_empty() && (self.is_csv || columns > 2) {
            return Err("the key is empty".into());
        }
        Ok(())
    }

    fn pair(&mut self, mut record: Record) -> Result<(Vec<u8>, Vec<u8>), String> {
        let key = &record.fields[self.key];
        let value = &record.fields[self.value];
        self.decoded.quoted += u64::from(key.is_quoted) + u64::from(value.is_quoted);
        let key = key.bytes.clone();
        let value = record.fields.swap_remove(self.value).bytes;
        Ok((self.decode(key, "key")?, self.decode(value, "value")?))
    }

    fn decode(&mut self, field: Vec<u8>, name: &str) -> Result<Vec<u8>, String> {
        if self.is_csv || self.dialect.is_literal {
            return Ok(field);
        }
        match tsv::decode(&field) {
            None => Ok(field),
            Some(Ok(bytes)) => {
                self.decoded.base64 += 1;
                Ok(bytes)
            }
            Some(Err(error)) => Err(format!(
                "the {name} has the prefix base64: but is not valid base64 ({error}); pass \
                 --literal if the prefix is part of the data"
            )),
        }
    }

    fn finish(self, sink: Sink<'_>) -> io::Result<Decoded> {
        let Tally { rows, line } = self.empty;
        if rows > 0 {
            sink(
                line,
                Content::Note(format!("empty rows skipped up to here: {rows}")),
            )?;
        }
        let Tally { rows, line } = self.multiline;
        if rows > MULTILINE_NOTES {
            let note = format!("rows that span several lines up to here: {rows}");
            sink(line, Content::Note(note))?;
        }
        Ok(self.decoded)
    }
}
