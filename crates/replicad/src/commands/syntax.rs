//! The arguments of a command, as `COMMAND DOCS` describes them in Redis 7, from how the command is written.
//!
//! In `R.PUT key value [LEVEL level]` words in lower case are arguments, and one in upper case stands before its argument
//! or for itself. Brackets hold what may be left out, `[key ...]` what may be repeated, and `|` stands between choices.

use crate::resp::reply::Reply;

/// One argument, or several that belong together.
#[derive(Debug, Default)]
struct Argument {
    name: String,
    kind: &'static str,
    /// The word that stands before it, or for it.
    token: Option<String>,
    is_optional: bool,
    is_multiple: bool,
    parts: Vec<Argument>,
}

/// What stands behind the name of a command; nothing if that is nothing.
pub(super) fn arguments(syntax: &str) -> Option<Reply> {
    let (_, written) = syntax.split_once(' ')?;
    Some(replies(&parse(written)))
}

fn replies(arguments: &[Argument]) -> Reply {
    Reply::Array(arguments.iter().map(Argument::reply).collect())
}

fn parse(written: &str) -> Vec<Argument> {
    let mut arguments = Vec::new();
    // A choice of options with arguments, such as `EX seconds|KEEPTTL`.
    let is_option = |choice: &str| choice.split(' ').next().is_some_and(is_token);
    if written.contains('|') && !written.contains('[') && written.split('|').all(is_option) {
        return vec![Argument::choice(written)];
    }
    let mut items = items(written).into_iter().peekable();
    while let Some(item) = items.next() {
        let within = item.strip_prefix('[').and_then(|i| i.strip_suffix(']'));
        let argument = match within.map(|within| (within, within.strip_suffix(" ..."))) {
            Some((_, Some(repeated))) => {
                let repeated = parse(repeated);
                let names = |of: &[Argument]| of.iter().map(|a| a.name.clone()).collect::<Vec<_>>();
                let before = arguments.len().saturating_sub(repeated.len());
                let is_there = names(&arguments[before..]) == names(&repeated);
                let first = if is_there {
                    arguments.split_off(before)
                } else {
                    repeated
                };
                Argument {
                    is_multiple: true,
                    is_optional: !is_there,
                    ..Argument::together(first)
                }
            }
            Some((within, None)) => Argument {
                is_optional: true,
                ..Argument::together(parse(within))
            },
            None if item.contains('|') => Argument::choice(item),
            None if is_token(item) => {
                let argument = items.next_if(|next| !next.starts_with('[') && !is_token(next));
                Argument {
                    token: Some(item.to_owned()),
                    ..argument.map_or_else(|| Argument::token(item), Argument::word)
                }
            }
            None => Argument::word(item),
        };
        arguments.push(argument);
    }
    arguments
}

/// What is separated by spaces that are in no brackets.
fn items(written: &str) -> Vec<&str> {
    let mut depth = 0;
    let is_end = |character| {
        match character {
            '[' => depth += 1,
            ']' => depth -= 1,
            _ => {}
        }
        character == ' ' && depth == 0
    };
    written.split(is_end).collect()
}

fn is_token(item: &str) -> bool {
    !item.contains(|character: char| character.is_ascii_lowercase())
}

impl Argument {
    fn word(name: &str) -> Self {
        let kind = match name {
            "key" => "key",
            "pattern" => "pattern",
            "increment" | "decrement" | "cursor" | "n" | "ms" | "t" => "integer",
            "seconds" | "milliseconds" => "integer",
            "unix-seconds" | "unix-milliseconds" => "unix-time",
            _ => "string",
        };
        Self {
            name: name.to_owned(),
            kind,
            ..Self::default()
        }
    }

    fn token(token: &str) -> Self {
        Self {
            name: token.to_lowercase(),
            kind: "pure-token",
            ..Self::default()
        }
    }

    fn choice(written: &str) -> Self {
        Self {
            name: "choice".into(),
            kind: "oneof",
            parts: written.split('|').flat_map(parse).collect(),
            ..Self::default()
        }
    }

    /// One that has all of these.
    fn together(mut parts: Vec<Self>) -> Self {
        if parts.len() == 1 {
            return parts.remove(0);
        }
        let names: Vec<&str> = parts.iter().map(|part| &part.name[..]).collect();
        Self {
            name: names.join("_"),
            kind: "block",
            parts,
            ..Self::default()
        }
    }

    fn reply(&self) -> Reply {
        let mut fields = vec![
            ("name", Reply::text(&self.name)),
            ("type", Reply::text(self.kind)),
        ];
        if let Some(token) = &self.token {
            fields.push(("token", Reply::text(token)));
        }
        let flags = [
            ("optional", self.is_optional),
            ("multiple", self.is_multiple),
        ];
        let flags = flags.iter().filter(|(_, is_set)| *is_set);
        let flags: Vec<_> = flags.map(|(flag, _)| Reply::Simple(flag)).collect();
        if !flags.is_empty() {
            fields.push(("flags", Reply::Set(flags)));
        }
        if !self.parts.is_empty() {
            fields.push(("arguments", replies(&self.parts)));
        }
        Reply::fields(fields)
    }
}

#[cfg(test)]
mod tests {
    use super::super::table;
    use super::*;

    /// How `redis-cli` writes arguments.
    fn written(arguments: &[Argument], between: &str) -> String {
        let texts: Vec<_> = arguments.iter().map(write).collect();
        texts.join(between)
    }

    fn write(argument: &Argument) -> String {
        let itself = match argument.kind {
            "pure-token" => String::new(),
            "oneof" => written(&argument.parts, "|"),
            "block" => written(&argument.parts, " "),
            _ => argument.name.clone(),
        };
        let token = argument.token.clone().unwrap_or_default();
        let gap = if token.is_empty() || itself.is_empty() {
            ""
        } else {
            " "
        };
        let mut text = format!("{token}{gap}{itself}");
        if argument.is_multiple {
            text += &format!(" [{itself} ...]");
        }
        if argument.is_optional {
            format!("[{text}]")
        } else {
            text
        }
    }

    #[test]
    fn redis_cli_shows_each_command_as_it_is_written() {
        for spec in table::all() {
            let (_, syntax) = spec.syntax.split_once(' ').unwrap_or_default();
            let mut shown = written(&parse(syntax), " ");
            // Redis writes `[key [key ...]]` for any number.
            for any in ["section", "name", "argument"] {
                shown = shown.replace(&format!("[{any} [{any} ...]]"), &format!("[{any} ...]"));
            }
            assert_eq!(shown, syntax);
        }
    }

    #[test]
    fn arguments_are_described_as_in_redis() {
        let text = |text: &str| Reply::text(text);
        let word =
            |name, kind| Reply::Map(vec![(text("name"), text(name)), (text("type"), text(kind))]);
        let pair = Reply::Map(vec![
            (text("name"), text("key_value")),
            (text("type"), text("block")),
            (text("flags"), Reply::Set(vec![Reply::Simple("multiple")])),
            (
                text("arguments"),
                Reply::Array(vec![word("key", "key"), word("value", "string")]),
            ),
        ]);
        let mset = arguments("MSET key value [key value ...]");
        assert_eq!(mset, Some(Reply::Array(vec![pair])));
        assert_eq!(arguments("DBSIZE"), None);
    }
}
