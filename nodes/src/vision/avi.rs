//! Reads the frames of a Motion JPEG AVI file one by one, and holds no more than one.
//!
//! ```text
//! RIFF 'AVI ' ┬ LIST 'hdrl' ── avih (the time from frame to frame), ...
//!             ├ LIST 'movi' ┬ 00dc  01wb  00dc ...        a frame, sound, a frame
//!             │             └ LIST 'rec ' ── 00dc  01wb ...
//!             └ idx1
//! ```
//! Lists are entered wherever they stand, and how long they say they are does not matter: that is wrong where a recording
//! broke off.

use std::{fs::File, io, os::unix::fs::FileExt, path::PathBuf, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Retry};

use super::picture::is_jpeg;
use crate::data::fingerprint::Fingerprint;

/// The most bytes that a frame may have: 64 MiB.
const MAX_FRAME: u32 = 64 << 20;
/// `RIFF`, a length, `AVI `.
const SIGNATURE: usize = 12;

/// An open AVI file. All that reads it blocks.
pub(super) struct Avi {
    file: File,
    path: PathBuf,
    length: u64,
    /// Where the next chunk begins.
    at: u64,
    /// Where the first chunk after the header begins.
    start: u64,
    frame_time: Duration,
}

/// A chunk of which the id and the size are read.
struct Chunk {
    id: [u8; 4],
    size: u32,
    /// Where the next chunk begins: always after an even number of bytes.
    next: u64,
}

impl Chunk {
    /// Whether it is a picture of a stream: `00dc`, `01db`.
    fn is_frame(&self) -> bool {
        self.id[..2].iter().all(u8::is_ascii_digit) && matches!(&self.id[2..], b"dc" | b"db")
    }
}

impl Avi {
    /// Opens the file at `path` to go on at byte `at`, where it was before; 0 is the beginning.
    ///
    /// # Errors
    /// Kind `Invalid`, code `video.format`, if it is no AVI file.
    pub(super) fn open(path: PathBuf, at: u64) -> Result<Self> {
        let failed = |error| Error::io(&path, error);
        let file = File::open(&path).map_err(failed)?;
        let length = file.metadata().map_err(failed)?.len();
        let mut avi = Self { file, path, length, at: 0, start: 0, frame_time: Duration::ZERO };
        let signature = if length < SIGNATURE as u64 { [0; SIGNATURE] } else { avi.read()? };
        if !(signature.starts_with(b"RIFF") && signature.ends_with(b"AVI ")) {
            return Err(avi.wrong("not an AVI file"));
        }
        while let Some(chunk) = avi.chunk()? {
            if chunk.id == *b"avih" {
                let microseconds = u32::from_le_bytes(avi.read()?);
                avi.frame_time = Duration::from_micros(microseconds.into());
                avi.start = chunk.next;
                avi.at = at.max(avi.start);
                return Ok(avi);
            }
            avi.at = chunk.next;
        }
        Err(avi.wrong("an AVI file without a header"))
    }

    /// The time from one frame to the next; zero if the file does not say it.
    pub(super) fn frame_time(&self) -> Duration {
        self.frame_time
    }

    /// The byte at which it goes on.
    pub(super) fn at(&self) -> u64 {
        self.at
    }

    /// What the file is recognised by, up to the next chunk.
    pub(super) fn fingerprint(&self) -> Result<Fingerprint> {
        Fingerprint::from_file(&self.file, self.at).map_err(|error| Error::io(&self.path, error))
    }

    /// Whether this is the file that `fingerprint` was computed from.
    pub(super) fn matches(&self, fingerprint: &Fingerprint) -> Result<bool> {
        fingerprint.matches(&self.file).map_err(|error| Error::io(&self.path, error))
    }

    /// Goes back to the first frame.
    pub(super) fn rewind(&mut self) {
        self.at = self.start;
    }

    /// The next frame, a JPEG file; `None` after the last one. Of a file that is cut off the whole frames come first.
    ///
    /// # Errors
    /// Kind `Invalid`: code `video.damaged` where the file is cut off, code `video.format` for a frame that is no JPEG. Kind
    /// `Limit`, code `video.frame_size`, for one over 64 MiB.
    pub(super) fn frame(&mut self) -> Result<Option<Vec<u8>>> {
        while let Some(chunk) = self.chunk()? {
            // One without content says that the picture stays as it is.
            if !chunk.is_frame() || chunk.size == 0 {
                self.at = chunk.next;
                continue;
            }
            if chunk.size > MAX_FRAME {
                let message = format!("a frame takes more than {MAX_FRAME} bytes");
                let error = Error::new(ErrorKind::Limit, "video.frame_size", message);
                return Err(error.with_retry(Retry::Never).at(self.place()));
            }
            let mut frame = vec![0; chunk.size as usize];
            self.fill(&mut frame)?;
            if !is_jpeg(&frame) {
                return Err(self.wrong("not Motion JPEG"));
            }
            self.at = chunk.next;
            return Ok(Some(frame));
        }
        Ok(None)
    }

    /// The next chunk that is no list; its content comes next. `None` at the end of the file.
    fn chunk(&mut self) -> Result<Option<Chunk>> {
        while self.at < self.length {
            let id: [u8; 4] = self.read()?;
            let size = u32::from_le_bytes(self.read()?);
            if matches!(&id, b"RIFF" | b"LIST") {
                // What it is a list of.
                self.at += 4;
                continue;
            }
            let end = self.at + u64::from(size);
            let is_named = id.iter().all(|byte| matches!(byte, b' '..=b'~'));
            if end > self.length || !is_named {
                return Err(self.damaged());
            }
            return Ok(Some(Chunk { id, size, next: end + u64::from(size % 2) }));
        }
        Ok(None)
    }

    fn read<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<()> {
        self.file.read_exact_at(bytes, self.at).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged(),
            _ => Error::io(&self.path, error),
        })?;
        self.at += bytes.len() as u64;
        Ok(())
    }

    fn wrong(&self, what: &str) -> Error {
        Error::invalid("video.format", what)
            .at(self.path.display().to_string())
            .with_hint("make one of it: ffmpeg -i IN -c:v mjpeg -q:v 3 -an OUT.avi")
    }

    fn damaged(&self) -> Error {
        Error::invalid("video.damaged", "the file is cut off or damaged here").at(self.place())
    }

    fn place(&self) -> String {
        format!("{} byte {}", self.path.display(), self.at)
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

    /// The frames of a file, and the error that it ends with.
    fn frames(content: &[u8]) -> (Vec<Vec<u8>>, Option<Error>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), content).unwrap();
        let mut frames = Vec::new();
        let mut read = || -> Result<()> {
            let mut avi = Avi::open(file.path().into(), 0)?;
            while let Some(frame) = avi.frame()? {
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
    fn a_file_that_is_cut_off_gives_its_whole_frames_and_then_an_error() {
        let clip = fs::read(example("bunny_320x180_mjpeg.avi")).unwrap();
        let (all, error) = frames(&clip);
        assert_eq!((all.len(), error.is_none()), (63, true), "{error:?}");
        let (some, error) = frames(&clip[..30_000]);
        assert_eq!(some, all[..2]);
        assert_eq!(error.unwrap().code(), "video.damaged");
    }

    #[test]
    fn what_is_no_motion_jpeg_is_refused_with_the_way_to_make_it() {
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
