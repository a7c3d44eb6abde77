//! The units of positions in texts and their patches.

/// The unit in which a position in a [`Text`](crate::Text) is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Unit {
    /// Unicode scalar values, as [`str::chars`] counts them.
    Char,
    /// UTF-8 bytes, as Rust strings are indexed.
    Utf8,
    /// UTF-16 code units, as JavaScript, Java and C# strings are indexed.
    Utf16,
}

impl Unit {
    pub(crate) const fn width(self, character: char) -> usize {
        match self {
            Self::Char => 1,
            Self::Utf8 => character.len_utf8(),
            Self::Utf16 => character.len_utf16(),
        }
    }

    /// Returns the byte offset of `position`, or `None` if it is not between characters of `text`.
    #[cfg(feature = "json")]
    pub(crate) fn to_byte(self, text: &str, mut position: usize) -> Option<usize> {
        let mut rest = text.chars();
        while position > 0 {
            position = position.checked_sub(self.width(rest.next()?))?;
        }
        Some(text.len() - rest.as_str().len())
    }
}
