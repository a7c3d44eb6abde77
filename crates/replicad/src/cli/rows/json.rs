//! Reads JSON Lines, and JSON documents one element at a time.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserializer as _;
use serde::de::{self, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, Read};

use super::lines::Lines;
use super::source::Input;
use super::{Content, ReadOptions, Sink, Words, invalid, max_items, too_large, too_many};

/// The field of a row that lists the fields of a hash, as objects with a key and a value.
const HASH: &str = "fields";
/// The field of a row that holds its deadline, in milliseconds since the Unix epoch.
const DEADLINE: &str = "pxat";

pub(super) fn read_lines(
    mut lines: Lines<impl BufRead>,
    options: &ReadOptions,
    sink: Sink<'_>,
) -> io::Result<()> {
    let mut objects = Objects::new(options, sink);
    while let Some(line) = lines.next_filled()? {
        match line.text {
            Ok(text) if text.trim_ascii().is_empty() => {}
            Ok(text) => objects.row(line.number, &text)?,
            Err(reason) => (objects.sink)(line.number, Content::Bad(reason))?,
        }
    }
    Ok(())
}

/// Reads an array of row objects, a sequence of row objects, or an object of keys and values.
pub(super) fn read_document(
    input: Input,
    sample: &[u8],
    options: &ReadOptions,
    sink: Sink<'_>,
) -> io::Result<()> {
    let position = Position {
        line: Cell::new(1),
        row_bytes: Cell::new(0),
    };
    let mut parser = serde_json::Deserializer::from_reader(Metered {
        input,
        position: &position,
        max_row_bytes: options.max_line_bytes,
        is_at_line_end: false,
    });
    let mut document = Document {
        objects: Objects::new(options, sink),
        position: &position,
    };
    if document.objects.is_sequence(sample) {
        for object in parser.into_iter::<Box<RawValue>>() {
            document.element(&object.map_err(document_error)?)?;
        }
        return Ok(());
    }
    let read = parser.deserialize_any(document).and_then(|()| parser.end());
    read.map_err(document_error)
}

fn document_error(error: serde_json::Error) -> io::Error {
    if error.is_io() {
        error.into()
    } else {
        invalid(format!("invalid JSON: {error}"))
    }
}

/// Converts objects that have a key field and a value field.
struct Objects<'a> {
    /// The names of the key field and the value field, each with the name of its base64 form.
    names: [[String; 2]; 2],
    /// Whether [`HASH`] and [`DEADLINE`] have their meaning. They do not if the user names a column.
    has_dump_fields: bool,
    /// Whether the user knows that other fields are ignored.
    knows_of_fields: bool,
    max_row_bytes: usize,
    sink: Sink<'a>,
}

impl<'a> Objects<'a> {
    fn new(options: &ReadOptions, sink: Sink<'a>) -> Self {
        let key = options.key_column.as_deref().unwrap_or("key");
        let value = options.value_column.as_deref().unwrap_or("value");
        Self {
            names: [key, value].map(|name| [name.to_owned(), format!("{name}_base64")]),
            has_dump_fields: options.key_column.is_none() && options.value_column.is_none(),
            knows_of_fields: options.key_column.is_some() && options.value_column.is_some(),
            max_row_bytes: options.max_line_bytes,
            sink,
        }
    }

