//! A cache whose requests a test starts and finishes one by one.

use crdt::causal::Dot;
use crdt::document::SavePoint;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{Cache, Member, Operation, Output, Request, ToDevice};
use crdt::{Document, Edit, Text};
use rand::RngExt as _;
use replica::NodeId;
use replica::policies::chunks::Chunks;
use replica::sim::{Simulation, Ticket};

pub(super) type Cluster = Simulation<Chunks>;

pub(super) const NAME: &str = "note";
pub(super) const MAX_BYTES: usize = 1 << 20;
const MEMBER: Member = 1;

pub(super) struct Server {
    pub(super) node: NodeId,
    pub(super) cache: Cache,
    /// Whether the cache learns which chunks to compact.
    pub(super) compacts: bool,
    pub(super) writes: Vec<Operation>,
    pub(super) conflicts: Vec<Dot>,
    last_message: Option<ToDevice>,
    request: Option<Ticket>,
    writer: (Option<Dot>, u64),
}

impl Server {
    /// Creates a cache with one member, and completes only its first read.
    pub(super) fn open(cluster: &mut Cluster, node: u32) -> Self {
        let mut server = Self {
            node: NodeId(node),
            cache: Cache::new::<Text>(NAME, MAX_BYTES),
            compacts: true,
            writes: Vec::new(),
            conflicts: Vec::new(),
            last_message: None,
            request: None,
            writer: (None, cluster.rng().random()),
        };
        server.cache.open(MEMBER, None, true);
        server.start(cluster);
        server.wait(cluster);
        server
    }

    pub(super) fn text(&mut self) -> String {
        let text = self.cache.read::<Text>(MEMBER);
        text.expect("the document is open").chars().collect()
    }

    pub(super) fn compactions(&self) -> usize {
        let writes = self.writes.iter();
        writes.filter(|it| it.compaction.is_some()).count()
    }

    pub(super) fn edit(
        &mut self,
        change: impl FnOnce(&mut Edit<'_, Text>),
    ) -> Result<(), SyncError> {
        let writer = (&mut self.writer.0, self.writer.1);
        let edited = self.cache.edit(MEMBER, writer, |text| {
            change(text);
            Ok(())
        });
        edited.expect("the document is open")?
    }

    pub(super) fn append(&mut self, new: &str) -> &mut Self {
        assert_eq!(self.edit(|text| text.push_str(new)), Ok(()));
        self
    }

    pub(super) fn upload(&mut self, copy: &Document<Text>) -> &mut Self {
        let chunk = copy.changes_since(SavePoint::default(), 0).unwrap();
        self.cache.change(MEMBER, 0, &chunk.unwrap().bytes);
        self
    }

    /// Asks for a write without changes.
    pub(super) fn touch(&mut self) -> &mut Self {
        self.append("")
    }

    /// Starts the next request, if there is one.
    pub(super) fn start(&mut self, cluster: &mut Cluster) {
        while let Some(output) = self.cache.poll().unwrap() {
            match output {
                Output::Send(_, message) => self.last_message = Some(message),
                Output::Conflict(dot) => self.conflicts.push(dot),
                Output::Announce(_) => {}
                Output::Request(kind, operation) => {
                    if kind == Request::Write {
                        self.writes.push(operation.clone());
                    }
                    let request = Chunks::request(NAME.into(), kind, operation);
                    self.request = Some(cluster.ask(self.node, request));
                }
            }
        }
    }

    /// Completes all requests, and returns the last message to the member.
    pub(super) fn finish(&mut self, cluster: &mut Cluster) -> Option<ToDevice> {
        self.start(cluster);
        while self.request.is_some() {
            self.wait(cluster);
            self.start(cluster);
        }
        assert_eq!(cluster.violations(), Vec::<String>::new());
        self.last_message.take()
    }

    #[track_caller]
    pub(super) fn assert_stores(&mut self, cluster: &mut Cluster) {
        assert_eq!(self.finish(cluster), Some(ToDevice::Stored(0)));
    }

    #[track_caller]
    pub(super) fn assert_fails(&mut self, cluster: &mut Cluster) {
        let last = self.finish(cluster);
        let has_failed = matches!(last, Some(ToDevice::Closed(SyncError::Unavailable { .. })));
        assert!(has_failed, "{last:?}");
    }

    fn wait(&mut self, cluster: &mut Cluster) {
        let answer = cluster.wait(self.request.take().expect("a request is in flight"));
        let handled = answer.map_err(SyncError::unavailable).and_then(|outcome| {
            let mut reply = Chunks::reply(&outcome).unwrap();
            reply.to_compact.retain(|_| self.compacts);
            self.cache.handle_reply(reply)
        });
        if let Err(error) = handled {
            self.cache.fail(&error);
        }
    }
}
