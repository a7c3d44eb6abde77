//! The messages that a gossip node sends while one key is written without a pause.

use replica::NodeId;
use replica_runtime::Node;
use replica_runtime::net::{Frame, Handler, Transport};
use replica_runtime::stores::Gossip;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

use crate::Fallible;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

const NODES: u32 = 3;
const WRITES: usize = 10_000;

/// A transport within this process, which counts the frames that its node sends.
struct Counting {
    node: NodeId,
    inboxes: Vec<mpsc::UnboundedSender<(NodeId, Frame)>>,
    sent: Arc<AtomicUsize>,
}

impl Transport for Counting {
    fn send(&self, to: NodeId, frame: Frame) {
        self.sent.fetch_add(1, Ordering::Relaxed);
        let _stopped = self.inboxes[to.0 as usize - 1].send((self.node, frame));
    }
}

pub fn rows(report: &mut Report) -> Fallible<()> {
    let name = "runtime: messages to each peer for 10,000 writes of one key";
    if report.wants(name) {
        let row = Row::new(name, Unit::Count).target(Target::AtMost(WRITES as f64 / 10.0));
        report.add(&row.with(Side::Ours, messages_to_each_peer()?));
    }
    Ok(())
}

#[tokio::main]
async fn messages_to_each_peer() -> Fallible<f64> {
    let (inboxes, receivers): (Vec<_>, Vec<_>) =
        (0..NODES).map(|_| mpsc::unbounded_channel()).unzip();
    let mut nodes = Vec::new();
    for (id, mut inbox) in (1..).zip(receivers) {
        let sent = Arc::<AtomicUsize>::default();
        let transport = Counting {
            node: NodeId(id),
            inboxes: inboxes.clone(),
            sent: Arc::clone(&sent),
        };
        let start = move |handler: Arc<dyn Handler>| {
            tokio::spawn(async move {
                for peer in (1..=NODES).filter(|peer| *peer != id) {
                    handler.reachable(NodeId(peer), true);
                }
                while let Some((from, frame)) = inbox.recv().await {
                    handler.message(from, frame.into_bytes());
                }
            });
            Ok(transport)
        };
        let node = Node::builder(id)
            .in_memory()
            .insecure()
            .transport(1..=NODES, start);
        nodes.push((node.start::<Gossip>().await?, sent));
    }
    for (node, _) in &nodes {
        node.ready().await?;
    }

    let (writer, sent) = nodes[0].clone();
    let before = sent.load(Ordering::Relaxed);
    let value = |number: usize| format!("{number:064}");
    let writes = async move {
        for number in 1..=WRITES {
            writer.put("key", value(number)).await?;
        }
        Ok::<_, replica_runtime::Error>(())
    };
    tokio::spawn(writes).await??;
    for (node, _) in &nodes {
        while node.get("key").await?.is_none_or(|it| it != value(WRITES)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    Ok((sent.load(Ordering::Relaxed) - before) as f64 / f64::from(NODES - 1))
}
