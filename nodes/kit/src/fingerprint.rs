//! File fingerprints, which identify the file that a stored position belongs to, even after a rename.
//!
//! ```text
//! │ first KiB │ ........ │ last KiB │ ........    a hash of each of the two parts
//! 0                                 length
//! ```
//! A fingerprint is based on content, because inodes are reused, survive truncation, and change when a file is copied.
//! Inodes only choose among files with the same fingerprint.

use std::{
    fs::File,
    io::{self, Read},
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt},
};

use kailash_core::{FormatVersion, Result, Value, node::StageState};

/// Format version of stored file positions. 1.1 adds the fingerprint, 1.2 the entries of nodes that follow, watch or
/// append to several files, and 1.3 what identifies a file that is overwritten. A state without a version is 1.0.
const FORMAT: FormatVersion = FormatVersion::new(1, 3);

const FORMAT_KEY: &str = "format";
const FINGERPRINT_KEY: &str = "fingerprint";

/// The size of each hashed part.
pub const PART_BYTES: usize = 1024;

/// Identifies the first `length` bytes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// Breaks the tie between several files whose content matches.
    pub inode: u64,
    /// The length of the part of the file that the fingerprint describes.
    pub length: u64,
    hashes: [u64; 2],
}

impl Fingerprint {
    /// Computes the fingerprint of the first `length` bytes of `file`, or of the whole file if it is shorter. Blocks.
    pub fn from_file(file: &File, length: u64) -> io::Result<Self> {
        let metadata = file.metadata()?;
        let length = length.min(metadata.len());
        let [head, tail] = parts(length).map(|part| hash_at(file, part));
        Ok(Self { inode: metadata.ino(), length, hashes: [head?, tail?] })
    }

    /// Computes the fingerprint of the first part of `content`, the decompressed data of the file `inode`. Blocks.
    pub fn from_stream(inode: u64, content: impl Read) -> io::Result<Self> {
        let head = read_up_to(content, PART_BYTES as u64)?;
        Ok(Self { inode, length: head.len() as u64, hashes: [hash(&head), hash(&[])] })
    }

    /// Returns whether `file` starts with the fingerprinted bytes. Blocks.
    pub fn matches(&self, file: &File) -> io::Result<bool> {
        let [head, tail] = parts(self.length);
        Ok(hash_at(file, head)? == self.hashes[0] && hash_at(file, tail)? == self.hashes[1])
    }

    /// Like [`Fingerprint::matches`], for content that can only be read sequentially. Blocks.
    pub fn matches_stream(&self, mut content: impl Read) -> io::Result<bool> {
        let [head, tail] = parts(self.length);
        if hash(&read_up_to(&mut content, head.end)?) != self.hashes[0] {
            return Ok(false);
        }
        io::copy(&mut (&mut content).take(tail.start - head.end), &mut io::sink())?;
        Ok(hash(&read_up_to(content, tail.end - tail.start)?) == self.hashes[1])
    }

    /// Loads the fingerprint from `state`. Release 0.1.0 did not store one.
    ///
    /// # Errors
    /// Code `format.newer` if a later release wrote the state.
    pub fn load(state: &StageState) -> Result<Option<Self>> {
        check_format(state)?;
        Ok(state.get(FINGERPRINT_KEY).and_then(Value::as_str).and_then(Self::parse))
    }

    /// Reads what [`Fingerprint::to_text`] has returned.
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|number| u64::from_str_radix(number, 16).ok());
        let mut next = || numbers.next().flatten();
        Some(Self { inode: next()?, length: next()?, hashes: [next()?, next()?] })
    }

    /// Returns the stored form.
    pub fn to_text(self) -> String {
        let Self { inode, length, hashes: [head, tail] } = self;
        format!("{inode:x} {length:x} {head:x} {tail:x}")
    }

    /// Stores the fingerprint in `state`, under keys that release 0.1.0 ignores.
    pub fn store(&self, state: &mut StageState) {
        if state.get(FORMAT_KEY).is_none() {
            state.set(FORMAT_KEY, FORMAT.to_string());
        }
        state.set(FINGERPRINT_KEY, self.to_text());
    }

    /// Removes the fingerprint from `state`.
    pub fn clear(state: &mut StageState) {
        state.remove(FINGERPRINT_KEY);
    }
}

/// Checks that this release can read the positions in `state`, and marks them with its format.
///
/// # Errors
/// Code `format.newer` if a later release wrote the state.
pub fn adopt_state(state: &mut StageState) -> Result<()> {
    check_format(state)?;
    state.set(FORMAT_KEY, FORMAT.to_string());
    Ok(())
}

fn check_format(state: &StageState) -> Result<()> {
    let Some(version) = state.get(FORMAT_KEY).and_then(Value::as_str) else { return Ok(()) };
    FORMAT.check(version.parse()?).map_err(|error| error.at("the stored position in a file"))
}

fn parts(length: u64) -> [Range<u64>; 2] {
    let head = length.min(PART_BYTES as u64);
    [0..head, length.saturating_sub(PART_BYTES as u64).max(head)..length]
}

/// Hashes the bytes of `part` that exist in the file.
fn hash_at(file: &File, part: Range<u64>) -> io::Result<u64> {
    let mut buffer = [0; PART_BYTES];
    let wanted = (part.end - part.start) as usize;
    let mut filled = 0;
    while filled < wanted {
        match file.read_at(&mut buffer[filled..wanted], part.start + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(hash(&buffer[..filled]))
}

fn read_up_to(content: impl Read, count: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    content.take(count).read_to_end(&mut bytes).map(|_| bytes)
}

fn hash(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(blake3::hash(bytes).as_bytes().first_chunk().copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn file(content: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        file
    }

    #[test]
    fn fingerprint_tolerates_growth_but_not_truncation_or_changes() {
        let content: Vec<u8> = (0..5000_u32).map(|n| (n % 251) as u8).collect();
        for length in [1, 1024, 1025, 2047, 4000] {
            let fingerprint = Fingerprint::from_file(&file(&content), length as u64).unwrap();
            let matches = |other: &[u8]| {
                let matches = fingerprint.matches(&file(other)).unwrap();
                assert_eq!(fingerprint.matches_stream(other).unwrap(), matches, "{length}");
                matches
            };
            assert!(matches(&content) && matches(&content[..length]) && !matches(&content[..length - 1]));
            for (offset, is_same) in [(0, false), (length - 1, false), (length, true)] {
                let mut changed = content.clone();
                changed[offset] ^= 1;
                assert_eq!(matches(&changed), is_same, "byte {offset} of {length}");
            }
        }
    }

    #[test]
    fn load_rejects_a_later_major_version() {
        let mut state = StageState::default();
        let fingerprint = Fingerprint::from_file(&file(b"a\n"), 2).unwrap();
        assert_eq!(Fingerprint::load(&state).unwrap(), None);
        fingerprint.store(&mut state);
        assert_eq!(Fingerprint::load(&state).unwrap(), Some(fingerprint));
        state.set(FORMAT_KEY, "2.0");
        assert_eq!(Fingerprint::load(&state).unwrap_err().code(), "format.newer");
    }
}
