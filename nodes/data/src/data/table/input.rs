//! Table input: opens a file or byte buffer, decompresses it and transcodes it to UTF-8.
//!
//! ```text
//! file or bytes ──magic bytes──> gzip, zstd or uncompressed ──> Transcoder ──> UTF-8
//! ```

use std::{
    io::{self, Cursor, Read},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use encoding_rs::{Decoder, DecoderResult};
use kailash_core::{Error, Result};
use kailash_nodes_kit::files;

use super::zstd::ZstdReader;
use crate::data::encoding::Encoding;

/// Number of bytes sampled to detect the encoding.
const SAMPLE_BYTES: usize = 64 << 10;

/// The source of a table.
#[derive(Clone, Debug)]
pub(super) enum TableInput {
    File(PathBuf),
    /// Bytes in memory, and the name to use in messages.
    Bytes(Arc<[u8]>, PathBuf),
}

/// The compression of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CompressionFormat {
    Uncompressed,
    Gzip,
    Zstd,
}

impl TableInput {
    pub(super) fn path(&self) -> &Path {
        match self {
            Self::File(path) | Self::Bytes(_, path) => path,
        }
    }

    /// Returns the compression of the input and a reader positioned at its first byte. Blocks.
    pub(super) fn open(&self) -> Result<(CompressionFormat, Box<dyn Read + Send>)> {
        let mut source: Box<dyn Read + Send> = match self {
            Self::File(path) => Box::new(files::open(path)?),
            Self::Bytes(bytes, _) => Box::new(Cursor::new(Arc::clone(bytes))),
        };
        let mut head = Vec::new();
        (&mut source).take(4).read_to_end(&mut head).map_err(|error| read_error(self.path(), error))?;
        let compression = match head.as_slice() {
            [0x1f, 0x8b, ..] => CompressionFormat::Gzip,
            [0x28, 0xb5, 0x2f, 0xfd] => CompressionFormat::Zstd,
            _ => CompressionFormat::Uncompressed,
        };
        if let Some((name, hint)) = unsupported_format(&head) {
            let message = format!("the file is {name}, not a text table");
            return Err(Error::invalid("table.format", message)
                .at(self.path().display().to_string())
                .with_hint(hint));
        }
        Ok((compression, Box::new(Cursor::new(head).chain(source))))
    }
}

/// Recognizes unsupported formats that users mistake for tables. Returns a description and a hint.
fn unsupported_format(head: &[u8]) -> Option<(&'static str, &'static str)> {
    match head {
        _ if files::is_workbook(head) => Some(("a workbook in a pipe", "save it to a file first")),
        b"%PDF" => Some(("a PDF", "export the table as CSV")),
        b"PAR1" => Some(("a Parquet file", "export it as CSV")),
        _ => None,
    }
}

/// Wraps `source` in a decompressor that fails after `limit` bytes of output.
pub(super) fn decompress(
    compression: CompressionFormat,
    source: Box<dyn Read + Send>,
    limit: u64,
) -> Box<dyn Read + Send> {
    match compression {
        CompressionFormat::Uncompressed => source,
        CompressionFormat::Gzip => {
            Box::new(LimitedReader { source: flate2::read::MultiGzDecoder::new(source), remaining: limit })
        }
        CompressionFormat::Zstd => {
            Box::new(LimitedReader { source: ZstdReader::new(source), remaining: limit })
        }
    }
}

/// Opens the file at `path` and decompresses it if needed. Blocks.
pub(in crate::data) fn open_decompressed(path: &Path) -> Result<Box<dyn Read + Send>> {
    let (compression, source) = TableInput::File(path.to_owned()).open()?;
    Ok(decompress(compression, source, u64::MAX))
}

/// Converts a read error for `path`. A wrapped [`Error`] from one of this crate's readers is preserved.
pub(in crate::data) fn read_error(path: &Path, error: io::Error) -> Error {
    match error.downcast::<Error>() {
        Ok(inner) => inner.at(path.display().to_string()),
        Err(error) => Error::io(path, error),
    }
}

/// A reader that fails beyond a size limit, as protection against decompression bombs.
struct LimitedReader<R> {
    source: R,
    remaining: u64,
}

impl<R: Read> Read for LimitedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.remaining = self.remaining.checked_sub(read as u64).ok_or_else(|| {
            io::Error::other(
                Error::new(
                    kailash_core::ErrorKind::Limit,
                    "file.too_large",
                    "the decompressed file is too large",
                )
                .with_retry(kailash_core::Retry::Never)
                .with_hint("connect the output as a stream, or raise `max_bytes`"),
            )
        })?;
        Ok(read)
    }
}

/// A reader that converts text in any encoding to UTF-8.
///
/// Without a declared encoding, detection starts at the first non-ASCII byte. All encodings agree up to that point, so
/// a long file is read only once.
pub(in crate::data) struct Transcoder {
    source: Box<dyn Read + Send>,
    declared: Option<Encoding>,
    state: TranscoderState,
    /// Bytes that were read but not yet returned.
    raw: Vec<u8>,
    detected: Arc<OnceLock<Encoding>>,
}

enum TranscoderState {
    Start,
    /// Only ASCII so far. Holds the last byte.
    Ascii(u8),
    Utf8,
    Other(Box<Decoder>, Encoding),
    End,
}

