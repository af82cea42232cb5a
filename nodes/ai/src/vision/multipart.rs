//! Reassembles the parts of a `multipart/x-mixed-replace` response from the chunks in which it arrives (RFC 2046, 5.1).
//!
//! ```text
//! --frame                      the delimiter
//! Content-Length: 10849        without this line the part ends before the next delimiter
//!
//! ff d8 ... ff d9
//! --frame
//! ```

use bytes::{Bytes, BytesMut};
use kailash_core::{Error, ErrorKind, Result, Retry};

/// The maximum size of a part: 16 MiB.
const MAX_PART_BYTES: usize = 16 << 20;
/// The maximum number of bytes before the content of a part: 8 KiB.
const MAX_HEADER_BYTES: usize = 8 << 10;
/// The separator between the header of a part and its content.
const HEADER_END: &[u8] = b"\r\n\r\n";

/// An incremental parser for one response.
pub(super) struct MultipartParser {
    delimiter: Vec<u8>,
    /// Received bytes that have not been returned yet.
    buffer: BytesMut,
    state: ParseState,
}

/// The element that the parser expects at the start of the buffer.
#[derive(Clone, Copy)]
enum ParseState {
    /// The delimiter and header of a part.
    Header,
    /// Content of a known length.
    Sized(usize),
    /// Content up to a delimiter, which does not start in the first `searched` bytes.
    Delimited { searched: usize },
}

impl MultipartParser {
    /// Creates a parser for `content_type`, or returns `None` if it is not `multipart/x-mixed-replace` with a boundary.
    pub(super) fn from_content_type(content_type: &str) -> Option<Self> {
        let (kind, parameters) = content_type.split_once(';')?;
        let boundary = parameters.split(';').find_map(|parameter| {
            let (name, value) = parameter.split_once('=')?;
            name.trim().eq_ignore_ascii_case("boundary").then(|| value.trim().trim_matches('"'))
        });
        let boundary = boundary.filter(|boundary| !boundary.is_empty())?;
        // Some cameras include the dashes of the delimiter in the boundary.
        let dashes = if boundary.starts_with("--") { "" } else { "--" };
        let delimiter = format!("{dashes}{boundary}").into_bytes();
        kind.trim().eq_ignore_ascii_case("multipart/x-mixed-replace").then(|| Self {
            delimiter,
            buffer: BytesMut::new(),
            state: ParseState::Header,
        })
    }

    /// Appends the next chunk of the response.
    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    /// Returns the content of the next part, if it is complete.
    ///
    /// # Errors
    /// Kind `Limit`, code `multipart.size`.
    pub(super) fn next_part(&mut self) -> Result<Option<Bytes>> {
        if let ParseState::Header = self.state {
            self.read_header()?;
        }
        let length = match self.state {
            ParseState::Header => None,
            ParseState::Sized(length) => (length <= self.buffer.len()).then_some(length),
            ParseState::Delimited { searched } => self.delimited_length(searched),
        };
        if let Some(length) = length {
            self.state = ParseState::Header;
            return Ok(Some(self.buffer.split_to(length).freeze()));
        }
        if self.buffer.len() > MAX_PART_BYTES { Err(too_large("a part", MAX_PART_BYTES)) } else { Ok(None) }
    }

    /// Consumes the header of a part, if it is complete.
    fn read_header(&mut self) -> Result<()> {
        let Some(end) = self.header_end() else {
            let is_long = self.buffer.len() > MAX_HEADER_BYTES;
            return if is_long { Err(too_large("the header of a part", MAX_HEADER_BYTES)) } else { Ok(()) };
        };
        self.state = match content_length(&self.buffer.split_to(end)) {
            Some(length) if length > MAX_PART_BYTES => return Err(too_large("a part", MAX_PART_BYTES)),
            Some(length) => ParseState::Sized(length),
            None => ParseState::Delimited { searched: 0 },
        };
        Ok(())
    }

    fn header_end(&self) -> Option<usize> {
        let start = find(&self.buffer, &self.delimiter)?;
        Some(start + find(&self.buffer[start..], HEADER_END)? + HEADER_END.len())
    }

