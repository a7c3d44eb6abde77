//! A device with more open documents than its connection has places.

use crdt::document::cluster::internal::{
    Action, CONNECTION, Decoder, Device, Handle, Syncable, Synced, ToDevice, ToNode,
};
use crdt::{Document, Text};
use crdt_client::SyncError;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::support::*;

const PLACES: usize = 256;

/// Counts the accesses to all documents of a device.
struct Counted(Shared, Rc<Cell<usize>>);

impl Handle for Counted {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        self.1.set(self.1.get() + 1);
        self.0.with(access)
    }
}

/// A device, and a node that confirms everything within its limit of open documents.
struct Desk {
    device: Device<Counted>,
    documents: Vec<Rc<RefCell<Synced<Document<Text>>>>>,
    accesses: Rc<Cell<usize>>,
    channels: BTreeSet<u64>,
    now_ms: u64,
}

impl Desk {
    fn with(count: usize) -> Self {
        let mut desk = Self {
            device: Device::new(1, false),
            documents: Vec::new(),
            accesses: Rc::default(),
            channels: BTreeSet::new(),
            now_ms: 0,
        };
        for index in 0..count {
            let name = format!("{index:04}");
            let document = Rc::new(RefCell::new(Synced::new(&name, blank(1), None).unwrap()));
            let counted = Counted(Shared(document.clone()), desk.accesses.clone());
            desk.device.insert(&name, counted);
            desk.documents.push(document);
        }
        desk.run();
        desk.now_ms += 2_000;
        desk.run();
        desk
    }

    /// Makes an edit, and returns the accesses that it takes to store it.
    fn edit(&mut self, index: usize) -> usize {
        self.accesses.set(0);
        self.now_ms += 1;
        (self.documents[index].borrow_mut().document).change(|it| it.push_str("!"));
        self.device.touch(format!("{index:04}").into());
        self.run();
        assert!(self.documents[index].borrow().status().is_stored);
        self.accesses.get()
    }

    fn run(&mut self) {
        let mut decoder = Decoder::default();
        while let Some(action) = self.device.poll(self.now_ms) {
            match action {
                Action::Connect(_) => self.reply(CONNECTION, &PING),
                Action::FetchToken => self.device.handle_token("token"),
                Action::Send(frame) => decoder.push(&frame),
                other => panic!("the device asks for {other:?}"),
            }
            while let Some((channel, message)) = decoder.take(usize::MAX).unwrap() {
                self.serve(channel, &message);
            }
        }
    }

    fn serve(&mut self, channel: u64, message: &ToNode) {
        match message {
            ToNode::Open(_) if self.channels.len() == PLACES => {
                let full = SyncError::too_many_documents(PLACES);
                self.reply(channel, &ToDevice::Closed(full));
            }
            ToNode::Open(_) => {
                self.channels.insert(channel);
                let opened = ToDevice::Opened {
                    can_write: true,
                    digest: Box::default(),
                    delta: blank::<Text>(2)
                        .missing_from(&Default::default())
                        .unwrap()
                        .0,
                };
                self.reply(channel, &opened);
            }
            ToNode::Change(number, _) => self.reply(channel, &ToDevice::Stored(*number)),
            ToNode::Close => assert!(self.channels.remove(&channel)),
            _ => {}
        }
    }

    fn reply(&mut self, channel: u64, message: &ToDevice) {
        let frame = frame(channel, message);
        self.device.handle_frame(&frame, self.now_ms);
    }
}

#[test]
fn keystroke_touches_as_few_documents_among_two_thousand_as_alone() {
    let mut crowded = Desk::with(2_000);
    assert!(crowded.edit(1_999) < 20);
    assert_eq!(crowded.edit(1_999), Desk::with(1).edit(0));
}

#[test]
fn every_edit_is_stored_and_only_the_longest_idle_document_loses_its_place() {
    let mut desk = Desk::with(600);
    for index in 0..600 {
        desk.edit(index);
    }
    let is_online = |index: &usize| desk.documents[*index].borrow().status().is_online;
    assert!((0..600).filter(is_online).eq(600 - PLACES..600));
    let refused = Some(Err(SyncError::too_many_documents(PLACES)));
    assert_eq!(desk.documents[0].borrow().synced(), refused);
}

#[tokio::test]
async fn edit_and_refresh_of_a_document_beyond_the_limit_succeed() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| it.open_documents = 1));
    let client = client(&endpoint.url, "write").await;
    let first = open(&client, NAME).await?;
    store(&client.document("second").await?, "2").await?;
    let third = client.document("third").await?;
    store(&third, "3").await?;
    write(cluster.node(1), NAME, "!").await?;
    first.refresh().bounded().await?;
    assert_eq!(body(&first), page("!"));
    assert_eq!(read(cluster.node(1), "third").await?, "3");
    Ok(())
}
