//! One document of one connection. Its input has a task of its own, so that a busy document does
//! not delay the connection's other documents.

use bytes::Bytes;
use crdt::document::cluster::internal::{Entry, ToDevice};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time;

use super::limits::Rate;
use super::output::{Busy, Output};
use super::{Access, AccessRequest};
use crate::node::documents::{Budget, Membership, Recipient};
use crate::system::lock;

/// The least time between two presence updates, each of which goes to all members and all nodes.
/// Devices wait longer by themselves.
const PRESENCE_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Channel {
    pub(super) link: Arc<Link>,
    pub(super) membership: Arc<Membership>,
    pub(super) changes: mpsc::UnboundedSender<Box<Change>>,
    pub(super) presence: watch::Sender<Entry>,
    pub(super) request: AccessRequest,
    pub(super) access: Access,
}

pub(super) struct Change {
    pub(super) number: u64,
    pub(super) bytes: Bytes,
    pub(super) _space: Reservation,
}

/// The buffer space of a message until it is handled: that of the connection, and of the node.
pub(super) type Reservation = [Option<OwnedSemaphorePermit>; 2];

/// The way from a document to its device.
pub(super) struct Link {
    id: u64,
    output: Arc<Output>,
    work: Arc<Rate>,
    stage: Mutex<Stage>,
}

enum Stage {
    Opening {
        _busy: Busy,
        _space: Reservation,
    },
    Idle,
    /// The change with this number is the last that waits for a reply.
    Storing {
        last: u64,
        _busy: Busy,
    },
    /// Further changes get no reply.
    Refused,
    Closed,
}

impl Link {
    pub(super) fn new(id: u64, output: &Arc<Output>, work: &Arc<Rate>, space: Reservation) -> Self {
        Self {
            id,
            output: Arc::clone(output),
            work: Arc::clone(work),
            stage: Mutex::new(Stage::Opening {
                _busy: output.busy(),
                _space: space,
            }),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        !matches!(*lock(&self.stage), Stage::Closed)
    }

    /// Notes that the device waits for the reply to a change.
    pub(super) fn expect(&self, last: u64) {
        let mut stage = lock(&self.stage);
        if matches!(*stage, Stage::Idle | Stage::Storing { .. }) {
            let _busy = self.output.busy();
            *stage = Stage::Storing { last, _busy };
        }
    }

    /// Gives the device's input to the document. Once the connection has ended, drops the input
    /// that would have to wait. The device sends its changes again on its next connection.
    pub(super) async fn forward(
        self: Arc<Self>,
        membership: Arc<Membership>,
        budget: Budget,
        mut changes: mpsc::UnboundedReceiver<Box<Change>>,
        mut presence: watch::Receiver<Entry>,
    ) {
        // The boxes keep the future of an idle channel small.
        let changing = async {
            while let Some(change) = changes.recv().await {
                self.work.ready().await;
                Box::pin(membership.change(budget, change.number, change.bytes)).await;
            }
        };
        let announcing = async {
            while presence.changed().await.is_ok() {
                let entry = presence.borrow_and_update().clone();
                Box::pin(membership.set_presence(entry)).await;
                time::sleep(PRESENCE_INTERVAL).await;
            }
            // The changes before a `Close` still count.
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = changing => {}
            () = announcing => {}
            () = self.output.closed.cancelled() => {}
        }
    }
}

impl Recipient for Link {
    fn deliver(&self, message: ToDevice) {
        let mut stage = lock(&self.stage);
        match (&message, &*stage) {
            (ToDevice::Opened { .. }, _) => *stage = Stage::Idle,
            (ToDevice::Stored(number), Stage::Storing { last, .. }) if number == last => {
                *stage = Stage::Idle;
            }
            (ToDevice::Refused(..), _) => *stage = Stage::Refused,
            (ToDevice::Closed(_), _) => *stage = Stage::Closed,
            _ => {}
        }
        self.output.push(self.id, &message);
    }

    fn charge(&self, time: Duration) {
        self.work.charge(time.as_micros() as usize);
    }
}
