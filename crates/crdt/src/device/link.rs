//! A device's end of the sync of one document.
//!
//! # Invariant
//!
//! **A node that has joined a change includes the whole state that the device had when it sent that
//! change.** The first change on a channel answers the node's digest, and each later one has all
//! local edits since. After a refusal, only a new channel carries changes again.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use bytes::Bytes;
use core::mem;

use super::SyncError;
use super::company::Company;
use super::error::HISTORY;
use super::limits::history_limit;
use super::outbox::Outbox;
use super::syncable::{Syncable, Version};
use super::synced::{Marks, Synced};
use super::wire::{Open, Summary, ToDevice, ToNode};
use crate::causal::Digest;
use crate::document::DocumentError;
use crate::document::sketch::{Difference, Sketch};

/// The most changes that wait for the node. Further edits are joined into one change.
const MAX_UNCONFIRMED: usize = 16;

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

impl<D: Syncable + ?Sized> Synced<D> {
    pub(super) fn open(&mut self, token: &str, outbox: &mut Outbox) {
        self.link.notice(self.document.version());
        let open = Open {
            token: token.into(),
            name: self.link.name.clone(),
            shape: self.document.shape(),
            digest: self.link.summarise(self.document.summary(), outbox),
        };
        let channel = outbox.last_channel + 1;
        let sent = open
            .check()
            .and_then(|()| self.send(channel, &ToNode::Open(open.into()), outbox));
        if let Err(error) = sent {
            return self.link.end(error, outbox);
        }
        outbox.last_channel = channel;
        self.link.channel = channel;
        self.link.has_channel = true;
        self.link.stage = Stage::Opening;
    }

    /// Handles a message on the current channel. Returns whether it completes a sync.
    pub(super) fn receive(&mut self, message: ToDevice, outbox: &mut Outbox) -> bool {
        let link = &mut self.link;
        link.notice(self.document.version());
        link.events += 1;
        match message {
            _ if !link.is_listening() => {}
            ToDevice::Opened {
                can_write,
                digest,
                delta,
            } => {
                let theirs = link.sketched.take().unwrap_or(digest);
                link.sketch_level = 0;
                return self.start(can_write, &theirs, &delta, outbox);
            }
            ToDevice::Difference(difference) => link.note_difference(difference.as_deref()),
            ToDevice::Change(delta) => self.join(&delta, outbox),
            ToDevice::Stored(number) => {
                link.note_stored(number);
                return true;
            }
            ToDevice::Refused(number, error) => link.refuse(number, error, outbox),
            ToDevice::Presence(entry) => link.company.receive(entry),
            ToDevice::Expired => link.renew(),
            ToDevice::Closed(SyncError::Denied) => link.deny(outbox),
            ToDevice::Closed(error) if error.is_transient() => {
                let retry_ms = outbox.back_off(&mut link.failures);
                link.stop(Stage::Failed { retry_ms }, Some(error));
            }
            ToDevice::Closed(error) => link.stop(Stage::Ended { retry_ms: None }, Some(error)),
            ToDevice::Ping { .. } | ToDevice::Replicas(_) | ToDevice::Protocol2 => {}
        }
        false
    }

    /// Sends what is due.
    pub(super) fn advance(&mut self, outbox: &mut Outbox) {
        let link = &mut self.link;
        link.notice(self.document.version());
        let templates = self.document.templates().context().event_count();
        // The withheld edits may be no more than a template that the application has now named.
        let may_be_template = mem::replace(&mut link.noticed_templates, templates) != templates;
        // A refresh waits for the changes in flight, and later edits wait for the refresh.
        let needs_refresh = link.channel < link.wanted_channel;
        let may_refresh = needs_refresh && link.unconfirmed.is_empty();
        if link.is_open() && (may_refresh || (link.is_withheld && may_be_template)) {
            link.renew();
        }
        if !needs_refresh {
            self.send_edits(outbox);
        }
        self.review_refusal(outbox);
        let link = &mut self.link;
        if link.is_open() && link.company.advance(link.channel, outbox) {
            link.events += 1;
        }
    }

    /// Handles the opening of a channel. Returns `true` if the node needs no change.
    fn start(
        &mut self,
        can_write: bool,
        theirs: &Digest,
        delta: &[u8],
        outbox: &mut Outbox,
    ) -> bool {
        let link = &mut self.link;
        // A hook may let an expired token read. That alone must not withhold a writer's edits.
        if !can_write && !link.is_read_only && link.stored < link.edits && link.denials == 0 {
            link.denials = 1;
            link.renew();
            return false;
        }
        link.is_read_only = !can_write;
        link.unreadable = None;
        link.denials = 0;
        link.unconfirmed.clear();
        link.company.start(outbox.now_ms);
        let is_over = |error: &SyncError| error.is_transient() || *error == SyncError::Denied;
        if link.error.as_ref().is_some_and(is_over) {
            link.error = None;
        }
        if self.document.drop_repeated_template(theirs.context()) {
            link.renew();
            return false;
        }
        self.join(delta, outbox);
        let link = &mut self.link;
        if matches!(link.stage, Stage::Ended { .. }) {
            return false;
        }
        link.opened_channel = link.channel;
        link.is_renewing = false;
        self.send_missing(theirs, outbox)
    }

