//! Converts text to UTF-8 while it is read.

use std::{
    io::{self, Read},
    sync::{Arc, OnceLock},
};

use encoding_rs::{Decoder, DecoderResult};
use kailash_core::Error;

use super::input::{cut_off_error, defer_cut_off};
use crate::encoding::Encoding;

/// Number of bytes sampled to detect the encoding.
const SAMPLE_BYTES: usize = 64 << 10;
/// Number of bytes sampled to tell UTF-16 from damaged UTF-8.
const UTF_16_SAMPLE_BYTES: usize = 1024;

/// A reader that converts text in any encoding to UTF-8.
///
/// Without a declared encoding, detection starts at the first non-ASCII byte. All encodings agree up to that point, so
/// a long file is read only once.
pub(crate) struct Transcoder {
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
    /// The text has ended within a character.
    CutOff(Encoding),
}

impl Transcoder {
    /// Creates a reader that decodes `source`. The encoding in use is stored in `detected`.
    pub(crate) fn new(
        source: Box<dyn Read + Send>,
        declared: Option<Encoding>,
        detected: Arc<OnceLock<Encoding>>,
    ) -> Self {
        Self { source, declared, state: TranscoderState::Start, raw: Vec::new(), detected }
    }

    /// Reads until `target` bytes are buffered. Returns whether the input has ended.
    fn fill(&mut self, target: usize) -> io::Result<bool> {
        let missing = target.saturating_sub(self.raw.len()) as u64;
        let read = defer_cut_off((&mut self.source).take(missing).read_to_end(&mut self.raw))?;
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
            if declared.is_utf_8() && self.raw.contains(&0) {
                self.fill(UTF_16_SAMPLE_BYTES)?;
            }
            self.set_encoding(Encoding::of_text(&self.raw, declared).0);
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
                TranscoderState::CutOff(encoding) => {
                    return Err(cut_off_error(&format!("a character of {}", encoding.name())));
                }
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
                            let count = self.source.read(&mut self.raw).inspect_err(|_| self.raw.clear())?;
                            self.raw.truncate(count);
                            count == 0
                        }
                        false => false,
                    };
                    let (result, read, written) =
                        decoder.decode_to_utf8_without_replacement(&self.raw, buffer, is_end);
                    self.raw.drain(..read);
                    if let DecoderResult::Malformed(..) = result {
                        if is_end {
                            self.state = TranscoderState::CutOff(encoding);
                            continue;
                        }
                        let message = format!("the file is not {}", encoding.name());
                        return Err(io::Error::other(
                            Error::invalid("text.encoding", message)
                                .with_hint("save the file as UTF-8, or set `encoding` to its encoding"),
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
    use std::io::Cursor;

    use kailash_core::Result;

    use super::*;
    use crate::table::read_error;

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
}
