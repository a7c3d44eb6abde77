//! The peer protocol: one handle's side of the exchange with one peer.
//!
//! # Invariant
//!
//! A *handle* is one `Document` value. It has a unique replica ID, and its state only grows. Any
//! lower bound on the state of a handle, such as an acknowledgement or a digest, therefore stays
//! true forever.
//!
//! **Joining a packet equals joining its sender's whole state,** so no state has a causal gap.
//! There are two kinds of *payload*.
//!
//! - A *delta* comes from the log, and only the addressed handle joins it. It starts at a version
//!   that this handle is known to include, or names the version that must arrive first.
//! - A *catch-up* has the sender's digest, and the events outside a guess of the receiver's
//!   context. Any handle joins it if each live dot of the digest is in its own context or among
//!   those events. Without a guess, the sender sends no events, so the catch-up is just a digest.
//!
//! A large digest travels as a [`Sketch`], if the receiver has asked for that. A handle that cannot
//! read a sketch replies with its own of the next level, and each handle uses the highest level that
//! it has met. The levels thus rise until both can read the other's digest, or until one handle
//! finds its plain digest smaller and no longer asks for sketches.
//!
//! A handle numbers its *probes*, and the peer echoes them. A link is *confirmed* once the remote
//! handle echoes a probe that was sent after the link began to name that handle. Only a confirmed
//! link carries deltas. A server that opens a handle per request never confirms a link.
//!
//! # Schedules
//!
//! | Schedule | Defence |
//! |---|---|
//! | a payload is slow | ticks send only probes |
//! | a payload is lost | the echo of a later probe lacks the acknowledgement; the sender resends |
//! | each resent payload is lost, because the loss is periodic | the pauses vary |
//! | each packet with a reply is lost | without progress, all packets repeat the replies |
//! | a probe overtakes a large payload | the sender pauses before it resends |
//! | a delta overtakes another | it counts as lost; one delta replaces all that are in flight |
//! | a packet is duplicated or late | by the invariant; versions and probes only count up |
//! | a packet is reflected | a handle ignores its own ID, and a route has a direction |
//! | the receiver restarted or forgot the link | it answers a short packet with a framed one |
//! | the sender restarted, from any file | its new ID resets the link; equal hashes settle it |
//! | a late packet of a closed handle resets the link | that handle cannot confirm the link |
//! | the chains differ | the delta counts as lost, and the resent one starts a new chain |
//! | the guess is wrong | the receiver replies with its digest |
//! | the needed deltas are no longer kept | the sender sends a catch-up |
//! | a payload is refused | its header counts, and the sender gets a refusal |
//! | a refusal is lost | the next packet repeats it; a new handle refuses the resent payload |
//! | a refusal is late | it counts only for a payload in flight, and until a packet lacks it |
//! | the refused user keeps typing | the pauses between the attempts double |
//! | each reply comes from a new handle | a first packet that settles the link gets no reply |
//! | such a reply is late or duplicated | its echo is not the highest, so only its payload counts |
//!
//! # Refusals
//!
//! **A refusal stops only the payloads of one direction, and only while every packet repeats it.**
//! The refuser stops asking for the missing versions. The sender *withholds* its payloads until it
//! has a change that did not come from the refuser, and reports an error in place of silence. A
//! refuser that drops its refusal, forgets the link or restarts is not settled, so it keeps sending
//! packets until the sender resumes.
//!
//! # Silence means agreement
//!
//! A link is *settled* when the remote state includes the current version, the local state includes
//! every version that the remote handle has announced, and either the link is confirmed or the
//! current version was acknowledged explicitly. A change that came over a confirmed link thus needs
//! no acknowledgement from its own sender.
//!
//! Suppose that both links between the open handles A and B are settled. Each names a handle that
//! has replied to it, so they cannot both name closed handles. Let B's link name A; then A includes
//! B. If A's link names B, the converse holds too. Otherwise it has named a predecessor of B since
//! some time after A replied to B, so it is not confirmed. The predecessor has therefore
//! acknowledged A's current version, which A already had when it replied. B includes that version.

use alloc::borrow::Cow;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::mem;
use core::ops::Range;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::packet::{Chain, Content, Hash, Header, Packet, Refusal, Route, hash_of};
use crate::causal::{Causal, CausalContext, CausalReplica, Digest, DotStore, ReplicaId};
use crate::codec::Shape;
use crate::codec::compact::printable;
use crate::document::DocumentError::{self, RefusedByPeer};
use crate::document::log::Log;
use crate::document::sketch::Sketch;
use crate::lattice::Lattice as _;
use crate::traits::Choices;

