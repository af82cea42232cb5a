//! Block encoding: entries in key order, followed by a checksum.
//!
//! ```text
//! │ key length │ value length │ key │ value │ ... │ crc │
//! ```
//! The checksum also covers the block's offset, which detects a misplaced block.

use super::layout::checksum;

/// The size at which a block is closed.
pub(super) const TARGET_BYTES: usize = 4096;
/// Maximum length of a key.
pub(super) const MAX_KEY_BYTES: usize = u16::MAX as usize;
/// Maximum length of a value.
pub(super) const MAX_VALUE_BYTES: usize = 64 << 20;
/// Size of the two lengths that precede a key.
const ENTRY_HEADER_BYTES: usize = 6;
/// Size of the checksum.
const CRC_BYTES: usize = 4;

/// Appends an entry to `block`. The key and value must be within their limits.
pub(super) fn push(block: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    block.extend_from_slice(&u16::try_from(key.len()).unwrap_or(u16::MAX).to_le_bytes());
    block.extend_from_slice(&u32::try_from(value.len()).unwrap_or(u32::MAX).to_le_bytes());
    block.extend_from_slice(key);
    block.extend_from_slice(value);
}

/// Appends the checksum to a block that will be written at `offset`.
pub(super) fn seal(block: &mut Vec<u8>, offset: u64) {
    let crc = checksum(&[&offset.to_le_bytes(), block]);
    block.extend_from_slice(&crc.to_le_bytes());
}

/// Returns the entries of a block read from `offset`, or `None` if its checksum is wrong.
pub(super) fn open(bytes: &[u8], offset: u64) -> Option<&[u8]> {
    let (entries, crc) = bytes.split_at_checked(bytes.len().checked_sub(CRC_BYTES)?)?;
    (checksum(&[&offset.to_le_bytes(), entries]).to_le_bytes() == crc).then_some(entries)
}

/// Returns the key, value and encoded length of the first entry, or `None` at the end.
pub(super) fn first(entries: &[u8]) -> Option<(&[u8], &[u8], usize)> {
    let key = usize::from(u16::from_le_bytes(*entries.first_chunk()?));
    let value = u32::from_le_bytes(*entries.get(2..)?.first_chunk()?) as usize;
    let length = ENTRY_HEADER_BYTES + key + value;
    let body = entries.get(ENTRY_HEADER_BYTES..length)?;
    let (key, value) = body.split_at(key);
    Some((key, value, length))
}
