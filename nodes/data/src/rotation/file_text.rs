//! Finds lines in the bytes of a followed file, without decoding it. All functions block.
//!
//! ```text
//! │ complete lines │ half a line, or an end mark │ zeros │
//! 0                complete
//! ```
//! A writer may overwrite whatever follows the complete lines, so neither a reader nor a fingerprint gets to see it.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt};

use kailash_nodes_kit::files::MAX_RECORD_BYTES;
use memchr::{memchr2_iter, memrchr2};

use crate::encoding::Encoding;

const BLOCK_UNITS: usize = 4096;
static ZEROS: [u8; BLOCK_UNITS] = [0; BLOCK_UNITS];

/// What fills a file beside zeros: spaces, erased flash memory, and the end mark of DOS.
const FILLERS: &[u8] = b" \xff\x1a";

/// The last line of a data log of a Siemens PLC.
const DATA_LOG_END: &[u8] = b"//END";

/// How many lines are hashed at most, and within how many bytes.
const HASHED_LINES: usize = 32;
const HASHED_BYTES: u64 = 64 << 10;

/// Where the content of a file ends, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FileEnd {
    /// The end of the last line that has its line break.
    pub(super) complete: u64,
    /// The end of a further line that lacks it.
    pub(super) written: u64,
}

/// The last line that is not blank.
pub(super) struct LastLine {
    /// The offset of its first byte.
    pub(super) start: u64,
    pub(super) hash: u32,
}

/// A file as a sequence of code units, which take two bytes in UTF-16 and one otherwise.
pub(super) struct FileText<'a> {
    file: &'a File,
    length: u64,
    utf_16_unit: Option<fn([u8; 2]) -> u16>,
    end_mark: Option<u32>,
}

impl<'a> FileText<'a> {
    /// `end_mark` is the hash of a last line that does not count as content.
    pub(super) fn new(file: &'a File, declared: Option<Encoding>, end_mark: Option<u32>) -> io::Result<Self> {
        let mut text = Self { file, length: file.metadata()?.len(), utf_16_unit: None, end_mark };
        let head = text.bytes(0..BLOCK_UNITS as u64)?;
        text.utf_16_unit = Encoding::of_text(&head, declared.unwrap_or_default()).0.utf_16_unit();
        Ok(text)
    }

    /// Returns the end of the content, whose lines are known to be complete up to the offset `from`.
    pub(super) fn end(&self, from: u64) -> io::Result<FileEnd> {
        self.end_within(from.min(self.length) / self.width()..self.length / self.width())
    }

    /// Like [`FileText::end`], but looks no further than the first block of padding, which may take gigabytes.
    pub(super) fn end_before_padding(&self, from: u64) -> io::Result<FileEnd> {
        let start = from.min(self.length) / self.width();
        let mut end = start;
        loop {
            let block = self.units(end..end + BLOCK_UNITS as u64)?;
            end += block.len() as u64;
            if block.len() < BLOCK_UNITS || block[1..] == block[..BLOCK_UNITS - 1] {
                return self.end_within(start..end);
            }
        }
    }

    fn end_within(&self, units: Range<u64>) -> io::Result<FileEnd> {
        let written = self.after_last(units.clone(), last_nonzero)?.unwrap_or(units.start);

        if let Some(line) = self.last_line(units.start * self.width()..written * self.width())?
            && (line.hash == hash(DATA_LOG_END) || Some(line.hash) == self.end_mark)
        {
            return Ok(FileEnd { complete: line.start, written: line.start });
        }

        let nearest = written.saturating_sub(MAX_RECORD_BYTES as u64 + 1).max(units.start);
        let complete = match self.after_last(nearest..written, |block| memrchr2(b'\n', b'\r', block))? {
            Some(end) => end,
            // The reader must get a line that is too long, in order to report it.
            None if nearest > units.start => written,
            None => units.start,
        };

        let rest = self.units(complete..written.min(complete + BLOCK_UNITS as u64))?;
        let written = if rest.iter().all(|unit| FILLERS.contains(unit)) { complete } else { written };
        Ok(FileEnd { complete: complete * self.width(), written: written * self.width() })
    }