/// The bounds of the back-off, in calls. The first is the reordering that costs no large resend.
const MIN_BACKOFF: usize = 4;
const MAX_BACKOFF: usize = 256;

/// A back-off lasts at most one call per this many bytes, so a small payload is first resent at
/// once.
const BYTES_PER_PAUSE: usize = 256;

/// After this many packets without progress, a link suspects that its replies get lost.
const MAX_FRUITLESS: usize = 8;

/// The knowledge of one handle about a peer. All but `remote` can outlive the peer's handle.
#[derive(Debug, Default)]
pub(super) struct CompactLink {
    pub(super) remote: Remote,
    /// The context that the peer probably has.
    their_guessed_context: Option<CausalContext>,
    flight: Option<Flight>,
    /// The number of calls before the next payload.
    pause: usize,
    backoff: usize,
    /// The number of payloads that were resent since the peer last acknowledged a new version.
    resends: usize,
    /// The number of packets that have arrived since the link last made progress.
    fruitless: usize,
    /// The highest echo, or else the last probe before the link existed.
    their_echo: u64,
    /// Whether this handle has sent a packet since it last received one.
    is_unanswered: bool,
    our_fingerprint: Option<Fingerprint>,
    sketch_level: u32,
}

/// The hash of the local digest at a version, and its number of ranges.
#[derive(Debug, Clone, Copy)]
struct Fingerprint {
    version: u64,
    hash: Hash,
    ranges: usize,
}

/// The knowledge about the handle that the peer last sent from.
///
/// Each side counts its own versions. The prefixes `our` and `their` name the side that a version,
/// a refusal or a chain comes from.
#[derive(Debug, Default)]
pub(super) struct Remote {
    pub(super) id: Option<ReplicaId>,
    /// The last probe before the link named this handle.
    our_earlier_probe: u64,
    is_confirmed: bool,
    /// Whether the previous handle never confirmed the link, so this one may be closed already.
    is_transient: bool,
    wants_sketches: bool,
    /// The latest local version that the remote state includes.
    pub(super) our_included: Option<u64>,
    /// The latest local version that the handle has acknowledged explicitly.
    our_acknowledged: Option<u64>,
    /// The latest remote version that the local state includes.
    pub(super) their_included: Option<u64>,
    /// The latest remote version that any packet has named.
    their_announced: u64,
    /// All local versions after `start`, up to `end`, came from this handle.
    ours_from_them: Range<u64>,
    /// The local handle's refusal of the remote changes.
    our_refusal: Option<Refusal>,
    /// The remote handle's refusal of the local changes.
    their_refusal: Option<Refusal>,
    /// The chain of the last delta, if the handle has acknowledged that delta.
    our_chain: Option<Chain>,
    pub(super) their_chain: Option<Chain>,
    pub(super) owed: Owed,
}

/// The replies that the peer waits for. If one is lost, the peer asks again.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Owed {
    /// An acknowledgement, with this echo.
    echo: Option<u64>,
    pub(super) hello: bool,
    digest: bool,
}

/// The payloads that are neither acknowledged nor known to be lost.
#[derive(Debug, Default)]
struct Flight {
    /// The echo of any probe after `probe` must acknowledge the version `due`.
    probe: u64,
    due: u64,
    /// The version of the last payload.
    sent: u64,
    /// The size of the largest payload.
    bytes: usize,
    /// The context of the catch-up, if there is one.
    context: CausalContext,
    /// The chain of the first payload.
    chain: Option<Chain>,
}

/// The effect of a packet on the local state.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Outcome<'a> {
    /// The state includes the sender's. It had the version `before`.
    Joined {
        before: u64,
    },
    Skipped,
    Refused(&'a DocumentError),
}

impl CompactLink {
    /// Creates a link for a handle whose last probe is `probes`.
    pub(super) fn new(probes: u64) -> Self {
        Self {
            their_echo: probes,
            ..Self::default()
        }
    }

    /// Returns whether each direction is settled or refused.
    fn is_quiet(&self, version: u64) -> bool {
        let remote = &self.remote;
        let is_delivered = remote.our_included == Some(version)
            && (remote.is_confirmed || remote.our_acknowledged == Some(version));
        (is_delivered || self.withheld(version).is_some())
            && (remote.their_included >= Some(remote.their_announced)
                || remote.our_refusal.is_some())
    }

