//! A device's end of the sync of one document: the state of its channel, and the transitions.
//!
//! [`exchange`] has the steps that also need the document.

mod exchange;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use core::mem;

use super::SyncError;
use super::company::Company;
use super::outbox::Outbox;
use super::syncable::Version;
use super::synced::Marks;
use super::wire::{Summary, ToNode};
use crate::causal::Digest;
use crate::document::sketch::{Difference, Sketch};

/// The longest pause before a device that was denied access asks again.
const DENIED_PAUSE_MS: u64 = 256_000;

#[derive(Debug)]
pub(super) struct NodeLink {
    pub(super) name: String,
    pub(super) stage: Stage,
    /// The latest channel, the latest one that has opened, and the first that satisfies a refresh.
    pub(super) channel: u64,
    pub(super) opened_channel: u64,
    pub(super) wanted_channel: u64,
    /// Whether the node may count `channel` towards its limit.
    pub(super) has_channel: bool,
    /// Whether a new channel is about to replace an open one. The application sees no interruption.
    is_renewing: bool,
    /// The document's version when `edits` was last brought up to date.
    pub(super) noticed: Version,
    noticed_templates: u64,
    /// Counts local edits. A change has this count as its number.
    pub(super) edits: u64,
    /// The numbers of the latest confirmed change, and of the latest refused one.
    pub(super) stored: u64,
    pub(super) refused: u64,
    /// The edits up to this count are only templates, of a document that is forbidden or deleted.
    pub(super) waived: u64,
    /// False once the copy is known to have more than its templates.
    may_have_only_templates: bool,
    /// The numbers of the changes that the node has neither confirmed nor refused.
    pub(super) unconfirmed: VecDeque<u64>,
    /// Counts the messages and the changes of the stage that may concern the application.
    pub(super) events: u64,
    pub(super) is_loaded: bool,
    pub(super) is_read_only: bool,
    /// Whether an unconfirmed edit was made or refused while the device could only read.
    pub(super) is_withheld: bool,
    pub(super) error: Option<SyncError>,
    /// The error of a delta from the node. Later deltas would leave a gap, so they are dropped.
    pub(super) unreadable: Option<SyncError>,
    /// Whether the copy takes changes, which a saved file does not.
    is_watching: bool,
    /// While a channel opens with a sketch: the device's digest, and then the node's.
    sketched: Option<Box<Digest>>,
    sketch_level: u32,
    /// The events of unknown fields that the node has failed to merge when the channel opened.
    /// Twice as many make the device ask again.
    fragmented: u64,
    pub(super) failures: u32,
    pub(super) denials: u32,
    pub(super) company: Company,
}

#[derive(Debug, PartialEq)]
pub(super) enum Stage {
    /// Waits for a connection and a fresh token.
    Closed,
    /// Waits for its turn to open.
    Queued,
    /// Waits until the connection has room for a further document.
    Parked,
    Opening,
    Open {
        /// The version and the count of edits that the sent changes cover.
        sent: (Version, u64),
    },
    /// Receives, but sends no changes until the cause of the error may be gone.
    Refused {
        /// The version and the count of edits that the error holds for.
        checked: (Version, u64),
        retry_ms: u64,
    },
    /// The node could not serve the document. The device tries again at this time.
    Failed {
        retry_ms: u64,
    },
    /// Needs no connection before this time, if there is one.
    Ended {
        retry_ms: Option<u64>,
    },
}

impl NodeLink {
    pub(super) fn new(name: &str, noticed: Version, marks: Marks) -> Self {
        Self {
            name: name.into(),
            stage: Stage::Closed,
            channel: 0,
            opened_channel: 0,
            wanted_channel: 0,
            has_channel: false,
            is_renewing: false,
            noticed,
            noticed_templates: 0,
            edits: marks.is_unconfirmed.into(),
            stored: 0,
            refused: 0,
            waived: 0,
            may_have_only_templates: false,
            unconfirmed: VecDeque::new(),
            events: 0,
            is_loaded: !marks.is_loading,
            is_read_only: marks.is_read_only,
            is_withheld: marks.is_withheld && marks.is_unconfirmed,
            error: None,
            unreadable: None,
            is_watching: false,
            sketched: None,
            sketch_level: 0,
            fragmented: 0,
            failures: 0,
            denials: 0,
            company: Company::new(noticed.0.0),
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Open { .. } | Stage::Refused { .. })
    }

    pub(super) const fn is_online(&self) -> bool {
        self.is_open() || self.is_renewing
    }

    fn is_listening(&self) -> bool {
        self.is_open() || self.stage == Stage::Opening
    }

