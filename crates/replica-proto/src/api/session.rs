//! Session guarantees, and the token that records what a session has observed.

pub(crate) mod epochs;
mod keys;
mod positions;

use crdt::causal::CausalContext;
use crdt::{Lattice as _, Timestamp};
use serde::{Deserialize, Serialize};

use crate::api::{Command, Floor, Level, Outcome, PartitionId, Placement, Request};
use positions::Positions;

/// The session guarantees that a [`Session`] enforces. All four are enabled by default.
///
/// | Guarantee | Meaning |
/// |---|---|
/// | read your writes | a read returns the session's own writes, or newer ones |
/// | monotonic reads | a read returns the writes that the session has already read, or newer ones |
/// | monotonic writes | a write wins over the session's earlier writes |
/// | writes follow reads | a write wins over the writes that the session has read |
///
/// With caller-supplied timestamps ([`ClockKind::Caller`](crate::api::ClockKind)), the caller is
/// responsible for the last two guarantees. A write then wins or loses by its timestamp alone, and
/// the store never rejects a write because of the session's dependencies.
///
/// Source: Terry et al., *Session Guarantees for Weakly Consistent Replicated Data*, 1994.
#[doc(alias = "session guarantees")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Guarantees {
    /// A read returns the session's own writes, or newer ones.
    pub read_your_writes: bool,
    /// A read returns the writes that the session has already read, or newer ones.
    pub monotonic_reads: bool,
    /// A write wins over the session's earlier writes.
    pub monotonic_writes: bool,
    /// A write wins over the writes that the session has read.
    pub writes_follow_reads: bool,
}

impl Default for Guarantees {
    fn default() -> Self {
        Self {
            read_your_writes: true,
            monotonic_reads: true,
            monotonic_writes: true,
            writes_follow_reads: true,
        }
    }
}

impl Guarantees {
    /// Disables all four session guarantees.
    pub const NONE: Self = Self {
        read_your_writes: false,
        monotonic_reads: false,
        monotonic_writes: false,
        writes_follow_reads: false,
    };
}

/// A session token: records what a session has read and written in each partition.
///
/// A token can be serialised and passed to another client. That client's session then observes
/// everything the first session had seen, so causal order is preserved across keys and clients.
/// Nodes only check their state against a token and never merge it into their causal context.
///
/// **Size.** A token holds two timestamps, plus the dots of the observed writes that are not yet
/// known to be on every replica. The dots take a few ranges per affected partition: one range of
/// consecutive dots for each incarnation of a replica, and one more for each gap in that sequence.
/// [`Session::note`] automatically removes the writes that every replica has ([`Outcome::stable`]).
/// [`prune`](Self::prune) removes writes explicitly. [`Session::note_per_key`] also records the
/// keys of up to 128 ranges.
#[doc(alias = "session token", alias = "causal token")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Token {
    /// The latest time that was read, in any partition.
    read: Timestamp,
    /// The latest time that was written, in any partition.
    written: Timestamp,
    /// A partition in which the session depends on no write has no entry. The entries from
    /// [`keys::FIRST`] on stand for keys.
    partitions: Positions,
}

/// The error returned when a session token exceeds its size limit. See
/// [`Session::with_max_ranges`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the session token has {ranges} ranges of writes, the limit is {limit}; prune the token or \
     start a new session"
)]
pub struct TokenTooLarge {
    /// The number of dot ranges in the token.
    pub ranges: usize,
    /// The maximum number of dot ranges.
    pub limit: usize,
}

/// The reason why [`Token::from_bytes`] rejected its input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidToken {
    /// The input is larger than [`Token::MAX_BYTES`].
    #[error("the session token has {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// The size of the input in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The input is not a valid encoding of a token.
    #[error("not a session token: {0}")]
    Malformed(String),
}

impl Token {
    /// The maximum input size in bytes that [`from_bytes`](Self::from_bytes) accepts.
    pub const MAX_BYTES: usize = 1 << 20;

    /// Encodes the token as bytes. Equal tokens have equal encodings.
    pub fn to_bytes(&self) -> Vec<u8> {
        postcard::to_stdvec(self).expect("tokens serialise into memory")
    }