    /// Returns the next packet, or `None` if the link is quiet and no reply is owed. `probes` is
    /// the last probe of the local handle.
    pub(super) fn send<T: DotStore + Shape + Serialize + DeserializeOwned>(
        &mut self,
        local: &CausalReplica<T>,
        log: &Log<T>,
        probes: &mut u64,
    ) -> Result<Option<Vec<u8>>, DocumentError> {
        let state = local.state();
        let version = log.version();
        let is_quiet = self.is_quiet(version);
        if is_quiet && self.remote.owed == Owed::default() {
            let reason = self.withheld(version).map(|it| it.reason.clone());
            self.pause = self.pause.saturating_sub(1);
            return reason.map_or(Ok(None), |reason| Err(RefusedByPeer { reason }));
        }
        let (content, delta) = self.content(state, log);
        let remote = &self.remote;
        let is_catch_up = matches!(content, Content::CatchUp(_) | Content::Sketch(_));
        let is_known = remote.is_confirmed || (remote.id.is_some() && !remote.is_transient);
        let is_framed = is_catch_up || remote.owed.hello || !is_known;
        let is_only_delta = matches!(content, Content::Delta { after: None });
        let is_probe = is_framed || !remote.is_confirmed || !(is_quiet || is_only_delta);
        let is_bare = is_quiet && !is_probe && remote.owed.echo == Some(0);
        let fingerprint = if is_framed {
            Some(self.fingerprint(state, version)?)
        } else {
            None
        };
        let wants_sketches =
            fingerprint.is_some_and(|it| Sketch::pays(self.sketch_level, it.ranges));
        let remote = &mut self.remote;
        let chain = if is_only_delta && !is_framed {
            remote.our_chain.take()
        } else {
            None
        };
        let packet = Packet {
            route: Route {
                document: local.object(),
                from: local.id(),
                to: remote.id,
            },
            header: Header {
                probe: if is_probe { *probes + 1 } else { 0 },
                echo: remote.owed.echo.unwrap_or(0),
                acknowledged: remote.owed.echo.and(remote.their_included),
                version: if is_bare { 0 } else { version },
                content,
                is_chained: chain.is_some() || wants_sketches,
                refusal: remote.our_refusal.clone(),
            },
            hash: fingerprint.map(|it| it.hash),
        };
        let (bytes, tables) = packet.encode(delta.as_deref(), chain)?;
        if delta.is_some() {
            let flight = self.flight.get_or_insert_with(|| Flight {
                probe: *probes,
                due: version,
                chain: packet.chain(&bytes, tables),
                ..Flight::default()
            });
            flight.sent = version;
            flight.bytes = flight.bytes.max(bytes.len());
            if is_catch_up {
                flight.context = state.context().clone();
                self.their_guessed_context
                    .get_or_insert_with(|| state.context().clone());
                self.remote.owed.digest = false;
            }
        }
        if is_quiet || self.fruitless < MAX_FRUITLESS {
            self.remote.owed.echo = None;
            self.remote.owed.hello = false;
        }
        self.pause = self.pause.saturating_sub(1);
        self.is_unanswered = true;
        *probes += u64::from(is_probe);
        Ok(Some(bytes))
    }

