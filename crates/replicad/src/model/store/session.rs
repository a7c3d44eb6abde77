//! Session guarantees across both keyspaces.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use crdt::causal::CausalContext;
use replica::api::{Floor, InvalidToken, Placement, TokenTooLarge};
use replica::{Guarantees, Session, Token};

use super::{Operation, Space, StoreAnswer, StoreRequest};

/// The writes that one client has observed, as one [`Session`] for each keyspace.
///
/// Pass each request through [`follow`](Self::follow) and each reply to [`note`](Self::note). The
/// client then reads its own writes and never sees older data again, on any node.
#[derive(Debug, Clone)]
pub struct StoreSession {
    strings: Session,
    types: Session,
}

/// The reason why a text is not a valid session token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidSession {
    /// The text is longer than [`StoreSession::MAX_TEXT_BYTES`].
    #[error("a session token of {bytes} bytes is over the limit of {limit}")]
    TooLong {
        /// Length of the text in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The text is not two URL-safe base64 strings separated by a dot.
    #[error("not a session token: expected two URL-safe base64 strings separated by a dot")]
    NotText,
    /// One of the two base64 strings does not decode to a token.
    #[error(transparent)]
    Token(#[from] InvalidToken),
}

impl StoreSession {
    /// The longest text that [`resume`](Self::resume) reads, in bytes.
    pub const MAX_TEXT_BYTES: usize = 1 << 20;

    /// Creates an empty session, given the placement of each keyspace.
    pub fn new(strings: Placement, types: Placement) -> Self {
        let guarantees = Guarantees::default();
        Self {
            strings: Session::new(strings, guarantees),
            types: Session::new(types, guarantees),
        }
    }

    /// Restores a session from the output of [`to_text`](Self::to_text), which may come from
    /// another client.
    ///
    /// # Errors
    /// Fails if `text` is not a valid session token.
    pub fn resume(
        strings: Placement,
        types: Placement,
        text: &[u8],
    ) -> Result<Self, InvalidSession> {
        if text.len() > Self::MAX_TEXT_BYTES {
            return Err(InvalidSession::TooLong {
                bytes: text.len(),
                limit: Self::MAX_TEXT_BYTES,
            });
        }
        let point = text.iter().position(|byte| *byte == b'.');
        let (first, second) = text.split_at(point.ok_or(InvalidSession::NotText)?);
        let token = |part: &[u8]| {
            let bytes = URL_SAFE_NO_PAD
                .decode(part)
                .map_err(|_| InvalidSession::NotText)?;
            Ok::<_, InvalidSession>(Token::from_bytes(&bytes)?)
        };
        let guarantees = Guarantees::default();
        Ok(Self {
            strings: Session::resume(strings, guarantees, token(first)?),
            types: Session::resume(types, guarantees, token(&second[1..])?),
        })
    }

    /// Adds the writes that `other` has observed to this session.
    pub fn join(&mut self, other: &Self) {
        self.strings.token_mut().join(other.strings.token());
        self.types.token_mut().join(other.types.token());
    }

    /// Checks that the session's tokens are within their size limit.
    ///
    /// # Errors
    /// Fails if the token of either keyspace is too large.
    pub fn check_size(&self) -> Result<(), TokenTooLarge> {
        self.strings.check_size()?;
        self.types.check_size()
    }

    /// Encodes the session as a token: two URL-safe base64 strings separated by a dot.
    pub fn to_text(&self) -> String {
        let part = |session: &Session| URL_SAFE_NO_PAD.encode(session.token().to_bytes());
        format!("{}.{}", part(&self.strings), part(&self.types))
    }

    /// Adds the session's causal dependencies to the `floor` of a request.
    #[must_use]
    pub fn follow(&self, mut request: StoreRequest) -> StoreRequest {
        let space = request.operation.space();
        let is_write = request.operation.is_write();
        request
            .floor
            .join(&self.floor(space, &request.key, is_write));
        request
    }

    /// Returns the writes that the session's next read or write of `key` must observe.
    pub fn floor(&self, space: Space, key: &[u8], is_write: bool) -> Floor {
        let session = match space {
            Space::Strings => &self.strings,
            Space::Types => &self.types,
        };
        if is_write {
            session.floor_of_writes(key)
        } else {
            session.floor_of_reads(key)
        }
    }

    /// Records the writes that a reply has observed. The session drops the writes that every
    /// replica has, so its size depends only on recent activity.
    ///
    /// # Errors
    /// Fails if the token has outgrown its limit. The session still records the writes.
    pub fn note(
        &mut self,
        key: &[u8],
        operation: &Operation,
        answer: &StoreAnswer,
    ) -> Result<(), TokenTooLarge> {
        self.note_seen(
            operation.space(),
            key,
            operation.is_write(),
            answer.seen(),
            answer.stable(),
        )
    }

    /// Records what a read or write of `key` has observed, like [`note`](Self::note).
    ///
    /// # Errors
    /// Fails if the token has outgrown its limit. The session has recorded the writes all the same.
    pub fn note_seen(
        &mut self,
        space: Space,
        key: &[u8],
        is_write: bool,
        seen: &Floor,
        stable: &CausalContext,
    ) -> Result<(), TokenTooLarge> {
        let session = match space {
            Space::Strings => &mut self.strings,
            Space::Types => &mut self.types,
        };
        session.note_seen(key, seen, stable, is_write)?;
        self.check_size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use crdt::causal::Dot;
    use crdt::{ReplicaId, Timestamp};
    use std::sync::Arc;

    use crate::backpressure::share::Share;

    fn placement() -> Placement {
        Placement::new(3, 3, 4)
    }

    fn seen(counter: u64) -> Floor {
        Floor {
            context: [Dot::new(ReplicaId(1), counter)].into_iter().collect(),
            time: Timestamp(counter),
        }
    }

    fn look(key: &'static str) -> StoreRequest {
        StoreRequest::new(Bytes::from_static(key.as_bytes()), Operation::Look)
    }

    #[test]
    fn each_space_has_its_own_floor_and_both_go_through_text() {
        let mut session = StoreSession::new(placement(), placement());
        let get = Operation::Get;
        let add = Operation::Add { members: vec![] };
        let values = StoreAnswer::Values {
            values: vec![],
            timestamp: None,
            seen: seen(3),
            stable: Arc::default(),
            share: Share::default(),
        };
        let written = StoreAnswer::Written {
            took_effect: true,
            timestamp: None,
            acknowledged: 2,
            seen: seen(7),
            stable: Arc::default(),
        };
        session.note(b"k", &get, &values).expect("small");
        session.note(b"k", &add, &written).expect("small");
        let text = session.to_text();
        let resumed = StoreSession::resume(placement(), placement(), text.as_bytes());
        let resumed = resumed.expect("its own token");
        for session in [session, resumed] {
            assert_eq!(session.follow(look("k")).floor.context, seen(7).context);
            let get = StoreRequest::new(Bytes::from_static(b"k"), Operation::Get);
            assert_eq!(session.follow(get).floor.context, seen(3).context);
        }
    }

    #[test]
    fn a_long_session_keeps_what_not_every_owner_has() {
        let mut session = StoreSession::new(placement(), placement());
        // Others write between the session's writes, and the owners are one of them behind.
        for counter in (3..2_000).step_by(2) {
            let written = StoreAnswer::Written {
                took_effect: true,
                timestamp: None,
                acknowledged: 1,
                seen: seen(counter),
                stable: Arc::new(seen(counter - 2).context),
            };
            let put = Operation::put(Bytes::new());
            session.note(b"k", &put, &written).expect("small");
        }
        let get = StoreRequest::new(Bytes::from_static(b"k"), Operation::Get);
        assert_eq!(session.follow(get).floor.context, seen(1_999).context);
        assert!(session.to_text().len() < 64, "{}", session.to_text());
    }

    #[test]
    fn invalid_tokens_are_refused() {
        let resume = |text: &[u8]| StoreSession::resume(placement(), placement(), text);
        for text in [&b""[..], b"AA", b"!.AA", b"AAAA.?", b"\xff.\xff"] {
            assert_eq!(
                resume(text).err(),
                Some(InvalidSession::NotText),
                "{text:?}"
            );
        }
        assert!(matches!(resume(b"AAAA.AA"), Err(InvalidSession::Token(_))));
        let long = vec![b'A'; StoreSession::MAX_TEXT_BYTES + 1];
        assert!(matches!(resume(&long), Err(InvalidSession::TooLong { .. })));
        assert!(resume(b"AAAA.AAAA").is_ok(), "two empty tokens");
    }
}