    /// Checks whether the objects at the top level are rows, and not one map of keys to values.
    fn is_sequence(&self, sample: &[u8]) -> bool {
        let Some(members) = sample.trim_ascii_start().strip_prefix(b"{") else {
            return false;
        };
        let mut values = serde_json::Deserializer::from_slice(sample).into_iter::<IgnoredAny>();
        if !matches!(values.next(), Some(Ok(_))) {
            // The first object is larger than the sample, so its first field decides.
            let mut names = serde_json::Deserializer::from_slice(members).into_iter::<String>();
            return matches!(names.next(), Some(Ok(name)) if self.is_known(&name));
        }
        let (first, rest) = sample.split_at(values.byte_offset());
        let has_both = |fields: Fields<'_>| {
            let has = |names: &[String; 2]| fields.iter().any(|(name, _)| names.contains(name));
            let is_hash = || self.hash_fields(&fields).is_some();
            has(&self.names[0]) && (has(&self.names[1]) || is_hash())
        };
        !rest.trim_ascii().is_empty() || fields(first, self.max_row_bytes).is_ok_and(has_both)
    }

    fn is_known(&self, name: &String) -> bool {
        self.names.as_flattened().contains(name)
    }

    fn row(&mut self, line: u64, text: &[u8]) -> io::Result<()> {
        let fields = match fields(text, self.max_row_bytes) {
            Ok(fields) => fields,
            Err(reason) => return (self.sink)(line, Content::Bad(reason)),
        };
        let commands = match self.commands(&fields) {
            Ok(commands) => commands,
            Err(reason) => return (self.sink)(line, Content::Bad(reason)),
        };
        let is_hash = self.hash_fields(&fields).is_some();
        let is_used = |name: &String| {
            self.is_known(name)
                || (self.has_dump_fields && name == DEADLINE)
                || (is_hash && name == HASH)
        };
        if !self.knows_of_fields
            && let Some((other, _)) = fields.iter().find(|(name, _)| !is_used(name))
        {
            let [key, value] = &self.names;
            self.knows_of_fields = true;
            let note = format!(
                "loading only the fields `{}` and `{}`, and ignoring others such as {other:?}; \
                 --key-column and --value-column choose others",
                key[0], value[0]
            );
            (self.sink)(line, Content::Note(note))?;
        }
        let mut commands = commands.into_iter();
        commands.try_for_each(|words| (self.sink)(line, Content::Command(words)))
    }

    /// Returns the commands that write a row.
    fn commands(&self, row: &Fields<'_>) -> Result<Vec<Words>, String> {
        let [key_names, value_names] = &self.names;
        let key = field(row, key_names, key_text)?;
        let deadline = self.deadline(row)?;
        let Some(hash_fields) = self.hash_fields(row) else {
            let mut set = vec![b"SET".to_vec(), key, field(row, value_names, value_text)?];
            set.extend(deadline.into_iter().flat_map(|ms| [b"PXAT".to_vec(), ms]));
            return Ok(vec![set]);
        };
        let mut hset = vec![b"HSET".to_vec(), key.clone()];
        for object in hash_fields {
            let pair = fields(object.get().as_bytes(), self.max_row_bytes).and_then(|object| {
                let name = field(&object, key_names, key_text)?;
                Ok([name, field(&object, value_names, value_text)?])
            });
            hset.extend(pair.map_err(|reason| format!("in `{HASH}`: {reason}"))?);
        }
        let expire = deadline.map(|ms| vec![b"PEXPIREAT".to_vec(), key, ms]);
        Ok([hset].into_iter().chain(expire).collect())
    }

    /// Returns the fields of a hash, if the row has an array of them instead of a value.
    fn hash_fields<'f>(&self, row: &Fields<'f>) -> Option<Vec<&'f RawValue>> {
        let has_value = row.iter().any(|(name, _)| self.names[1].contains(name));
        if has_value || !self.has_dump_fields {
            return None;
        }
        serde_json::from_str(unique(row, HASH).ok()??.get()).ok()
    }

    /// Returns the digits of a row's deadline, if it has one.
    fn deadline(&self, row: &Fields<'_>) -> Result<Option<Vec<u8>>, String> {
        if !self.has_dump_fields {
            return Ok(None);
        }
        match unique(row, DEADLINE)?.map(RawValue::get) {
            None | Some("null") => Ok(None),
            Some(number) => match positive_integer(number) {
                Some(ms) => Ok(Some(ms.to_string().into())),
                None => Err(format!(
                    "field `{DEADLINE}` is not a positive whole number of milliseconds since 1970"
                )),
            },
        }
    }
}

/// Parses a whole number above 0. Many programs write one as a float, such as `5.0` or `1.9e12`.
fn positive_integer(number: &str) -> Option<i64> {
    let of_float = || number.parse::<f64>().ok()?.to_string().parse().ok();
    number.parse().ok().or_else(of_float).filter(|it| *it > 0)
}

/// The fields of an object in order, with any duplicates.
type Fields<'a> = Vec<(String, &'a RawValue)>;

/// Parses an object in a row that may have `limit` bytes.
fn fields(text: &[u8], limit: usize) -> Result<Fields<'_>, String> {
    struct Collect {
        limit: usize,
    }
    impl<'de> Visitor<'de> for Collect {
        type Value = Fields<'de>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut fields = Vec::new();
            while let Some(field) = map.next_entry()? {
                if fields.len() == max_items(self.limit) {
                    return Err(de::Error::custom(too_many("row", self.limit)));
                }
                fields.push(field);
            }
            Ok(fields)
        }
    }
    if !text.trim_ascii_start().starts_with(b"{") {
        return Err("the row is not a JSON object".into());
    }
    let mut parser = serde_json::Deserializer::from_slice(text);
    let fields = parser.deserialize_map(Collect { limit });
    let fields = fields.and_then(|fields| parser.end().map(|()| fields));
    fields.map_err(|error| format!("{} at column {}", reason(&error), error.column()))
}