    /// Records a packet, after which the state of `local` has `version`. A catch-up has a `digest`,
    /// unless its sketch was too small.
    pub(super) fn note_received<T: DotStore>(
        &mut self,
        packet: &Packet,
        digest: Option<&Digest>,
        outcome: Outcome<'_>,
        local: &CausalReplica<T>,
        version: u64,
        probes: u64,
    ) {
        let route = packet.route;
        let header = &packet.header;
        let state = local.state();
        let is_addressed = route.to == Some(local.id());
        let is_new = self.remote.id != Some(route.from);
        let echo = if is_addressed { header.echo } else { 0 };
        if is_new && header.echo > 0 && self.their_echo > 0 && echo <= self.their_echo {
            // The reply is stale. If its sender is open, it sends a newer echo or none.
            return;
        }
        let is_own = |hash| {
            self.fingerprint(state, version)
                .is_ok_and(|it| it.hash == hash)
        };
        let is_equal = packet.hash.is_some_and(is_own);
        let has_sent = mem::take(&mut self.is_unanswered);
        let hellos_crossed = has_sent && self.remote.id.is_none() && route.to.is_none();
        if is_new {
            self.restart(route.from, probes);
        }
        self.their_echo = self.their_echo.max(echo);
        let included = self.remote.our_included;
        let progress = self.remote.progress();
        let remote = &mut self.remote;
        if packet.hash.is_some() {
            remote.wants_sketches = header.is_chained;
        }
        remote.owed.hello |= (is_new || !is_addressed) && !hellos_crossed;
        if header.probe > 0 || matches!(header.content, Content::Delta { .. }) {
            remote.owed.echo = remote.owed.echo.max(Some(header.probe));
        }
        if is_addressed {
            remote.is_confirmed |= header.echo > remote.our_earlier_probe;
            remote.our_acknowledged = remote.our_acknowledged.max(header.acknowledged);
            remote.our_included = remote.our_included.max(header.acknowledged);
        }
        remote.their_announced = remote.their_announced.max(header.version);
        if is_equal || matches!(outcome, Outcome::Joined { .. }) {
            remote.their_included = remote.their_included.max(Some(header.version));
        }
        if is_equal || remote.our_included.map(|before| Outcome::Joined { before }) == Some(outcome)
        {
            remote.our_included = Some(version);
        }
        remote.note_outcome(header.version, outcome, version);
        if remote.our_included > included {
            self.pause = 0;
            self.backoff = 0;
            self.resends = 0;
        }
        self.fruitless = self.fruitless.saturating_add(1);
        if self.remote.progress() != progress || self.is_quiet(version) {
            self.fruitless = 0;
        }
        self.note_refusal(header.refusal.as_ref().filter(|_| is_addressed));
        self.check_flight(echo, probes);
        // A handle that introduces itself may have forgotten the chain.
        if packet.hash.is_some() {
            self.remote.our_chain = None;
        }
        if self.remote.is_confirmed
            && self.remote.our_included > included
            && !self.remote.owed.digest
        {
            // Deltas outdate the guess, and too low a guess resends values. An owed catch-up needs
            // it all the same, because the peer cannot join a bare digest.
            self.their_guessed_context = None;
        } else if is_equal {
            self.their_guessed_context = Some(state.context().clone());
        }
        if matches!(header.content, Content::CatchUp(_) | Content::Sketch(_))
            && Some(header.version) >= self.remote.their_included
        {
            self.note_catch_up(&header.content, digest, outcome);
        }
        if self.is_quiet(version) && !self.remote.owed.digest && self.remote.their_refusal.is_none()
        {
            self.sketch_level = 0;
        }
        if is_new && self.is_quiet(version) {
            self.remote.owed = Owed::default();
        }
    }

    /// Returns the refusal that stops the payloads of `version`, if there is one.
    fn withheld(&self, version: u64) -> Option<&Refusal> {
        let Range { start, end } = self.remote.ours_from_them;
        let changed = if end == version { start } else { version };
        let refusal = self.remote.their_refusal.as_ref();
        refusal.filter(|refusal| changed <= refusal.version || self.pause > 0)
    }

