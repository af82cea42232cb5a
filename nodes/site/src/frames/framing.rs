//! Splits a stream of bytes into frames, and joins frames into one.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kailash_core::{Error, ErrorKind, Result, Retry, node::Role};
use kailash_nodes_kit::seconds::Seconds;
use schemars::JsonSchema;
use serde::Deserialize;

const MAX_COUNT_DIGITS: usize = 8;

/// Where a frame ends.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Framing {
    /// At LF, CR or CR LF. Empty lines are skipped, and LF is written.
    Lines,
    /// At this text, such as `"\x03"`. A character up to U+00FF stands for one byte.
    Delimiter(#[schemars(transform = Role::Data)] String),
    /// After this many bytes.
    Length(usize),
    /// After the number of bytes that its first 1, 2 or 4 bytes give, most significant first.
    LengthPrefix(usize),
    /// When nothing has come for this long. Nothing is added to a frame that is written.
    Pause(Seconds),
    /// As RFC 6587 says: after the length that the frame begins with, or else at LF or a zero byte.
    Syslog,
}

impl Framing {
    pub(super) fn check(&self, max_bytes: usize) -> Result<()> {
        let problem = match self {
            Self::Delimiter(text) if text.is_empty() || text.chars().any(|symbol| symbol > '\u{ff}') => {
                "`delimiter` must have at least one character, and none beyond U+00FF"
            }
            Self::Length(length) if !(1..=max_bytes).contains(length) => {
                "`length` must be from 1 to `max_bytes`"
            }
            Self::LengthPrefix(size) if ![1, 2, 4].contains(size) => "`length_prefix` must be 1, 2 or 4",
            Self::Pause(Seconds(0)) => "`pause` must be greater than 0",
            _ => return Ok(()),
        };
        Err(Error::invalid("config.invalid", problem).at("framing"))
    }

    fn delimiter(&self) -> Vec<u8> {
        if let Self::Delimiter(text) = self {
            text.chars().map(|symbol| symbol as u8).collect()
        } else {
            Vec::new()
        }
    }

    /// Returns the bytes that carry `content` as one frame.
    ///
    /// # Errors
    /// Code `frame.content` if the receiver would see another frame, or several.
    pub(super) fn wrap(&self, content: &[u8]) -> Result<Vec<u8>> {
        let count = content.len();
        let refuse = |problem: String| Err(Error::invalid("frame.content", format!("the message {problem}")));
        match self {
            Self::Lines if memchr::memchr2(b'\n', b'\r', content).is_some() => {
                refuse("contains a line break".to_owned())
            }
            Self::Lines => Ok([content, b"\n"].concat()),
            Self::Delimiter(_) => {
                let delimiter = self.delimiter();
                let frame = [content, &delimiter].concat();
                // A machine whose commands end with CR LF may also act on either alone.
                let has_break = delimiter == b"\r\n" && memchr::memchr2(b'\n', b'\r', content).is_some();
                match memchr::memmem::find(&frame, &delimiter) == Some(count) && !has_break {
                    true => Ok(frame),
                    false => refuse("contains the delimiter".to_owned()),
                }
            }
            Self::Length(length) if count != *length => {
                refuse(format!("has {count} bytes instead of {length}"))
            }
            Self::LengthPrefix(size) if count as u64 >> (8 * size) != 0 => {
                refuse(format!("has {count} bytes, too many for its `length_prefix`"))
            }
            Self::LengthPrefix(size) => Ok([&(count as u64).to_be_bytes()[8 - size..], content].concat()),
            Self::Length(_) | Self::Pause(_) => Ok(content.to_vec()),
            Self::Syslog => Ok([format!("{count} ").as_bytes(), content].concat()),
        }
    }
}

/// A frame, or the start of one that is lost.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) content: Bytes,
    pub(super) damage: Option<Error>,
}

/// Why no more bytes of a frame come.
#[derive(Clone, Copy)]
pub(super) enum FrameEnd {
    Datagram,
    /// The sender has paused, or closed the connection.
    Silence,
    Broken,
}

/// Where the next frame lies in the buffer.
enum FrameBounds {
    Unknown,
    /// Its content ends before a delimiter of this length.
    Delimited {
        end: usize,
        delimiter: usize,
    },
    /// Its content follows a header that says how long it is.
    Counted {
        header: usize,
        length: usize,
    },
}

/// Splits the bytes of one connection. Its buffer holds at most `max_bytes` and the last read.
pub(super) struct FrameSplitter {
    framing: Framing,
    delimiter: Vec<u8>,
    max_bytes: usize,
    pub(super) buffer: BytesMut,
    /// How much of the buffer is known to hold no delimiter.
    searched: usize,
    /// Whether the bytes up to the next delimiter or pause belong to a frame that is lost.
    pub(super) is_skipping: bool,
    /// The rest of a counted frame that is too long.
    skipped_bytes: usize,
}

impl FrameSplitter {
    pub(super) fn new(framing: Framing, max_bytes: usize) -> Self {
        let delimiter = framing.delimiter();
        Self {
            framing,
            delimiter,
            max_bytes,
            buffer: BytesMut::new(),
            searched: 0,
            is_skipping: false,
            skipped_bytes: 0,
        }
    }

    /// Returns whether only a pause shows where a frame begins, once its start was missed.
    pub(super) fn is_counted(&self) -> bool {
        matches!(self.framing, Framing::Length(_) | Framing::LengthPrefix(_))
    }

