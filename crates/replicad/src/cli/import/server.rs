//! One side of an import: pipelined commands, with a timeout and with errors that name the side.

use std::time::Duration;
use tokio::time;

use super::BATCH_KEYS;
use crate::cli::patience::Failure;
use crate::client::{Client, ClientError, Value};

/// How long a server may take for one reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// A failure that stops the import.
#[derive(Debug, thiserror::Error)]
#[error("{server}: {cause}")]
pub(super) struct ServerError {
    server: String,
    cause: String,
}

impl ServerError {
    pub(super) fn is_transient(&self) -> bool {
        Failure::of(&self.cause) != Failure::Permanent
    }
}

/// A connection to the source or to the cluster.
pub(super) struct Server {
    name: String,
    client: Client,
    queued: usize,
}

impl Server {
    pub(super) const fn new(name: String, client: Client) -> Self {
        Self {
            name,
            client,
            queued: 0,
        }
    }

    pub(super) fn queue(&mut self, words: &[&[u8]]) {
        self.client.queue(words);
        self.queued += 1;
    }

    /// Sends the queued commands, and returns their replies, including errors.
    pub(super) async fn replies(&mut self) -> Result<Vec<Value>, ServerError> {
        let mut replies = Vec::new();
        for _ in 0..std::mem::take(&mut self.queued) {
            match time::timeout(REPLY_TIMEOUT, self.client.receive()).await {
                Ok(Ok(reply)) => replies.push(reply),
                Ok(Err(ClientError::Protocol { reason, .. })) => {
                    return Err(
                        self.error(format!("its reply is not the Redis protocol: {reason}"))
                    );
                }
                Ok(Err(error)) => return Err(self.error(error.to_string())),
                Err(_) => return Err(self.error(format!("no reply within {REPLY_TIMEOUT:?}"))),
            }
        }
        Ok(replies)
    }

    /// Sends one command, and returns its reply, which may be an error.
    pub(super) async fn call(&mut self, words: &[&[u8]]) -> Result<Value, ServerError> {
        self.queue(words);
        Ok(self.replies().await?.pop().unwrap_or(Value::Null))
    }

    /// Requests one page of `SCAN`, `SSCAN` or `HSCAN`.
    pub(super) async fn scan(
        &mut self,
        command: &[&[u8]],
        cursor: &[u8],
    ) -> Result<Value, ServerError> {
        // Redis may return a few more items than it is asked for.
        let count = (BATCH_KEYS - 16).to_string();
        self.call(&[command, &[cursor, b"COUNT", count.as_bytes()]].concat())
            .await
    }

    /// Returns the error for a refusal, or for a reply of the wrong shape.
    pub(super) fn unexpected(&self, reply: &Value) -> ServerError {
        self.error(match reply {
            Value::Error(message) => message.clone(),
            other => other.unexpected("a command of the import").to_string(),
        })
    }

    pub(super) fn error(&self, cause: String) -> ServerError {
        ServerError {
            server: self.name.clone(),
            cause,
        }
    }
}
