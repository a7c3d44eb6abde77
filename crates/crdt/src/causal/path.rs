//! Paths to the values inside a document.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;

use crate::causal::Dot;
#[cfg(feature = "documents")]
use crate::causal::inspect::{Finding, Inspection, Outcome};
use crate::collections::sort::sort_by;

/// One step of a [`Path`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Segment {
    /// A field of a struct or pair, or a variant of an enum.
    Field(&'static str),
    /// A key of a map, formatted with `Display`.
    Key(String),
    /// An item of a list or a node of a tree, identified by the dot of the event that created it.
    /// The dot stays the same when the item or node moves.
    Item(Dot),
}

/// The location of a value inside a document. It dereferences to its segments, outermost first.
///
/// `Display` prints a JSON Pointer (RFC 6901), such as `/cards/a/title`. A list item or tree node
/// appears as its [`Dot`], in which `~` is not escaped. To match a path in code, compare its
/// segments instead of its text.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path(pub(crate) Vec<Segment>);

impl Deref for Path {
    type Target = [Segment];

    fn deref(&self) -> &[Segment] {
        &self.0
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter().try_for_each(|segment| match segment {
            Segment::Field(name) => write!(f, "/{}", escape(name)),
            Segment::Key(key) => write!(f, "/{}", escape(key)),
            Segment::Item(dot) => write!(f, "/{dot}"),
        })
    }
}

/// Collects the paths that [`Crdt::locate`](super::Crdt::locate) finds.
#[derive(Debug, Default)]
pub struct Paths {
    current: Path,
    found: Vec<Path>,
    is_in_whole_state: bool,
    /// If this is set, the search is for `Merged` or unknown fields and fills `findings`.
    #[cfg(feature = "documents")]
    pub(crate) inspection: Option<Inspection>,
    #[cfg(feature = "documents")]
    pub(crate) findings: Vec<Finding>,
}

impl Paths {
    /// Creates a collector for searching a whole state, which unlike a delta shows what is removed.
    #[cfg(feature = "documents")]
    pub(crate) fn in_whole_state() -> Self {
        Self {
            is_in_whole_state: true,
            ..Self::default()
        }
    }

    pub(crate) const fn is_in_whole_state(&self) -> bool {
        self.is_in_whole_state
    }

    /// Adds the current path to the list that [`into_vec`](Self::into_vec) returns. The current
    /// path consists of the segments passed to the [`enter`](Self::enter) calls that are still
    /// running, outermost first.
    pub fn record(&mut self) {
        #[cfg(feature = "documents")]
        if self.inspection.is_some() {
            return;
        }
        self.found.push(self.current.clone());
    }

    /// Adds a `Merged` field at the current path.
    #[cfg(feature = "documents")]
    pub(crate) fn record_finding(&mut self, dots: super::CausalContext, outcome: Outcome) {
        let path = self.current.clone();
        self.findings.push(Finding {
            path,
            dots,
            outcome,
        });
    }

    /// Adds the unknown field or variant with the stored name `name`.
    #[cfg(feature = "documents")]
    pub(crate) fn record_unknown(&mut self, name: &str, dots: super::CausalContext) {
        let name = Segment::Key(name[1..].into());
        self.enter(name, |paths| paths.record_finding(dots, Outcome::Found));
    }

    #[cfg(feature = "json")]
    pub(crate) fn record_orphans(&mut self, has_orphans: impl FnOnce() -> bool) {
        if matches!(self.inspection, Some(Inspection::Orphans)) && has_orphans() {
            self.record_finding(super::CausalContext::default(), Outcome::Found);
        }
    }

    /// Calls `locate` with `segment` appended to the current path.
    pub fn enter(&mut self, segment: Segment, locate: impl FnOnce(&mut Self)) {
        self.current.0.push(segment);
        locate(self);
        self.current.0.pop();
    }

    /// Enters a field, unless its name is empty.
    #[cfg(feature = "derive")]
    pub(crate) fn enter_field(&mut self, name: &'static str, locate: impl FnOnce(&mut Self)) {
        match name {
            "" => locate(self),
            _ => self.enter(Segment::Field(name), locate),
        }
    }

    /// Returns the recorded paths in ascending order, without duplicates.
    pub fn into_vec(mut self) -> Vec<Path> {
        sort_by(&mut self.found, Ord::cmp);
        self.found.dedup();
        self.found
    }
}

/// Escapes one segment of a JSON Pointer.
pub(crate) fn escape(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}
