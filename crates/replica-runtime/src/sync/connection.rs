//! The socket of one device, from its upgrade to its end.

use axum::http::request::Parts;
use bytes::Bytes;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{CONNECTION, ToDevice, encode};
use futures_util::stream::SplitSink;
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::upgrade::Upgraded;
use std::sync::Arc;
use tokio::time;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_util::task::AbortOnDropHandle;

use super::Server;
use super::limits::Rate;
use super::output::Output;
use super::reader::read;
use super::session::Session;
use super::socket::{self, Socket};
use crate::node::documents::Share;

/// The size of the frames of a long message. A device sees only whole frames, and leaves a node
/// after 2.5 seconds without one. At 100 kbit/s, a frame takes a third of a second.
const FRAME_BYTES: usize = 4 << 10;

struct Writer {
    server: Arc<Server>,
    output: Arc<Output>,
    sink: SplitSink<Socket, Message>,
}

pub(super) async fn run(server: Arc<Server>, stream: Upgraded, upgrade: Parts) {
    let _counted = Share::new(&server.resources().connections, 1);
    let messages = Arc::new(Rate::new(server.limits.messages_per_second, 1));
    let (sink, frames) = socket::open(stream, Arc::clone(&messages)).await.split();
    let output = Arc::new(Output::new(&server));
    let mut writer = Writer {
        server: Arc::clone(&server),
        output: Arc::clone(&output),
        sink,
    };
    // In a task of its own, a write does not poll the reading half.
    let writer = AbortOnDropHandle::new(tokio::spawn(async move {
        if let Err(error) = writer.run().await {
            writer.output.close(SyncError::unavailable(error));
        }
    }));
    let session = Session::new(&server, Arc::clone(&output), upgrade);
    tokio::select! {
        Err(error) = read(frames, &messages, &session) => output.close(error),
        error = session.send_heartbeats() => output.close(error),
        Some(error) = session.make_way() => output.close(error),
        never = session.reauthorise() => match never {},
        never = output.reassure() => match never {},
        () = output.closed.cancelled() => {}
    }
    drop(session);
    // A device that reads nothing does not learn the reason.
    let _ended = time::timeout(server.limits.heartbeat, writer).await;
}

impl Writer {
    async fn run(&mut self) -> Result<(), Error> {
        self.send(&ToDevice::Protocol2).await?;
        self.send(&self.output.heartbeat.clone()).await?;
        let mut listed = Vec::new();
        self.list_replicas(&mut listed).await?;
        let output = Arc::clone(&self.output);
        loop {
            let batch = output.take().await;
            // After a restore, a node learns the IDs of its peers by its first read from a quorum.
            if batch.has_heartbeat || batch.has_opened {
                self.list_replicas(&mut listed).await?;
            }
            tokio::select! {
                biased;
                written = self.write(batch.stream.into()) => written?,
                () = output.overstay() => return Ok(()),
            }
            if batch.is_last {
                return self.sink.close().await;
            }
        }
    }

    /// Sends the replicas if they have changed. This needs no authorisation, because a device whose
    /// documents are all closed must learn of a restore too. The list holds only hashes.
    async fn list_replicas(&mut self, listed: &mut Vec<(u64, u64)>) -> Result<(), Error> {
        let replicas = self.server.node.engine.replicas();
        if replicas.is_empty() || replicas == *listed {
            return Ok(());
        }
        listed.clone_from(&replicas);
        self.send(&ToDevice::Replicas(replicas)).await
    }

    async fn send(&mut self, message: &ToDevice) -> Result<(), Error> {
        let mut stream = Vec::new();
        encode(CONNECTION, message, &mut stream);
        self.write(stream.into()).await
    }

    async fn write(&mut self, mut stream: Bytes) -> Result<(), Error> {
        while !stream.is_empty() {
            let frame = stream.split_to(stream.len().min(FRAME_BYTES));
            self.sink.send(Message::Binary(frame)).await?;
        }
        Ok(())
    }
}
