//! Splits a stream of bytes into frames. The frames do not depend on the pieces in which the bytes arrive.

use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};
use kailash_core::{Error, ErrorKind, Retry};
use memchr::memmem;

use super::{Boundary, Framing, incomplete_error};

const MAX_COUNT_DIGITS: usize = 8;
/// A damaged frame up to this size is searched for another start mark. Without a limit, the time would be quadratic.
const MAX_RESCAN_BYTES: usize = 512;

/// A message, or the bytes of a frame that is lost.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) content: Bytes,
    pub(crate) damage: Option<Error>,
}

impl Frame {
    fn damaged(content: Bytes, damage: Error) -> Self {
        Self { content, damage: Some(damage) }
    }

    fn cut_off(content: Bytes) -> Self {
        let damage = incomplete_error(format!("a frame breaks off after {} bytes", content.len()));
        Self::damaged(content, damage)
    }
}

/// Why no more bytes of a frame come.
#[derive(Clone, Copy)]
pub(crate) enum FrameEnd {
    Datagram,
    /// The sender has paused, or closed the connection.
    Silence,
    Broken,
}

/// Where the frame at the beginning of the buffer ends.
enum FrameBounds {
    Unknown,
    /// Its delimiter begins at this position.
    Delimited(usize),
    /// Another start mark comes at this position, before any delimiter.
    Interrupted(usize),
    /// Its message follows a header, and has a known length.
    Counted {
        header: usize,
        length: usize,
    },
}

/// Splits the bytes of one connection. Its buffer holds little more than `max_bytes` and the last read.
#[derive(Clone)]
pub(crate) struct FrameSplitter {
    framing: Framing,
    max_bytes: usize,
    buffer: BytesMut,
    /// How much of the buffer is known to hold no end of the frame.
    searched: usize,
    /// Whether the bytes up to the next delimiter, start mark or pause belong to a frame that is lost.
    is_skipping: bool,
    /// The rest of a counted frame that is too long.
    skipped_bytes: usize,
    /// How much of the buffer was reported as a damaged frame, and is now searched for a start mark.
    reported_bytes: usize,
    stray_bytes: usize,
}

