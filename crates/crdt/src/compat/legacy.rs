//! Decoders for [`Report`] and [`Stability`] in their legacy format, which lacks the object ID.
//!
//! The types in this module decode the legacy bytes. The caller then supplies the object ID to
//! convert the decoded value to the current type. All other legacy formats are decoded directly by
//! the current types.

use alloc::vec::Vec;
use serde::Deserialize;

use crate::causal::{Digest, ObjectId, ReplicaId, Report, Stability};

/// A [`Report`] in the legacy format, which has no object ID.
///
/// ```
/// use crdt::ObjectId;
/// use crdt::encoding::legacy::ReportWithoutObject;
///
/// let stored = [9, 0, 0];
/// let report = postcard::from_bytes::<ReportWithoutObject>(&stored)?.about(ObjectId(7));
/// assert_eq!(report.to_string(), "9@7: <> of <>");
/// # Ok::<(), postcard::Error>(())
/// ```
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportWithoutObject {
    member: ReplicaId,
    digest: Digest,
}

/// A [`Stability`] in the legacy format, whose reports have no object ID.
#[derive(Debug, Clone, Deserialize)]
#[serde(transparent)]
pub struct StabilityWithoutObject(Vec<(ReplicaId, Digest)>);

impl ReportWithoutObject {
    /// Converts this legacy report to a [`Report`] by adding `object`, the ID of the replicated
    /// object that the report describes.
    ///
    /// This method cannot verify the ID. If the ID is wrong, a purge that relies on the report can
    /// discard a tombstone too early, so that removed data reappears.
    pub fn about(self, object: ObjectId) -> Report {
        Report::new(object, self.member, self.digest)
    }
}

impl StabilityWithoutObject {
    /// Converts this value to a [`Stability`] whose reports are all about `object`.
    ///
    /// The caller must supply the correct object, as for [`ReportWithoutObject::about`].
    pub fn about(self, object: ObjectId) -> Stability {
        let mut stability = Stability::default();
        for (member, digest) in self.0 {
            stability.report(&Report::new(object, member, digest));
        }
        stability
    }
}
