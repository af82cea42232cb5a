//! Where a table comes from, as a reader of UTF-8: files and bytes, unpacked and decoded.
//!
//! ```text
//! file or bytes ──by its first bytes──> gzip, zstd or as it is ──> Transcoder ──> UTF-8
//! ```

use std::{
    io::{self, Cursor, Read},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use encoding_rs::{Decoder, DecoderResult};
use kailash_core::{Error, Result};

use super::zstd::ZstdReader;
use crate::data::{encoding::Encoding, files};

/// Bytes that are looked at to recognise an encoding.
const SAMPLE_BYTES: usize = 64 << 10;

/// What a table is read from.
#[derive(Clone, Debug)]
pub(super) enum Input {
    File(PathBuf),
    /// Bytes, and the name that messages call them by.
    Bytes(Arc<[u8]>, PathBuf),
}

/// How the bytes of an input are packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Plain,
    Gzip,
    Zstd,
}

impl Input {
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::File(path) | Self::Bytes(_, path) => path,
        }
    }

    /// How the input is packed, and a reader of its bytes from the first one. Blocks.
    pub(super) fn open(&self) -> Result<(Packing, Box<dyn Read + Send>)> {
        let mut source: Box<dyn Read + Send> = match self {
            Self::File(path) => Box::new(files::open(path)?),
            Self::Bytes(bytes, _) => Box::new(Cursor::new(Arc::clone(bytes))),
        };
        let mut head = Vec::new();
        (&mut source).take(4).read_to_end(&mut head).map_err(|error| failure(self.path(), error))?;
        let packing = match head.as_slice() {
            [0x1f, 0x8b, ..] => Packing::Gzip,
            [0x28, 0xb5, 0x2f, 0xfd] => Packing::Zstd,
            _ => Packing::Plain,
        };
        if let Some((name, way)) = foreign(&head) {
            let message = format!("the file is {name}, not a table of text");
            return Err(Error::invalid("table.format", message)
                .at(self.path().display().to_string())
                .with_hint(way));
        }
        Ok((packing, Box::new(Cursor::new(head).chain(source))))
    }
}

/// Files that people take for tables, and what to do with them.
fn foreign(head: &[u8]) -> Option<(&'static str, &'static str)> {
    match head {
        _ if super::is_workbook(head) => Some(("a workbook in a pipe", "save it to a file first")),
        b"%PDF" => Some(("a PDF", "export the table as CSV")),
        b"PAR1" => Some(("a Parquet file", "export it as CSV")),
        _ => None,
    }
}

/// A reader of the unpacked bytes that gives `limit` bytes at most.
pub(super) fn unpacked(packing: Packing, source: Box<dyn Read + Send>, limit: u64) -> Box<dyn Read + Send> {
    match packing {
        Packing::Plain => source,
        Packing::Gzip => Box::new(Bounded { source: flate2::read::MultiGzDecoder::new(source), left: limit }),
        Packing::Zstd => Box::new(Bounded { source: ZstdReader::new(source), left: limit }),
    }
}

/// A reader of what the file at `path` unpacks to. Blocks.
pub(in crate::data) fn open_unpacked(path: &Path) -> Result<Box<dyn Read + Send>> {
    let (packing, source) = Input::File(path.to_owned()).open()?;
    Ok(unpacked(packing, source, u64::MAX))
}

/// The error of a failed read of `path`; what a reader of ours said stays as it is.
pub(in crate::data) fn failure(path: &Path, error: io::Error) -> Error {
    match error.downcast::<Error>() {
        Ok(ours) => ours.at(path.display().to_string()),
        Err(error) => Error::io(path, error),
    }
}

/// A reader that fails behind its limit, against small files that unpack to no end.
struct Bounded<R> {
    source: R,
    left: u64,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.left = self.left.checked_sub(read as u64).ok_or_else(|| {
            io::Error::other(
                Error::new(
                    kailash_core::ErrorKind::Limit,
                    "file.too_large",
                    "the unpacked file is too large",
                )
                .with_retry(kailash_core::Retry::Never)
                .with_hint("connect the output as a stream, or raise `max_bytes`"),
            )
        })?;
        Ok(read)
    }
}

/// A reader that makes UTF-8 of text in any encoding.
///
/// Without a declared encoding the first byte that is not ASCII decides, with what follows it: up to there all
/// encodings agree, so that a long file is read once.
pub(in crate::data) struct Transcoder {
    source: Box<dyn Read + Send>,
    declared: Option<Encoding>,
    state: State,
    /// What was read and is not given yet.
    raw: Vec<u8>,
    found: Arc<OnceLock<Encoding>>,
}

enum State {
    Begin,
    /// Only ASCII so far, with this byte at the end.
    Ascii(u8),
    Utf8,
    Other(Box<Decoder>, Encoding),
    End,
}

impl Transcoder {
    /// Decodes `source`. What is recognised goes to `found`.
    pub(in crate::data) fn new(
        source: Box<dyn Read + Send>,
        declared: Option<Encoding>,
        found: Arc<OnceLock<Encoding>>,
    ) -> Self {
        Self { source, declared, state: State::Begin, raw: Vec::new(), found }
    }

    /// Reads until `wanted` bytes are there, or the end. Whether it is the end.
    fn gather(&mut self, wanted: usize) -> io::Result<bool> {
        let missing = wanted.saturating_sub(self.raw.len()) as u64;
        let read = (&mut self.source).take(missing).read_to_end(&mut self.raw)?;
        Ok((read as u64) < missing)
    }

