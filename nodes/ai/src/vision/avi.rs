//! Reads the frames of a Motion JPEG AVI file, with only one frame in memory at a time.
//!
//! ```text
//! RIFF 'AVI ' ┬ LIST 'hdrl' ── avih (the frame interval), ...
//!             ├ LIST 'movi' ┬ 00dc  01wb  00dc ...        a frame, audio, a frame
//!             │             └ LIST 'rec ' ── 00dc  01wb ...
//!             └ idx1
//! ```
//! The reader descends into every list and ignores its declared length, which is wrong in an interrupted recording.

use std::{fs::File, io, os::unix::fs::FileExt, path::PathBuf, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_nodes_kit::fingerprint::Fingerprint;

use super::picture::is_jpeg;

/// The maximum size of a frame: 64 MiB.
const MAX_FRAME_BYTES: u32 = 64 << 20;
/// `RIFF`, a length, `AVI `.
const SIGNATURE_BYTES: usize = 12;

/// An open AVI file. All reads block.
pub(super) struct AviReader {
    file: File,
    path: PathBuf,
    length: u64,
    /// The offset of the next chunk.
    offset: u64,
    /// The offset of the first chunk after the header.
    start: u64,
    frame_time: Duration,
}

/// The id and size of a chunk.
struct ChunkHeader {
    id: [u8; 4],
    size: u32,
    /// The offset of the next chunk. Chunks are padded to an even length.
    next: u64,
}

impl ChunkHeader {
    /// Returns whether the chunk is a video frame, such as `00dc` or `01db`.
    fn is_frame(&self) -> bool {
        self.id[..2].iter().all(u8::is_ascii_digit) && matches!(&self.id[2..], b"dc" | b"db")
    }
}

impl AviReader {
    /// Opens the file at `path` and resumes at byte `offset`; 0 is the start.
    ///
    /// # Errors
    /// Kind `Invalid`, code `video.format`, if it is not an AVI file.
    pub(super) fn open(path: PathBuf, offset: u64) -> Result<Self> {
        let failed = |error| Error::io(&path, error);
        let file = File::open(&path).map_err(failed)?;
        let length = file.metadata().map_err(failed)?.len();
        let mut avi = Self { file, path, length, offset: 0, start: 0, frame_time: Duration::ZERO };
        let signature = if length < SIGNATURE_BYTES as u64 { [0; SIGNATURE_BYTES] } else { avi.read()? };
        if !(signature.starts_with(b"RIFF") && signature.ends_with(b"AVI ")) {
            return Err(avi.format_error("not an AVI file"));
        }
        while let Some(chunk) = avi.next_chunk()? {
            if chunk.id == *b"avih" {
                let microseconds = u32::from_le_bytes(avi.read()?);
                avi.frame_time = Duration::from_micros(microseconds.into());
                avi.start = chunk.next;
                avi.offset = offset.max(avi.start);
                return Ok(avi);
            }
            avi.offset = chunk.next;
        }
        Err(avi.format_error("the AVI file has no header"))
    }

    /// Returns the frame interval, or zero if the file does not specify it.
    pub(super) fn frame_time(&self) -> Duration {
        self.frame_time
    }

    /// Returns the byte offset at which reading continues.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the fingerprint of the file up to the next chunk.
    pub(super) fn fingerprint(&self) -> Result<Fingerprint> {
        Fingerprint::from_file(&self.file, self.offset).map_err(|error| Error::io(&self.path, error))
    }

    /// Returns whether the next frame is the first.
    pub(super) fn is_at_start(&self) -> bool {
        self.offset == self.start
    }

    /// Seeks back to the first frame.
    pub(super) fn rewind(&mut self) {
        self.offset = self.start;
    }

    /// Returns the next frame as a JPEG file, or `None` after the last one. A truncated file yields its complete frames
    /// before the error.
    ///
    /// # Errors
    /// Kind `Invalid`: code `video.damaged` if the file is truncated, code `video.format` for a frame that is not JPEG.
    /// Kind `Limit`, code `video.frame_size`, for a frame over 64 MiB.
    pub(super) fn next_frame(&mut self) -> Result<Option<Vec<u8>>> {
        while let Some(chunk) = self.next_chunk()? {
            // An empty frame chunk means that the picture is unchanged.
            if !chunk.is_frame() || chunk.size == 0 {
                self.offset = chunk.next;
                continue;
            }
            if chunk.size > MAX_FRAME_BYTES {
                let message = format!("a frame is larger than {MAX_FRAME_BYTES} bytes");
                let error = Error::new(ErrorKind::Limit, "video.frame_size", message)
                    .with_fixed_limit("record at a lower resolution");
                return Err(error.with_retry(Retry::Never).at(self.location()));
            }
            let mut frame = vec![0; chunk.size as usize];
            self.read_exact(&mut frame)?;
            if !is_jpeg(&frame) {
                return Err(self.format_error("not Motion JPEG"));
            }
            self.offset = chunk.next;
            return Ok(Some(frame));
        }
        Ok(None)
    }

    /// Reads the header of the next chunk that is not a list, and stops at its content. Returns `None` at the end of
    /// the file.
    fn next_chunk(&mut self) -> Result<Option<ChunkHeader>> {
        while self.offset < self.length {
            let id: [u8; 4] = self.read()?;
            let size = u32::from_le_bytes(self.read()?);
            if matches!(&id, b"RIFF" | b"LIST") {
                // Skip the list type.
                self.offset += 4;
                continue;
            }
            let end = self.offset + u64::from(size);
            let has_valid_id = id.iter().all(|byte| matches!(byte, b' '..=b'~'));
            if end > self.length || !has_valid_id {
                return Err(self.damaged_error());
            }
            return Ok(Some(ChunkHeader { id, size, next: end + u64::from(size % 2) }));
        }
        Ok(None)
    }

    fn read<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn read_exact(&mut self, bytes: &mut [u8]) -> Result<()> {
        self.file.read_exact_at(bytes, self.offset).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged_error(),
            _ => Error::io(&self.path, error),
        })?;
        self.offset += bytes.len() as u64;
        Ok(())
    }

    fn format_error(&self, message: &str) -> Error {
        Error::invalid("video.format", message)
            .at(self.path.display().to_string())
            .with_hint("install ffmpeg, or convert the file with: ffmpeg -i IN -c:v mjpeg -q:v 3 -an OUT.avi")
    }

    fn damaged_error(&self) -> Error {
        Error::invalid("video.damaged", "the file is truncated or corrupt").at(self.location())
    }

    fn location(&self) -> String {
        format!("{} byte {}", self.path.display(), self.offset)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{super::testing::example, *};

    const FRAME: &[u8] = b"\xff\xd8\xff\xd9\n";

    fn chunk(id: &[u8; 4], content: &[u8]) -> Vec<u8> {
        let mut chunk = [&id[..], &(content.len() as u32).to_le_bytes(), content].concat();
        chunk.resize(chunk.len().next_multiple_of(2), 0);
        chunk
    }

    /// Returns the frames of a file, and the error that ended reading, if any.
    fn frames(content: &[u8]) -> (Vec<Vec<u8>>, Option<Error>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), content).unwrap();
        let mut frames = Vec::new();
        let mut read = || -> Result<()> {
            let mut avi = AviReader::open(file.path().into(), 0)?;
            while let Some(frame) = avi.next_frame()? {
                frames.push(frame);
            }
            Ok(())
        };
        let error = read().err();
        (frames, error)
    }

    #[test]
    fn frames_are_found_in_lists_and_between_other_chunks() {
        let header = chunk(b"LIST", &[&b"hdrl"[..], &chunk(b"avih", &[0; 4])].concat());
        let record =
            chunk(b"LIST", &[&b"rec "[..], &chunk(b"01wb", b"sound"), &chunk(b"00db", FRAME)].concat());
        let movie =
            chunk(b"LIST", &[&b"movi"[..], &chunk(b"00dc", FRAME), &chunk(b"00dc", b""), &record].concat());
        let content = [&b"AVI "[..], &header, &movie, &chunk(b"idx1", b"index")].concat();
        let (frames, error) = frames(&chunk(b"RIFF", &content));
        assert_eq!((frames.len(), error.is_none()), (2, true), "{error:?}");
        assert!(frames.iter().all(|frame| frame == FRAME));
    }

    #[test]
    fn truncated_file_yields_complete_frames_then_an_error() {
        let clip = fs::read(example("bunny_320x180_mjpeg.avi")).unwrap();
        let (all, error) = frames(&clip);
        assert_eq!((all.len(), error.is_none()), (63, true), "{error:?}");
        let (some, error) = frames(&clip[..30_000]);
        assert_eq!(some, all[..2]);
        assert_eq!(error.unwrap().code(), "video.damaged");
    }

    #[test]
    fn other_formats_are_rejected_with_a_conversion_hint() {
        let header = chunk(b"avih", &[0; 4]);
        let other = chunk(b"RIFF", &[&b"AVI "[..], &header, &chunk(b"00dc", b"\0\0\x01\xb6")].concat());
        for content in [&b""[..], b"\0\0\0\x20ftypisom", &other] {
            let (frames, error) = frames(content);
            let error = error.unwrap();
            assert_eq!((frames.len(), error.code()), (0, "video.format"), "{error}");
            assert!(error.hint().unwrap().contains("ffmpeg"));
        }
    }
}
