//! Compares a followed file that has lost its fingerprint with what was read from it. All functions block.

use std::{
    fs::File,
    io::{self, Read, Seek},
    time::Duration,
};

use kailash_nodes_kit::fingerprint::{Fingerprint, PART_BYTES};

use super::{file_text::FileText, position::ReadPosition};
use crate::encoding::Encoding;

/// How long a position outlasts a file that is missing, or an upload that has stopped.
pub(super) const LINGER_TIME: Duration = Duration::from_secs(60);
/// The same for a shorter file of which nothing can be compared.
const BLIND_TIME: Duration = Duration::from_secs(5);

/// What a name holds in place of the content that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replacement {
    /// Other content, which is read from its start.
    Unrelated,
    /// No line that differs from the old ones, as during an upload.
    Beginning,
    /// Nothing, or a shorter file that is the same as far as that can be checked. It counts as other content once it
    /// has not changed for this time.
    Undecided(Duration),
    /// The old content up to `length`. New rows have overwritten the end mark that followed there.
    MovedEndMark { length: u64, end_mark: Option<u32> },
    /// The old content up to `length`. New rows have overwritten the zeros that followed there.
    FilledPadding { length: u64 },
}

impl Replacement {
    pub(super) fn of(file: &File, encoding: Option<Encoding>, old: &ReadPosition) -> io::Result<Self> {
        // Without a row, starting again repeats nothing.
        let Some(fingerprint) = old.fingerprint.filter(|_| old.rows > 0) else { return Ok(Self::Unrelated) };
        let text = FileText::new(file, encoding, None)?;
        let end = text.end(0)?;

        let old_lines = old.first_lines.as_slice();
        // Only releases that store no lines let a fingerprint cover padding.
        if old_lines.is_empty()
            && let Some(length) = length_before_padding(file, &text, &fingerprint)?
        {
            return Ok(Self::FilledPadding { length });
        }
        if let Some(moved) = moved_end_mark(file, &text, end.complete, &fingerprint)? {
            return Ok(moved);
        }

        let lines = text.first_lines(end.complete)?;
        let differs = lines.as_slice().iter().zip(old_lines).any(|(new, old)| new != old);
        if differs || end.complete >= fingerprint.length {
            return Ok(Self::Unrelated);
        }
        if lines.cover(end.complete) && lines.as_slice().len() <= old_lines.len() {
            return Ok(Self::Beginning);
        }
        Ok(Self::Undecided(if old_lines.is_empty() { BLIND_TIME } else { LINGER_TIME }))
    }
}

/// Checks whether the fingerprinted content has ended in what is now the last line of the file.
fn moved_end_mark(
    file: &File,
    text: &FileText<'_>,
    complete: u64,
    fingerprint: &Fingerprint,
) -> io::Result<Option<Replacement>> {
    let file_length = file.metadata()?.len();
    let (mark, end_mark) = if complete < file_length {
        (text.bytes(complete..complete + PART_BYTES as u64)?, None)
    } else if let Some(line) = text.last_line(0..complete)? {
        (text.bytes(line.start..complete)?, Some(line.hash))
    } else {
        return Ok(None);
    };

    let length = fingerprint.length.saturating_sub(mark.len() as u64);
    if length > 0 && file_length > fingerprint.length && has_matched(file, length, &mark[..], fingerprint)? {
        return Ok(Some(Replacement::MovedEndMark { length, end_mark }));
    }
    Ok(None)
}

/// Checks whether the fingerprinted content has had zeros after one of the present lines.
fn length_before_padding(
    file: &File,
    text: &FileText<'_>,
    fingerprint: &Fingerprint,
) -> io::Result<Option<u64>> {
    let head = text.bytes(0..PART_BYTES as u64)?;
    let line_ends = memchr::memchr_iter(b'\n', &head).map(|index| index + 1);
    for length in line_ends.chain([head.len()]).filter(|length| *length > 0) {
        if has_matched(file, length as u64, io::repeat(0), fingerprint)? {
            return Ok(Some(length as u64));
        }
    }
    Ok(None)
}

/// Returns whether `fingerprint` describes the first `length` bytes of `file`, followed by `ending`.
fn has_matched(
    mut file: &File,
    length: u64,
    ending: impl Read,
    fingerprint: &Fingerprint,
) -> io::Result<bool> {
    file.rewind()?;
    fingerprint.matches_stream(file.take(length).chain(ending))
}