    fn join(&mut self, delta: &[u8], outbox: &mut Outbox) {
        let link = &mut self.link;
        if link.unreadable.is_some() {
            return;
        }
        match self.document.join_delta(delta) {
            Ok(fragmented) => {
                link.noticed = self.document.version();
                link.is_loaded |= link.is_watching;
                if link.stage == Stage::Opening {
                    link.fragmented = fragmented;
                } else if fragmented / 2 > link.fragmented {
                    link.renew();
                }
            }
            // The node would confirm this handle's next edits, and discard them.
            Err(error @ DocumentError::ReplicaIdReused { .. }) => link.end(error.into(), outbox),
            Err(error) => link.unreadable = Some(error.into()),
        }
    }

    /// Sends the first change of a channel. Returns `true` if none is needed.
    fn send_missing(&mut self, theirs: &Digest, outbox: &mut Outbox) -> bool {
        let link = &mut self.link;
        let missing = self.document.missing_from(theirs);
        let is_included = missing.as_ref().is_ok_and(|(_, is_empty)| *is_empty);
        // A writer passes on the edits of others that the node lacks. A reader only keeps them.
        if !is_included && !link.is_read_only {
            link.edits += 1;
        }
        link.stage = Stage::Open {
            sent: (link.noticed, link.edits),
        };
        if link.stored >= link.edits {
            link.note_stored(link.edits);
            return true;
        }
        if link.is_withheld || link.is_read_only {
            link.is_withheld = self.document.has_edits_beyond(theirs);
        }
        // The node may have an unconfirmed edit from one replica only, so even nothing is sent.
        if link.is_withheld {
            let error = if link.is_read_only {
                SyncError::ReadOnly
            } else {
                SyncError::Withheld
            };
            link.refuse(link.edits, error, outbox);
        } else if link.is_read_only {
            self.send_change(Ok(Bytes::new()), outbox);
        } else {
            self.send_change(missing.map(|(delta, _)| delta), outbox);
        }
        false
    }

    fn send_edits(&mut self, outbox: &mut Outbox) {
        let link = &mut self.link;
        let Stage::Open { sent } = &mut link.stage else {
            return;
        };
        if link.unconfirmed.len() >= MAX_UNCONFIRMED {
            return;
        }
        let (version, edits) = mem::replace(sent, (link.noticed, link.edits));
        if edits == link.edits {
            return;
        }
        // Only the digest of a new channel shows whether a reader has more than the node.
        if link.is_read_only || link.is_withheld {
            return link.renew();
        }
        match self.document.edits_since(version) {
            Some(delta) => self.send_change(delta, outbox),
            None => link.renew(),
        }
    }

    fn send_change(&mut self, delta: Result<Bytes, DocumentError>, outbox: &mut Outbox) {
        let number = self.link.edits;
        let send = |delta| self.send(self.link.channel, &ToNode::Change(number, delta), outbox);
        match delta.map_err(SyncError::from).and_then(send) {
            Ok(()) => self.link.unconfirmed.push_back(number),
            Err(error) => self.link.refuse(number, error, outbox),
        }
    }

    fn send(&self, channel: u64, message: &ToNode, outbox: &mut Outbox) -> Result<(), SyncError> {
        if outbox.send(channel, message) {
            return Ok(());
        }
        let limit = outbox.max_document_bytes;
        let size = self.limited_bytes(outbox);
        if size <= limit {
            let history_bytes = self.document.sizes().history_bytes;
            SyncError::check_limit(HISTORY, history_bytes, history_limit(limit))?;
        }
        Err(SyncError::too_large(size, limit))
    }

    /// Measures what the node compares with its size limit. Version 0.1.2 counts the history too.
    fn limited_bytes(&self, outbox: &Outbox) -> usize {
        let sizes = self.document.sizes();
        if outbox.is_protocol_2 {
            return sizes.content_bytes;
        }
        sizes.total()
    }

    /// Opens a new channel if the node may now take the changes.
    fn review_refusal(&mut self, outbox: &mut Outbox) {
        let link = &self.link;
        let Stage::Refused { checked, retry_ms } = link.stage else {
            return;
        };
        let current = (link.noticed, link.edits);
        if checked == current || outbox.now_ms < retry_ms {
            return;
        }
        let may_succeed = match link.error {
            Some(SyncError::TooLarge { size, .. }) => (self.limited_bytes(outbox) as u64) < size,
            Some(SyncError::ReadOnly | SyncError::Withheld) => false,
            _ => checked.1 < link.edits,
        };
        let link = &mut self.link;
        link.stage = Stage::Refused {
            checked: current,
            // Measuring the document takes linear time, so it does not follow every keystroke.
            retry_ms: outbox.back_off(&mut 0),
        };
        link.events += 1;
        if may_succeed {
            link.renew();
        } else {
            link.refused = link.edits;
        }
    }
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

    /// Counts the local edits that have led to `version`.
    pub(super) fn notice(&mut self, version: Version) {
        let noticed = mem::replace(&mut self.noticed, version);
        if version.0 == noticed.0 {
            self.edits += version.1 - noticed.1;
        } else {
            // The application has replaced the handle, so the digests say nothing about it.
            self.edits += version.1 + 1;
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
    fn summarise(&mut self, digest: Option<Digest>, outbox: &Outbox) -> Summary {
        self.is_watching = digest.is_some();
        self.sketched = None;
        let sketchable = digest.as_ref().filter(|_| outbox.is_protocol_2);
        let Some(sketch) = sketchable.and_then(|it| Sketch::new(it, self.sketch_level)) else {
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
