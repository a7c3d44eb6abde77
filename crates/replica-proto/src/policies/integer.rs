//! Integers that are stored as decimal text.

/// Parses an integer without a plus sign, leading zeros or spaces.
pub(super) fn parse_integer(text: &[u8]) -> Option<i64> {
    let is_canonical = matches!(text, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    if !is_canonical || text.len() > "-9223372036854775808".len() {
        return None;
    }
    str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::parse_integer;

    #[test]
    fn only_the_canonical_form_of_an_integer_parses() {
        for integer in [i64::MIN, -1, 0, 10, i64::MAX] {
            assert_eq!(parse_integer(integer.to_string().as_bytes()), Some(integer));
        }
        for text in ["", "-", "-0", "+1", "01", " 1", "1 ", "9223372036854775808"] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text:?}");
        }
    }
}
