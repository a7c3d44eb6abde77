//! The patterns of `SCAN ... MATCH` and `CONFIG GET`, over bytes as Redis defines them.

use bytes::Bytes;

/// Bytes of the patterns of one command. Comparing one with a key takes up to as many steps as the product of their
/// lengths.
const MAX_BYTES: usize = 1024;

/// The bytes of a pattern that are examined without a pause. That takes about 0.1 ms.
const SLICE_STEPS: usize = 1 << 15;

/// Patterns over the limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a pattern of {bytes} bytes is over the limit of {MAX_BYTES}")]
pub(super) struct TooLong {
    /// Their length together.
    bytes: usize,
}

/// Checks that patterns are not too long to be used.
///
/// # Errors
/// If they are.
pub(super) fn check_length(patterns: &[Bytes]) -> Result<(), TooLong> {
    let bytes = patterns.iter().map(Bytes::len).sum();
    if bytes > MAX_BYTES {
        Err(TooLong { bytes })
    } else {
        Ok(())
    }
}

/// Whether the pattern matches all of the text. `*` is any bytes, `?` any one, `[a-c]` and `[^a-c]`
/// one of a set, `\` takes the next byte as it is.
///
/// Time: O(pattern × text). Use a [`Matcher`] for text from clients.
pub(super) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut steps = usize::MAX;
    Progress::default().advance(pattern, text, &mut steps) == Some(true)
}

/// Matches texts against a pattern, and lets other tasks run after every [`SLICE_STEPS`].
pub(super) struct Matcher<'a> {
    pattern: &'a [u8],
    steps_left: usize,
}

impl<'a> Matcher<'a> {
    pub(super) const fn new(pattern: &'a [u8]) -> Self {
        Self {
            pattern,
            steps_left: SLICE_STEPS,
        }
    }

    /// Returns whether the pattern [matches](matches()) all of `text`.
    pub(super) async fn matches(&mut self, text: &[u8]) -> bool {
        let mut progress = Progress::default();
        loop {
            if let Some(is_match) = progress.advance(self.pattern, text, &mut self.steps_left) {
                return is_match;
            }
            tokio::task::yield_now().await;
            self.steps_left = SLICE_STEPS;
        }
    }
}

/// How far a pattern has been compared with a text.
#[derive(Default)]
struct Progress {
    /// The positions in the pattern and in the text.
    at: (usize, usize),
    /// Where to go on if the bytes since the last star do not match: one more byte belongs to it.
    star: Option<(usize, usize)>,
}

impl Progress {
    /// Returns whether the pattern matches, or `None` if the `steps` run out first.
    fn advance(&mut self, pattern: &[u8], text: &[u8], steps: &mut usize) -> Option<bool> {
        while *steps > 0 {
            let (p, t) = self.at;
            let (is_match, used) = match (&pattern[p..], text.get(t)) {
                ([], None) | ([b'*'], _) => return Some(true),
                ([b'*', ..], _) => {
                    self.at = (p + 1, t);
                    self.star = Some(self.at);
                    *steps -= 1;
                    continue;
                }
                (_, None) => return Some(false),
                (rest, Some(&byte)) => match_one(rest, byte),
            };
            *steps = steps.saturating_sub(used.max(1));
            self.at = match (is_match, self.star) {
                (true, _) => (p + used, t + 1),
                (false, Some((after_star, start))) => *self.star.insert((after_star, start + 1)),
                (false, None) => return Some(false),
            };
        }
        None
    }
}

/// Returns whether the first element of the pattern matches the byte, and the element's length.
fn match_one(pattern: &[u8], byte: u8) -> (bool, usize) {
    match pattern {
        [] => (false, 0),
        [b'?', ..] => (true, 1),
        [b'[', set @ ..] => {
            let (matched, used) = match_set(set, byte);
            (matched, used + 1)
        }
        [b'\\', literal, ..] => (*literal == byte, 2),
        [literal, ..] => (*literal == byte, 1),
    }
}

/// Whether the set behind a `[` holds the byte, and how long the set is with its `]`, which may be
/// missing.
fn match_set(set: &[u8], byte: u8) -> (bool, usize) {
    let negated = set.first() == Some(&b'^');
    let mut at = usize::from(negated);
    let mut found = false;
    loop {
        match &set[at..] {
            [] => break,
            [b']', ..] => {
                at += 1;
                break;
            }
            [b'\\', literal, ..] => {
                found |= *literal == byte;
                at += 2;
            }
            [low, b'-', high, ..] if *high != b']' => {
                found |= (*low.min(high)..=*low.max(high)).contains(&byte);
                at += 3;
            }
            [literal, ..] => {
                found |= *literal == byte;
                at += 1;
            }
        }
    }
    (found != negated, at)
}

#[cfg(test)]
mod tests {
    use super::matches;
    use proptest::prelude::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("*", "abc", true),
            ("a*c", "abbbc", true),
            ("a*c", "abbbcd", false),
            ("*a*b*", "xxaxxbxx", true),
            ("a?c", "abc", true),
            ("a?c", "ac", false),
            ("[a-c]x", "bx", true),
            ("[c-a]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("[^a-c]x", "dx", true),
            ("[abc", "b", true),
            ("[\\]]", "]", true),
            ("[a-]", "-", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("user:*", "user:1", true),
            ("user:*", "users", false),
            ("\\", "\\", true),
            ("[", "[", false),
        ] {
            assert_eq!(
                matches(pattern.as_bytes(), text.as_bytes()),
                expected,
                "{pattern} {text}"
            );
        }
    }

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        assert!(!matches(&b"a*".repeat(100), &b"a".repeat(99)));
        assert!(!matches(
            &[b"a*".repeat(50), b"b".to_vec()].concat(),
            &b"a".repeat(10_000)
        ));
    }

    proptest! {
        #[test]
        fn random_patterns_never_panic(pattern in "[ab*?\\[\\]^\\\\-]{0,12}", text in "[ab-]{0,12}") {
            matches(pattern.as_bytes(), text.as_bytes());
        }

        #[test]
        fn a_text_matches_itself_and_its_prefix_with_a_star(text in "[a-z]{0,12}", cut in 0_usize..12) {
            prop_assert!(matches(text.as_bytes(), text.as_bytes()));
            let pattern = text[..cut.min(text.len())].to_owned() + "*";
            prop_assert!(matches(pattern.as_bytes(), text.as_bytes()));
        }
    }
}
