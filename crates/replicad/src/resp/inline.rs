//! Splits an inline command into arguments, with the quoting rules of Redis.

use bytes::Bytes;

/// Splits a line at whitespace outside quotes.
///
/// Returns `None` if a quote is not closed, or if an argument continues after its closing quote.
pub(crate) fn split(line: &[u8]) -> Option<Vec<Bytes>> {
    split_first(line, usize::MAX)
}

/// Splits a line like [`split`], but stops after `count` arguments.
pub(crate) fn split_first(line: &[u8], count: usize) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() && words.len() < count {
        let ends_plain_part = |byte: &u8| byte.is_ascii_whitespace() || b"'\"".contains(byte);
        let plain = rest.iter().position(ends_plain_part).unwrap_or(rest.len());
        let mut word = rest[..plain].to_vec();
        rest = &rest[plain..];
        if let [quote @ (b'"' | b'\''), quoted @ ..] = rest {
            rest = unquote(*quote, quoted, &mut word)?;
        }
        words.push(word.into());
        rest = rest.trim_ascii_start();
    }
    Some(words)
}

/// Appends the text up to the closing quote to `word`, and returns the text after the quote.
fn unquote<'a>(quote: u8, mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, rest) = match text {
            [] => return None,
            [b'\\', escaped @ ..] if quote == b'"' => unescape(escaped)?,
            [b'\\', b'\'', rest @ ..] => (b'\'', rest),
            [byte, rest @ ..] if *byte == quote => {
                let ends_word = rest.first().is_none_or(u8::is_ascii_whitespace);
                return ends_word.then_some(rest);
            }
            [byte, rest @ ..] => (*byte, rest),
        };
        word.push(byte);
        text = rest;
    }
}

/// Decodes the escape sequence after a backslash, and returns its byte and the remaining text.
fn unescape(text: &[u8]) -> Option<(u8, &[u8])> {
    let digit = |byte: &u8| u8::try_from(char::from(*byte).to_digit(16)?).ok();
    if let [b'x', high, low, rest @ ..] = text
        && let (Some(high), Some(low)) = (digit(high), digit(low))
    {
        return Some((high << 4 | low, rest));
    }
    let (letter, rest) = text.split_first()?;
    let byte = match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => *other,
    };
    Some((byte, rest))
}
