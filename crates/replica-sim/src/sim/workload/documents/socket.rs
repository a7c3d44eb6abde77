//! A reliable byte stream that delays and splits its frames, and can go silent.

use crdt::document::cluster::internal::{ToDevice, encode};
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// A connection between a device and a node. An end closes it by dropping its reference.
#[derive(Default)]
pub(super) struct Socket {
    pub(super) to_node: RefCell<Vec<u8>>,
    pub(super) to_device: RefCell<Vec<u8>>,
    /// Whether nothing arrives any more, not even the end of the stream.
    pub(super) is_silent: Cell<bool>,
}

impl Socket {
    pub(super) fn send_to_device(&self, channel: u64, message: &ToDevice) {
        encode(channel, message, &mut self.to_device.borrow_mut());
    }

    /// Takes none, some or all of the bytes of one direction. Returns `None` at its end.
    pub(super) fn receive(
        self: &Rc<Self>,
        stream: &RefCell<Vec<u8>>,
        rng: &mut ChaCha8Rng,
    ) -> Option<Vec<u8>> {
        let mut stream = stream.borrow_mut();
        if self.is_silent.get() || stream.is_empty() {
            return (self.is_silent.get() || Rc::strong_count(self) > 1).then(Vec::new);
        }
        let length = match rng.random_range(0..5) {
            0 => 0,
            1 => rng.random_range(0..stream.len()),
            _ => stream.len(),
        };
        Some(stream.drain(..length).collect())
    }
}
