//! Finds the place where two values differ, from their `Debug` forms.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt::Debug;

/// The most characters of a line that a report shows.
const MAX_CHARS: usize = 160;

/// The characters shown before and after the first difference of two values.
const CONTEXT_CHARS: usize = 30;

/// Returns a `label = value` line for each value. If that cuts a line, further lines show the values
/// at the place where the last two differ.
pub fn side_by_side(values: &[(&str, &dyn Debug)]) -> String {
    let mut values: Vec<(&str, String)> = (values.iter())
        .map(|(label, value)| (*label, format!("{value:?}")))
        .collect();
    let line = |(label, value): &(&str, String)| format!("  {label} = {value}");
    let mut lines: Vec<String> = values.iter().map(line).collect();
    let is_cut = lines.iter().any(|line| line.chars().count() > MAX_CHARS);

    if is_cut && matches!(&values[..], [.., left, right] if left.1 != right.1) {
        let mut place = String::new();
        while let Some(name) = differing_part(&values) {
            place += &format!(".{name}");
            values = (values.iter())
                .filter_map(|(label, value)| Some((*label, part(value, &name)?.into())))
                .collect();
        }
        if place.is_empty() {
            lines.push("where the two sides first differ:".into());
            values.drain(..values.len() - 2);
        } else {
            lines.push(format!("where the two sides first differ, in {place}:"));
        }
        shorten_sides(&mut values);
        lines.extend(values.iter().map(line));
    }
    let lines = lines.iter().map(|line| format!("\n{}", cut(line)));
    lines.collect()
}

/// Returns `line`, or its start if it is too long.
pub(super) fn cut(line: &str) -> String {
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.into(),
    }
}

/// Returns the name of the first part that the last two values both have, and that differs.
fn differing_part(values: &[(&str, String)]) -> Option<String> {
    let [.., (_, left), (_, right)] = values else {
        return None;
    };
    // A wrapper such as `Max(3)` is shown whole.
    if left.len().max(right.len()) <= CONTEXT_CHARS {
        return None;
    }
    let (left, right) = (Parts::of(left)?, Parts::of(right)?);
    let differs = |(name, value): &(String, &str)| right.get(name).is_some_and(|it| it != *value);
    let (name, _) = left.parts.into_iter().find(differs)?;
    (left.head == right.head).then_some(name)
}

fn part<'a>(value: &'a str, name: &str) -> Option<&'a str> {
    Parts::of(value)?.get(name)
}

/// Reduces the last two values to the surroundings of their first difference, if they are long.
fn shorten_sides(values: &mut [(&str, String)]) {
    let [.., (_, left), (_, right)] = values else {
        return;
    };
    if left.len().max(right.len()) <= 3 * CONTEXT_CHARS {
        return;
    }
    let pairs = left.chars().zip(right.chars());
    let common = pairs.take_while(|(left, right)| left == right).count();
    for value in [left, right] {
        let rest = value.chars().skip(common.saturating_sub(CONTEXT_CHARS));
        let excerpt: String = rest.take(2 * CONTEXT_CHARS).collect();
        *value = format!("...{excerpt}...");
    }
}

/// The fields of a struct or a tuple, or the entries of a map.
struct Parts<'a> {
    /// The name of the type or variant.
    head: &'a str,
    parts: Vec<(String, &'a str)>,
}

impl<'a> Parts<'a> {
    /// Returns `None` for a list, a set or a scalar, whose parts have no lasting names.
    fn of(value: &'a str) -> Option<Self> {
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

/// Iterates over the positions and characters of a `Debug` form that are not in a string or a `char`.
pub(in crate::laws) fn outside_quotes(value: &str) -> impl Iterator<Item = (usize, char)> {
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