    /// Returns the length of the content before the next delimiter, if that delimiter has arrived.
    fn delimited_length(&mut self, searched: usize) -> Option<usize> {
        let Some(offset) = find(&self.buffer[searched..], &self.delimiter) else {
            // The buffer may end with the start of a delimiter.
            let searched = (self.buffer.len() + 1).saturating_sub(self.delimiter.len());
            self.state = ParseState::Delimited { searched };
            return None;
        };
        let content = &self.buffer[..searched + offset];
        Some(content.strip_suffix(b"\r\n").unwrap_or(content).len())
    }
}

fn find(bytes: &[u8], needle: &[u8]) -> Option<usize> {
    bytes.windows(needle.len()).position(|window| window == needle)
}

fn content_length(head: &[u8]) -> Option<usize> {
    String::from_utf8_lossy(head).lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.trim().eq_ignore_ascii_case("content-length").then_some(value)?.trim().parse().ok()
    })
}

fn too_large(subject: &str, max: usize) -> Error {
    let message = format!("{subject} is larger than {max} bytes");
    Error::new(ErrorKind::Limit, "multipart.size", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("lower the resolution of the camera")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MEDIA: &str = "Multipart/X-Mixed-Replace; charset=x; Boundary=\"frame\"";
    const BODY: &[u8] = b"before\r\n--frame\r\nContent-Type: image/jpeg\r\ncontent-length: 9\r\n\r\n1\r\n\r\n--fr\r\n\
        --frame\r\n\r\n2\r\n--fram\r\n\r\n--frame\r\nContent-Length: 0\r\n\r\n\r\n--frame\r\nContent-Length: 1\r\n\r\n4";

    fn parts(chunks: impl IntoIterator<Item = &'static [u8]>) -> Vec<Bytes> {
        let mut parts = MultipartParser::from_content_type(MEDIA).unwrap();
        let mut all = Vec::new();
        for chunk in chunks {
            parts.push(chunk);
            while let Some(part) = parts.next_part().unwrap() {
                all.push(part);
            }
        }
        all
    }

    proptest! {
        #[test]
        fn parts_do_not_depend_on_chunk_boundaries(cuts in prop::collection::btree_set(0..BODY.len(), 0..20)) {
            let ends = cuts.iter().copied().chain([BODY.len()]);
            let chunks = cuts.iter().copied().zip(ends.skip(1)).map(|(from, to)| &BODY[from..to]);
            let first = &BODY[..cuts.first().copied().unwrap_or(BODY.len())];
            let expected: [&[u8]; 4] = [b"1\r\n\r\n--fr", b"2\r\n--fram\r\n", b"", b"4"];
            prop_assert_eq!(parts([first].into_iter().chain(chunks)), expected);
        }
    }

    #[test]
    fn content_type_needs_a_multipart_boundary() {
        let empty = "multipart/x-mixed-replace; boundary=";
        for content_type in ["image/jpeg", "multipart/x-mixed-replace", empty, "a; boundary=b"] {
            assert!(MultipartParser::from_content_type(content_type).is_none(), "{content_type}");
        }
        let with_dashes =
            MultipartParser::from_content_type("multipart/x-mixed-replace;boundary=--frame").unwrap();
        assert_eq!(with_dashes.delimiter, b"--frame");
    }

    #[test]
    fn oversized_header_or_part_is_rejected() {
        let mut parts = MultipartParser::from_content_type(MEDIA).unwrap();
        parts.push(&vec![b'x'; MAX_HEADER_BYTES + 1]);
        assert_eq!(parts.next_part().unwrap_err().code(), "multipart.size");
        for head in ["--frame\r\nContent-Length: 99999999\r\n\r\n", "--frame\r\n\r\n"] {
            let mut parts = MultipartParser::from_content_type(MEDIA).unwrap();
            parts.push(head.as_bytes());
            parts.push(&vec![b'x'; MAX_PART_BYTES + 1]);
            assert_eq!(parts.next_part().unwrap_err().code(), "multipart.size");
        }
    }
}
