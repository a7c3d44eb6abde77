//! The format that documents write.

/// The format in which a [`Document`](crate::Document) writes files and sync messages.
///
/// A document also opens and merges files in the *compatible* format of versions 0.1.1 to 0.1.5,
/// which is version 3 of the [envelope](crate::encode).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Format {
    /// Version 4 of the envelope, which writes each replica ID and each short key only once. It
    /// lets `OrJson` nest 128 levels deep.
    #[default]
    Compact,
}