    /// Returns the silence that ends a frame, if one does.
    pub(super) fn pause(&self) -> Option<Duration> {
        if let Framing::Pause(pause) = self.framing { Some(pause.duration()) } else { None }
    }

    /// Returns whether a frame has begun.
    pub(super) fn is_within_frame(&self) -> bool {
        !self.buffer.is_empty() || self.is_skipping || self.skipped_bytes > 0
    }

    fn bounds(&self) -> FrameBounds {
        let buffer = &self.buffer[..];
        let from = self.searched.saturating_sub(self.delimiter.len());
        let delimited = |found: Option<usize>, delimiter| {
            found.map_or(FrameBounds::Unknown, |end| FrameBounds::Delimited { end: from + end, delimiter })
        };
        match &self.framing {
            Framing::Lines => delimited(memchr::memchr2(b'\n', b'\r', &buffer[from..]), 1),
            Framing::Delimiter(_) => {
                delimited(memchr::memmem::find(&buffer[from..], &self.delimiter), self.delimiter.len())
            }
            Framing::Syslog => match octet_count(buffer).filter(|_| !self.is_skipping) {
                Some(bounds) => bounds,
                None => delimited(memchr::memchr2(b'\n', 0, &buffer[from..]), 1),
            },
            _ if self.is_skipping => FrameBounds::Unknown,
            Framing::Length(length) => FrameBounds::Counted { header: 0, length: *length },
            Framing::LengthPrefix(size) => buffer.get(..*size).map_or(FrameBounds::Unknown, |mut prefix| {
                FrameBounds::Counted { header: *size, length: prefix.get_uint(*size) as usize }
            }),
            Framing::Pause(_) => FrameBounds::Unknown,
        }
    }

    fn take(&mut self, count: usize) -> Bytes {
        self.searched = 0;
        self.buffer.split_to(count).freeze()
    }

    /// Takes the next frame out of the buffer.
    pub(super) fn next_frame(&mut self) -> Option<Frame> {
        loop {
            let skipped = self.skipped_bytes.min(self.buffer.len());
            self.buffer.advance(skipped);
            self.skipped_bytes -= skipped;
            match self.bounds() {
                FrameBounds::Delimited { end, delimiter } => {
                    let content = self.take(end + delimiter).slice(..end);
                    if !std::mem::take(&mut self.is_skipping) && !content.is_empty() {
                        return Some(self.frame(content));
                    }
                }
                FrameBounds::Counted { header, length } if length > self.max_bytes => {
                    self.skipped_bytes = length;
                    let content = self.take(header);
                    return Some(Frame { content, damage: Some(self.size_error()) });
                }
                FrameBounds::Counted { header, length } => {
                    return (self.buffer.len() >= header + length).then(|| {
                        let content = self.take(header + length).slice(header..);
                        self.frame(content)
                    });
                }
                // The buffer may end with the start of a delimiter or of a count.
                FrameBounds::Unknown
                    if self.buffer.len() > self.max_bytes + self.delimiter.len() + MAX_COUNT_DIGITS =>
                {
                    let content = self.take(self.buffer.len() - self.delimiter.len());
                    if !std::mem::replace(&mut self.is_skipping, true) {
                        return Some(self.frame(content));
                    }
                }
                FrameBounds::Unknown => {
                    self.searched = self.buffer.len();
                    return None;
                }
            }
        }
    }

    /// Ends the frame that has begun.
    pub(super) fn end_frame(&mut self, end: FrameEnd) -> Option<Frame> {
        let is_counted = self.is_counted() || matches!(self.bounds(), FrameBounds::Counted { .. });
        let is_whole = !is_counted
            && match end {
                FrameEnd::Datagram => true,
                FrameEnd::Silence => matches!(self.framing, Framing::Pause(_) | Framing::Syslog),
                FrameEnd::Broken => false,
            };
        let content = self.take(self.buffer.len());
        self.skipped_bytes = 0;
        if std::mem::take(&mut self.is_skipping) || content.is_empty() {
            return None;
        }
        let mut frame = self.frame(content);
        if !is_whole {
            let message = format!("a frame breaks off after {} bytes", frame.content.len());
            frame.damage = Some(
                Error::invalid("frame.incomplete", message).with_hint("check that `framing` fits the sender"),
            );
        }
        Some(frame)
    }

    fn frame(&self, content: Bytes) -> Frame {
        Frame { damage: (content.len() > self.max_bytes).then(|| self.size_error()), content }
    }

    fn size_error(&self) -> Error {
        Error::new(ErrorKind::Limit, "frame.size", format!("a frame has more than {} bytes", self.max_bytes))
            .with_retry(Retry::Never)
            .with_hint("check that `framing` fits the sender, or raise `max_bytes`")
    }
}

/// Reads the length before a syslog message, as in `27 <13>...`.
fn octet_count(buffer: &[u8]) -> Option<FrameBounds> {
    let digits = buffer.iter().take(MAX_COUNT_DIGITS).take_while(|byte| byte.is_ascii_digit()).count();
    let length = std::str::from_utf8(&buffer[..digits]).ok()?.parse().ok()?;
    buffer[digits..].starts_with(b" <").then_some(FrameBounds::Counted { header: digits + 1, length })
}

#[cfg(test)]
mod tests;
