//! Old and new devices on the state machine of a node.

use crdt::document::cluster::internal::{
    Action, Bytes, Cache, Decoder, Device, Handle, Output, Reply, Syncable, Synced, ToDevice,
    ToNode, copy_file, encode,
};
use std::cell::RefCell;
use std::rc::Rc;

use super::*;
use crate::samples::{is_full, sample};

struct Shared(Rc<RefCell<Synced<dyn Syncable>>>);

impl Handle for Shared {
    fn with<R>(&self, access: impl FnOnce(&mut Synced<dyn Syncable>) -> R) -> R {
        access(&mut self.0.borrow_mut())
    }
}

/// A cache, and its devices with their latest channels.
struct Node {
    cache: Cache,
    devices: Vec<(Device<Shared>, u64)>,
    /// The chunks that the cache has written, and those that its next reply brings.
    written: Vec<Bytes>,
    unread: Vec<Bytes>,
}

impl Node {
    fn new<T: DocumentType + Send>() -> Self {
        Self {
            cache: Cache::new::<T>("board", 1 << 20),
            devices: Vec::new(),
            written: Vec::new(),
            unread: Vec::new(),
        }
    }

    fn connect<T: DocumentType>(&mut self, doc: Doc<T>) -> Rc<RefCell<Synced<Doc<T>>>> {
        let synced = Rc::new(RefCell::new(Synced::new("board", doc, None).unwrap()));
        let mut device = Device::new(1, false);
        device.insert("board", Shared(synced.clone()));
        self.devices.push((device, 0));
        self.settle();
        synced
    }

    fn settle(&mut self) {
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            (0..self.devices.len()).for_each(|index| self.poll_device(index));
            while let Some(output) = self.cache.poll().unwrap() {
                is_busy = true;
                match output {
                    Output::Send(member, message) => self.send(member as usize, &message),
                    Output::Request(_, operation) => {
                        self.written.extend(operation.changes);
                        let mut reply = Reply::default();
                        reply.chunks.append(&mut self.unread);
                        self.cache.handle_reply(reply).unwrap();
                    }
                    _ => {}
                }
            }
        }
    }

    fn send(&mut self, index: usize, message: &ToDevice) {
        let (device, channel) = &mut self.devices[index];
        let mut frame = Vec::new();
        encode(*channel, message, &mut frame);
        device.handle_frame(&frame, 0);
    }

    fn poll_device(&mut self, index: usize) {
        let ping = ToDevice::Ping {
            interval_ms: 10_000,
            max_document_bytes: 1 << 20,
        };
        let mut decoder = Decoder::default();
        self.devices[index].0.touch("board".into());
        while let Some(action) = self.devices[index].0.poll(0) {
            match action {
                Action::Connect(_) => self.send(index, &ping),
                Action::FetchToken => self.devices[index].0.handle_token(""),
                Action::Send(frame) => decoder.push(&frame),
                other => panic!("the device asks for {other:?}"),
            }
        }
        let member = index as u64;
        while let Some((channel, message)) = decoder.take(usize::MAX).unwrap() {
            match message {
                ToNode::Open(open) => {
                    self.devices[index].1 = channel;
                    self.cache.leave(member);
                    self.cache.open(member, open.digest, true);
                }
                ToNode::Change(number, delta) => self.cache.change(member, number, &delta),
                _ => {}
            }
        }
    }
}

#[test]
fn rolled_back_app_stores_its_unsent_edits_of_added_fields() {
    let mut node = Node::new::<Board<Card>>();
    let old = node.connect::<Board<Card1>>(copy(&board()));
    assert!(old.borrow().status().is_stored);
    let new = node.connect(blank());
    assert_eq!(card(&new.borrow().document), card(&board()));
    assert_eq!(
        old.borrow().document.summary(),
        new.borrow().document.summary()
    );
}

#[test]
fn older_node_refuses_an_added_field_or_variant_by_name() {
    let mut linked: New = blank();
    linked.change(|it| it.cards().push(|card| card.kind().set_link()));
    for (board, name) in [(board(), "notes"), (linked, "Link")] {
        let status = Node::new::<Board<Card1>>().connect(board).borrow().status();
        assert!(!status.is_stored);
        assert!(status.error.unwrap().to_string().contains(name));
    }
}

#[test]
fn node_merges_the_fragments_of_alternating_keystrokes() -> TestResult {
    let mut node = Node::new::<Board<Card>>();
    let new = node.connect(board());
    let old = node.connect::<Board<Card1>>(blank());
    for count in 1..=sample(100, 10_000) {
        edit(&mut new.borrow_mut().document, |card| {
            if count % 2 == 0 {
                card.title()
            } else {
                card.notes()
            }
            .push_str("x");
        });
        node.settle();
        assert!(old.borrow().status().is_online);
        if count % 100 == 0 {
            let most = 3 * new.borrow().document.save()?.len() + 2_000;
            assert!(old.borrow().document.save()?.len() < most, "{count}");
        }
    }
    let upgraded: New = copy(&old.borrow().document);
    assert_eq!(upgraded.save()?, new.borrow().document.save()?);
    assert_eq!(upgraded.summary().unwrap().context().range_count(), 1);
    let channels = node.devices[1].1;
    if is_full() {
        assert!((2..40).contains(&channels), "{channels}");
    }
    Ok(())
}

#[test]
fn rolled_back_node_serves_stored_added_fields_and_refuses_to_copy_them() {
    let mut upgraded = Node::new::<Board<Card>>();
    upgraded.connect(board());
    let mut node = Node::new::<Board<Card1>>();
    node.unread = upgraded.written;
    let new = node.connect(blank());
    assert_eq!(card(&new.borrow().document), card(&board()));
    edit(&mut new.borrow_mut().document, |it| it.title().set("bye"));
    node.settle();
    assert!(new.borrow().status().is_stored);
    let state = node.cache.read::<Board<Card1>>(0).unwrap();
    let refused = copy_file(state, "copy", 7).unwrap_err();
    assert!(refused.to_string().contains("lacks the field"), "{refused}");
}
