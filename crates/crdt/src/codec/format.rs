//! The choice between the two formats of documents.

/// The format in which a [`Document`](crate::Document) writes files and sync messages.
///
/// A document reads both formats. Choose [`Compact`](Self::Compact) unless a program that lacks
/// that format must read the data.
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
    /// The [envelope](crate::encode) of version 3, which every program with documents reads.
    #[default]
    Compatible,
    /// The envelope of version 4, which writes each replica ID and each short key once, and lets
    /// `Json` nest 128 levels deep.
    ///
    /// A program without this format refuses it with
    /// [`EnvelopeError::UnknownVersion`](super::EnvelopeError::UnknownVersion).
    Compact,
}
