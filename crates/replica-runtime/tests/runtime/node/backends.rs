//! Custom transports and storage, and TLS.

use replica::storage::{MemoryStorage, Storage, StorageError, Table, Visitor, WriteBatch};
use replica_runtime::net::tcp::{TcpTransport, TransportOptions};
use replica_runtime::net::{Frame, Handler, Transport};
use replica_runtime::testing::Cluster;
use replica_runtime::{
    Error, Level, Node, NodeId, NodeState, RequestError, Siblings, SnapshotError, StartError,
};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use crate::node::{LIMIT, Text, patient, text, until};

/// Passes frames directly to the handlers of the other nodes, but drops every seventh and panics on
/// every eleventh.
struct Bus {
    from: NodeId,
    handlers: Arc<Mutex<BTreeMap<NodeId, Arc<dyn Handler>>>>,
    sent: AtomicU64,
}

impl Transport for Bus {
    fn is_secure(&self) -> bool {
        true
    }

    fn send(&self, to: NodeId, frame: Frame) {
        let handler = self
            .handlers
            .lock()
            .expect("not poisoned")
            .get(&to)
            .cloned();
        let sent = self.sent.fetch_add(1, Relaxed);
        assert!(sent % 11 != 10, "a bug in the transport");
        if let Some(handler) = handler.filter(|_| sent % 7 != 6) {
            handler.message(self.from, frame.into_bytes());
        }
    }
}

/// Loses every frame.
struct Void;

impl Transport for Void {
    fn is_secure(&self) -> bool {
        true
    }

    fn send(&self, _: NodeId, _: Frame) {}
}

#[tokio::test]
async fn peer_of_another_wire_version_is_named_on_a_custom_transport() {
    let hellos: [(&[u8], _); 2] = [
        // Version 0.1.5 sends this hello.
        (
            b"\x70\x0clattice Cart\x00\x03\x03\x01\x02\x02\x02\x07",
            "an older wire version (7)",
        ),
        (b"\x72\x09\xff", "a newer wire version (9)"),
    ];
    for (hello, cause) in hellos {
        let (sender, receiver) = std::sync::mpsc::channel();
        let builder = Node::builder(1)
            .in_memory()
            .transport(1..=3, move |handler| {
                sender.send(handler).expect("the test waits");
                Ok(Void)
            });
        let node = builder.start::<Text>().await.expect("it starts");
        let handler = receiver.recv().expect("a handler");
        handler.reachable(NodeId(2), true);
        handler.message(NodeId(2), hello.into());

        let trouble = node.status().peers[0].trouble.clone().unwrap_or_default();
        assert!(
            trouble.contains(cause) && trouble.contains("stop all nodes"),
            "{trouble}"
        );
        let refused = node.ready().await;
        assert!(
            matches!(refused, Err(Error::Mismatch { .. })),
            "{refused:?}"
        );
        assert_eq!(node.status().cluster, None);
    }
}

#[tokio::test]
async fn cluster_forms_and_serves_over_a_lossy_custom_transport() -> Result<(), Error> {
    let handlers = Arc::<Mutex<BTreeMap<_, _>>>::default();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let handlers = Arc::clone(&handlers);
        let builder = patient(id, Node::builder(id).in_memory()).transport(1..=3, move |handler| {
            (1..=3)
                .filter(|peer| *peer != id)
                .for_each(|peer| handler.reachable(NodeId(peer), true));
            handlers
                .lock()
                .expect("not poisoned")
                .insert(NodeId(id), handler);
            Ok(Bus {
                from: NodeId(id),
                handlers,
                sent: AtomicU64::new(0),
            })
        });
        nodes.push(builder.start::<Text>().await.expect("it starts"));
    }
    let first = handlers.lock().expect("not poisoned")[&NodeId(1)].clone();
    for garbage in [
        &b""[..],
        b"\x72",
        b"\x71",
        b"\x00\x01",
        b"\x72\x08\xff\xff\xff\xff\x0f",
    ] {
        first.message(NodeId(2), garbage.into());
    }
    for round in 0..6 {
        nodes[round % 3].put("k", &round.to_string()).await?;
        assert_eq!(
            nodes[(round + 1) % 3].get("k").await?,
            Some(round.to_string())
        );
    }
    Ok(())
}

