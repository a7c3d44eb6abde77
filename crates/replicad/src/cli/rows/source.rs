//! Removes compression from the input and converts its text to UTF-8.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use flate2::bufread::MultiGzDecoder;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::ops::Range;

use super::invalid;

/// The size of the start of the input from which the format is inferred.
const SAMPLE_BYTES: usize = 64 * 1024;
const BUFFER_BYTES: usize = 64 * 1024;

const RDB: &str = "this is a Redis RDB file, or an append-only file that starts with one; to \
    import from Redis, run `CONFIG SET aof-use-rdb-preamble no`, `CONFIG SET appendonly yes` and \
    `BGREWRITEAOF` there, then load the .aof file that Redis writes";
const SPREADSHEET: &str =
    "this is a spreadsheet or a ZIP archive; save the sheet as CSV, or unpack the archive";
const COMPRESSED: &str = "the only supported compression is gzip; decompress the file first";
const UTF_32: &str = "this is UTF-32 text, which is not supported; save the file as UTF-8";

/// The first bytes of files that cannot be loaded, and the advice for each.
const SIGNATURES: [(&[u8], &str); 11] = [
    (b"REDIS0", RDB),
    (b"VALKEY0", RDB),
    (b"PK\x03\x04", SPREADSHEET),
    (b"\xd0\xcf\x11\xe0", SPREADSHEET),
    (b"BZh", COMPRESSED),
    (b"\xfd7zXZ\0", COMPRESSED),
    (b"\x28\xb5\x2f\xfd", COMPRESSED),
    (b"\x04\x22\x4d\x18", COMPRESSED),
    (b"7z\xbc\xaf", COMPRESSED),
    (b"\xff\xfe\0\0", UTF_32),
    (b"\0\0\xfe\xff", UTF_32),
];

pub(super) type Input = Box<dyn BufRead + Send>;

/// The value of `--encoding`.
#[derive(Debug, Clone, Copy)]
pub(super) enum TextEncoding {
    Binary,
    Named(&'static Encoding),
}

impl TextEncoding {
    pub(super) fn parse(name: &str) -> Result<Self, &'static str> {
        let label = match name.to_ascii_lowercase().as_str() {
            "binary" => return Ok(Self::Binary),
            "latin-1" => "latin1",
            _ => name,
        };
        Encoding::for_label_no_replacement(label.as_bytes())
            .map(Self::Named)
            .ok_or("expected `binary` or an encoding such as windows-1252, shift_jis or utf-16le")
    }
}

/// An uncompressed input without its byte order mark.
pub(super) struct Source {
    pub(super) input: Input,
    /// A copy of the start of `input`. It is empty only if the input is.
    pub(super) sample: Vec<u8>,
    /// Whether the input is assumed to be UTF-8, but is not checked yet.
    is_unchecked: bool,
}

impl Source {
    /// Opens `input`. Unless it `needs_sample`, waits for no more than the first line.
    pub(super) fn open(
        input: impl Read + Send + 'static,
        encoding: Option<TextEncoding>,
        needs_sample: bool,
    ) -> io::Result<Self> {
        let (mut sample, mut input) = peek(input, needs_sample)?;
        if sample.starts_with(b"\x1f\x8b") {
            (sample, input) = peek(Gzip(MultiGzDecoder::new(input)), needs_sample)?;
        }
        refuse_other_files(&sample)?;
        let (named, mark_bytes) = match (Encoding::for_bom(&sample), encoding) {
            (Some((marked, _)), Some(TextEncoding::Binary)) if marked != UTF_8 => (None, 0),
            (Some((marked, bytes)), _) => (Some(marked), bytes),
            (None, Some(TextEncoding::Named(named))) => (Some(named), 0),
            (None, Some(TextEncoding::Binary)) => (None, 0),
            (None, None) => refuse_unmarked_utf16(&sample).map(|()| (None, 0))?,
        };
        input.read_exact(&mut [0; 3][..mark_bytes])?;
        sample.drain(..mark_bytes);
        let foreign = named.filter(|named| *named != UTF_8);
        if let Some(foreign) = foreign {
            (sample, input) = peek(Decoding::new(input, foreign), needs_sample)?;
        }
        Ok(Self {
            input,
            sample,
            is_unchecked: foreign.is_none() && !matches!(encoding, Some(TextEncoding::Binary)),
        })
    }

    /// Makes reading fail at the first byte that is not text in the expected encoding.
    pub(super) fn into_text(mut self) -> Self {
        if std::mem::take(&mut self.is_unchecked) {
            self.input = buffered(Decoding::new(self.input, UTF_8));
        }
        self
    }
}

/// Returns the lines of a sample that are not blank, without a last line that the sample cuts off.
pub(super) fn sample_lines(sample: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lines = whole_lines(sample).split(is_line_end);
    lines.filter(|line| !line.trim_ascii().is_empty())
}

/// Returns a sample without a last line that the sample cuts off.
pub(super) fn whole_lines(sample: &[u8]) -> &[u8] {
    match sample.iter().rposition(is_line_end) {
        // A byte order mark may have been removed from a full sample.
        Some(end) if sample.len() + 3 >= SAMPLE_BYTES => &sample[..=end],
        _ => sample,
    }
}