    /// Decodes a token that was encoded by [`to_bytes`](Self::to_bytes).
    ///
    /// # Errors
    /// Fails if `bytes` is larger than [`MAX_BYTES`](Self::MAX_BYTES) or is not a valid token.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, InvalidToken> {
        if bytes.len() > Self::MAX_BYTES {
            return Err(InvalidToken::TooLarge {
                bytes: bytes.len(),
                limit: Self::MAX_BYTES,
            });
        }
        match postcard::take_from_bytes(bytes) {
            Ok((token, [])) => Ok(token),
            Ok((_, rest)) => Err(InvalidToken::Malformed(format!(
                "{} trailing bytes",
                rest.len()
            ))),
            Err(error) => Err(InvalidToken::Malformed(error.to_string())),
        }
    }

    /// Merges `other` into this token, so that this token covers the reads and writes of both
    /// sessions.
    #[doc(alias = "merge")]
    pub fn join(&mut self, other: &Self) {
        self.read = self.read.max(other.read);
        self.written = self.written.max(other.written);
        for (partition, theirs) in other.partitions.iter() {
            if keys::OF_KEYS.contains(partition) && !self.has_room_for_keys() {
                break;
            }
            self.partitions.change(*partition, |mine| {
                mine.read.join(&theirs.read);
                mine.written.join(&theirs.written);
            });
        }
    }

    /// Removes the session's dependency on the writes `events` in `partition`.
    ///
    /// Use this in two cases:
    ///
    /// - Every replica has the writes, as reported by [`Outcome::stable`] or
    ///   [`Status::stable`](crate::protocol::Status::stable).
    /// - The writes are permanently lost, as reported by
    ///   [`RequestError::SessionLost`](crate::api::RequestError::SessionLost), and the session
    ///   should continue without them.
    ///
    /// Pruning any other writes weakens the session guarantees: a later read may return older data
    /// than the session has already seen.
    ///
    /// The token keeps its timestamps, because the session's later writes must still exceed them.
    pub fn prune(&mut self, partition: PartitionId, events: &CausalContext) {
        let keys = self.partitions.range(keys::of_partition(partition));
        let entries = keys.chain(self.partitions.get_key_value(&partition));
        let affected = entries.filter(|(_, position)| position.intersects(events));
        for entry in affected.map(|(entry, _)| *entry).collect::<Vec<_>>() {
            self.partitions.change(entry, |position| {
                position.read = position.read.difference(events);
                position.written = position.written.difference(events);
            });
        }
    }

    /// Prunes like [`prune`](Self::prune), but first checks the partition's own entry. That entry
    /// has the dots of all of the partition's keys, so their entries need no visit if it is unaffected.
    pub(crate) fn prune_if_stable(&mut self, partition: PartitionId, stable: &CausalContext) {
        if self.seen_in(partition).any(|seen| seen.intersects(stable)) {
            self.prune(partition, stable);
        }
    }

    /// Iterates over what the session has read and written in `partition`, of any key.
    pub(crate) fn seen_in(&self, partition: PartitionId) -> impl Iterator<Item = &CausalContext> {
        let position = self.partitions.get(&partition).into_iter();
        position.flat_map(|position| [&position.read, &position.written])
    }

    /// Returns whether the session's reads in `partition` depend on all epochs up to `epoch`.
    pub(crate) fn has_read_epoch(&self, partition: PartitionId, epoch: u32) -> bool {
        let position = || self.partitions.get(&partition);
        epoch == 0 || position().is_some_and(|position| epochs::are_in(&position.read, epoch))
    }

    /// Returns the partitions in which this token depends on writes, in ascending order.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.partitions
            .range(keys::OF_PARTITIONS)
            .map(|(id, _)| *id)
    }

    /// Returns the size of this token, as the number of ranges of consecutive dots (write IDs) that
    /// it holds. [`Session::with_max_ranges`] sets the limit for this number.
    pub fn range_count(&self) -> usize {
        self.partitions.partition_ranges()
    }
}

/// The client-side state that provides session guarantees such as read-your-writes.
///
/// Build each request with [`request`](Self::request), which attaches the session's causal
/// dependencies. Then pass the outcome to [`note`](Self::note), which records the writes that the
/// request observed.
///
/// A session performs no I/O, so it works with any driver.
///
/// ```
/// use replica::{Cluster, Command, Guarantees, Level, NodeId, Session};
///
/// let cluster = Cluster::new(3)?;
/// let mut session = Session::new(cluster.placement(), Guarantees::default());
/// let put = session.request(Command::put("k".into(), "v".into()), Level::One);
/// session.note(b"k", &cluster.node(NodeId(1)).execute(put)?)?;
/// // Read through another node. That node replies once it has the session's write.
/// let get = session.request(Command::get("k".into()), Level::One);
/// let read = cluster.node(NodeId(3)).execute(get)?;
/// assert_eq!(read.value(), Some(&"v".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
pub struct Session {
    placement: Placement,
    guarantees: Guarantees,
    token: Token,
    max_ranges: usize,
}