    /// Chooses the content of the next packet, and its delta.
    fn content<'a, T: DotStore + Serialize>(
        &self,
        state: &Causal<T>,
        log: &'a Log<T>,
    ) -> (Content, Option<Cow<'a, Causal<T>>>) {
        let remote = &self.remote;
        let version = Some(log.version());
        let after = self.flight.as_ref().map(|flight| flight.sent);
        if remote.our_included == version && !remote.owed.digest {
            return (Content::Included, None);
        }
        let may_send = self.pause == 0 && self.withheld(log.version()).is_none();
        let Some(id) = remote.id.filter(|_| may_send && after != version) else {
            return (Content::Pending, None);
        };
        let uses_log = remote.is_confirmed && !remote.owed.digest;
        let base = after.or(remote.our_included).filter(|_| uses_log);
        match base.and_then(|base| log.since(base, id)) {
            Some(delta) => (Content::Delta { after }, Some(delta)),
            None if after.is_some() => (Content::Pending, None),
            None => {
                let guess = self
                    .their_guessed_context
                    .as_ref()
                    .unwrap_or(state.context())
                    .clone();
                let events = state.delta_since(&Digest::new(CausalContext::default(), guess));
                let digest = state.digest();
                let sketch = remote
                    .wants_sketches
                    .then(|| Sketch::new(&digest, self.sketch_level));
                let content = match sketch.flatten() {
                    Some(sketch) => Content::Sketch(sketch.into()),
                    None => Content::CatchUp(digest.into()),
                };
                (content, Some(Cow::Owned(events)))
            }
        }
    }

    /// Makes the link name another handle.
    fn restart(&mut self, id: ReplicaId, probes: u64) {
        if self.remote.is_confirmed {
            *self = Self::new(self.their_echo);
        }
        self.remote = Remote {
            id: Some(id),
            our_earlier_probe: probes,
            is_transient: self.remote.id.is_some(),
            ..Remote::default()
        };
    }

    fn note_refusal(&mut self, refusal: Option<&Refusal>) {
        let Some(refusal) = refusal.filter(|it| Some(it.version) > self.remote.our_included) else {
            self.remote.their_refusal = None;
            return;
        };
        if let Some(flight) = self
            .flight
            .take_if(|it| (it.due..=it.sent).contains(&refusal.version))
        {
            let reason = printable(&refusal.reason);
            self.remote.their_refusal = Some(Refusal { reason, ..*refusal });
            self.back_off(flight.bytes);
        }
    }

    /// Ends the flight if all of it has arrived, or if `echo` shows that a payload is missing.
    fn check_flight(&mut self, echo: u64, probes: u64) {
        let Some(flight) = &mut self.flight else {
            return;
        };
        if self.remote.our_included >= Some(flight.sent) {
            if let Some(guess) = &mut self.their_guessed_context {
                guess.join(&flight.context);
            }
            self.remote.our_chain = flight.chain.take();
            self.flight = None;
        } else if self.remote.our_included >= Some(flight.due) {
            flight.probe = probes;
            flight.due = flight.sent;
        } else if let Some(lost) = self.flight.take_if(|flight| echo > flight.probe) {
            self.back_off(lost.bytes);
            self.vary_pause();
        }
    }

    fn note_catch_up(&mut self, content: &Content, digest: Option<&Digest>, outcome: Outcome<'_>) {
        let mut is_in_vain = false;
        if let Content::Sketch(sketch) = content {
            let level = sketch.level() + u32::from(digest.is_none());
            is_in_vain = level > self.sketch_level;
            self.sketch_level = self.sketch_level.max(level);
        } else {
            // A peer that opens a handle per request learns its level only from this link.
            self.sketch_level = u32::MAX;
        }
        if let Some(digest) = digest {
            let guess = self.their_guessed_context.replace(digest.context().clone());
            is_in_vain |= guess.is_some_and(|guess| !digest.context().includes(&guess));
        }
        if is_in_vain {
            // The last catch-up lacks events or cells, so there is no point in waiting for it.
            self.flight = None;
            self.pause = 0;
        }
        // The peer needs a digest, which only a payload has.
        if outcome == Outcome::Skipped {
            self.remote.their_refusal = None;
        }
        // A handle that includes no local version gets a catch-up anyway.
        let is_owed = outcome == Outcome::Skipped && self.remote.our_included.is_some();
        let was_owed = mem::replace(&mut self.remote.owed.digest, is_owed);
        if is_owed && !was_owed && self.fruitless >= MAX_FRUITLESS && self.pause == 0 {
            self.vary_pause();
        }
    }

    /// Counts a resend, and lengthens the pause by a varying number of `sync_message` calls.
    fn vary_pause(&mut self) {
        self.resends = self.resends.saturating_add(1);
        self.pause += scattered(self.resends);
    }

    fn back_off(&mut self, bytes: usize) {
        self.backoff = (2 * self.backoff).clamp(MIN_BACKOFF, MAX_BACKOFF);
        self.pause = self.backoff.min(bytes / BYTES_PER_PAUSE);
    }

    fn fingerprint(
        &mut self,
        state: &Causal<impl DotStore>,
        version: u64,
    ) -> Result<Fingerprint, DocumentError> {
        if let Some(known) = self.our_fingerprint.filter(|it| it.version == version) {
            return Ok(known);
        }
        let digest = state.digest();
        Ok(*self.our_fingerprint.insert(Fingerprint {
            version,
            hash: hash_of(&digest)?,
            ranges: digest.range_count(),
        }))
    }
}

impl Remote {
    const fn progress(&self) -> (bool, Option<u64>, Option<u64>) {
        (self.is_confirmed, self.our_included, self.their_included)
    }

    /// Records the effect of the handle's `version`, after which the local version is `after`.
    fn note_outcome(&mut self, version: u64, outcome: Outcome<'_>, after: u64) {
        let refused = self.our_refusal.as_ref().map(|refusal| refusal.version);
        match outcome {
            Outcome::Joined { before } if before == self.ours_from_them.end => {
                self.ours_from_them.end = after;
            }
            Outcome::Joined { before } => self.ours_from_them = before..after,
            Outcome::Refused(error) if Some(version) > refused => {
                self.our_refusal = Some(Refusal {
                    version,
                    code: 0,
                    reason: printable(&error.to_string()),
                });
            }
            _ => {}
        }
        if let Some(refusal) = &self.our_refusal
            && Some(refusal.version) <= self.their_included
        {
            self.our_refusal = None;
        }
    }
}

/// Returns a pseudo-random delay for a resend, in calls of `sync_message`, so that resends do not
/// keep coinciding with a periodic loss. The delay is below `attempt` and below 64, so a resend
/// eventually gets past any loss with a shorter period.
fn scattered(attempt: usize) -> usize {
    Choices::new(attempt as u64).pick(attempt.min(64))
}
