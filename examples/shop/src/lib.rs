//! The shared state of a service that runs as many identical copies.
#![expect(
    clippy::missing_errors_doc,
    reason = "each method passes on the node's errors"
)]

use replica_runtime::crdt::{Edit, TotalWinsCounter};
use replica_runtime::replica::CausalWrite;
use replica_runtime::{CollectionError, Edits, Error, LastWriterWins, MemberState, Node, Watch};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a session lasts.
pub const SESSION: Duration = Duration::from_secs(1_800);

/// The period of the rate limit.
pub const WINDOW: Duration = Duration::from_secs(600);

/// The requests that a user may make in one window, through all copies together.
pub const LIMIT: i128 = 10;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Hit;

impl CausalWrite for Hit {
    type Store = TotalWinsCounter;

    fn apply(&self, hits: &mut Edit<'_, TotalWinsCounter>) -> bool {
        hits.add(1);
        true
    }

    fn size(&self) -> usize {
        0
    }
}

/// One copy's handles to the shared state.
#[derive(Debug)]
pub struct Shop {
    node: Node<LastWriterWins<bool>>,
    flags: Watch<bool>,
    sessions: Node<LastWriterWins<String>>,
    hits: Node<Edits<Hit>>,
    endpoints: MemberState<String>,
}

impl Shop {
    /// Fetches the shared state, and registers this copy's endpoint.
    pub async fn open(
        node: &Node<LastWriterWins<bool>>,
        endpoint: &str,
    ) -> Result<Self, CollectionError> {
        let shop = Self {
            node: node.clone(),
            sessions: node.collection("sessions").await?,
            hits: node.collection("hits").await?,
            endpoints: node.member_state("endpoints").await?,
            flags: node.watch("").await?,
        };
        node.synced().await?;
        shop.endpoints.set(&endpoint.to_owned()).await?;
        Ok(shop)
    }

    /// Turns a feature on or off for all copies.
    pub async fn set_flag(&self, name: &str, is_on: bool) -> Result<(), Error> {
        self.node.put(name, &is_on).await
    }

    /// Returns whether a feature is on.
    pub fn flag(&self, name: &str) -> Result<bool, Error> {
        Ok(self.flags.get(name)?.unwrap_or(false))
    }

    /// Starts a session.
    pub async fn log_in(&self, token: &str, user: &str) -> Result<(), Error> {
        self.sessions
            .put_with_ttl(token, &user.to_owned(), SESSION)
            .await
    }

    /// Ends a session.
    pub async fn log_out(&self, token: &str) -> Result<(), Error> {
        self.sessions.delete(token).await
    }

    /// Returns the user of a session.
    pub async fn user(&self, token: &str) -> Result<Option<String>, Error> {
        self.sessions.get(token).await
    }

    /// Counts a request, and returns whether it is within the limit.
    pub async fn admit(&self, user: &str) -> Result<bool, Error> {
        self.hits.apply_with_ttl(user, Hit, WINDOW).await?;
        Ok(self.hits(user).await? <= LIMIT)
    }

    /// Returns the requests of a user in the current window.
    pub async fn hits(&self, user: &str) -> Result<i128, Error> {
        Ok(self.hits.get(user).await?.map_or(0, |hits| hits.value()))
    }

    /// Returns the endpoints of the running copies.
    pub fn endpoints(&self) -> Vec<String> {
        self.endpoints
            .entries()
            .values
            .into_iter()
            .map(|(_, it)| it)
            .collect()
    }
}
