//! Splits text into lines of bounded length. A line ends with LF, CRLF or CR.

use std::collections::VecDeque;
use std::io::{self, BufRead};

use super::source::is_line_end;
use super::too_large;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(super) struct Line {
    /// The line number, from 1.
    pub(super) number: u64,
    /// The line without its end, or the reason why it was not kept.
    pub(super) text: Result<Vec<u8>, String>,
    /// The line end. It is empty at the end of the input.
    pub(super) end: &'static [u8],
}

pub(super) struct Lines<R> {
    pub(super) input: R,
    pub(super) max_bytes: usize,
    count: u64,
    /// The text that was put back. A [`Line`] for each of its lines could take far more memory.
    returned: VecDeque<u8>,
    /// A line that was too long to keep, and that follows `returned`.
    returned_overlong: Option<Line>,
}

impl<R: BufRead> Lines<R> {
    pub(super) fn new(input: R, max_bytes: usize) -> Self {
        Self {
            input,
            max_bytes,
            count: 0,
            returned: VecDeque::new(),
            returned_overlong: None,
        }
    }

    /// Reads the next line that is not empty, as the start of a row.
    pub(super) fn next_filled(&mut self) -> io::Result<Option<Line>> {
        while let Some(mut line) = self.next()? {
            // Files that were concatenated have a byte order mark at the start of each part.
            if let Ok(text) = &mut line.text
                && text.starts_with(BYTE_ORDER_MARK)
            {
                text.drain(..BYTE_ORDER_MARK.len());
            }
            if !line.text.as_ref().is_ok_and(Vec::is_empty) {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }

    /// Reads the next line. A line that is too long is read to its end and not kept.
    pub(super) fn next(&mut self) -> io::Result<Option<Line>> {
        let input: &mut dyn BufRead = if !self.returned.is_empty() {
            &mut self.returned
        } else if let Some(line) = self.returned_overlong.take() {
            self.count = line.number;
            return Ok(Some(line));
        } else {
            &mut self.input
        };
        let mut text = Vec::new();
        let mut length = 0_usize;
        loop {
            let chunk = input.fill_buf()?;
            let found = chunk.iter().position(is_line_end);
            let used = found.unwrap_or(chunk.len());
            length = length.saturating_add(used);
            if length <= self.max_bytes {
                text.extend_from_slice(&chunk[..used]);
            }
            input.consume(used);
            if found.is_some() || used == 0 {
                break;
            }
        }
        let end: &[u8] = match (skip(input, b'\r')?, skip(input, b'\n')?) {
            (true, true) => b"\r\n",
            (true, false) => b"\r",
            (false, true) => b"\n",
            (false, false) if length == 0 => return Ok(None),
            (false, false) => b"",
        };
        self.count += 1;
        Ok(Some(Line {
            number: self.count,
            text: if length <= self.max_bytes {
                Ok(text)
            } else {
                Err(too_large("line", self.max_bytes))
            },
            end,
        }))
    }

    /// Returns the lines that were read after line `number`, so that they are read again.
    pub(super) fn put_back(&mut self, number: u64, text: &[u8], overlong: Option<Line>) {
        self.count = number;
        self.returned.extend(text);
        self.returned.rotate_right(text.len());
        self.returned_overlong = self.returned_overlong.take().or(overlong);
    }
}

fn skip(input: &mut dyn BufRead, byte: u8) -> io::Result<bool> {
    let is_next = input.fill_buf()?.first() == Some(&byte);
    input.consume(usize::from(is_next));
    Ok(is_next)
}
