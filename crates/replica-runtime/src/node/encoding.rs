//! The encoding of the application's serde values, which is CBOR.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Error;

pub(crate) fn encode(value: &impl Serialize) -> Result<Bytes, Error> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_err(|error| Error::Encode(error.to_string()))?;
    Ok(bytes.into())
}

/// Encodes a value, and checks that readers will be able to decode it.
pub(crate) fn encode_checked<T: Serialize + DeserializeOwned>(
    value: &T,
) -> Result<(Bytes, T), Error> {
    let bytes = encode(value)?;
    let decoded = from_cbor(&bytes)
        .map_err(|error| Error::Encode(format!("it cannot be decoded again: {error}")))?;
    Ok((bytes, decoded))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, Error> {
    from_cbor(bytes).map_err(Error::Decode)
}

fn from_cbor<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    ciborium::from_reader(bytes).map_err(|error| match error {
        // `ciborium` displays its errors in their debug form.
        ciborium::de::Error::Semantic(_, message) => message,
        other => other.to_string(),
    })
}
