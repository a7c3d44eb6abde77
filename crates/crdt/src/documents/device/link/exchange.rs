//! The exchange of one document's changes with a node.
//!
//! # Invariant
//!
//! **A node that has joined a change includes the whole state that the device had when it sent that
//! change.** The first change on a channel answers the node's digest, and each later one has all
//! local edits since. After a refusal, only a new channel carries changes again.

use bytes::Bytes;
use core::mem;

use super::Stage;
use crate::causal::Digest;
use crate::device::error::{HISTORY, SyncError};
use crate::device::limits::history_limit;
use crate::device::outbox::Outbox;
use crate::device::syncable::Syncable;
use crate::device::synced::Synced;
use crate::device::wire::{Open, ToDevice, ToNode};
use crate::document::DocumentError;

/// The most changes that wait for the node. Further edits are joined into one change.
const MAX_UNCONFIRMED: usize = 16;

impl<D: Syncable + ?Sized> Synced<D> {
    pub(in crate::documents::device) fn open(&mut self, token: &str, outbox: &mut Outbox) {
        self.link.notice(self.document.version());
        let open = Open {
            token: token.into(),
            name: self.link.name.clone(),
            shape: self.document.shape(),
            digest: self.link.summarise(self.document.summary()),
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
    pub(in crate::documents::device) fn receive(
        &mut self,
        message: ToDevice,
        outbox: &mut Outbox,
    ) -> bool {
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
    pub(in crate::documents::device) fn advance(&mut self, outbox: &mut Outbox) {
        let link = &mut self.link;
        link.notice(self.document.version());
        let templates = self.document.templates().context().event_count();
        // The withheld edits may be no more than a template that the application has now named.
        let may_be_template = mem::replace(&mut link.noticed_templates, templates) != templates;
        link.may_have_only_templates |= may_be_template;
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
        self.waive_templates();
        let link = &mut self.link;
        if link.is_open() && link.company.advance(link.channel, outbox) {
            link.events += 1;
        }
    }

    /// Stops counting templates as unconfirmed edits, if the device may never upload them.
    fn waive_templates(&mut self) {
        let is_barred = matches!(
            self.link.error,
            Some(SyncError::Denied | SyncError::Deleted)
        );
        if !is_barred || !self.link.may_have_only_templates || self.is_stored() {
            return;
        }

        let link = &mut self.link;
        link.may_have_only_templates = !self.document.has_edits_beyond(&Digest::default());
        if link.may_have_only_templates {
            link.waived = link.edits;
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
        if self.document.drop_repeated_template(theirs.context()) {
            self.link.renew();
            return false;
        }

        // The join comes before the check of access, so that a renewal does not repeat the delta.
        self.link.unreadable = None;
        self.join(delta, outbox);
        let link = &mut self.link;
        if matches!(link.stage, Stage::Ended { .. }) {
            return false;
        }

        // A hook may let an expired token read. That alone must not withhold a writer's edits.
        if !can_write && !link.is_read_only && link.stored < link.edits && link.denials == 0 {
            link.denials = 1;
            link.renew();
            return false;
        }

        link.is_read_only = !can_write;
        link.denials = 0;
        link.unconfirmed.clear();
        link.company.start(outbox.now_ms);
        let is_over = |error: &SyncError| error.is_transient() || *error == SyncError::Denied;
        if link.error.as_ref().is_some_and(is_over) {
            link.error = None;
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
        let sizes = self.document.sizes();
        if sizes.content_bytes <= limit {
            SyncError::check_limit(HISTORY, sizes.history_bytes, history_limit(limit))?;
        }
        Err(SyncError::too_large(sizes.content_bytes, limit))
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
            Some(SyncError::TooLarge { size, .. }) => {
                (self.document.sizes().content_bytes as u64) < size
            }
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
