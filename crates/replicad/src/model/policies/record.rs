//! Records: the counter, set and hash of a key, with their common deadline.

mod step;

pub use step::{RecordError, RecordReply, RecordResult, RecordStep, RecordSummary, ScanRange};
