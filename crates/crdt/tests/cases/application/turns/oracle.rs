//! What a user expects of an undo or a restore, in terms of the values on the screen.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A value that is overwritten as a whole.
    Scalar,
    /// Unique characters, array items or increments, which are added and removed one by one.
    Tokens,
    /// Tokens that an undo does not take back.
    Merged,
    /// The IDs of items in their order. In a tree, `<` and the parent follow an ID.
    Order,
    Formats,
    /// Named parts. A change of `shown` replaces the record, as the switch of a variant does.
    Record,
    /// A record that exists while it has content.
    Entry,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plain {
    pub(super) kind: Kind,
    pub(super) shown: Vec<String>,
    pub(super) parts: BTreeMap<String, Self>,
    /// Whether the older app lacks this field.
    pub(super) is_added: bool,
    /// The turn that created this record, order or set of formats. One that a user makes again by
    /// hand is another one, even if it looks the same.
    birth: usize,
}

static ABSENT: Plain = Plain {
    kind: Kind::Scalar,
    shown: Vec::new(),
    parts: BTreeMap::new(),
    is_added: false,
    birth: 0,
};

pub(super) type Verdict = Result<(), String>;

impl Plain {
    pub(super) fn new(kind: Kind, shown: impl IntoIterator<Item: ToString>) -> Self {
        let shown = shown.into_iter().map(|token| token.to_string()).collect();
        Self {
            kind,
            shown,
            ..ABSENT.clone()
        }
    }

    pub(super) fn record(
        name: &str,
        parts: impl IntoIterator<Item = (impl ToString, Self)>,
    ) -> Self {
        let parts = parts
            .into_iter()
            .map(|(key, part)| (key.to_string(), part))
            .collect();
        Self {
            parts,
            ..Self::new(Kind::Record, [name])
        }
    }

    pub(super) fn part(&self, key: &str) -> &Self {
        self.parts.get(key).unwrap_or(&ABSENT)
    }

    /// Returns whether both look alike, apart from their `Merged` fields.
    pub(super) fn looks_like(&self, other: &Self) -> bool {
        let has_merged_entry = self.kind == Kind::Entry
            && [self, other]
                .iter()
                .any(|entry| !entry.tokens(Kind::Merged).is_empty());
        self.kind == other.kind
            && (self.shown == other.shown || self.kind == Kind::Merged || has_merged_entry)
            && keys([self, other])
                .iter()
                .all(|key| self.part(key).looks_like(other.part(key)))
    }

    /// Returns the tokens of all parts of this kind.
    pub(super) fn tokens(&self, kind: Kind) -> BTreeSet<&String> {
        let own = self.shown.iter().filter(|_| self.kind == kind);
        own.chain(self.parts.values().flat_map(|part| part.tokens(kind)))
            .collect()
    }

    /// Takes over the births of `earlier`. The parts that differ are born in `turn`.
    pub(super) fn descend_from(&mut self, earlier: &Self, turn: usize) {
        let is_same = self.kind == earlier.kind && self.shown == earlier.shown;
        let is_absent = self.shown.is_empty() && self.kind == Kind::Entry;
        self.birth = match self.kind {
            Kind::Scalar | Kind::Tokens | Kind::Merged => 0,
            _ if is_same => earlier.birth,
            _ => turn,
        };
        if is_absent {
            self.birth = 0;
        }
        for (key, part) in &mut self.parts {
            let earlier = if is_same { earlier.part(key) } else { &ABSENT };
            part.descend_from(earlier, if is_absent { 0 } else { turn });
        }
    }

    /// Notes that the part `key` was made again in `turn`, however it looks.
    pub(super) fn renew(&mut self, key: &str, turn: usize) {
        let part = self.parts.get_mut(key).expect("the part exists");
        part.descend_from(&ABSENT, turn);
    }

    /// Returns the characters of all texts.
    fn letters(&self) -> BTreeSet<&String> {
        let mut tokens = self.tokens(Kind::Tokens);
        tokens.retain(|token| token.chars().all(char::is_alphabetic));
        tokens
    }

    fn has_text_that_is_empty_in(&self, later: &Self) -> bool {
        let mut parts = self.parts.iter();
        (!self.letters().is_empty() && later.letters().is_empty())
            || parts.any(|(key, part)| part.has_text_that_is_empty_in(later.part(key)))
    }

