//! The options of the R. commands, and how what they carry is written.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use crdt::Timestamp;
use replica::Level;
use replica::api::Floor;
use twox_hash::XxHash3_64;

use super::{is, number, quoted};
use crate::model::levels::level_named;
use crate::resp::reply::Reply;

/// Bytes of a context as text; no node gives a longer one.
const MAX_CONTEXT_BYTES: usize = 1 << 20;

/// One kind of option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The caller's timestamp.
    Timestamp,
    /// What the client has read.
    Context,
    /// How many owners must agree.
    Level,
    /// How long it may take.
    Timeout,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Timestamp => "TIMESTAMP",
            Self::Context => "CONTEXT",
            Self::Level => "LEVEL",
            Self::Timeout => "TIMEOUT",
        }
    }
}

/// The options of a command.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Options {
    pub(super) timestamp: Option<Timestamp>,
    pub(super) context: Option<Floor>,
    pub(super) level: Option<Level>,
    pub(super) timeout_ms: Option<u64>,
}

impl Options {
    /// Reads pairs of a name and a value, of which these kinds are taken. A later one replaces an earlier.
    pub(super) fn parse(key: &[u8], words: &[Bytes], kinds: &[Kind]) -> Result<Self, Reply> {
        let mut options = Self::default();
        let (pairs, rest) = words.as_chunks::<2>();
        if let [lone] = rest {
            return Err(syntax(lone, kinds));
        }
        for [name, value] in pairs {
            let kind = kinds.iter().find(|kind| is(name, kind.name()));
            match kind.ok_or_else(|| syntax(name, kinds))? {
                Kind::Timestamp => options.timestamp = Some(timestamp(value)?),
                Kind::Context => options.context = Some(context(key, value)?),
                Kind::Level => options.level = Some(level(value)?),
                Kind::Timeout => options.timeout_ms = Some(timeout(value)?),
            }
        }
        Ok(options)
    }
}

fn syntax(word: &[u8], kinds: &[Kind]) -> Reply {
    let names: Vec<_> = kinds.iter().map(|kind| kind.name()).collect();
    let word = quoted(word);
    let names = names.join(", ");
    Reply::error(format!(
        "syntax error at '{word}': the valid options are {names}, each followed by a value"
    ))
}

pub(super) fn timestamp(word: &[u8]) -> Result<Timestamp, Reply> {
    let time =
        number(word).ok_or_else(|| Reply::error("TIMESTAMP must be an unsigned 64-bit integer"))?;
    Ok(Timestamp(time))
}

fn timeout(word: &[u8]) -> Result<u64, Reply> {
    number(word)
        .filter(|ms| *ms > 0)
        .ok_or_else(|| Reply::error("TIMEOUT must be a positive number of milliseconds"))
}

/// A level by its name.
pub(super) fn level(word: &[u8]) -> Result<Level, Reply> {
    level_named(word).ok_or_else(|| {
        Reply::error("unknown consistency level; use ONE, QUORUM, ALL or LINEARIZABLE")
    })
}

/// What a read of a key has seen, as text for a client to hand back: URL-safe base64.
///
/// It has a hash of the key in it. A read sees events of other keys too, and would replace values of theirs that it has not shown.
pub(crate) fn context_text(key: &[u8], seen: &Floor) -> String {
    let bytes = postcard::to_stdvec(&(XxHash3_64::oneshot(key), seen));
    URL_SAFE_NO_PAD.encode(bytes.expect("it serialises into memory without fail"))
}

fn context(key: &[u8], text: &[u8]) -> Result<Floor, Reply> {
    let invalid = || {
        Reply::error(
            "CONTEXT is not valid for this key; pass the `context` that R.GET returned for the \
             same key",
        )
    };
    if text.len() > MAX_CONTEXT_BYTES {
        return Err(invalid());
    }
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| invalid())?;
    match postcard::take_from_bytes::<(u64, Floor)>(&bytes) {
        Ok(((of, seen), [])) if of == XxHash3_64::oneshot(key) => Ok(seen),
        _ => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::levels::{LEVELS, level_name};
    use crdt::ReplicaId;
    use crdt::causal::Dot;
    use proptest::prelude::*;

    fn words(line: &str) -> Vec<Bytes> {
        let words = line.split_whitespace();
        words
            .map(|word| Bytes::copy_from_slice(word.as_bytes()))
            .collect()
    }

    const ALL: [Kind; 4] = [Kind::Timestamp, Kind::Context, Kind::Level, Kind::Timeout];

    #[test]
    fn options_are_read_in_any_order_and_case() {
        let options = Options::parse(b"k", &words("timeout 5 Level all TIMESTAMP 7"), &ALL);
        let expected = Options {
            timestamp: Some(Timestamp(7)),
            context: None,
            level: Some(Level::All),
            timeout_ms: Some(5),
        };
        assert_eq!(options, Ok(expected));
        assert_eq!(Options::parse(b"k", &[], &ALL), Ok(Options::default()));
    }

    #[test]
    fn unknown_option_is_refused_with_the_valid_options() {
        let kinds = [Kind::Level, Kind::Timeout];
        for line in ["TIMESTAMP 7", "LEVEL", "x y", "LEVEL ONE TIMEOUT"] {
            let Err(Reply::Error(message)) = Options::parse(b"k", &words(line), &kinds) else {
                panic!("{line} is taken")
            };
            assert!(message.contains("are LEVEL, TIMEOUT, each"), "{message}");
        }
        for line in [
            "LEVEL two",
            "TIMEOUT 0",
            "TIMESTAMP -1",
            "CONTEXT AAAA",
            "CONTEXT !",
        ] {
            assert!(Options::parse(b"k", &words(line), &ALL).is_err(), "{line}");
        }
    }

    #[test]
    fn levels_have_names() {
        for (name, known) in LEVELS {
            assert_eq!(level(name.to_lowercase().as_bytes()), Ok(known));
            assert_eq!(level_name(known), name);
        }
    }

    #[test]
    fn contexts_go_through_text() {
        let seen = Floor {
            context: [1, 2, 9]
                .map(|n| Dot::new(ReplicaId(3), n))
                .into_iter()
                .collect(),
            time: Timestamp(17),
        };
        let text = context_text(b"k", &seen);
        assert!(
            text.bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
        );
        assert_eq!(context(b"k", text.as_bytes()), Ok(seen));
        assert!(context(b"k", format!("{text}AAAA").as_bytes()).is_err());
    }

    proptest! {
        #[test]
        fn hostile_contexts_are_refused_or_read(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let of_key = postcard::to_stdvec(&XxHash3_64::oneshot(b"k")).expect("a number");
            let text = URL_SAFE_NO_PAD.encode([&of_key[..], &bytes].concat());
            if let Ok(seen) = context(b"k", text.as_bytes()) {
                let again = context_text(b"k", &seen);
                prop_assert_eq!(context(b"k", again.as_bytes()), Ok(seen));
            }
            let _refused_or_read = context(b"k", &bytes);
        }
    }
}