impl FrameSplitter {
    pub(crate) fn new(framing: Framing, max_bytes: usize) -> Self {
        Self {
            framing,
            max_bytes,
            buffer: BytesMut::new(),
            searched: 0,
            is_skipping: false,
            skipped_bytes: 0,
            reported_bytes: 0,
            stray_bytes: 0,
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the bytes that are not part of a returned frame yet.
    pub(crate) fn pending(&self) -> &[u8] {
        &self.buffer
    }

    /// Treats the bytes up to the next end of a frame as the rest of one whose beginning was missed.
    pub(crate) fn skip_frame(&mut self) {
        self.is_skipping = true;
    }

    pub(crate) fn is_skipping(&self) -> bool {
        self.is_skipping
    }

    /// Returns whether a frame has begun.
    pub(crate) fn is_within_frame(&self) -> bool {
        !self.buffer.is_empty() || self.is_skipping || self.skipped_bytes > 0
    }

    /// Returns the number of bytes that were skipped before a start mark since the last call, without white space.
    pub(crate) fn take_stray_bytes(&mut self) -> usize {
        std::mem::take(&mut self.stray_bytes)
    }

    /// Takes the next frame out of the buffer.
    pub(crate) fn next_frame(&mut self) -> Option<Frame> {
        loop {
            let skipped = self.skipped_bytes.min(self.buffer.len());
            self.buffer.advance(skipped);
            self.skipped_bytes -= skipped;
            if !self.seek_start() {
                return None;
            }

            let is_reported = self.reported_bytes > 0;
            let frame = match self.bounds() {
                FrameBounds::Delimited(end) => {
                    let size = end + self.framing.tail_bytes() - self.framing.inner_checksum_bytes();
                    if self.buffer.len() < size {
                        return None;
                    }
                    self.take_delimited(end, size)
                }
                FrameBounds::Interrupted(position) => self.take_interrupted(position),
                FrameBounds::Counted { header, length } if length > self.max_bytes => {
                    Some(self.skip_counted(header, length))
                }
                FrameBounds::Counted { header, length } => {
                    let size = header + length + self.counted_tail_bytes();
                    if self.buffer.len() < size {
                        return None;
                    }
                    Some(self.take_frame(header..header + length, size))
                }
                FrameBounds::Unknown if self.buffer.len() >= self.search_limit() => self.skip_endless(),
                FrameBounds::Unknown => {
                    self.searched = self.buffer.len();
                    return None;
                }
            };

            if let Some(frame) = frame
                && (frame.damage.is_none() || !is_reported)
            {
                return Some(frame);
            }
        }
    }

    /// Ends the frame that has begun. Call it only after [`Self::next_frame`] has returned `None`.
    pub(crate) fn end_frame(&mut self, end: FrameEnd) -> Option<Frame> {
        let is_lost = self.is_skipping || self.reported_bytes > 0;
        let header = self.framing.start.len();
        let size = self.buffer.len();
        let tail = if self.framing.pause().is_some() { self.framing.tail_bytes() } else { 0 };

        let frame = if is_lost || size == 0 {
            None
        } else if !self.buffer.starts_with(&self.framing.start) {
            self.skip_stray(size);
            None
        } else if self.is_ended_by(end) && size >= header + tail {
            Some(self.take_frame(header..size - tail, size))
        } else {
            Some(Frame::cut_off(self.take(size)))
        };

        self.take(self.buffer.len());
        self.is_skipping = false;
        self.skipped_bytes = 0;
        frame
    }

    /// Returns whether the frame in the buffer is complete if nothing follows it.
    fn is_ended_by(&self, end: FrameEnd) -> bool {
        let framing = &self.framing;
        match (framing.boundary, end) {
            (_, FrameEnd::Broken) => false,
            (Boundary::Pause(_), _) => true,
            (Boundary::Syslog, _) => octet_count(&self.buffer).is_none(),
            // Senders leave out the last delimiter of a datagram, unless they mark their frames in other ways too.
            (Boundary::Lines | Boundary::Delimiter, FrameEnd::Datagram) => {
                !framing.has_start() && framing.tail_bytes() == framing.delimiter.len()
            }
            _ => false,
        }
    }

    /// Skips to the next start mark. Returns whether a frame may begin at the beginning of the buffer.
    fn seek_start(&mut self) -> bool {
        let start = &self.framing.start;
        // A frame that ends with a pause may contain any bytes, so its rest is not searched.
        if start.is_empty() || (self.is_skipping && self.framing.pause().is_some()) {
            return true;
        }

        let Some(position) = memmem::find(&self.buffer, start) else {
            // The buffer may end with a part of the mark.
            self.skip_stray(self.buffer.len().saturating_sub(start.len() - 1));
            return false;
        };
        if position > 0 {
            self.skip_stray(position);
        }
        self.is_skipping = false;
        true
    }

    fn skip_stray(&mut self, count: usize) {
        if !self.is_skipping {
            let unreported = &self.buffer[self.reported_bytes.min(count)..count];
            self.stray_bytes += unreported.iter().filter(|byte| !byte.is_ascii_whitespace()).count();
        }
        self.take(count);
    }

    fn bounds(&self) -> FrameBounds {
        let start = self.framing.start.len();
        match self.framing.boundary {
            Boundary::Lines | Boundary::Delimiter => self.delimited_bounds(),
            Boundary::Syslog => match octet_count(&self.buffer) {
                Some(bounds) if !self.is_skipping => bounds,
                _ => self.delimited_bounds(),
            },
            Boundary::Length(length) if !self.is_skipping => FrameBounds::Counted { header: start, length },
            Boundary::LengthPrefix(size) if !self.is_skipping && self.buffer.len() >= start + size => {
                let length = (&self.buffer[start..]).get_uint(size) as usize;
                FrameBounds::Counted { header: start + size, length }
            }
            _ => FrameBounds::Unknown,
        }
    }

    /// Finds the delimiter or the next start mark, whichever is complete first.
    fn delimited_bounds(&self) -> FrameBounds {
        let start = &self.framing.start;
        let from = self.searched.saturating_sub(self.longest_mark()).max(start.len());
        let mut unsearched = &self.buffer[from..self.buffer.len().min(self.search_limit())];

        let next_start = if start.is_empty() { None } else { memmem::find(unsearched, start) };
        if let Some(position) = next_start {
            unsearched = &unsearched[..position + start.len()];
        }

        match (self.framing.find_delimiter(unsearched), next_start) {
            (Some(position), _) => FrameBounds::Delimited(from + position),
            (None, Some(position)) => FrameBounds::Interrupted(from + position),
            (None, None) => FrameBounds::Unknown,
        }
    }

    fn longest_mark(&self) -> usize {
        self.framing.start.len().max(self.framing.delimiter.len())
    }

    /// Returns the number of bytes within which a frame must show its end.
    fn search_limit(&self) -> usize {
        self.framing.start.len() + MAX_COUNT_DIGITS + self.max_bytes + self.framing.tail_bytes() + 1
    }

    /// Returns the number of bytes that follow a counted message. Syslog has its delimiter only without a count.
    fn counted_tail_bytes(&self) -> usize {
        self.framing.tail_bytes() - self.framing.delimiter.len()
    }

    fn take(&mut self, count: usize) -> Bytes {
        self.searched = 0;
        self.reported_bytes = self.reported_bytes.saturating_sub(count);
        self.buffer.split_to(count).freeze()
    }

    /// Takes the frame of `size` bytes whose delimiter begins at `end`. Returns `None` if it is empty or skipped.
    fn take_delimited(&mut self, end: usize, size: usize) -> Option<Frame> {
        let header = self.framing.start.len();
        if std::mem::take(&mut self.is_skipping) || end == header {
            self.take(size);
            return None;
        }

        let checksum_bytes = self.framing.inner_checksum_bytes();
        if end < header + checksum_bytes {
            return Some(Frame::cut_off(self.take(size)));
        }
        Some(self.take_frame(header..end - checksum_bytes, size))
    }

    /// Takes a frame up to the start mark at `position`. Returns `None` if that only repeats its own.
    fn take_interrupted(&mut self, position: usize) -> Option<Frame> {
        let content = self.take(position);
        if content == self.framing.start { None } else { Some(Frame::cut_off(content)) }
    }

    /// Takes the frame of `size` bytes, and returns its `message` if it is intact.
    fn take_frame(&mut self, message: Range<usize>, size: usize) -> Frame {
        if message.len() > self.max_bytes {
            return Frame::damaged(self.take(size).slice(message), self.size_error());
        }
        let Err(damage) = self.framing.verify(&self.buffer[..size], message.clone()) else {
            return Frame { content: self.take(size).slice(message), damage: None };
        };
        if !self.framing.has_start() || size > MAX_RESCAN_BYTES {
            return Frame::damaged(self.take(size), damage);
        }

        // The mark may have been a byte of another message, or a byte was lost. The next frame then begins within this one.
        let content = Bytes::copy_from_slice(&self.buffer[..size]);
        if self.reported_bytes == 0 {
            self.reported_bytes = size;
        }
        self.take(1);
        Frame::damaged(content, damage)
    }

    /// Begins to skip a counted frame that is too long.
    fn skip_counted(&mut self, header: usize, length: usize) -> Frame {
        let frame = Frame::damaged(Bytes::copy_from_slice(&self.buffer[..header]), self.size_error());
        if self.framing.has_start() {
            // Such a length is more likely noise than true, so the next mark is a better guide.
            self.is_skipping = true;
            self.take(1);
        } else {
            self.skipped_bytes = length.saturating_add(self.counted_tail_bytes());
            self.take(header);
        }
        frame
    }

    /// Skips a part of a frame that shows no end. Returns that part if it is the first.
    fn skip_endless(&mut self) -> Option<Frame> {
        // The last bytes may be the beginning of a mark.
        let content = self.take(self.search_limit() - self.longest_mark());
        if std::mem::replace(&mut self.is_skipping, true) {
            return None;
        }
        Some(Frame::damaged(content, self.size_error()))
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