    fn decide(&mut self, encoding: Encoding) {
        // Set once: nothing else decides.
        let _first = self.found.set(encoding);
        self.state = match encoding.is_utf_8() {
            true => State::Utf8,
            false => State::Other(Box::new(encoding.decoder()), encoding),
        };
    }

    fn begin(&mut self) -> io::Result<()> {
        self.gather(4)?;
        if let Some((encoding, mark)) = Encoding::of_mark(&self.raw) {
            self.raw.drain(..mark);
            self.decide(encoding);
        } else if let Some(declared) = self.declared {
            self.decide(declared);
        } else if self.raw.contains(&0) {
            self.gather(SAMPLE_BYTES)?;
            let encoding = Encoding::recognise(&self.raw).map_err(io::Error::other)?;
            self.decide(encoding);
        } else {
            self.state = State::Ascii(b'\n');
        }
        Ok(())
    }

    /// Gives what was read already, or reads.
    fn pass(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.raw.is_empty() {
            return self.source.read(buffer);
        }
        let count = self.raw.len().min(buffer.len());
        buffer[..count].copy_from_slice(&self.raw[..count]);
        self.raw.drain(..count);
        Ok(count)
    }
}

impl Read for Transcoder {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match &mut self.state {
                State::Begin => self.begin()?,
                State::Utf8 => return self.pass(buffer),
                State::End => return Ok(0),
                State::Ascii(last) => {
                    let last = *last;
                    let count = self.pass(buffer)?;
                    let first = encoding_rs::Encoding::ascii_valid_up_to(&buffer[..count]);
                    if first == count {
                        self.state = State::Ascii(buffer[..count].last().copied().unwrap_or(last));
                        return Ok(count);
                    }
                    let before = if first > 0 { buffer[first - 1] } else { last };
                    // What follows is decided on, then given.
                    self.raw.splice(..0, buffer[first..count].iter().copied());
                    self.gather(SAMPLE_BYTES)?;
                    // The letter before it shows whether the byte is one as well.
                    let sample = [&[before], self.raw.as_slice()].concat();
                    let encoding = Encoding::recognise(&sample).map_err(io::Error::other)?;
                    self.decide(encoding);
                    if first > 0 {
                        return Ok(first);
                    }
                }
                State::Other(decoder, encoding) => {
                    let encoding = *encoding;
                    let is_end = match self.raw.is_empty() {
                        true => {
                            let wanted = (buffer.len() / 3).clamp(16, SAMPLE_BYTES);
                            self.raw.resize(wanted, 0);
                            let count = self.source.read(&mut self.raw)?;
                            self.raw.truncate(count);
                            count == 0
                        }
                        false => false,
                    };
                    let (result, read, written) =
                        decoder.decode_to_utf8_without_replacement(&self.raw, buffer, is_end);
                    self.raw.drain(..read);
                    if let DecoderResult::Malformed(..) = result {
                        let message = format!("the file is not {}", encoding.name());
                        return Err(io::Error::other(
                            Error::invalid("text.encoding", message)
                                .with_hint("set `encoding` to the one that the file is in"),
                        ));
                    }
                    if is_end && result == DecoderResult::InputEmpty {
                        self.state = State::End;
                    }
                    if written > 0 || is_end {
                        return Ok(written);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8], declared: Option<&str>) -> Result<(String, Option<Encoding>)> {
        let (source, found) = (Box::new(Cursor::new(bytes.to_vec())), Arc::default());
        let declared = declared.map(|name| name.parse().unwrap());
        let mut text = Vec::new();
        let mut reader = Transcoder::new(source, declared, Arc::clone(&found));
        // Small pieces, so that characters are cut everywhere.
        let mut piece = [0; 16];
        loop {
            match reader.read(&mut piece).map_err(|error| failure("t.csv".as_ref(), error))? {
                0 => return Ok((String::from_utf8(text).unwrap(), found.get().copied())),
                count => text.extend_from_slice(&piece[..count]),
            }
        }
    }

    #[test]
    fn text_becomes_utf_8_whatever_it_was_in() {
        let text = "id;Größe\r\n1;5 € für Zoë\r\n".repeat(9);
        for name in ["utf-8", "utf-8-sig", "utf-16", "utf-16be", "windows-1252"] {
            let encoding: Encoding = name.parse().unwrap();
            let bytes = [encoding.prefix(), &encoding.encode(&text).unwrap()].concat();
            assert_eq!(decode(&bytes, Some(name)).unwrap().0, text, "{name}");
            assert_eq!(decode(&bytes, None).unwrap().0, text, "{name} recognised");
        }
        assert_eq!(decode(b"plain", None).unwrap(), ("plain".to_owned(), None));
    }

    #[test]
    fn a_small_file_does_not_unpack_to_no_end() {
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        io::Write::write_all(&mut packed, &vec![b'x'; 1 << 20]).unwrap();
        let packed = packed.finish().unwrap();
        let mut source = unpacked(Packing::Gzip, Box::new(Cursor::new(packed)), 1000);
        let error = failure("t.gz".as_ref(), source.read_to_end(&mut Vec::new()).unwrap_err());
        assert_eq!(error.code(), "file.too_large");
    }
}