/// Returns an error's message without its position, which is relative to one row.
fn reason(error: &serde_json::Error) -> String {
    let mut message = error.to_string();
    message.truncate(message.rfind(" at line ").unwrap_or(message.len()));
    message
}

/// Returns the field with a name, which must not occur twice.
fn unique<'a>(fields: &Fields<'a>, wanted: &str) -> Result<Option<&'a RawValue>, String> {
    let mut found = fields.iter().filter(|(name, _)| name == wanted);
    match (found.next(), found.next()) {
        (first, None) => Ok(first.map(|(_, json)| *json)),
        _ => Err(format!("duplicate field `{wanted}`")),
    }
}

/// Returns the bytes of a field, which is either read by `convert` or decoded from base64.
fn field(
    fields: &Fields<'_>,
    [name, base64_name]: &[String; 2],
    convert: fn(&RawValue) -> Result<Vec<u8>, String>,
) -> Result<Vec<u8>, String> {
    let is_null = |json: &RawValue| json.get() == "null";
    match (
        unique(fields, name)?,
        unique(fields, base64_name)?.filter(|json| !is_null(json)),
    ) {
        (Some(json), None) => convert(json),
        (None, None) => Err(format!("missing field `{name}` (or `{base64_name}`)")),
        (Some(json), Some(_)) if !is_null(json) => Err(format!(
            "only one of `{name}` and `{base64_name}` is allowed"
        )),
        (_, Some(encoded)) => STANDARD
            .decode(string(encoded)?)
            .map_err(|error| format!("field `{base64_name}` is not base64: {error}")),
    }
}

fn string(json: &RawValue) -> Result<Vec<u8>, String> {
    let text = serde_json::from_str(json.get());
    text.map(String::into_bytes).map_err(|error| reason(&error))
}

fn key_text(json: &RawValue) -> Result<Vec<u8>, String> {
    match json.get().as_bytes() {
        [b'"' | b'-' | b'0'..=b'9', ..] => value_text(json),
        _ => Err("the key is neither a string nor a number".into()),
    }
}

/// Returns the content of a string, or the JSON text of any other value exactly as it is written.
fn value_text(json: &RawValue) -> Result<Vec<u8>, String> {
    match json.get().as_bytes() {
        [b'"', ..] => string(json),
        text => Ok(text.to_vec()),
    }
}

/// How far the parser has read in a document.
struct Position {
    line: Cell<u64>,
    row_bytes: Cell<usize>,
}

impl Position {
    /// Ends the row whose last part is `json`, and returns the line on which `json` starts.
    fn end_row(&self, json: &RawValue) -> u64 {
        self.row_bytes.set(0);
        self.line.get() - json.get().matches('\n').count() as u64
    }
}

/// Tracks the position of the parser, and stops it from buffering a row that is too large.
struct Metered<'a> {
    input: Input,
    position: &'a Position,
    max_row_bytes: usize,
    /// Whether the last byte was a line feed. It counts only once the parser reads on, because the
    /// parser reads one byte past a number.
    is_at_line_end: bool,
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Position { line, row_bytes } = self.position;
        let read = self.input.read(buffer)?;
        for byte in &buffer[..read] {
            line.set(line.get() + u64::from(self.is_at_line_end));
            self.is_at_line_end = *byte == b'\n';
        }
        row_bytes.set(row_bytes.get() + read);
        if row_bytes.get() > self.max_row_bytes {
            let reason = too_large("row", self.max_row_bytes);
            return Err(invalid(format!("line {}: {reason}", line.get())));
        }
        Ok(read)
    }
}

/// Passes on the elements of a top-level array or object while they are parsed.
struct Document<'a> {
    objects: Objects<'a>,
    position: &'a Position,
}

impl Document<'_> {
    fn element(&mut self, json: &RawValue) -> io::Result<()> {
        self.objects
            .row(self.position.end_row(json), json.get().as_bytes())
    }
}

impl<'de> Visitor<'de> for Document<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(json) = elements.next_element::<Box<RawValue>>()? {
            self.element(&json).map_err(de::Error::custom)?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while let Some(key) = members.next_key::<String>()? {
            let line = self.position.line.get();
            let json = members.next_value::<Box<RawValue>>()?;
            self.position.end_row(&json);
            let pair = value_text(&json).map(|value| (key.into_bytes(), value));
            (self.objects.sink)(line, Content::set(pair)).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}
