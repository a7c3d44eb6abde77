//! Finds the place where two values differ, from their `Debug` forms.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::iter::zip;

/// The most characters of a line that a report shows.
const MAX_CHARS: usize = 160;

/// The characters shown before and after the first difference of two values.
const CONTEXT_CHARS: usize = 30;

/// The most places that a report shows.
const MAX_PLACES: usize = 4;

/// The most lines of one value.
const MAX_LINES: usize = 8;

/// The labels and `Debug` forms of some values. The last two are the sides of an equation.
type Values<'a> = Vec<(&'a str, &'a str)>;

/// Returns a `label = value` line for each value. If the last two values are long, the lines are
/// cut, and further ones show the places where those two differ.
#[cfg_attr(
    not(feature = "cluster"),
    expect(unreachable_pub, reason = "only `internal` exports it")
)]
pub fn side_by_side(values: &[(&str, &dyn Debug)]) -> String {
    let shown = Vec::from_iter(values.iter().map(|(_, value)| format!("{value:?}")));
    let values: Values<'_> = zip(values, &shown)
        .map(|(it, shown)| (it.0, &**shown))
        .collect();
    let line = |(label, value): &(&str, &str)| format!("  {label} = {value}");
    let is_long = |value| line(value).chars().count() > MAX_CHARS;
    let has_long_side = matches!(&values[..], [.., left, right]
        if left.1 != right.1 && (is_long(left) || is_long(right)));
    if !has_long_side {
        return values.iter().map(|value| wrapped(&line(value))).collect();
    }

    let mut lines = Vec::from_iter(values.iter().map(line));
    let mut places = Vec::new();
    find_places(String::new(), values, &mut places);
    for (place, values) in places.iter().take(MAX_PLACES) {
        let (inputs, sides) = values.split_at(values.len() - 2);
        if place.is_empty() {
            lines.push("where the two sides first differ:".into());
        } else {
            lines.push(format!("where the two sides first differ, in {place}:"));
            lines.extend(inputs.iter().map(line));
        }
        let excerpts = excerpts(sides[0].1, sides[1].1);
        lines.extend(zip(sides, &excerpts).map(|(side, excerpt)| line(&(side.0, excerpt))));
    }
    let lines = lines.iter().map(|line| format!("\n{}", cut(line)));
    lines.collect()
}

/// Returns a line break followed by `line`, wrapped at `MAX_CHARS` and truncated after `MAX_LINES`.
fn wrapped(line: &str) -> String {
    let letters = Vec::from_iter(line.chars());
    let mut parts = letters.chunks(MAX_CHARS).map(String::from_iter);
    let shown = Vec::from_iter(parts.by_ref().take(MAX_LINES));
    let end = if parts.next().is_some() { "..." } else { "" };
    format!("\n{}{end}", shown.join("\n    "))
}

/// Returns `line`, or its start if it is too long.
pub(super) fn cut(line: &str) -> String {
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.into(),
    }
}

/// Adds the innermost named parts in which the two sides differ, or else `place` itself.
fn find_places<'a>(place: String, values: Values<'a>, places: &mut Vec<(String, Values<'a>)>) {
    let names = differing_parts(values[values.len() - 2].1, values[values.len() - 1].1);
    for name in names.iter().take(MAX_PLACES) {
        let part =
            |(label, value): &(&'a str, &'a str)| Some((*label, Parts::of(value)?.get(name)?));
        let parts = values.iter().filter_map(part).collect();
        find_places(format!("{place}.{name}"), parts, places);
    }
    if names.is_empty() {
        places.push((place, values));
    }
}

/// Returns the names of the parts that both values have, and that differ by more than their order.
fn differing_parts(left: &str, right: &str) -> Vec<String> {
    // A short value, such as `Max(3)`, is shown whole.
    let is_long = left.len().max(right.len()) > CONTEXT_CHARS;
    let both = Parts::of(left).zip(Parts::of(right));
    let Some((left, right)) = both.filter(|(left, right)| is_long && left.head == right.head)
    else {
        return Vec::new();
    };
    let differs = |(name, value): &(String, &str)| {
        (right.get(name)).is_some_and(|other| !has_same_letters(value, other))
    };
    let parts = left.parts.into_iter().filter(differs);
    parts.map(|(name, _)| name).collect()
}

/// Returns whether two `Debug` forms differ at most in their order, as those of equal hash maps do.
pub(in crate::laws) fn has_same_letters(left: &str, right: &str) -> bool {
    let [left, right] = [left, right].map(|shown| {
        let mut letters = Vec::from(shown);
        letters.sort_unstable();
        letters
    });
    left == right
}

/// Returns two values, or the surroundings of their first difference if they are long.
fn excerpts(left: &str, right: &str) -> [String; 2] {
    if left.len().max(right.len()) <= 3 * CONTEXT_CHARS {
        return [left.into(), right.into()];
    }
    let pairs = left.chars().zip(right.chars());
    let common = pairs.take_while(|(left, right)| left == right).count();
    [left, right].map(|value| {
        let rest = value.chars().skip(common.saturating_sub(CONTEXT_CHARS));
        format!("...{}...", String::from_iter(rest.take(2 * CONTEXT_CHARS)))
    })
}

/// The fields of a struct or a tuple, or the entries of a map.
pub(in crate::laws) struct Parts<'a> {
    /// The name of the type or variant.
    head: &'a str,
    /// The name or position of each part, and its `Debug` form.
    pub(in crate::laws) parts: Vec<(String, &'a str)>,
}

impl<'a> Parts<'a> {
    /// Returns `None` for a list, a set or a scalar, whose parts have no lasting names.
    pub(in crate::laws) fn of(value: &'a str) -> Option<Self> {
        let mut depth = 0;
        let mut head = None;
        let mut parts = Vec::new();
        let mut start = 0;
        let mut colon = None;
        for (at, letter) in outside_quotes(value) {
            match (letter, depth) {
                ('[', 0) => return None,
                ('(' | '{', 0) => {
                    head = Some((&value[..at], letter));
                    start = at + 1;
                    colon = None;
                }
                (':', 1) if value[at..].starts_with(": ") => colon = colon.or(Some(at)),
                (',' | ')' | '}', 1) => {
                    let (name, from) = match (colon.take(), head?.1) {
                        (Some(colon), _) => (value[start..colon].trim().into(), colon + 1),
                        (None, '(') => (parts.len().to_string(), start),
                        (None, _) => return None,
                    };
                    parts.push((name, value[from..at].trim()));
                    start = at + 1;
                    if letter != ',' {
                        let head = head?.0;
                        return Some(Self { head, parts });
                    }
                }
                _ => {}
            }
            depth += i32::from("([{".contains(letter)) - i32::from(")]}".contains(letter));
        }
        None
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        let found = self.parts.iter().find(|part| part.0 == name);
        found.map(|part| part.1)
    }
}

/// Iterates over the positions and characters of a `Debug` form that are not in a string or a
/// `char`.
fn outside_quotes(value: &str) -> impl Iterator<Item = (usize, char)> {
    let mut quote = None;
    let mut is_escaped = false;
    value.char_indices().filter(move |&(_, letter)| {
        let was_outside = quote.is_none();
        match letter {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = !was_outside,
            '"' | '\'' if was_outside => quote = Some(letter),
            _ if quote == Some(letter) => quote = None,
            _ => {}
        }
        was_outside && quote.is_none()
    })
}
