//! The names of consistency levels, in commands and in settings.

use replica::Level;

pub(crate) const LEVELS: [(&str, Level); 4] = [
    ("ONE", Level::One),
    ("QUORUM", Level::Quorum),
    ("ALL", Level::All),
    ("LINEARIZABLE", Level::Linearizable),
];

/// Returns the level with this name, in any case.
pub(crate) fn level_named(word: &[u8]) -> Option<Level> {
    let mut levels = LEVELS.iter();
    let found = levels.find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
    found.map(|(_, level)| *level)
}

/// Returns the name of a level.
pub(crate) fn level_name(level: Level) -> &'static str {
    let mut names = LEVELS.iter().filter(|(_, known)| *known == level);
    names.next().map_or("unknown", |(name, _)| name)
}
