//! The bytes of a batch, and the search for those that a crash has left in a file.

use std::{
    fs::File,
    io::{self, BufReader, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
};

use kailash_core::Value;

use super::RejectedRows;

/// The bytes of a batch.
pub(super) struct EncodedRows {
    pub(super) bytes: Vec<u8>,
    /// Where the header ends, and then each row.
    pub(super) ends: Vec<usize>,
    pub(super) rejected: RejectedRows,
}

impl EncodedRows {
    /// Returns how many of the bytes `file` has at `start`: whole rows, or any part with which it ends at `length`.
    pub(super) fn present_at(&self, file: &File, start: u64, length: u64) -> io::Result<usize> {
        let mut present =
            vec![0; self.bytes.len().min(usize::try_from(length - start).unwrap_or(usize::MAX))];
        file.read_exact_at(&mut present, start)?;

        let equal = present.iter().zip(&self.bytes).take_while(|(one, other)| one == other).count();
        if equal == present.len() {
            return Ok(equal);
        }
        Ok(self.ends.iter().copied().rfind(|end| *end <= equal).unwrap_or(0))
    }

    /// Returns those of their `rows` that a file lacks which has the first `present` bytes.
    pub(super) fn missing(&self, rows: &[Value], present: usize) -> Vec<Value> {
        let is_missing =
            |row: usize| self.ends[row + 1] > present || self.rejected.iter().any(|(other, _)| *other == row);
        (0..rows.len()).filter(|row| is_missing(*row)).map(|row| rows[row].clone()).collect()
    }
}

/// Returns the first line from `start` on at which `file` has all `bytes`, or ends with some of them, and their number.
pub(super) fn find(
    bytes: &[u8],
    line_end: &[u8],
    mut file: &File,
    start: u64,
    length: u64,
) -> io::Result<Option<(u64, usize)>> {
    file.seek(SeekFrom::Start(start))?;

    let mut begins_line = true;
    for (at, byte) in (start..length).zip(BufReader::new(file).bytes()) {
        let byte = byte?;
        if begins_line && bytes.first() == Some(&byte) {
            let mut present = vec![0; bytes.len().min(usize::try_from(length - at).unwrap_or(usize::MAX))];
            file.read_exact_at(&mut present, at)?;
            if bytes.starts_with(&present) {
                return Ok(Some((at, present.len())));
            }
        }
        begins_line = line_end.last().is_none_or(|last| *last == byte);
    }
    Ok(None)
}
