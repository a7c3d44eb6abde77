//! One interface to the five stores, and the values that the tests write.

use replica_runtime::stores::{Causal, Gossip, Majority, Sibling, Timestamped};
use replica_runtime::{Bytes, Call, Node, Value};

use crate::messages::Id;

/// The length of the text that a value repeats.
const PATTERN_BYTES: usize = 16;

pub(crate) trait KeyValue: Value + Sized + 'static {
    type Found: Send + 'static;

    fn get<'a>(node: &Node<Self>, key: &[u8]) -> Call<'a, Self::Found>;
    fn put<'a>(node: &Node<Self>, key: &[u8], value: String, timestamp: u64) -> Call<'a, ()>;
    fn delete<'a>(node: &Node<Self>, key: &[u8], timestamp: u64) -> Call<'a, ()>;
    fn ids(found: Self::Found) -> Vec<Id>;
}

macro_rules! key_value {
    ($store:ty, $found:ty, $put:ident($($timestamp:ident)?), $id_of:expr) => {
        impl KeyValue for $store {
            type Found = $found;

            fn get<'a>(node: &Node<Self>, key: &[u8]) -> Call<'a, $found> {
                node.get(key)
            }

            fn put<'a>(node: &Node<Self>, key: &[u8], value: String, _at: u64) -> Call<'a, ()> {
                $(let $timestamp = _at;)?
                node.$put(key, value $(, $timestamp)?)
            }

            fn delete<'a>(node: &Node<Self>, key: &[u8], _at: u64) -> Call<'a, ()> {
                $(let $timestamp = _at;)?
                node.delete(key $(, $timestamp)?)
            }

            fn ids(found: $found) -> Vec<Id> {
                let mut ids: Vec<Id> = found.iter().map($id_of).collect();
                ids.sort_unstable();
                ids
            }
        }
    };
}

key_value!(Majority, Option<String>, insert(), id_of);
key_value!(Timestamped, Option<String>, put(timestamp), id_of);
key_value!(Causal, Option<Bytes>, put(), id_of);
key_value!(Gossip, Option<Bytes>, put(), id_of);
key_value!(Sibling, Vec<(Bytes, Vec<usize>)>, put(), id_of_sibling);

/// Generates a value that repeats its ID and its length. A shorter value than one pattern grows.
pub(crate) fn value(id: Id, bytes: usize) -> String {
    let bytes = bytes.max(PATTERN_BYTES);
    let mut value = format!("{id:08}{bytes:08}").repeat(bytes.div_ceil(PATTERN_BYTES));
    value.truncate(bytes);
    value
}

/// Returns the ID of a value. Damaged bytes get an ID that no request has.
fn id_of(found: &impl AsRef<[u8]>) -> Id {
    let found = found.as_ref();
    let digits = found.get(..PATTERN_BYTES / 2).unwrap_or_default();
    let id = String::from_utf8_lossy(digits).parse().ok();
    id.filter(|id| value(*id, found.len()).as_bytes() == found)
        .unwrap_or(Id::MAX)
}

fn id_of_sibling((value, _clock): &(Bytes, Vec<usize>)) -> Id {
    id_of(value)
}