impl Transcoder {
    /// Creates a reader that decodes `source`. The encoding in use is stored in `detected`.
    pub(in crate::data) fn new(
        source: Box<dyn Read + Send>,
        declared: Option<Encoding>,
        detected: Arc<OnceLock<Encoding>>,
    ) -> Self {
        Self { source, declared, state: TranscoderState::Start, raw: Vec::new(), detected }
    }

    /// Reads until `target` bytes are buffered. Returns whether the input has ended.
    fn fill(&mut self, target: usize) -> io::Result<bool> {
        let missing = target.saturating_sub(self.raw.len()) as u64;
        let read = (&mut self.source).take(missing).read_to_end(&mut self.raw)?;
        Ok((read as u64) < missing)
    }

    fn set_encoding(&mut self, encoding: Encoding) {
        // This is the only place that sets it, and it runs once.
        let _first = self.detected.set(encoding);
        self.state = match encoding.is_utf_8() {
            true => TranscoderState::Utf8,
            false => TranscoderState::Other(Box::new(encoding.decoder()), encoding),
        };
    }

    fn detect_at_start(&mut self) -> io::Result<()> {
        self.fill(4)?;
        if let Some((encoding, bom_len)) = Encoding::from_bom(&self.raw) {
            self.raw.drain(..bom_len);
            self.set_encoding(encoding);
        } else if let Some(declared) = self.declared {
            self.set_encoding(declared);
        } else if self.raw.contains(&0) {
            self.fill(SAMPLE_BYTES)?;
            let encoding = Encoding::detect(&self.raw).map_err(io::Error::other)?;
            self.set_encoding(encoding);
        } else {
            self.state = TranscoderState::Ascii(b'\n');
        }
        Ok(())
    }

    /// Returns buffered bytes if there are any, and otherwise reads from the source.
    fn read_through(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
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
                TranscoderState::Start => self.detect_at_start()?,
                TranscoderState::Utf8 => return self.read_through(buffer),
                TranscoderState::End => return Ok(0),
                TranscoderState::Ascii(last) => {
                    let last = *last;
                    let count = self.read_through(buffer)?;
                    let first = encoding_rs::Encoding::ascii_valid_up_to(&buffer[..count]);
                    if first == count {
                        self.state = TranscoderState::Ascii(buffer[..count].last().copied().unwrap_or(last));
                        return Ok(count);
                    }
                    let previous = if first > 0 { buffer[first - 1] } else { last };
                    // Buffer the rest until its encoding is detected.
                    self.raw.splice(..0, buffer[first..count].iter().copied());
                    self.fill(SAMPLE_BYTES)?;
                    // The preceding byte helps to determine whether this one is a letter.
                    let sample = [&[previous], self.raw.as_slice()].concat();
                    let encoding = Encoding::detect(&sample).map_err(io::Error::other)?;
                    self.set_encoding(encoding);
                    if first > 0 {
                        return Ok(first);
                    }
                }
                TranscoderState::Other(decoder, encoding) => {
                    let encoding = *encoding;
                    let is_end = match self.raw.is_empty() {
                        true => {
                            let target = (buffer.len() / 3).clamp(16, SAMPLE_BYTES);
                            self.raw.resize(target, 0);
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
                                .with_hint("set `encoding` to the encoding of the file"),
                        ));
                    }
                    if is_end && result == DecoderResult::InputEmpty {
                        self.state = TranscoderState::End;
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
        let source = Box::new(Cursor::new(bytes.to_vec()));
        let detected = Arc::default();
        let declared = declared.map(|name| name.parse().unwrap());
        let mut text = Vec::new();
        let mut reader = Transcoder::new(source, declared, Arc::clone(&detected));
        // Use small chunks, so that characters are split at many positions.
        let mut chunk = [0; 16];
        loop {
            match reader.read(&mut chunk).map_err(|error| read_error("t.csv".as_ref(), error))? {
                0 => return Ok((String::from_utf8(text).unwrap(), detected.get().copied())),
                count => text.extend_from_slice(&chunk[..count]),
            }
        }
    }

    #[test]
    fn every_encoding_is_transcoded_to_utf_8() {
        let text = "id;Größe\r\n1;5 € für Zoë\r\n".repeat(9);
        for name in ["utf-8", "utf-8-sig", "utf-16", "utf-16be", "windows-1252"] {
            let encoding: Encoding = name.parse().unwrap();
            let bytes = [encoding.bom(), &encoding.encode(&text).unwrap()].concat();
            assert_eq!(decode(&bytes, Some(name)).unwrap().0, text, "{name}");
            assert_eq!(decode(&bytes, None).unwrap().0, text, "{name} detected");
        }
        assert_eq!(decode(b"plain", None).unwrap(), ("plain".to_owned(), None));
    }

    #[test]
    fn decompression_stops_at_the_limit() {
        let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        io::Write::write_all(&mut compressed, &vec![b'x'; 1 << 20]).unwrap();
        let compressed = compressed.finish().unwrap();
        let mut source = decompress(CompressionFormat::Gzip, Box::new(Cursor::new(compressed)), 1000);
        let error = read_error("t.gz".as_ref(), source.read_to_end(&mut Vec::new()).unwrap_err());
        assert_eq!(error.code(), "file.too_large");
    }
}