    /// Returns the last line within `bytes`, unless it is too long to be an end mark.
    pub(super) fn last_line(&self, bytes: Range<u64>) -> io::Result<Option<LastLine>> {
        let first = bytes.start / self.width();
        let end = bytes.end / self.width();
        let block_start = end.saturating_sub(BLOCK_UNITS as u64).max(first);
        let block = self.units(block_start..end)?;
        let block = block.trim_ascii_end();

        let start = match memrchr2(b'\n', b'\r', block) {
            Some(line_break) => line_break + 1,
            None if block_start == first && !block.is_empty() => 0,
            None => return Ok(None),
        };
        Ok(Some(LastLine { start: (block_start + start as u64) * self.width(), hash: hash(&block[start..]) }))
    }

    /// Hashes the first lines that are complete within `length` bytes.
    pub(super) fn first_lines(&self, length: u64) -> io::Result<LineHashes> {
        let head = self.units(0..length.min(HASHED_BYTES) / self.width())?;

        let mut lines = LineHashes::default();
        let mut start = 0;
        for end in memchr2_iter(b'\n', b'\r', &head) {
            if end > start && lines.count < HASHED_LINES {
                lines.hashes[lines.count] = hash(&head[start..end]) as u16;
                lines.count += 1;
            }
            start = end + 1;
        }
        Ok(lines)
    }

    /// Returns those of `bytes` that the file has.
    pub(super) fn bytes(&self, bytes: Range<u64>) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; bytes.end.min(self.length).saturating_sub(bytes.start) as usize];
        let mut filled = 0;
        while filled < buffer.len() {
            match self.file.read_at(&mut buffer[filled..], bytes.start + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        buffer.truncate(filled);
        Ok(buffer)
    }

    fn width(&self) -> u64 {
        if self.utf_16_unit.is_some() { 2 } else { 1 }
    }

    /// Returns one byte for each of `units`. ASCII keeps its value, and nothing else becomes ASCII.
    fn units(&self, units: Range<u64>) -> io::Result<Vec<u8>> {
        let bytes = self.bytes(units.start * self.width()..units.end * self.width())?;
        let Some(unit_of) = self.utf_16_unit else { return Ok(bytes) };

        let narrow = |pair: &[u8; 2]| match unit_of(*pair) {
            ascii @ 0..0x80 => ascii as u8,
            _ => 0x80 | (pair[0] ^ pair[1]),
        };
        Ok(bytes.as_chunks().0.iter().map(narrow).collect())
    }

    /// Searches `units` backwards in blocks, and returns the index after the first one that `find` selects.
    fn after_last(&self, units: Range<u64>, find: fn(&[u8]) -> Option<usize>) -> io::Result<Option<u64>> {
        let mut end = units.end;
        while end > units.start {
            let start = end.saturating_sub(BLOCK_UNITS as u64).max(units.start);
            if let Some(index) = find(&self.units(start..end)?) {
                return Ok(Some(start + index as u64 + 1));
            }
            end = start;
        }
        Ok(None)
    }
}

fn last_nonzero(block: &[u8]) -> Option<usize> {
    // Comparing whole blocks is far quicker than looking at each byte.
    if ZEROS.starts_with(block) { None } else { block.iter().rposition(|unit| *unit != 0) }
}

fn hash(line: &[u8]) -> u32 {
    let mut checksum = flate2::Crc::new();
    checksum.update(line);
    checksum.sum()
}

/// A short hash for each of the first lines of a file that are not empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LineHashes {
    hashes: [u16; HASHED_LINES],
    count: usize,
}

impl LineHashes {
    pub(super) fn as_slice(&self) -> &[u16] {
        &self.hashes[..self.count]
    }

    /// Returns whether these hashes, which were computed from `length` bytes, cover all their lines.
    pub(super) fn cover(&self, length: u64) -> bool {
        self.count < HASHED_LINES && length < HASHED_BYTES
    }

    pub(super) fn to_text(self) -> String {
        self.as_slice().iter().map(|hash| format!("{hash:04x}")).collect()
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut lines = Self { count: HASHED_LINES.min(text.len() / 4), ..Self::default() };
        for (index, hash) in lines.hashes.iter_mut().enumerate().take(lines.count) {
            *hash = u16::from_str_radix(text.get(4 * index..4 * index + 4)?, 16).ok()?;
        }
        Some(lines)
    }
}
