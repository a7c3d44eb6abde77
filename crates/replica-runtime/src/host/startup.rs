//! Takes a node from its first connections to a running actor.

use replica::NodeId;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc, oneshot};
use tokio::time;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{BeginError, Home, Host, NodeState, Signal};
use crate::cluster::{ClusterId, ClusterStanding, Formation, Step};
use crate::system::blocking;

/// How often a node without a cluster repeats its bootstrap state, in case a frame was lost.
const REPEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The most peers that get each repetition. The peers of a larger cluster take turns.
const REPEAT_PEERS: usize = 8;

/// An event at a node that has no cluster yet.
#[derive(Debug)]
pub(super) enum Event {
    /// A peer has become reachable.
    Connected(NodeId),
    /// A peer has reported its bootstrap state.
    Standing(NodeId, ClusterStanding),
    /// The node is asked to propose a new cluster. The channel gets the ID once the node runs.
    Bootstrap(oneshot::Sender<ClusterId>),
}

/// The node's home, and the events that only [`Host::start`] uses.
pub(crate) struct Startup {
    home: Box<dyn Home>,
    events: mpsc::Receiver<Event>,
    /// Reports that `home` has been dropped. This field is declared last, so it is dropped last.
    _dropped: DropGuard,
}

/// A shared reference to the node's home, which keeps the data directory locked. The mutex is held
/// while the node starts.
pub(crate) type SharedHome = Arc<Mutex<Startup>>;

impl Startup {
    /// Returns the first reference to `home`. Dropping the last reference cancels `dropped`.
    pub(super) fn shared(
        home: Box<dyn Home>,
        events: mpsc::Receiver<Event>,
        dropped: &CancellationToken,
    ) -> SharedHome {
        Arc::new(Mutex::new(Self {
            home,
            events,
            _dropped: dropped.clone().drop_guard(),
        }))
    }
}

impl Host {
    /// Joins the cluster, loads the store and starts the node's event loop. Call this once, after
    /// [`connect`](Self::connect).
    ///
    /// A node that belongs to no cluster yet waits until a peer reports that it belongs to one, or
    /// until all nodes have agreed to create one. If `proposes` is true, this node proposes the new
    /// cluster.
    ///
    /// # Errors
    /// Fails if the node's stored state cannot be used, or the host is stopped first.
    pub async fn start(self: Arc<Self>, proposes: bool) -> Result<(), BeginError> {
        let stopped = || BeginError::Interrupted("the node was stopped".into());
        let mut startup = self.home().ok_or_else(stopped)?.lock_owned().await;
        let mut waiting = Vec::new();
        let cluster = match startup.home.cluster() {
            Some(cluster) => cluster,
            None => tokio::select! {
                formed = self.form(&mut startup, proposes, &mut waiting) => formed?,
                () = self.stopping.cancelled() => return Err(stopped()),
            },
        };
        startup.events.close();
        // The thread keeps the lock even if this future is dropped. `stop` therefore waits for the
        // actor to start, and the store gets closed cleanly.
        let open = move || {
            let (control, store) = self.service.start(&self, cluster, &mut *startup.home)?;
            control.keep(Arc::<Mutex<Startup>>::clone(OwnedMutexGuard::mutex(
                &startup,
            )));
            self.run(cluster, control, store);
            Ok::<(), BeginError>(())
        };
        let opened = tokio::task::spawn_blocking(open).await;
        opened.map_err(|error| BeginError::Interrupted(error.to_string()))??;
        for operator in waiting {
            let _cancelled = operator.send(cluster);
        }
        Ok(())
    }

    /// Stops a node that is alone in a new cluster, because `peer` takes it for a member of `theirs`.
    ///
    /// The founder of a cluster that has grown creates a second one if it loses its disk while the
    /// other nodes are down. Any other cluster ignores such a peer.
    ///
    /// The peer must have this node's terms and value type. Its cluster then had one founder too.
    pub(crate) fn handle_other_cluster(&self, peer: NodeId, theirs: ClusterId) {
        let is_new = self.layout().is_some_and(|it| it.version() == 0);
        if is_new
            && self.current_peers().is_empty()
            && let Some(control) = self.control().cloned()
            && control.state() != NodeState::Stopped
            // The peer tries again if the lock is taken.
            && let Some(Ok(mut startup)) = self.home().map(Mutex::try_lock_owned)
        {
            tracing::error!(
                node = self.node.0,
                peer = peer.0,
                %theirs,
                "stopping: this node has created a second cluster, and a node of the first lists it \
                 as a member; move this node's data aside, and let it join that node"
            );
            self.is_second_cluster.store(true, Relaxed);
            control.send(Signal::Stop);
            // `stop` waits for the lock, so the record is durable before the process ends.
            std::thread::spawn(move || {
                if let Err(error) = startup.home.note_second_cluster() {
                    tracing::error!(%error, "cannot record that the node must not start again");
                }
            });
        }
    }

    /// Runs the bootstrap protocol until the node has joined a cluster.
    async fn form(
        &self,
        Startup { home, events, .. }: &mut Startup,
        proposes: bool,
        waiting: &mut Vec<oneshot::Sender<ClusterId>>,
    ) -> Result<ClusterId, BeginError> {
        let nodes = self.peers.len() as u32 + 1;
        let mut formation = Formation::new(self.node, nodes, home.offer());
        let mut step = if proposes {
            formation.bootstrap(ClusterId::random())
        } else {
            Step::Wait
        };
        let mut interval = time::interval(REPEAT_INTERVAL);
        let mut groups = self.peers.chunks(REPEAT_PEERS).cycle();
        loop {
            match step {
                Step::Wait => {}
                Step::Keep(offer) => {
                    blocking(|| home.keep_offer(offer))?;
                    formation.note_kept(offer);
                    self.broadcast(formation.standing());
                    step = formation.begin_if_agreed();
                    continue;
                }
                Step::Begin(cluster) | Step::Recover(cluster) => {
                    self.service.before_joining(&mut **home);
                    blocking(|| home.join(cluster))?;
                    return Ok(cluster);
                }
            }
            let event = tokio::select! {
                _ = interval.tick() => {
                    self.send_standing(formation.standing(), groups.next().unwrap_or_default());
                    continue;
                }
                Some(event) = events.recv() => event,
            };
            step = match event {
                Event::Connected(peer) => {
                    if self.peers.contains(&peer) {
                        self.send_standing(formation.standing(), &[peer]);
                    }
                    Step::Wait
                }
                Event::Standing(from, standing) => formation.note(from, standing),
                Event::Bootstrap(operator) => {
                    waiting.retain(|operator| !operator.is_closed());
                    waiting.push(operator);
                    formation.bootstrap(ClusterId::random())
                }
            };
        }
    }
}
