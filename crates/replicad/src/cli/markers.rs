//! The `ECHO` commands that enclose a dump, so that `load` can tell whether the dump is complete.
//!
//! Their text is a stored format. Any other reader of the dump runs them without effect.

use std::fmt;

const BEGIN: &str = "replicad dump begins";
const END: &str = "replicad dump ends; commands: ";

/// The argument of the first or the last command of a dump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Marker {
    Begin,
    /// Carries the number of commands between the two markers.
    End(u64),
}

impl Marker {
    /// Returns the marker that a command is, if any.
    pub(super) fn of_command(words: &[Vec<u8>]) -> Option<Self> {
        let text = match words {
            [name, text] if name == b"ECHO" => str::from_utf8(text).ok()?,
            _ => return None,
        };
        match text {
            BEGIN => Some(Self::Begin),
            _ => text.strip_prefix(END)?.parse().ok().map(Self::End),
        }
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin => f.write_str(BEGIN),
            Self::End(commands) => write!(f, "{END}{commands}"),
        }
    }
}