#[tokio::test]
async fn tcp_transport_passes_the_conformance_suite() {
    let sockets = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let sockets = Arc::new(sockets);
    replica_runtime::testing::transport::check(move |node, peers, handler| {
        let socket = |node: NodeId| &sockets[node.0 as usize - 1];
        let address = |node| socket(node).local_addr().expect("bound").to_string();
        let peers = peers.iter().map(|peer| (*peer, address(*peer))).collect();
        let options = TransportOptions::new(node, "test", "", peers);
        let listener = socket(node).try_clone()?;
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        TcpTransport::start_open(listener, options, handler, address(node))
            .map_err(std::io::Error::other)
    })
    .await;
}

/// A storage that outlives its node, and can be made to fail.
#[derive(Debug, Clone, Default)]
pub(super) struct SharedStorage {
    data: Arc<Mutex<MemoryStorage>>,
    is_broken: Arc<AtomicBool>,
    panics: Arc<AtomicBool>,
    /// Whether the commit of a value hangs.
    hangs: Arc<AtomicBool>,
}

impl Storage for SharedStorage {
    fn commit(&mut self, batch: &WriteBatch) -> Result<(), StorageError> {
        assert!(!self.panics.load(Relaxed), "a bug in the storage");
        let has_value = batch.changes.iter().any(|row| row.0 == Table::Cells);
        while has_value && self.hangs.load(Relaxed) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        if self.is_broken.load(Relaxed) {
            Err(StorageError::new("commit", "the disk is on fire"))
        } else {
            self.data.lock().expect("not poisoned").commit(batch)
        }
    }

    fn scan(&self, table: Table, visit: &mut Visitor<'_>) -> Result<(), StorageError> {
        self.data.lock().expect("not poisoned").scan(table, visit)
    }
}

#[tokio::test]
async fn storage_that_panics_is_reported_as_failed() {
    let storage = SharedStorage::default();
    let panics = Arc::clone(&storage.panics);
    let stored = move |id, builder| patient(id, builder).storage(storage.clone());
    let cluster = Cluster::<Text>::start_with(1, stored).await;
    panics.store(true, Relaxed);
    let put = cluster.node(1).put("k", &text("v")).await;
    let error = put.expect_err("the commit panics").to_string();
    assert!(error.contains("a bug in the storage"), "{error}");
    assert_eq!(cluster.node(1).status().state, NodeState::Failed);
}

#[tokio::test]
async fn custom_storage_keeps_collections_apart_and_fails_them_together() -> crate::node::TestResult
{
    let storage = SharedStorage::default();
    let is_broken = Arc::clone(&storage.is_broken);
    let stored = move |id, builder| patient(id, builder).storage(storage.clone());
    let mut cluster = Cluster::<Text>::gossip_with(1, stored).await;
    let other = cluster.node(1).collection::<Text>("other").await?;
    other.put("k", &text("kept")).await?;

    cluster.restart(1).await;
    let other = cluster.node(1).collection::<Text>("other").await?;
    assert_eq!(other.get("k").await?, Some(text("kept")));
    assert_eq!(cluster.node(1).get("k").await?, None);

    is_broken.store(true, Relaxed);
    assert!(other.put("k", &text("lost")).await.is_err());
    is_broken.store(false, Relaxed);
    assert!(cluster.node(1).put("k", &text("lost")).await.is_err());
    assert_eq!(cluster.node(1).status().state, NodeState::Failed);
    Ok(())
}

