//! Splits a command that is written on one line, with the quoting rules of `redis-cli`.

use super::Words;

/// Returns the words of a line, or `None` if a quote is not closed or is followed by text.
pub(super) fn split(line: &[u8]) -> Option<Words> {
    let (mut words, mut rest) = (Vec::new(), line.trim_ascii_start());
    while !rest.is_empty() {
        let is_special = |byte: &u8| byte.is_ascii_whitespace() || b"\"'".contains(byte);
        let (plain, after) = rest.split_at(rest.iter().position(is_special).unwrap_or(rest.len()));
        let mut word = plain.to_vec();
        rest = match after {
            [quote @ (b'"' | b'\''), quoted @ ..] => unquote(quoted, *quote, &mut word)?,
            _ => after,
        };
        if rest.first().is_some_and(|byte| !byte.is_ascii_whitespace()) {
            return None;
        }
        words.push(word);
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Appends quoted text to `word`, and returns the text after the closing quote.
fn unquote<'a>(mut text: &'a [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, length) = match (quote, text) {
            (_, []) => return None,
            (_, [first, rest @ ..]) if *first == quote => return Some(rest),
            (b'"', [b'\\', rest @ ..]) => unescape(rest)?,
            (b'\'', [b'\\', b'\'', ..]) => (b'\'', 2),
            (_, [first, ..]) => (*first, 1),
        };
        word.push(byte);
        text = &text[length..];
    }
}

/// Reads the text after a backslash. Returns the byte, and the length with the backslash.
fn unescape(text: &[u8]) -> Option<(u8, usize)> {
    let digit = |at: usize| char::from(*text.get(at)?).to_digit(16);
    Some(match (text.first()?, digit(1), digit(2)) {
        (b'x', Some(high), Some(low)) => ((16 * high + low) as u8, 4),
        (b'n', ..) => (b'\n', 2),
        (b'r', ..) => (b'\r', 2),
        (b't', ..) => (b'\t', 2),
        (b'b', ..) => (0x08, 2),
        (b'a', ..) => (0x07, 2),
        (other, ..) => (*other, 2),
    })
}