impl Session {
    /// The default size limit of a session's token, counted in ranges of dots.
    pub const MAX_RANGES: usize = 16_384;

    /// Creates a session with an empty token.
    pub fn new(placement: Placement, guarantees: Guarantees) -> Self {
        Self::resume(placement, guarantees, Token::default())
    }

    /// Resumes a session from a token that was saved earlier or received from another client.
    pub const fn resume(placement: Placement, guarantees: Guarantees, token: Token) -> Self {
        Self {
            placement,
            guarantees,
            token,
            max_ranges: Self::MAX_RANGES,
        }
    }

    /// Sets the size limit of the session's token, counted in ranges of dots. The default is
    /// [`MAX_RANGES`](Self::MAX_RANGES).
    #[must_use]
    pub const fn with_max_ranges(mut self, max_ranges: usize) -> Self {
        self.max_ranges = max_ranges;
        self
    }

    /// Returns the token, which records what this session has read and written.
    pub const fn token(&self) -> &Token {
        &self.token
    }

    /// Returns the token mutably, for example to merge another token into it or to prune it.
    pub const fn token_mut(&mut self) -> &mut Token {
        &mut self.token
    }

    /// Replaces the mapping of keys to partitions. Use this if the session was created before the
    /// client knew the cluster's number of partitions.
    pub const fn set_placement(&mut self, placement: Placement) {
        self.placement = placement;
    }

    /// Builds a request for `command` that carries the causal dependencies required by this
    /// session's guarantees.
    pub fn request<W>(&self, command: Command<W>, level: Level) -> Request<W> {
        let floor = if command.is_write() {
            self.floor_of_writes(command.key())
        } else {
            self.floor_of_reads(command.key())
        };
        Request::new(command, level).after(floor)
    }

    /// Returns the causal dependencies of a read of `key`: the writes in the key's partition that
    /// the read must observe. Writes that [`note_per_key`](Self::note_per_key) has recorded for
    /// other keys are not among them.
    pub fn floor_of_reads(&self, key: &[u8]) -> Floor {
        let chosen = self.guarantees;
        Floor {
            context: self.seen_of(key, chosen.monotonic_reads, chosen.read_your_writes),
            time: Timestamp::default(),
        }
    }

    /// Returns the causal dependencies that a write to `key` must be ordered after.
    ///
    /// The dots come from the key's partition only. The timestamp is the maximum over all
    /// partitions, so timestamps also respect causal order across partitions.
    pub fn floor_of_writes(&self, key: &[u8]) -> Floor {
        let chosen = self.guarantees;
        Floor {
            context: self.seen_of(key, chosen.writes_follow_reads, chosen.monotonic_writes),
            time: self.time_of_writes(),
        }
    }

    /// Returns the timestamp above which the session's next write must lie.
    #[doc(hidden)]
    pub fn time_of_writes(&self) -> Timestamp {
        let chosen = self.guarantees;
        let read = chosen.writes_follow_reads.then_some(self.token.read);
        let written = chosen.monotonic_writes.then_some(self.token.written);
        read.max(written).unwrap_or_default()
    }

    /// Returns the session's reads, its writes or both in the partition of `key`, except those that
    /// are known to have changed other keys.
    fn seen_of(&self, key: &[u8], read: bool, written: bool) -> CausalContext {
        let mut context = CausalContext::default();
        let partition = self.placement.partition_of(key);
        if let Some(position) = self.token.partitions.get(&partition) {
            if read {
                context.join(&position.read);
            }
            if written {
                context.join(&position.written);
            }
        }
        self.token.without_other_keys(context, partition, key)
    }

    /// Records the outcome of a request for `key` in the token, and prunes the writes that every
    /// replica has.
    ///
    /// # Errors
    /// Fails if the token now exceeds its size limit. The outcome is recorded anyway, and the
    /// request itself has succeeded.
    #[doc(alias = "observe", alias = "record")]
    pub fn note<C>(&mut self, key: &[u8], outcome: &Outcome<C>) -> Result<(), TokenTooLarge> {
        self.note_seen(key, outcome.seen(), outcome.stable(), outcome.is_write())
    }

