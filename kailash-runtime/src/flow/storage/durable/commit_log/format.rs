//! The stored form of a commit: one record of the commit log, with records of any ledgers.
//!
//! ```text
//! │ major │ minor │ packing │ length │ entries, perhaps compressed │
//! 0       2       4         5        9
//! entry:  │ start (4) │ index (8) │ length of name (1) │ length of record (4) │ name of ledger │ record │
//! ```
//! All numbers are little-endian. A small commit is much like the one before, which is therefore its LZ4 dictionary.

use bytes::{Buf, BufMut, Bytes};
use kailash_core::{Error, ErrorKind, FormatVersion, Result, Retry};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);
const HEADER_BYTES: usize = 9;

/// The values of the field `packing`.
const PLAIN: u8 = 0;
const COMPRESSED: u8 = 1;
const COMPRESSED_AFTER_PREVIOUS: u8 = 2;

/// In a larger commit, compression would cost more time than the disk saves.
#[cfg(feature = "compression")]
const MAX_COMPRESSED_BYTES: usize = 64 << 10;
const DICTIONARY_BYTES: usize = 2 << 10;

/// The number of commits after which one needs no earlier one. The log can be cut only before such a commit.
const MAX_SERIES: u32 = 64;

/// One record of a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CommitEntry {
    /// The start of the flow, as in its [`CommitMark`](super::CommitMark).
    pub(super) start: u32,
    /// The name of the ledger's folder.
    pub(super) ledger: Bytes,
    pub(super) index: u64,
    pub(super) record: Bytes,
}

pub(super) struct EncodedCommit {
    pub(super) bytes: Bytes,
    /// Whether it can be read without the commits before it.
    pub(super) is_independent: bool,
}

/// Encodes the commits of one log, in their order.
#[derive(Default)]
pub(super) struct CommitEncoder {
    dictionary: Vec<u8>,
    /// The number of commits since the last independent one.
    series: u32,
}

impl CommitEncoder {
    pub(super) fn encode<'e>(
        &mut self,
        entries: impl Iterator<Item = &'e CommitEntry> + Clone,
    ) -> EncodedCommit {
        let length = entries.clone().map(CommitEntry::stored_bytes).sum::<usize>();
        let mut plain = header(PLAIN, length, length);
        for entry in entries {
            entry.encode(&mut plain);
        }

        if self.series == MAX_SERIES {
            self.forget();
        }
        let body = &plain[HEADER_BYTES..];
        let Some(compressed) = compress(body, &self.dictionary) else {
            self.forget();
            return EncodedCommit { bytes: plain.into(), is_independent: true };
        };

        let is_independent = self.dictionary.is_empty();
        let packing = if is_independent { COMPRESSED } else { COMPRESSED_AFTER_PREVIOUS };
        let mut bytes = header(packing, length, compressed.len());
        bytes.extend_from_slice(&compressed);

        self.series += 1;
        self.dictionary.clear();
        self.dictionary.extend_from_slice(dictionary_of(body));
        EncodedCommit { bytes: bytes.into(), is_independent }
    }

    /// Makes the next commit independent, for example because the last one was not written.
    pub(super) fn forget(&mut self) {
        self.dictionary.clear();
        self.series = 0;
    }
}

/// Decodes the commits of one log, in their order.
#[derive(Default)]
pub(super) struct CommitDecoder {
    previous: Option<Bytes>,
}

impl CommitDecoder {
    /// Returns the entries of a commit. One that needs a commit before the start of the log has none, because the log is
    /// cut only where the ledgers have all entries up to the next independent commit.
    ///
    /// # Errors
    /// Code `format.newer`; `log.damaged` if the bytes are no commit.
    pub(super) fn decode(&mut self, bytes: &[u8]) -> Result<Vec<CommitEntry>> {
        let (mut header, body) = bytes.split_at_checked(HEADER_BYTES).ok_or_else(malformed)?;
        FORMAT.check(FormatVersion::new(header.get_u16_le(), header.get_u16_le()))?;
        let packing = header.get_u8();
        let length = header.get_u32_le() as usize;

        let mut plain = match (packing, &self.previous) {
            (PLAIN, _) => Bytes::copy_from_slice(body),
            (COMPRESSED, _) => decompress(body, length, &[])?,
            (COMPRESSED_AFTER_PREVIOUS, Some(previous)) => decompress(body, length, dictionary_of(previous))?,
            (COMPRESSED_AFTER_PREVIOUS, None) => return Ok(Vec::new()),
            _ => return Err(malformed()),
        };
        if plain.len() != length {
            return Err(malformed());
        }
        self.previous = Some(plain.clone());

        let mut entries = Vec::new();
        while !plain.is_empty() {
            entries.push(CommitEntry::decode(&mut plain).ok_or_else(malformed)?);
        }
        Ok(entries)
    }
}

impl CommitEntry {
    pub(super) fn stored_bytes(&self) -> usize {
        17 + self.ledger.len() + self.record.len()
    }