    /// Returns whether nothing of `earlier` has changed. Items and entries speak for themselves:
    /// the order need not list an item that is gone, and an empty entry need not exist.
    fn keeps(&self, earlier: &Self) -> bool {
        let is_implied =
            self.kind == Kind::Entry || (self.kind == Kind::Order && self.ids() != earlier.ids());
        self.kind == earlier.kind
            && (self.shown == earlier.shown || is_implied)
            && keys([self, earlier])
                .iter()
                .all(|key| self.part(key).keeps(earlier.part(key)))
    }

    fn has_child_of(&self, node: &str) -> bool {
        let mut places = self.part("order").shown.iter();
        places.any(|place| {
            place
                .split_once('<')
                .is_some_and(|(_, parent)| parent == node)
        })
    }

    fn ids(&self) -> BTreeSet<&str> {
        self.shown
            .iter()
            .filter_map(|place| place.split('<').next())
            .collect()
    }

    fn is_same_record(&self, other: &Self) -> bool {
        matches!(self.kind, Kind::Record | Kind::Entry)
            && (self.kind, &self.shown, self.birth) == (other.kind, &other.shown, other.birth)
    }
}

fn keys<const N: usize>(values: [&Plain; N]) -> BTreeSet<String> {
    values
        .iter()
        .flat_map(|value| value.parts.keys().cloned())
        .collect()
}

fn require(holds: bool, rule: &str) -> Verdict {
    holds.then_some(()).ok_or_else(|| format!(": {rule}"))
}

/// Calls `check` with one part of `result`, and adds the key to its verdict.
fn in_part(result: &mut Plain, key: &str, check: impl FnOnce(&mut Plain) -> Verdict) -> Verdict {
    let absent = &mut ABSENT.clone();
    check(result.parts.get_mut(key).unwrap_or(absent)).map_err(|rule| format!("/{key}{rule}"))
}

/// The undo of a step from `before` to `after`, in a document that reads `now`.
#[derive(Clone, Copy)]
pub(super) struct Undo<'a> {
    pub(super) before: &'a Plain,
    pub(super) after: &'a Plain,
    pub(super) now: &'a Plain,
    pub(super) is_in_old_app: bool,
    pub(super) turn: usize,
    /// The turns in which a user has edited by hand, and neither undone nor restored.
    pub(super) edits: &'a BTreeSet<usize>,
    /// Whether any user has restored a version.
    pub(super) has_restored: bool,
}