    /// Records a completed request for `key` like [`note`](Self::note), for drivers that do not
    /// return a full [`Outcome`].
    ///
    /// `seen` and `stable` are the values of [`Outcome::seen`] and [`Outcome::stable`].
    ///
    /// # Errors
    /// Fails if the token now exceeds its size limit. The request is recorded anyway, and the
    /// request itself has succeeded.
    pub fn note_seen(
        &mut self,
        key: &[u8],
        seen: &Floor,
        stable: &CausalContext,
        is_write: bool,
    ) -> Result<(), TokenTooLarge> {
        let partition = self.placement.partition_of(key);
        let time = if is_write {
            &mut self.token.written
        } else {
            &mut self.token.read
        };
        *time = seen.time.max(*time);
        // Stable writes would be pruned again at once.
        if !stable.includes(&seen.context) {
            self.token.partitions.change(partition, |position| {
                if is_write {
                    position.written.join(&seen.context);
                } else {
                    position.read.join(&seen.context);
                }
            });
        }
        self.token.prune_if_stable(partition, stable);
        self.check_size()
    }

    /// Checks that the token is within its size limit.
    ///
    /// Call this before sending a request, to stop an oversized token from growing further. Once a
    /// request has succeeded, it is too late to reject it.
    ///
    /// # Errors
    /// Fails if the token has more ranges of dots than the limit allows.
    pub fn check_size(&self) -> Result<(), TokenTooLarge> {
        let ranges = self.token.range_count();
        let limit = self.max_ranges;
        if ranges > limit {
            Err(TokenTooLarge { ranges, limit })
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use crdt::ReplicaId;
    use crdt::causal::Dot;
    use std::sync::Arc;

    fn seen(counter: u64) -> Floor {
        Floor {
            context: [Dot::new(ReplicaId(1), counter)].into_iter().collect(),
            time: Timestamp(counter),
        }
    }

    fn written(counter: u64) -> Outcome {
        Outcome::Written {
            timestamp: Timestamp(counter),
            event: None,
            seen: seen(counter),
            stable: Arc::default(),
            took_effect: true,
            acknowledged: 1,
            met: Default::default(),
        }
    }

    fn read(counter: u64) -> Outcome {
        Outcome::Read {
            cell: Default::default(),
            seen: seen(counter),
            stable: Arc::default(),
            owners: 1,
            met: Default::default(),
        }
    }

    #[test]
    fn each_guarantee_asks_for_its_own_part() {
        let placement = Placement::new(3, 3, 1);
        let floor = |guarantees: Guarantees, command: Command| {
            let mut session = Session::new(placement, guarantees);
            session.note(b"k", &read(1)).expect("small");
            session.note(b"k", &written(5)).expect("small");
            session.request(command, Level::One).floor
        };
        let get = || Command::get(Bytes::from_static(b"k"));
        let put = || Command::put(Bytes::from_static(b"k"), Bytes::new());
        let none = Guarantees::NONE;
        assert!(floor(none, get()).is_bottom() && floor(none, put()).is_bottom());
        let only = |set: fn(&mut Guarantees)| {
            let mut guarantees = Guarantees::NONE;
            set(&mut guarantees);
            guarantees
        };
        let ryw = only(|g| g.read_your_writes = true);
        let mr = only(|g| g.monotonic_reads = true);
        let mw = only(|g| g.monotonic_writes = true);
        let wfr = only(|g| g.writes_follow_reads = true);
        // A read asks for events and for no time.
        let events = |counter| Floor {
            context: seen(counter).context,
            ..Floor::default()
        };
        assert_eq!(
            (floor(ryw, get()), floor(mr, get())),
            (events(5), events(1))
        );
        assert_eq!((floor(mw, put()), floor(wfr, put())), (seen(5), seen(1)));
        assert!(floor(ryw, put()).is_bottom() && floor(mw, get()).is_bottom());
    }

    #[test]
    fn a_token_takes_over_what_another_has_seen() {
        let placement = Placement::new(3, 3, 1);
        let mut mine = Session::new(placement, Guarantees::default());
        let mut theirs = mine.clone();
        mine.note(b"k", &read(1)).expect("small");
        theirs.note(b"k", &written(4)).expect("small");
        mine.token_mut().join(theirs.token());
        let get = Command::<crate::api::LwwWrite>::get(Bytes::from_static(b"k"));
        let mut both = seen(1);
        both.join(&seen(4));
        assert_eq!(mine.floor_of_writes(b"k"), both);
        assert_eq!(mine.request(get, Level::One).floor.context, both.context);
        assert_eq!(mine.token().range_count(), 2);
        assert_eq!(Token::default().range_count(), 0);
    }

    #[test]
    fn token_at_the_size_limit_is_decoded_and_trailing_bytes_are_rejected() {
        let bytes = vec![0; Token::MAX_BYTES];
        assert!(matches!(
            Token::from_bytes(&bytes),
            Err(InvalidToken::Malformed(_))
        ));
        assert_eq!(Token::from_bytes(&[0, 0, 0]), Ok(Token::default()));
    }

    #[test]
    fn times_carry_over_to_other_partitions_and_events_do_not() {
        let placement = Placement::new(3, 3, 64);
        let mut session = Session::new(placement, Guarantees::default());
        session.note(b"a", &read(7)).expect("small");
        assert_ne!(placement.partition_of(b"a"), placement.partition_of(b"b"));
        let put = Command::put(Bytes::from_static(b"b"), Bytes::new());
        let floor = session.request(put, Level::One).floor;
        assert_eq!((floor.time, floor.context.is_empty()), (Timestamp(7), true));
    }

    #[test]
    fn tokens_go_through_bytes_are_pruned_and_bounded() {
        let placement = Placement::new(3, 3, 1);
        let mut session = Session::new(placement, Guarantees::default()).with_max_ranges(2);
        assert_eq!(session.note(b"k", &written(1)), Ok(()));
        assert_eq!(session.note(b"k", &written(3)), Ok(()));
        let ranges = 3;
        let limit = 2;
        let too_large = Err(TokenTooLarge { ranges, limit });
        assert_eq!(session.note(b"k", &written(5)), too_large);
        let bytes = session.token().to_bytes();
        assert_eq!(Token::from_bytes(&bytes).as_ref(), Ok(session.token()));
        assert!(Token::from_bytes(&bytes[1..]).is_err());
        assert!(matches!(
            Token::from_bytes(&vec![0; Token::MAX_BYTES + 1]),
            Err(InvalidToken::TooLarge { .. })
        ));
        session.token_mut().prune(PartitionId(0), &seen(3).context);
        assert_eq!(session.token().range_count(), 2);
        assert_eq!(session.check_size(), Ok(()));
        assert_eq!(session.floor_of_writes(b"k").time, Timestamp(5));
    }

    #[test]
    fn token_drops_stable_writes_and_keeps_its_timestamps() {
        let placement = Placement::new(3, 3, 1);
        let mut session = Session::new(placement, Guarantees::default());
        session.note(b"k", &read(1)).expect("small");
        session.note(b"k", &written(5)).expect("small");
        let mut read = read(7);
        let Outcome::Read { stable, .. } = &mut read else {
            unreachable!("a read");
        };
        let mut both = seen(1).context;
        both.join(&seen(7).context);
        *stable = Arc::new(both);
        session.note(b"k", &read).expect("small");
        assert_eq!(session.floor_of_reads(b"k").context, seen(5).context);
        assert_eq!(session.token().partitions().count(), 1);
        session.token_mut().prune(PartitionId(0), &seen(5).context);
        assert_eq!(session.token().partitions().count(), 0, "nothing is left");
        let floor = session.floor_of_writes(b"k");
        assert_eq!((floor.time, floor.context.is_empty()), (Timestamp(7), true));
        assert!(session.floor_of_reads(b"k").is_bottom());
    }

    #[test]
    fn events_are_pruned_in_their_own_partition() {
        let placement = Placement::new(3, 3, 64);
        let [a, b] = [&b"a"[..], b"b"].map(|key| placement.partition_of(key));
        assert_ne!(a, b);
        let mut session = Session::new(placement, Guarantees::default());
        session.note(b"a", &read(7)).expect("small");
        session
            .note_seen(b"b", &seen(9), &seen(7).context, true)
            .expect("small");
        assert_eq!(session.floor_of_reads(b"a").context, seen(7).context);
        session.token_mut().prune(b, &seen(9).context);
        assert_eq!(session.token().partitions().collect::<Vec<_>>(), [a]);
    }
}
