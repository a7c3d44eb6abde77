//! A type that nodes, Rust devices and browsers share. `web/tests/card` exports it.

use crdt::{Crdt, Register, Text};

#[derive(Crdt)]
pub(crate) struct Card {
    pub(crate) header: Header,
    pub(crate) body: Text,
    pub(crate) stars: Register<u8>,
}

#[derive(Crdt)]
pub(crate) struct Header {
    pub(crate) title: Text,
}
