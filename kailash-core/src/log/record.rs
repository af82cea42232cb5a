//! The on-disk format of a record.
//!
//! ```text
//! 0      4      8       16      24
//! │ crc  │ len  │ index │ write │ body ...
//! ```
//! All numbers are little-endian. `crc` is the CRC-32 (ISO-HDLC) of all following bytes, seeded with the segment's
//! salt.
//!
//! `write` is the index of the first record of the same write. A write starts only when all earlier writes are durable.
//! A valid record after an invalid one therefore proves damage if and only if it belongs to a later write.

use crate::{Error, ErrorKind, Result, Retry};

/// The size of the header that precedes the body.
pub(super) const HEADER_BYTES: usize = 24;

/// The maximum size of a body.
pub(super) const MAX_BODY_BYTES: usize = 16 << 20;

/// A record borrowed from the bytes of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordView<'b> {
    pub(super) index: u64,
    pub(super) write: u64,
    pub(super) body: &'b [u8],
}

impl RecordView<'_> {
    /// Returns the size on disk.
    pub(super) fn size(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }
}

/// Appends the encoded record to `out`.
pub(super) fn encode(out: &mut Vec<u8>, salt: u32, index: u64, write: u64, body: &[u8]) {
    let start = out.len();
    // Bodies have at most MAX_BODY_BYTES, so the conversion is lossless.
    let len = u32::try_from(body.len()).unwrap_or(u32::MAX);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(&index.to_le_bytes());
    out.extend_from_slice(&write.to_le_bytes());
    out.extend_from_slice(body);
    let crc = checksum(salt, &out[start + 4..]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
}

/// Decodes the record at the start of `bytes`, if it is complete and its checksum is valid.
pub(super) fn decode(bytes: &[u8], salt: u32) -> Option<RecordView<'_>> {
    let record = peek(bytes)?;
    let crc = u32::from_le_bytes(*bytes.first_chunk()?);
    (checksum(salt, &bytes[4..record.size()]) == crc).then_some(record)
}

/// Returns whether `bytes` are exactly one valid record, apart from the length field of its header.
pub(super) fn is_valid_except_length(bytes: &[u8], salt: u32) -> bool {
    let verify = || {
        let crc = u32::from_le_bytes(*bytes.first_chunk()?);
        let len = u32::try_from(bytes.len().checked_sub(HEADER_BYTES)?).ok()?;
        let mut hasher = crc32fast::Hasher::new_with_initial(salt);
        hasher.update(&len.to_le_bytes());
        hasher.update(&bytes[8..]);
        Some(hasher.finalize() == crc)
    };
    verify().unwrap_or(false)
}

/// Parses the record at the start of `bytes` if it is complete, without verifying its checksum.
pub(super) fn peek(bytes: &[u8]) -> Option<RecordView<'_>> {
    let RecordHeader { len, index, write } = parse_header(bytes)?;
    let body = if len > MAX_BODY_BYTES { None } else { bytes.get(HEADER_BYTES..HEADER_BYTES + len) };
    Some(RecordView { index, write, body: body? })
}

/// The header of a record.
pub(super) struct RecordHeader {
    pub(super) len: usize,
    pub(super) index: u64,
    pub(super) write: u64,
}

/// Parses the start of `bytes` as a record header, without validating it.
pub(super) fn parse_header(bytes: &[u8]) -> Option<RecordHeader> {
    Some(RecordHeader {
        len: u32::from_le_bytes(*bytes.get(4..)?.first_chunk()?) as usize,
        index: u64::from_le_bytes(*bytes.get(8..)?.first_chunk()?),
        write: u64::from_le_bytes(*bytes.get(16..)?.first_chunk()?),
    })
}

fn checksum(salt: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(salt);
    hasher.update(bytes);
    hasher.finalize()
}

/// Rejects a body over the size limit.
pub(super) fn check_size(body: &[u8]) -> Result<()> {
    if body.len() <= MAX_BODY_BYTES {
        return Ok(());
    }
    let message = format!("a record has {} bytes, more than {MAX_BODY_BYTES}", body.len());
    Err(Error::new(ErrorKind::Limit, "log.record", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("split the data, or pass the path of a file"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn record_round_trips(index: u64, write: u64, body in prop::collection::vec(any::<u8>(), 0..100)) {
            let mut bytes = Vec::new();
            encode(&mut bytes, 5, index, write, &body);
            prop_assert_eq!(decode(&bytes, 5), Some(RecordView { index, write, body: &body }));
            prop_assert_eq!(decode(&bytes[..bytes.len() - 1], 5), None);
        }

        #[test]
        fn flipped_bit_is_detected(body in prop::collection::vec(any::<u8>(), 0..50), bit: prop::sample::Index) {
            let mut bytes = Vec::new();
            encode(&mut bytes, 5, 3, 2, &body);
            let bit = bit.index(bytes.len() * 8);
            bytes[bit / 8] ^= 1 << (bit % 8);
            prop_assert_eq!(decode(&bytes, 5), None);
        }
    }

    #[test]
    fn checksum_identifies_record_with_wrong_length() {
        let mut bytes = Vec::new();
        encode(&mut bytes, 5, 3, 2, b"body");
        bytes[4..8].copy_from_slice(&[9, 9, 9, 9]);
        assert!(decode(&bytes, 5).is_none() && is_valid_except_length(&bytes, 5));
        assert!(!is_valid_except_length(&bytes[..bytes.len() - 1], 5));
        assert!(!is_valid_except_length(&bytes[..20], 5));
        bytes[25] ^= 1;
        assert!(!is_valid_except_length(&bytes, 5));
    }

    #[test]
    fn record_of_another_segment_is_rejected() {
        let mut bytes = Vec::new();
        encode(&mut bytes, 5, 3, 2, b"body");
        assert_eq!(decode(&bytes, 6), None);
    }

    #[test]
    fn zeros_do_not_decode_as_a_record() {
        assert_eq!(decode(&[0; 4096], 5), None);
    }
}
