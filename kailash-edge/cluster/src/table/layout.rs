//! Encoding of the header, index and footer of a table file.
//!
//! ```text
//! header  │ KLTB │ major │ minor │ 0 ... │                                        16 bytes
//! index   │ offset │ length │ key length │ first key │ ...                        one for each block
//! footer  │ index at │ index length │ meta length │ entries │ crc │ KLTE │        36 bytes
//! ```
//! All numbers are little-endian. The footer's checksum covers the header, index, metadata and preceding footer bytes.

use kailash_core::{Error, ErrorKind, FormatVersion, Result, Retry, log::DiskFile};

/// The version of table files.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);
const MAGIC: &[u8; 4] = b"KLTB";
/// The last bytes of a finished table. They are written when all others are durable: a disk may reorder unsynced writes.
pub(super) const END_MARK: &[u8; 4] = b"KLTE";

/// Size of the header, which precedes the first block.
pub(super) const HEADER_BYTES: usize = 16;
/// Size of the footer, which follows the metadata.
pub(super) const FOOTER_BYTES: usize = 36;

/// Returns the header of a table.
pub(super) fn header() -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..6].copy_from_slice(&FORMAT.major.to_le_bytes());
    bytes[6..8].copy_from_slice(&FORMAT.minor.to_le_bytes());
    bytes
}

/// Validates the header of a table.
///
/// # Errors
/// Code `table.damaged`, or `format.newer` for a table of a later version.
pub(super) fn check_header(bytes: &[u8], name: &str) -> Result<()> {
    let number = |offset: usize| bytes[offset..].first_chunk().map_or(0, |pair| u16::from_le_bytes(*pair));
    if bytes.len() != HEADER_BYTES || !bytes.starts_with(MAGIC) || bytes[8..] != [0; HEADER_BYTES - 8] {
        return Err(damaged(name, "the header is invalid"));
    }
    FORMAT.check(FormatVersion::new(number(4), number(6)))
}

/// The location and first key of a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BlockHandle<'k> {
    pub(super) first_key: &'k [u8],
    pub(super) offset: u64,
    pub(super) length: u32,
}

impl<'k> BlockHandle<'k> {
    /// Appends the encoded handle to `out`.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.offset.to_le_bytes());
        out.extend_from_slice(&self.length.to_le_bytes());
        // Keys are at most 64 KiB long.
        out.extend_from_slice(&u16::try_from(self.first_key.len()).unwrap_or(u16::MAX).to_le_bytes());
        out.extend_from_slice(self.first_key);
    }

    /// Returns the handle at the start of `bytes` and its encoded length, or `None` if it is truncated.
    fn decode(bytes: &'k [u8]) -> Option<(Self, usize)> {
        let offset = u64::from_le_bytes(*bytes.first_chunk()?);
        let length = u32::from_le_bytes(*bytes.get(8..)?.first_chunk()?);
        let end = 14 + usize::from(u16::from_le_bytes(*bytes.get(12..)?.first_chunk()?));
        Some((Self { first_key: bytes.get(14..end)?, offset, length }, end))
    }
}

/// The handles of all blocks. They stay encoded, because one allocation per handle would double the memory.
pub(super) struct BlockIndex {
    bytes: Vec<u8>,
    /// Offset of each handle in `bytes`.
    starts: Vec<u32>,
}

impl BlockIndex {
    /// Decodes an index. Returns `None` if a handle is truncated or its block extends beyond `blocks_end`.
    pub(super) fn decode(mut bytes: Vec<u8>, blocks_end: u64) -> Option<Self> {
        let mut starts = Vec::new();
        let mut start = 0;
        while start < bytes.len() {
            let (handle, length) = BlockHandle::decode(&bytes[start..])?;
            // A block is read into one buffer, so its length must not exceed the file.
            if handle.offset.saturating_add(handle.length.into()) > blocks_end {
                return None;
            }
            starts.push(u32::try_from(start).ok()?);
            start += length;
        }
        bytes.shrink_to_fit();
        Some(Self { bytes, starts })
    }

    /// Returns the number of blocks.
    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    /// Returns the handle of block `index`.
    pub(super) fn get(&self, index: usize) -> Option<BlockHandle<'_>> {
        self.handle_at(*self.starts.get(index)?)
    }

    /// Returns the only block that can contain `key`.
    pub(super) fn block_of(&self, key: &[u8]) -> Option<usize> {
        let starts_before =
            |start: &u32| self.handle_at(*start).is_some_and(|handle| handle.first_key <= key);
        self.starts.partition_point(starts_before).checked_sub(1)
    }

    fn handle_at(&self, start: u32) -> Option<BlockHandle<'_>> {
        BlockHandle::decode(self.bytes.get(start as usize..)?).map(|(handle, _)| handle)
    }
}

/// Writes the end mark of a table of `size` bytes, whose other bytes are durable, and syncs it.
pub(super) fn seal(file: &dyn DiskFile, size: u64) -> std::io::Result<()> {
    file.write(size - END_MARK.len() as u64, END_MARK)?;
    file.sync()
}

/// The last bytes of a finished table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) index_offset: u64,
    pub(super) index_length: u32,
    pub(super) meta_length: u32,
    pub(super) entries: u64,
}

impl Footer {
    /// Encodes the footer. Its checksum also covers the header, `index` and `meta`.
    pub(super) fn encode(&self, index: &[u8], meta: &[u8]) -> [u8; FOOTER_BYTES] {
        let mut bytes = [0; FOOTER_BYTES];
        bytes[..8].copy_from_slice(&self.index_offset.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.index_length.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.meta_length.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.entries.to_le_bytes());
        // Four bytes are reserved for later versions.
        let crc = checksum(&[&header(), index, meta, &bytes[..28]]);
        bytes[28..32].copy_from_slice(&crc.to_le_bytes());
        bytes[32..].copy_from_slice(END_MARK);
        bytes
    }

    /// Decodes a footer without verifying its checksum. Returns `None` if the bytes are not a footer.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        (bytes.len() == FOOTER_BYTES && bytes.ends_with(END_MARK)).then_some(())?;
        Some(Self {
            index_offset: u64::from_le_bytes(*bytes.first_chunk()?),
            index_length: u32::from_le_bytes(*bytes[8..].first_chunk()?),
            meta_length: u32::from_le_bytes(*bytes[12..].first_chunk()?),
            entries: u64::from_le_bytes(*bytes[16..].first_chunk()?),
        })
    }
}

/// The CRC-32 (ISO-HDLC) of all `parts`.
pub(super) fn checksum(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}

/// Returns the error for a damaged table.
pub(super) fn damaged(name: &str, reason: impl AsRef<str>) -> Error {
    let message = format!("table {name}: {}", reason.as_ref());
    Error::new(ErrorKind::Internal, "table.damaged", message).with_retry(Retry::Never)
}
