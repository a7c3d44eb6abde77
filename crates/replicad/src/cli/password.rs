//! `replicad password`: the hash of a password, for the configuration.

use encoding_rs::Encoding;
use std::io::{self, BufRead, IsTerminal};

use super::{CliError, cannot, say};
use crate::config::decode_text;
use crate::model::password;

/// The most bytes that are read from standard input.
const MAX_LINE_BYTES: u64 = 64 * 1024;

/// Reads a password from the first line of standard input and prints its hash.
#[expect(clippy::print_stderr, reason = "this is where a person is asked")]
pub(super) fn password() -> Result<(), CliError> {
    let input = io::stdin().lock();
    if input.is_terminal() {
        eprintln!("type the password and press Enter (the input is not hidden)");
    }
    say(hash_line(input)?)
}

fn hash_line(input: impl BufRead) -> Result<String, CliError> {
    let line = first_line(input.take(MAX_LINE_BYTES)).map_err(cannot("read", "standard input"))?;
    let end = line.iter().rposition(|byte| !matches!(byte, b'\n' | b'\r'));
    let password = &line[..end.map_or(0, |last| last + 1)];
    Ok(password::hash(password)?)
}

/// Reads the first line. Input with a byte order mark is decoded like a password file.
fn first_line(mut input: impl BufRead) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.read_until(b'\n', &mut bytes)?;
    if Encoding::for_bom(&bytes).is_none() {
        return Ok(bytes);
    }
    // In UTF-16, the byte of a line feed is only half of a character.
    input.read_to_end(&mut bytes)?;
    Ok(decode_text(&bytes)?
        .lines()
        .next()
        .unwrap_or_default()
        .into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::password::{Password, Queue};

    #[tokio::test]
    async fn the_first_line_without_its_end_is_the_password() {
        let hash = hash_line(&b"se cret\r\nmore\n"[..]).expect("a password");
        let password = Password::from_hash(&hash).expect("a hash");
        assert!(password.matches("se cret".into(), &Queue::default()).await);
    }

    #[test]
    fn byte_order_mark_selects_the_encoding_and_is_not_part_of_the_password() {
        let text = "\u{feff}a\u{10a}b\r\nmore";
        let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
        for input in [
            Vec::from(text),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(
                first_line(&input[..]).expect("text"),
                "a\u{10a}b".as_bytes()
            );
        }
    }

    #[test]
    fn an_empty_line_is_refused() {
        for input in [&b""[..], b"\n", b"\r\n"] {
            let error = hash_line(input).expect_err("no password");
            assert_eq!(error.to_string(), "the password is empty");
        }
    }
}