pub(super) fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

fn buffered(input: impl Read + Send + 'static) -> Input {
    Box::new(BufReader::with_capacity(BUFFER_BYTES, input))
}

/// Returns the start of `input`, and a reader of all of `input`.
fn peek(mut input: impl Read + Send + 'static, needs_sample: bool) -> io::Result<(Vec<u8>, Input)> {
    let mut sample = vec![0; SAMPLE_BYTES];
    let mut length = 0;
    while length < SAMPLE_BYTES {
        let read = match input.read(&mut sample[length..]) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        length += read;
        if !needs_sample && sample[length - read..length].iter().any(is_line_end) {
            break;
        }
    }
    sample.truncate(length);
    Ok((sample.clone(), buffered(Cursor::new(sample).chain(input))))
}

fn refuse_other_files(sample: &[u8]) -> io::Result<()> {
    // A key may start with a signature, so a signature counts only in a file that is not text.
    let is_binary = str::from_utf8(sample).is_err_and(|error| error.error_len().is_some());
    match SIGNATURES
        .iter()
        .find(|(start, _)| sample.starts_with(start))
    {
        Some((_, advice)) if is_binary => Err(invalid(*advice)),
        _ if sample
            .get(257..263)
            .is_some_and(|magic| magic == b"ustar\0" || magic == b"ustar ")
            && sample[99] == 0 =>
        {
            Err(invalid("this is a tar archive; unpack it first"))
        }
        _ => Ok(()),
    }
}

/// Refuses UTF-16 without a byte order mark, which can be valid UTF-8. A dump may have as many NUL
/// bytes, but not in each of its tabs and line feeds.
fn refuse_unmarked_utf16(sample: &[u8]) -> io::Result<()> {
    let is_utf16 = |low: usize, min_ascii: usize| {
        let is_ascii = |unit: &[u8]| unit.len() == 2 && unit[1 - low] == 0 && unit[low] != 0;
        let is_plausible =
            |unit: &[u8]| is_ascii(unit) || !unit.iter().any(|byte| b"\t\n".contains(byte));
        sample.chunks(2).all(is_plausible)
            && sample.chunks(2).filter(|unit| is_ascii(unit)).count() >= min_ascii
    };
    // Fields that end in NUL resemble big-endian text, so that needs more evidence.
    let name = match (is_utf16(0, 2), is_utf16(1, (sample.len() / 4).max(3) + 1)) {
        (true, _) => "utf-16le",
        (_, true) => "utf-16be",
        _ => return Ok(()),
    };
    Err(invalid(format!(
        "the input looks like UTF-16 without a byte order mark; pass --encoding {name}, or \
         --encoding binary to store the bytes unchanged"
    )))
}

/// Names gzip in the errors of the decompressor.
struct Gzip(MultiGzDecoder<Input>);

impl Read for Gzip {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidInput => {
                invalid(format!("the gzip data is truncated or corrupt: {error}"))
            }
            _ => error,
        })
    }
}

/// Converts text to UTF-8, and fails at a malformed character. The readers of `encoding_rs_io`
/// substitute U+FFFD instead, which would be stored. The reader of `encoding_rs_rw` holds back a
/// short row from a pipe until more input arrives.
struct Decoding {
    input: Input,
    decoder: Decoder,
    output: Vec<u8>,
    /// The part of `output` that has not been read yet.
    unread: Range<usize>,
    line: usize,
    is_malformed: bool,
    has_ended: bool,
}

impl Decoding {
    fn new(input: Input, encoding: &'static Encoding) -> Self {
        Self {
            input,
            decoder: encoding.new_decoder_without_bom_handling(),
            output: vec![0; BUFFER_BYTES],
            unread: 0..0,
            line: 1,
            is_malformed: false,
            has_ended: false,
        }
    }

    fn decode_more(&mut self) -> io::Result<()> {
        let bytes = self.input.fill_buf()?;
        let is_last = bytes.is_empty();
        let (result, read, written) =
            self.decoder
                .decode_to_utf8_without_replacement(bytes, &mut self.output, is_last);
        self.input.consume(read);
        self.unread = 0..written;
        self.line += self.output[..written]
            .iter()
            .filter(|byte| **byte == b'\n')
            .count();
        self.is_malformed = matches!(result, DecoderResult::Malformed(..));
        self.has_ended = is_last && result == DecoderResult::InputEmpty;
        Ok(())
    }

    fn malformed(&self) -> io::Error {
        let line = self.line;
        let encoding = self.decoder.encoding();
        let advice = if encoding == UTF_8 {
            "name the encoding, as in --encoding windows-1252, or pass --encoding binary to \
                 store the bytes unchanged"
        } else {
            "the input is truncated, corrupt or in another encoding (--encoding)"
        };
        invalid(format!(
            "line {line} is not valid {}; {advice}",
            encoding.name()
        ))
    }
}

impl Read for Decoding {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && !self.has_ended {
            if self.is_malformed {
                return Err(self.malformed());
            }
            self.decode_more()?;
        }
        let read = (&self.output[self.unread.clone()]).read(buffer)?;
        self.unread.start += read;
        Ok(read)
    }
}
