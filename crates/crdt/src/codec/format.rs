//! The choice between the two formats of documents.

/// The format in which a [`Document`](crate::Document) writes files and sync messages.
///
/// A document reads both formats. Choose [`Compact`](Self::Compact) unless the data must be read by
/// a version of this crate that does not support that format.
///
/// ```
/// use crdt::document::Format;
/// use crdt::{Document, Text};
///
/// let mut note = Document::<Text>::new()?.with_format(Format::Compact);
/// note.change(|text| text.push_str("Hello"));
/// let reopened = Document::<Text>::open(&note.save()?)?;
/// assert_eq!(reopened.format(), Format::Compact);
/// # Ok::<(), crdt::document::DocumentError>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Format {
    /// Version 3 of the [envelope](crate::encode) format. Every version of this crate that has
    /// `Document` can read it.
    #[default]
    Compatible,
    /// Version 4 of the envelope format, which saves space by writing each replica ID and each
    /// short key only once. It also lets `Json` nest 128 levels deep.
    ///
    /// A version of this crate that does not support this format rejects the data with
    /// [`EnvelopeError::UnknownVersion`](super::EnvelopeError::UnknownVersion).
    Compact,
}
