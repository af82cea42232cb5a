//! The layout of a frame: how a message is wrapped into one, and how one is checked.
//!
//! ```text
//! [start] [length prefix] message [delimiter] [checksum] [trailer]
//! ```
//! The checksum may also stand before the delimiter. This module is synchronous, and a fuzz target includes it.

mod checksum;
mod config;
mod splitter;
#[cfg(test)]
mod tests;

use std::{ops::Range, time::Duration};

use kailash_core::{Error, Result};
use memchr::{memchr2, memmem};

use self::checksum::{Checksum, ChecksumCoverage};
pub(crate) use self::splitter::{Frame, FrameEnd, FrameSplitter};

/// What shows the end of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Boundary {
    Lines,
    Delimiter,
    Length(usize),
    LengthPrefix(usize),
    Pause(Duration),
    Syslog,
}

/// The layout of the frames of one machine. A part that they lack is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Framing {
    start: Vec<u8>,
    boundary: Boundary,
    delimiter: Vec<u8>,
    checksum: Option<Checksum>,
    trailer: Vec<u8>,
}

impl Framing {
    pub(crate) fn lines() -> Self {
        Self::plain(Boundary::Lines, b"\n")
    }

    pub(crate) fn syslog() -> Self {
        Self::plain(Boundary::Syslog, b"\n")
    }

    pub(crate) fn with_pause(pause: Duration) -> Self {
        Self::plain(Boundary::Pause(pause), b"")
    }

    fn plain(boundary: Boundary, delimiter: &[u8]) -> Self {
        Self {
            start: Vec::new(),
            boundary,
            delimiter: delimiter.to_vec(),
            checksum: None,
            trailer: Vec::new(),
        }
    }

    /// Checks that a reader with `max_bytes` can receive such frames.
    pub(crate) fn check(&self, max_bytes: usize) -> Result<()> {
        if matches!(self.boundary, Boundary::Length(length) if length > max_bytes) {
            return Err(
                Error::invalid("config.invalid", "`length` must be from 1 to `max_bytes`").at("framing")
            );
        }
        Ok(())
    }

    /// Returns whether a frame shows where it begins, so that a stream can be joined anywhere.
    pub(crate) fn has_start(&self) -> bool {
        !self.start.is_empty()
    }

    /// Returns whether a message is counted, so that one lost byte shifts all later ones.
    pub(crate) fn is_counted(&self) -> bool {
        matches!(self.boundary, Boundary::Length(_) | Boundary::LengthPrefix(_))
    }

    /// Returns the silence that ends a frame, if one does.
    pub(crate) fn pause(&self) -> Option<Duration> {
        if let Boundary::Pause(pause) = self.boundary { Some(pause) } else { None }
    }

    /// Returns the number of bytes that follow a message.
    fn tail_bytes(&self) -> usize {
        self.delimiter.len() + self.checksum.map_or(0, Checksum::size) + self.trailer.len()
    }

    /// Returns the number of bytes between a message and its delimiter.
    fn inner_checksum_bytes(&self) -> usize {
        match self.checksum {
            Some(checksum) if checksum.is_before_delimiter => checksum.size(),
            _ => 0,
        }
    }

    /// Returns the position of the first delimiter in `bytes`.
    fn find_delimiter(&self, bytes: &[u8]) -> Option<usize> {
        match self.boundary {
            Boundary::Lines => memchr2(b'\n', b'\r', bytes),
            Boundary::Syslog => memchr2(b'\n', 0, bytes),
            _ => memmem::find(bytes, &self.delimiter),
        }
    }

    /// Returns the bytes that carry `message` as one frame.
    ///
    /// # Errors
    /// Code `frame.content` if the receiver would see another frame, or several.
    pub(crate) fn wrap(&self, message: &[u8]) -> Result<Vec<u8>> {
        let count = message.len();
        let mut frame = self.start.clone();
        match self.boundary {
            Boundary::Syslog => return Ok([format!("{count} ").as_bytes(), message].concat()),
            Boundary::Length(length) if count != length => {
                return Err(content_error(&format!("has {count} bytes instead of {length}")));
            }
            Boundary::LengthPrefix(size) if count as u64 >> (8 * size) != 0 => {
                return Err(content_error(&format!("has {count} bytes, too many for its `length_prefix`")));
            }
            Boundary::LengthPrefix(size) => {
                frame.extend_from_slice(&(count as u64).to_be_bytes()[8 - size..]);
            }
            _ => {}
        }

        let place = frame.len()..frame.len() + count;
        frame.extend_from_slice(message);
        frame.extend_from_slice(&self.delimiter);
        if let Some(checksum) = self.checksum {
            let (position, bytes) = self.checksum_of(checksum, &frame, place);
            frame.splice(position..position, bytes);
        }

        if !self.delimiter.is_empty() {
            let delimited =
                &frame[self.start.len()..][..count + self.inner_checksum_bytes() + self.delimiter.len()];
            self.refuse_marks_within(delimited)?;
        }
        frame.extend_from_slice(&self.trailer);
        Ok(frame)
    }

    /// Checks that a receiver reads all of `delimited`, which ends with the delimiter, as one message.
    fn refuse_marks_within(&self, delimited: &[u8]) -> Result<()> {
        let end = delimited.len() - self.delimiter.len();

        // A machine whose commands end with CR LF may also act on either alone.
        let ends_with_break = self.boundary == Boundary::Lines || self.delimiter == b"\r\n";
        if ends_with_break && memchr2(b'\n', b'\r', &delimited[..end]).is_some() {
            return Err(content_error("contains a line break"));
        }
        if self.find_delimiter(delimited) != Some(end) {
            return Err(content_error("contains the delimiter"));
        }
        if self.has_start() && memmem::find(&delimited[..delimited.len() - 1], &self.start).is_some() {
            return Err(content_error("contains the start mark"));
        }
        Ok(())
    }

    /// Returns the position and the bytes of the checksum that belongs to the `message` within `frame`.
    fn checksum_of(&self, checksum: Checksum, frame: &[u8], message: Range<usize>) -> (usize, Vec<u8>) {
        let position =
            if checksum.is_before_delimiter { message.end } else { message.end + self.delimiter.len() };
        let covered = match checksum.coverage {
            ChecksumCoverage::Message => message,
            ChecksumCoverage::AfterStart => self.start.len()..position,
            ChecksumCoverage::Frame => 0..position,
        };
        (position, checksum.compute(&frame[covered]))
    }

    /// Checks the checksum and the trailer that follow the `message` within `frame`.
    fn verify(&self, frame: &[u8], message: Range<usize>) -> Result<()> {
        if !frame.ends_with(&self.trailer) {
            return Err(incomplete_error("a frame does not end with its `trailer`"));
        }

        let Some(checksum) = self.checksum else { return Ok(()) };
        let (position, expected) = self.checksum_of(checksum, frame, message);
        checksum.compare(&frame[position..][..expected.len()], &expected)
    }
}

fn content_error(problem: &str) -> Error {
    Error::invalid("frame.content", format!("the message {problem}"))
        .with_hint("change the message, or choose a `framing` that can carry it")
}

fn incomplete_error(message: impl Into<String>) -> Error {
    Error::invalid("frame.incomplete", message).with_hint("check that `framing` fits the sender")
}