    #[expect(clippy::cast_possible_truncation, reason = "a name is a hash, and a record has at most 16 MiB")]
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.start);
        out.put_u64_le(self.index);
        out.put_u8(self.ledger.len() as u8);
        out.put_u32_le(self.record.len() as u32);
        out.put_slice(&self.ledger);
        out.put_slice(&self.record);
    }

    fn decode(bytes: &mut Bytes) -> Option<Self> {
        let start = bytes.try_get_u32_le().ok()?;
        let index = bytes.try_get_u64_le().ok()?;
        let name_length = usize::from(bytes.try_get_u8().ok()?);
        let record_length = bytes.try_get_u32_le().ok()? as usize;
        if bytes.len() < name_length.checked_add(record_length)? {
            return None;
        }

        // The name becomes part of a path.
        let ledger = bytes.split_to(name_length);
        if ledger.is_empty() || !ledger.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-') {
            return None;
        }
        Some(Self { start, ledger, index, record: bytes.split_to(record_length) })
    }
}

/// Returns the header of a commit whose entries have `length` bytes, with room for `body_bytes` more.
fn header(packing: u8, length: usize, body_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body_bytes);
    bytes.put_u16_le(FORMAT.major);
    bytes.put_u16_le(FORMAT.minor);
    bytes.put_u8(packing);
    bytes.put_u32_le(u32::try_from(length).unwrap_or(u32::MAX));
    bytes
}

fn dictionary_of(plain: &[u8]) -> &[u8] {
    &plain[plain.len().saturating_sub(DICTIONARY_BYTES)..]
}

#[cfg(feature = "compression")]
fn compress(body: &[u8], dictionary: &[u8]) -> Option<Vec<u8>> {
    (body.len() <= MAX_COMPRESSED_BYTES).then(|| lz4_flex::block::compress_with_dict(body, dictionary))
}

#[cfg(feature = "compression")]
fn decompress(body: &[u8], length: usize, dictionary: &[u8]) -> Result<Bytes> {
    if length > MAX_COMPRESSED_BYTES {
        return Err(malformed());
    }
    lz4_flex::block::decompress_with_dict(body, length, dictionary).map(Bytes::from).map_err(|_| malformed())
}

#[cfg(not(feature = "compression"))]
fn compress(_: &[u8], _: &[u8]) -> Option<Vec<u8>> {
    None
}

#[cfg(not(feature = "compression"))]
fn decompress(_: &[u8], _: usize, _: &[u8]) -> Result<Bytes> {
    let error =
        Error::invalid("flow.folder", "the commit log is compressed, and this program cannot read that");
    Err(error.with_hint("build it with the feature `compression` of `kailash-runtime`"))
}

fn malformed() -> Error {
    Error::new(ErrorKind::Internal, "log.damaged", "a commit is malformed").with_retry(Retry::Never)
}

#[cfg(test)]
#[cfg(feature = "compression")]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(index: u64, record: Vec<u8>) -> CommitEntry {
        CommitEntry { start: 7, ledger: "a1".into(), index, record: record.into() }
    }

    #[test]
    fn log_can_be_read_from_its_first_independent_commit() {
        let mut encoder = CommitEncoder::default();
        let entries: Vec<_> = (0..150).map(|index| entry(index, format!("record {index}").into())).collect();
        let commits: Vec<_> = entries.iter().map(|entry| encoder.encode([entry].into_iter())).collect();

        let mut decoder = CommitDecoder::default();
        let read: Vec<_> =
            commits[10..].iter().flat_map(|commit| decoder.decode(&commit.bytes).unwrap()).collect();

        assert_eq!(read, entries[MAX_SERIES as usize..]);
    }

    #[test]
    fn commit_of_a_newer_format_is_refused() {
        let mut bytes = CommitEncoder::default().encode([entry(0, vec![1])].iter()).bytes.to_vec();
        bytes[0] = 2;

        assert_eq!(CommitDecoder::default().decode(&bytes).unwrap_err().code(), "format.newer");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn commits_round_trip(sizes in prop::collection::vec(prop::collection::vec(0..40_000_usize, 1..4), 1..6)) {
            let mut encoder = CommitEncoder::default();
            let mut decoder = CommitDecoder::default();
            for commit in sizes {
                let entries: Vec<_> = commit.iter().map(|size| entry(*size as u64, vec![*size as u8; *size])).collect();
                prop_assert_eq!(decoder.decode(&encoder.encode(entries.iter()).bytes).unwrap(), entries);
            }
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_or_refused(packing in 0..4_u8, length in 0..90_usize, body: Vec<u8>) {
            let mut bytes = header(packing, length, 0);
            bytes.extend(body.iter().take(length));
            let mut decoder = CommitDecoder { previous: Some("earlier".into()) };

            if let Err(error) = decoder.decode(&bytes) {
                prop_assert_eq!(error.code(), "log.damaged");
            }
        }
    }
}
