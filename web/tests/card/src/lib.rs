//! An application's own WebAssembly module, with a type that the example `notes` serves.

#[path = "../../../../crates/crdt-client/examples/notes/card.rs"]
mod card;

use card::{Card, CardEdit as _, Header, HeaderEdit as _};

crdt_client::export_document!(Card {
    texts: [body, header.title],
    fn rate(card, stars: u8) {
        if stars > 5 {
            return Err("a card has at most 5 stars".into());
        }
        card.stars().set(stars);
    }
    fn invite(card, name: String) {
        card.guests().update(|guests| guests.invited.insert(name))?;
    }
    fn ban(card, name: String) {
        card.guests().update(|guests| guests.banned.insert(name))?;
    }
});

crdt_client::export_document!(Header {
    fn clear(header) {
        header.title().remove(..)?;
    }
});

/// A later release of `Header`.
mod newer {
    use crdt::{Crdt, Register, Text};

    #[derive(Crdt)]
    pub(crate) struct Header {
        pub title: Text,
        pub pin: Register<u8>,
    }

    type NewerHeader = Header;

    crdt_client::export_document!(NewerHeader {
        fn pin(header, place: Option<u8>) {
            header.pin().set(place.unwrap_or(1));
        }
    });
}