#[tokio::test]
async fn custom_storage_keeps_all_partitions_and_reports_its_failure() -> Result<(), Error> {
    let disks: [SharedStorage; 3] = Default::default();
    let first = disks[0].clone();
    let all = disks.clone();
    let configure = move |id, builder| {
        let builder = patient(id, builder).storage(all[id as usize - 1].clone());
        builder.configure(|config| config.partitions = 4)
    };
    let mut cluster = Cluster::<Text>::start_with(3, configure).await;
    let keys = || (0..10).map(|key| key.to_string());
    for key in keys() {
        cluster.node(1).put(&key, &key).await?;
    }
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    let other_type = cluster.builder(1).start::<Siblings<String>>().await;
    assert!(
        matches!(other_type, Err(StartError::Mismatch(_))),
        "{other_type:?}"
    );
    let other_node = cluster
        .builder(2)
        .storage(first.clone())
        .start::<Text>()
        .await
        .expect_err("it is node 1's");
    assert!(
        other_node.to_string().contains("belongs to node 1"),
        "{other_node}"
    );
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    for key in keys() {
        assert_eq!(cluster.node(2).get(&key).await?, Some(key));
    }

    cluster.node(1).ready().await?;
    first.is_broken.store(true, Relaxed);
    let failed = cluster.node(1).put("k", &text("v")).level(Level::One).await;
    assert!(
        matches!(
            failed,
            Err(Error::Request(RequestError::StorageFailed { .. }))
        ),
        "{failed:?}"
    );
    assert_eq!(cluster.node(1).status().state, NodeState::Failed);
    assert_eq!(
        cluster.node(2).get("k").await?,
        None,
        "the write never left the node"
    );
    Ok(())
}

#[tokio::test]
async fn requests_time_out_while_a_commit_hangs_and_the_node_serves_afterwards() {
    let disk = SharedStorage::default();
    let hangs = Arc::clone(&disk.hangs);
    let cluster = Cluster::<Text>::start_with(1, move |_, it| it.storage(disk.clone())).await;
    let node = cluster.node(1);
    hangs.store(true, Relaxed);
    for (key, is_started) in [("started", true), ("queued", false)] {
        let reply = tokio::time::timeout(LIMIT, node.put(key, &text("v"))).await;
        let Ok(Err(Error::Request(error @ RequestError::Deadline { .. }))) = reply else {
            panic!("{key}: {reply:?}");
        };
        assert_eq!(error.may_take_effect(), is_started);
    }
    assert!(node.status().is_disk_stalled);
    let keys = node.local_keys("").await;
    assert!(matches!(
        keys,
        Err(Error::Request(RequestError::Deadline { .. }))
    ));
    let snapshot = tokio::time::timeout(LIMIT, node.snapshot("unused")).await;
    assert!(matches!(
        snapshot,
        Ok(Err(SnapshotError::Node(Error::Request(_))))
    ));
    hangs.store(false, Relaxed);
    until(async || node.local_keys("").await.is_ok_and(|it| it == ["started"])).await;
    assert!(!node.status().is_disk_stalled);
}

#[cfg(feature = "certificates")]
#[tokio::test]
async fn nodes_replicate_over_tls_and_reject_the_wrong_certificate() -> Result<(), Error> {
    use replica_runtime::net::certificates::{Authority, make_authority};
    use replica_runtime::net::tls::{PeerTls, Trust};

    let directory = tempfile::tempdir().expect("a directory");
    let ca = make_authority(directory.path(), "replica", 1)
        .expect("a CA")
        .certificate;
    let authority = Authority::load(directory.path()).expect("a CA");
    let tls = [1, 2, 3].map(|id| {
        let files = authority
            .make_node(directory.path(), "replica", NodeId(id), &[], 1)
            .expect("a certificate");
        PeerTls::load(
            Trust {
                authority: &ca,
                revoked: None,
            },
            &files.certificate,
            &files.key,
        )
        .expect("valid")
    });
    let first = tls[0].clone();
    let mut cluster = Cluster::<Text>::start_with(3, move |id, builder| {
        patient(id, builder).tls(tls[id as usize - 1].clone())
    })
    .await;
    cluster.node(1).put("k", &text("v")).await?;
    assert_eq!(cluster.node(3).get("k").await?, Some(text("v")));
    cluster.stop(3).await;
    assert!(matches!(
        cluster.builder(3).tls(first).start::<Text>().await,
        Err(StartError::Tls(_))
    ));
    Ok(())
}
