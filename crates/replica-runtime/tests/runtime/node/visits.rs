//! The operations for all tests of `Edits`. Each further type would compile the protocol again.

use replica::CausalWrite;
use replica_runtime::crdt::{AddWinsSet, Edit, Text, TotalWinsCounter};
use serde::{Deserialize, Serialize, Serializer, ser};

/// A visitor whose `Serialize` panics.
pub(super) const UNWRITABLE: u32 = u32::MAX;

/// A visitor that no node can decode, as if a newer version had written it.
pub(super) const UNREADABLE: u32 = u32::MAX - 1;

/// A visitor whose presence makes `is_deleted` panic.
pub(super) const UNEXPECTED: u32 = u32::MAX - 2;

/// A visitor whose `Serialize` returns an error.
pub(super) const UNENCODABLE: u32 = u32::MAX - 3;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(try_from = "u32")]
pub(super) struct Visitor(u32);

impl Serialize for Visitor {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            UNWRITABLE => panic!("a bug in the application"),
            UNENCODABLE => Err(ser::Error::custom("refused")),
            id => serializer.serialize_u32(id),
        }
    }
}

impl TryFrom<u32> for Visitor {
    type Error = &'static str;

    fn try_from(id: u32) -> Result<Self, Self::Error> {
        (id != UNREADABLE).then_some(Self(id)).ok_or("unknown")
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Visit {
    By(u32),
    Forget(u32),
    /// Appends this many characters to the guest book.
    Sign(usize),
    /// Removes the second character of the guest book.
    Erase,
    /// Changes every field, and then panics or returns `false`.
    Abandon {
        panics: bool,
    },
}

impl CausalWrite for Visit {
    type Store = (TotalWinsCounter, (AddWinsSet<Visitor>, Text));

    fn apply(&self, visits: &mut Edit<'_, Self::Store>) -> bool {
        match *self {
            Self::By(visitor) => {
                visits.first().add(1);
                visits.second().first().add(Visitor(visitor));
            }
            Self::Forget(visitor) => visits.second().first().remove(&Visitor(visitor)),
            Self::Sign(length) => visits.second().second().push_str(&"x".repeat(length)),
            Self::Erase => return visits.second().second().remove(1..2).is_ok(),
            Self::Abandon { panics } => {
                for change in [Self::By(999), Self::Forget(0), Self::Sign(3), Self::Erase] {
                    change.apply(visits);
                }
                assert!(!panics, "a bug in the application");
                return false;
            }
        }
        true
    }

    fn size(&self) -> usize {
        4
    }

    fn is_removal(&self) -> bool {
        matches!(self, Self::Forget(_) | Self::Erase)
    }

    fn is_deleted((_, (visitors, _)): &Self::Store) -> bool {
        assert!(
            !visitors.contains(&Visitor(UNEXPECTED)),
            "a bug in the application"
        );
        false
    }
}