impl Undo<'_> {
    /// Judges `result`, and gives its parts their births.
    pub(super) fn check(self, result: &mut Plain) -> Verdict {
        let Self {
            before,
            after,
            now,
            turn,
            ..
        } = self;
        if before == after {
            result.descend_from(now, turn);
            return require(
                result.keeps(now),
                "a field that the step did not touch stays",
            );
        }

        if self.is_in_old_app && now.is_added {
            result.descend_from(&ABSENT, turn);
            let is_reverted = now.looks_like(after) && result.looks_like(before);
            return require(
                is_reverted || result.looks_like(now),
                "a newer app's edit stays",
            );
        }

        if before.is_same_record(after) && after.is_same_record(now) {
            result.descend_from(now, turn);
            require(
                result.shown == now.shown || now.kind == Kind::Entry,
                "the record stays",
            )?;
            return self.check_parts(result);
        }

        if now.kind == Kind::Merged {
            let [before, after, now, result] =
                [before, after, now, result].map(|value| value.tokens(Kind::Merged));
            return require(
                result.is_superset(&(&now - &(&after - &before))),
                "merged edits stay",
            );
        }

        // The old app cannot read what was written in a record's added fields, so it may spare it.
        let is_spared = self.is_in_old_app
            && !now.parts.is_empty()
            && !now.shown.is_empty()
            && result.shown == now.shown;
        // The items themselves tell whether they must be there.
        if now == after && !is_spared && (now.kind != Kind::Order || result.ids() == before.ids()) {
            result.descend_from(before, turn);
            return require(
                result.looks_like(before),
                "a field as the step left it gets its old value",
            );
        }

        result.descend_from(&ABSENT, turn);
        match [before.kind, after.kind, now.kind] {
            [Kind::Scalar, Kind::Scalar, Kind::Scalar] => {
                require(result == now, "a later write stays")
            }
            [Kind::Tokens, Kind::Tokens, Kind::Tokens] if self.may_spare_new_text(result) => Ok(()),
            [Kind::Tokens, Kind::Tokens, Kind::Tokens] => {
                let [before, after, now] =
                    [before, after, now].map(|value| value.tokens(Kind::Tokens));
                let expected = &(&now - &(&after - &before)) | &(&before - &after);
                let is_right =
                    result.tokens(Kind::Tokens) == expected && result.shown.len() == expected.len();
                require(
                    is_right,
                    "what the step added goes, and what it removed is there once",
                )
            }
            [Kind::Record, Kind::Record, Kind::Record] if self.deletes_in_replaced_record() => {
                require(
                    result.letters().is_subset(&now.letters()),
                    "deleted text stays out of a record that was made again",
                )
            }
            _ => Ok(()),
        }
    }

    /// Returns whether a deletion's undo leaves alone a text that has only later characters. After a
    /// restore, a document cannot tell such a text from one that was made again.
    fn may_spare_new_text(self, result: &Plain) -> bool {
        let [before, after, now] = [self.before, self.after, self.now].map(Plain::letters);
        let has_only_later = !now.is_empty() && now.is_disjoint(&before);
        self.has_restored
            && after.is_subset(&before)
            && has_only_later
            && result.shown == self.now.shown
    }

    /// Returns whether the step has only deleted a part of a text, in a record that a user has
    /// since made again by hand.
    fn deletes_in_replaced_record(self) -> bool {
        let Self {
            before, after, now, ..
        } = self;
        before.is_same_record(after)
            && (now.birth > after.birth && self.edits.contains(&now.birth))
            && !before.has_text_that_is_empty_in(after)
            && before
                .tokens(Kind::Tokens)
                .is_superset(&after.tokens(Kind::Tokens))
            && now.letters().is_disjoint(&before.letters())
    }

    fn check_parts(self, result: &mut Plain) -> Verdict {
        for key in keys([self.before, self.after, self.now, result]) {
            // A child that stays is content of the node that the step has inserted.
            if !self.before.parts.contains_key(&key)
                && result.has_child_of(&key)
                && result.part(&key).keeps(self.now.part(&key))
            {
                continue;
            }
            let part = Self {
                before: self.before.part(&key),
                after: self.after.part(&key),
                now: self.now.part(&key),
                ..self
            };
            in_part(result, &key, |result| part.check(result))?;
        }
        Ok(())
    }

    /// Judges an undo that has passed over a step, so that its user may not have meant this one.
    pub(super) fn check_spares_others(self, result: &Plain) -> Verdict {
        let [after, now, result] =
            [self.after, self.now, result].map(|value| value.tokens(Kind::Tokens));
        require(
            result.is_superset(&(&now - &after)),
            "after a skipped step, others' content stays",
        )
    }
}

/// Judges the restore of `version` in a document that read `now`, and gives `result` its births.
pub(super) fn check_restore(
    version: &Plain,
    now: &Plain,
    result: &mut Plain,
    turn: usize,
) -> Verdict {
    result.descend_from(version, turn);
    forget_lookalikes(now, result, turn);
    let has_merged = result
        .tokens(Kind::Merged)
        .is_superset(&version.tokens(Kind::Merged));
    require(
        result.looks_like(version) && has_merged,
        "a restore gives the version",
    )
}

/// A restore may keep a part that only looks like that of the version, so it is neither of the two.
fn forget_lookalikes(now: &Plain, result: &mut Plain, turn: usize) {
    if result.shown == now.shown && result.birth != now.birth {
        result.birth = turn;
    }
    for (key, part) in &mut result.parts {
        forget_lookalikes(now.part(key), part, turn);
    }
}

impl fmt::Display for Plain {
    /// Leaves out the empty parts.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown.join(","))?;
        for (key, part) in &self.parts {
            let part = part.to_string();
            if !part.is_empty() {
                write!(f, " {key}({})", part.trim())?;
            }
        }
        Ok(())
    }
}