    /// Returns the time at which the link has something to do without an input.
    pub(super) fn deadline(&self) -> Option<u64> {
        let retry_ms = match self.stage {
            Stage::Failed { retry_ms } => Some(retry_ms),
            Stage::Ended { retry_ms } => retry_ms,
            Stage::Refused { checked, retry_ms } if checked != (self.noticed, self.edits) => {
                Some(retry_ms)
            }
            _ => None,
        };
        let presence_ms = self.company.deadline().filter(|_| self.is_open());
        retry_ms.into_iter().chain(presence_ms).min()
    }

    /// Returns whether a document that has failed should make the device try another node. That
    /// interrupts the documents that are online, so it then happens ever more rarely.
    pub(super) fn wants_other_node(&self, is_any_online: bool) -> bool {
        let is_unavailable = matches!(self.error, Some(SyncError::Unavailable { .. }));
        is_unavailable && (!is_any_online || self.failures.is_power_of_two())
    }

    /// Returns the count of local edits that the document has at `version`.
    pub(super) fn edits_at(&self, (handle, version): Version) -> u64 {
        if handle == self.noticed.0 {
            self.edits + (version - self.noticed.1)
        } else {
            self.edits + version + 1
        }
    }

    /// Counts the local edits that have led to `version`.
    pub(super) fn notice(&mut self, version: Version) {
        self.edits = self.edits_at(version);
        let noticed = mem::replace(&mut self.noticed, version);
        if version.0 != noticed.0 {
            // The application has replaced the handle, so the digests say nothing about it.
            self.renew();
        }
        self.is_withheld |= self.is_read_only && version != noticed;
    }

    /// Asks for a new channel, if there is one. The node then closes the old one by itself.
    pub(super) fn renew(&mut self) {
        if self.is_listening() {
            self.is_renewing = self.is_online();
            self.stage = Stage::Closed;
        }
    }

    /// Closes the channel, if there is one, and waits in `stage`.
    pub(super) fn close(&mut self, stage: Stage, error: Option<SyncError>, outbox: &mut Outbox) {
        if self.has_channel {
            outbox.send(self.channel, &ToNode::Close);
        }
        self.stop(stage, error);
    }

    /// Notes the end of the connection.
    pub(super) fn disconnect(&mut self, error: Option<&SyncError>) {
        if !matches!(self.stage, Stage::Ended { .. }) {
            self.stop(Stage::Closed, error.cloned());
        }
    }

    /// Describes the copy for a new channel. A copy without a digest only uploads.
    fn summarise(&mut self, digest: Option<Digest>) -> Summary {
        self.is_watching = digest.is_some();
        self.sketched = None;
        let Some(sketch) = digest
            .as_ref()
            .and_then(|it| Sketch::new(it, self.sketch_level))
        else {
            return digest.into();
        };
        self.sketched = digest.map(Box::new);
        Summary::Sketch(sketch)
    }

    fn note_difference(&mut self, difference: Option<&Difference>) {
        let known = self.sketched.take().zip(difference);
        let theirs = known.and_then(|(own, difference)| difference.apply(&own));
        self.sketched = theirs.map(Box::new);
        if self.sketched.is_none() {
            self.sketch_level = self.sketch_level.saturating_add(1);
            self.renew();
        }
    }

    /// Notes that the node has no channel of this document.
    fn stop(&mut self, stage: Stage, error: Option<SyncError>) {
        self.stage = stage;
        self.error = error.or(self.error.take());
        self.has_channel = false;
        self.is_renewing = false;
        self.events += 1;
        self.company.others.clear();
    }

    fn end(&mut self, error: SyncError, outbox: &mut Outbox) {
        self.close(Stage::Ended { retry_ms: None }, Some(error), outbox);
    }

    /// The token may have expired on its way, so the first denial only asks for a fresh one.
    fn deny(&mut self, outbox: &mut Outbox) {
        if self.denials == 0 {
            self.denials = 1;
            self.has_channel = false;
            self.stage = Stage::Closed;
            return;
        }
        let retry_ms = Some(outbox.back_off_up_to(DENIED_PAUSE_MS, &mut self.denials));
        self.stop(Stage::Ended { retry_ms }, Some(SyncError::Denied));
    }

    fn refuse(&mut self, number: u64, error: SyncError, outbox: &mut Outbox) {
        self.refused = self.edits;
        self.is_withheld |= error == SyncError::ReadOnly;
        if !self.is_watching {
            return self.end(error, outbox);
        }
        self.unconfirmed.retain(|sent| *sent < number);
        self.error = Some(error);
        self.events += 1;
        self.stage = Stage::Refused {
            checked: (self.noticed, number),
            retry_ms: outbox.back_off(&mut self.failures),
        };
    }

    fn note_stored(&mut self, number: u64) {
        self.stored = self.stored.max(number);
        self.unconfirmed.retain(|sent| *sent > number);
        self.is_withheld &= self.stored < self.edits;
        if matches!(self.stage, Stage::Open { .. }) {
            self.error = None;
            self.failures = 0;
        }
    }
}
