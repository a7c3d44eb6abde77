//! Round trips through five serde formats, alone and inside a tagged enum.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged<T> {
    Variant { field: T },
}

pub(crate) fn assert_round_trips<T>(value: &T)
where
    T: Clone + Debug + PartialEq + Serialize + DeserializeOwned,
{
    let bytes = postcard::to_stdvec(value).unwrap();
    assert_eq!(&postcard::from_bytes::<T>(&bytes).unwrap(), value);
    let bytes = bincode::serialize(value).unwrap();
    assert_eq!(&bincode::deserialize::<T>(&bytes).unwrap(), value);
    assert_self_describing_round_trips(value);
    let field = value.clone();
    assert_self_describing_round_trips(&Tagged::Variant { field });
}

fn assert_self_describing_round_trips<T>(value: &T)
where
    T: Debug + PartialEq + Serialize + DeserializeOwned,
{
    let bytes = serde_json::to_vec(value).unwrap();
    assert_eq!(&serde_json::from_slice::<T>(&bytes).unwrap(), value);
    let bytes = rmp_serde::to_vec(value).unwrap();
    assert_eq!(&rmp_serde::from_slice::<T>(&bytes).unwrap(), value);
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).unwrap();
    assert_eq!(&ciborium::from_reader::<T, _>(&bytes[..]).unwrap(), value);
}
