//! The CRC-32 of envelopes, frames and packets, in little-endian bytes.

#[cfg(not(target_family = "wasm"))]
pub(crate) fn checksum(bytes: &[u8]) -> [u8; 4] {
    crc32fast::hash(bytes).to_le_bytes()
}

/// The tables of `crc32fast` would add 16 KB to a page's download, because they do not compress.
#[cfg(target_family = "wasm")]
pub(crate) fn checksum(bytes: &[u8]) -> [u8; 4] {
    static CRC: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_32_ISO_HDLC);
    CRC.checksum(bytes).to_le_bytes()
}
