//! The [`Transport`] of one node.

use replica_runtime::NodeId;
use replica_runtime::net::{BoxFuture, Frame, Handler, Transport};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use zenoh::Wait as _;
use zenoh::liveliness::LivelinessToken;
use zenoh::pubsub::Subscriber;
use zenoh::qos::{CongestionControl, Priority};
use zenoh::query::{Query, Queryable};
use zenoh::sample::Sample;

use crate::keys::{Keys, last_node, node_of_token};
use crate::lane::{Lane, Outgoing};
use crate::parts::Joiner;
use crate::presence::Presence;
use crate::watch::Listener;
use crate::{Network, lock};

/// The size from which a frame waits for a congested link, as flow control expects. zenoh could
/// otherwise drop one of the frame's parts on every attempt over a slow link.
const LARGE_FRAME_BYTES: usize = 16 << 10;

/// How long a stopping transport waits for its queued frames.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Carries the frames of one node over a zenoh session. Created by [`Network::transport`].
#[derive(Debug)]
pub struct ZenohTransport {
    is_secure: bool,
    node: NodeId,
    keys: Keys,
    presence: Arc<Mutex<Presence>>,
    /// `None` once the transport has stopped.
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    small: Lane,
    large: Lane,
    /// Dropping the declarations withdraws them from the network.
    _declarations: (LivelinessToken, Subscriber<()>, Listener, Queryable<()>),
}

impl ZenohTransport {
    pub(crate) fn start(
        Network {
            session,
            keys,
            watch,
            is_secure,
        }: &Network,
        node: NodeId,
        handler: Arc<dyn Handler>,
    ) -> zenoh::Result<Self> {
        let own_token = keys.token(node, session.zid());
        let presence = Arc::default();
        let joiner = Arc::<Mutex<Joiner>>::default();
        let on_frame = on_frame(Arc::clone(&joiner), Arc::clone(&handler));
        let frames = session.declare_subscriber(keys.frame(node, "*"));
        let frames = frames.callback(on_frame).wait()?;
        let joins = session.declare_queryable(keys.join("*"));
        let joins = joins.callback(on_join(Arc::clone(&handler))).wait()?;
        let on_token = on_token(
            node,
            own_token.clone(),
            Arc::clone(&presence),
            joiner,
            handler,
        );
        let tokens = watch.listen(session, keys, Arc::new(on_token))?;
        // The token comes last, so that the route to this node exists when a peer starts to send.
        let token = session.liveliness().declare_token(own_token).wait()?;
        let running = Running {
            small: Lane::start(session.clone(), Priority::Data, CongestionControl::Drop)?,
            large: Lane::start(session.clone(), Priority::DataLow, CongestionControl::Block)?,
            _declarations: (token, frames, tokens, joins),
        };
        Ok(Self {
            node,
            is_secure: *is_secure,
            keys: keys.clone(),
            presence,
            running: Mutex::new(Some(running)),
        })
    }
}

impl Transport for ZenohTransport {
    fn send(&self, to: NodeId, frame: Frame) {
        let is_large = frame.len() >= LARGE_FRAME_BYTES;
        if let Some(running) = &*lock(&self.running) {
            let lane = if is_large || frame.follows_large_frames() {
                &running.large
            } else {
                &running.small
            };
            let key = self.keys.frame(to, self.node.0);
            lane.send(Outgoing {
                key,
                frame,
                is_split: is_large,
            });
        }
    }

    fn is_secure(&self) -> bool {
        self.is_secure
    }

    fn trouble(&self, peer: NodeId) -> Option<String> {
        let is_absent = !lock(&self.presence).contains(peer);
        is_absent.then(|| "the node is not running, or zenoh has no route to it".into())
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        let running = lock(&self.running).take();
        Box::pin(async move {
            let Some(running) = running else { return };
            let flushed = async {
                running.small.flush().await;
                running.large.flush().await;
            };
            if tokio::time::timeout(STOP_TIMEOUT, flushed).await.is_err() {
                tracing::warn!("some messages could not be sent to peers in time");
            }
        })
    }
}

fn on_frame(joiner: Arc<Mutex<Joiner>>, handler: Arc<dyn Handler>) -> impl Fn(Sample) {
    move |sample| {
        let Some(from) = last_node(sample.key_expr().as_str()) else {
            return;
        };
        let payload = sample.payload().to_bytes();
        let frame = match sample.attachment() {
            Some(header) => lock(&joiner).add(from, &header.to_bytes(), &payload),
            None => Some(payload.into_owned().into()),
        };
        if let Some(frame) = frame {
            handler.message(from, frame);
        }
    }
}

fn on_join(handler: Arc<dyn Handler>) -> impl Fn(Query) {
    move |query| {
        if let Some(node) = last_node(query.key_expr().as_str())
            && let Ok(json) = serde_json::to_vec(&handler.invite(node, None))
            && let Err(error) = query.reply(query.key_expr(), json).wait()
        {
            tracing::debug!(%node, %error, "cannot reply to a request to join");
        }
    }
}

fn on_token(
    own: NodeId,
    own_token: String,
    presence: Arc<Mutex<Presence>>,
    joiner: Arc<Mutex<Joiner>>,
    handler: Arc<dyn Handler>,
) -> impl Fn(&str, bool) {
    move |token, is_live| match node_of_token(token) {
        Some(node) if node != own => {
            // The lock keeps the reports about one node in order.
            let mut presence = lock(&presence);
            if presence.update(node, token, is_live) {
                if !is_live {
                    lock(&joiner).forget(node);
                }
                handler.reachable(node, is_live);
            }
        }
        Some(node) if is_live && token != own_token => tracing::error!(
            %node,
            "another zenoh session has this node's ID; unless this node has just restarted, \
             stop one of the two"
        ),
        _ => {}
    }
}
