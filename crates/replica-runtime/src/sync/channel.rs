//! One document of one connection. Its input has a task of its own, so that a busy document does
//! not delay the connection's other documents.

use bytes::Bytes;
use crdt::document::cluster::internal::{CONNECTION, Entry, ToDevice};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::limits::Rate;
use super::output::{Busy, Output};
use super::{Access, AccessRequest};
use crate::node::documents::{Budget, Membership, Recipient};
use crate::system::lock;

pub(super) struct Channel {
    pub(super) link: Arc<Link>,
    pub(super) membership: Arc<Membership>,
    pub(super) inputs: mpsc::UnboundedSender<Box<(Input, Reservation)>>,
    pub(super) request: AccessRequest,
    pub(super) access: Access,
}

pub(super) enum Input {
    Change(u64, Bytes),
    Presence(Entry),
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
        mut inputs: mpsc::UnboundedReceiver<Box<(Input, Reservation)>>,
    ) {
        let forwarding = async {
            while let Some(next) = inputs.recv().await {
                let (input, _space) = *next;
                self.work.ready().await;
                match input {
                    // The box keeps the future of an idle channel small.
                    Input::Change(number, bytes) => {
                        Box::pin(membership.change(budget, number, bytes)).await;
                    }
                    Input::Presence(entry) => {
                        if let Err(error) = membership.set_presence(entry).await {
                            self.output.push(CONNECTION, &ToDevice::Closed(error));
                        }
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = forwarding => {}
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
