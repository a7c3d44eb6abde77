//! Common types as the values of registers, and IDs as text.
#![expect(clippy::disallowed_types, reason = "a time is a value here")]

use std::time::{Duration, SystemTime};

use crdt::causal::Dot;
use crdt::encoding::Shape;
use crdt::sequence::{Bias, Cursor};
use crdt::{Document, ObjectId, Register, ReplicaId, Text, laws};
use uuid::Uuid;

type Values = ((Uuid, SystemTime), (Duration, Cursor), (Dot, ObjectId));

#[test]
fn register_of_common_types_saves_and_obeys_the_laws() {
    let id = ObjectId(u64::MAX);
    let span = Duration::new(1_800_000_000, 500);
    let values = (
        (Uuid::max(), SystemTime::UNIX_EPOCH + span),
        (span, Text::default().cursor(0, Bias::Right).unwrap()),
        (Dot::new(ReplicaId(3), 7), id),
    );
    let mut document = Document::<Register<Values>>::new().unwrap();
    document.change(|it| it.set(values));
    let opened = Document::<Register<Values>>::open(&document.save().unwrap());
    assert_eq!(opened.unwrap().get(), Some(&values));
    assert_ne!(SystemTime::SHAPE, Duration::SHAPE);
    laws::check::<Register<Values>>().unwrap();
}

#[test]
fn ids_parse_from_their_display() {
    for number in [0, 1, u32::MAX.into(), 1 << 32, 0x2_0001_beef, u64::MAX] {
        let object = ObjectId(number);
        let dot = Dot::new(ReplicaId(number), number);
        assert_eq!(object.to_string().parse(), Ok(object));
        assert_eq!(dot.to_string().parse(), Ok(dot));
    }
}

#[test]
fn malformed_ids_are_refused() {
    let too_large = [
        "18446744073709551616",
        "4294967296~00000000.1",
        "1~100000000.1",
    ];
    for text in ["", "-1", "1.", ".1", "1.2.3", "1~beef.1", "1~éééé.1"]
        .iter()
        .chain(&too_large)
    {
        assert!(text.parse::<Dot>().is_err(), "{text}");
        assert!(text.parse::<ObjectId>().is_err(), "{text}");
    }
}
