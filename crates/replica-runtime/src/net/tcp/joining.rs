//! Asking any member for an [`Invitation`].
//!
//! The request is a [`Hello`] that is addressed to [`ANY_MEMBER`]. The member checks the certificate
//! and the cluster name, sends one [`Reply`], and closes the connection.

use bytes::BytesMut;
use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{self, Instant};

use super::error::LinkError;
use super::handshake::{self, Answer, Hello, Purpose, Welcome, printable};
use super::options::TransportOptions;
use super::protocol::Lane;
use super::resolver::Resolver;
use super::shared::Shared;
use super::stream::{Stream, connect_to_one, read_frame, write_frame};
use crate::cluster::{Invitation, JoinError, Seed};

/// The addressee of a request to join. No node has this ID.
pub(super) const ANY_MEMBER: NodeId = NodeId(0);

/// The maximum size of a reply, which has an address for each of up to 1,023 members.
const MAX_REPLY_BYTES: usize = 512 << 10;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// The reply to a request to join. The first two variants are those of [`Answer`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Welcome(Welcome),
    Refused(String),
    Invited(Invitation),
    Declined(JoinError),
    /// The reply to [`Purpose::Seed`].
    Seed(Seed),
}

/// Asks the member at the address `seed` for an invitation to its cluster. Changes nothing.
///
/// The request uses the node ID, the cluster name and ID, the TLS settings and the timeouts of
/// `options`. With TLS, the joining node needs a certificate for its own ID. The member may present
/// the certificate of any node of the cluster.
///
/// A new node passes `None` as `stored`, and the call retries transient errors for up to `timeout`.
/// A node that has joined before passes its `stored` invitation. The call then asks only once, and
/// returns the stored invitation if it gets no new one.
///
/// # Errors
/// Fails if the member is unreachable or declines. With a `stored` invitation, fails only if the
/// node was removed, or if the seed belongs to another cluster and the stored invitation does not
/// list the seed as a member.
pub async fn join(
    seed: &str,
    options: &TransportOptions,
    stored: Option<Invitation>,
    timeout: Duration,
) -> Result<Invitation, JoinError> {
    let started = Instant::now();
    loop {
        let error = match ask(seed, options).await {
            Ok(reply) => match decode_reply(seed, &reply) {
                Ok(invitation) => return Ok(invitation),
                Err(error) => error,
            },
            Err(error) => failure(seed, &error),
        };
        match (&error, stored.as_ref()) {
            (JoinError::OtherCluster { .. }, Some(stored)) if is_member(seed, stored).await => {
                tracing::warn!(%error, "a member has created a second cluster; starting without it");
                return Ok(stored.clone());
            }
            (JoinError::Removed(_) | JoinError::OtherCluster { .. }, _) => return Err(error),
            (_, Some(stored)) => {
                tracing::info!(%error, "starting with the members that the node already knows");
                return Ok(stored.clone());
            }
            _ if error.is_transient() && started.elapsed() < timeout => time::sleep(PAUSE).await,
            _ => return Err(error),
        }
    }
}

/// Returns whether `invitation` lists a member at the address `seed`, however that is spelled.
async fn is_member(seed: &str, invitation: &Invitation) -> bool {
    let resolver = Resolver::system();
    let wanted = resolver.resolve(seed).await.unwrap_or_default();
    for (_, address) in invitation.peers(ANY_MEMBER) {
        let found = resolver.resolve(&address).await.unwrap_or_default();
        if found.iter().any(|it| wanted.contains(it)) {
            return true;
        }
    }
    false
}

/// Returns the frame with which a member replies to a request that has passed its checks.
pub(super) fn reply(shared: &Shared, hello: &Hello) -> Vec<u8> {
    let reply = match shared.handler.invite(hello.node, hello.cluster) {
        Ok(invitation) => Reply::Invited(invitation),
        Err(error) => {
            tracing::debug!(node = hello.node.0, %error, "declined a request to join");
            Reply::Declined(error)
        }
    };
    handshake::encode(&reply)
}

fn decode_reply(seed: &str, frame: &[u8]) -> Result<Invitation, JoinError> {
    let message = handshake::strip_prefix(frame).map_err(|e| failure(seed, &e))?;
    let error = match postcard::from_bytes(message) {
        Ok(Reply::Invited(invitation)) if invitation.is_valid() => return Ok(invitation),
        Ok(Reply::Refused(reason) | Reply::Declined(JoinError::Refused { reason, .. })) => {
            LinkError::RefusedByPeer(printable(&reason))
        }
        Ok(Reply::Declined(error)) if !matches!(error, JoinError::Unreachable { .. }) => {
            return Err(error);
        }
        _ => LinkError::Malformed("its reply is not a valid invitation"),
    };
    Err(failure(seed, &error))
}

async fn ask(seed: &str, options: &TransportOptions) -> Result<BytesMut, LinkError> {
    let times = &options.timeouts;
    let addresses = Resolver::system().resolve(seed).await?;
    let tcp = connect_to_one(seed, times.connect, addresses).await?;
    let hello = Hello {
        node: options.node,
        to: ANY_MEMBER,
        lane: Lane::Small,
        cluster_name: options.cluster_name.clone(),
        cluster: options.cluster,
        nonce: 0,
        process: 0,
        terms: None,
        address: None,
        idle_delay_ms: 0,
        purpose: Purpose::Own,
    };
    let reply = time::timeout(times.handshake, exchange(tcp, options, &hello)).await;
    reply.unwrap_or(Err(LinkError::HandshakeTimeout(times.handshake)))
}

/// Sends `hello` to a node with any ID, and returns its reply.
pub(super) async fn exchange(
    tcp: TcpStream,
    options: &TransportOptions,
    hello: &Hello,
) -> Result<BytesMut, LinkError> {
    let mut stream: Stream = match &options.tls {
        Some(tls) => {
            let connected = tls.connect_to_any(tcp, &options.cluster_name).await;
            Box::new(connected.map_err(LinkError::Tls)?)
        }
        None => Box::new(tcp),
    };
    write_frame(&mut stream, &handshake::encode(hello)).await?;
    read_frame(&mut stream, &mut BytesMut::new(), MAX_REPLY_BYTES).await
}

fn failure(seed: &str, error: &LinkError) -> JoinError {
    let seed = seed.to_owned();
    let text = error.to_string();
    if error.is_refusal() {
        JoinError::Refused { seed, reason: text }
    } else {
        JoinError::Unreachable { seed, cause: text }
    }
}

/// Decodes a handshake frame as either side would. This is an entry point for fuzzing.
///
/// # Panics
/// Panics unless the frame either survives a round trip or is rejected with a message that is safe
/// to log.
pub fn check_first_frame(frame: &[u8]) {
    if let Err(error) = decode_reply("", frame) {
        assert!(!error.to_string().contains(char::is_control), "{error:?}");
    }
    if let Ok(hello) = Hello::decode(frame) {
        let again = Hello::decode(&handshake::encode(&hello));
        assert_eq!(again.ok(), Some(hello));
    }
    match Answer::decode(frame) {
        Ok(welcome) => {
            let again = Answer::decode(&handshake::encode(&Answer::Welcome(welcome.clone())));
            assert_eq!(again.ok(), Some(welcome));
        }
        Err(error) => assert!(!error.to_string().contains(char::is_control), "{error:?}"),
    }
}
