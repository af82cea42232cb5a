//! Reads files whose lines end in CR alone, as those of serial loggers do.

use std::{
    io::{self, Read},
    path::Path,
};

use crate::table::open_decompressed;

const SAMPLE_BYTES: u64 = 64 << 10;

/// Returns whether the file at `path` begins with CR as its only line ending. Beside LF, a CR is part of its line, as
/// in a progress bar. Blocks.
pub(crate) fn has_cr_endings(path: &Path) -> bool {
    // A pipe can be read only once, and so can some files of the kernel, which have no size.
    if !path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) {
        return false;
    }
    let Ok(content) = open_decompressed(path, u64::MAX) else { return false };

    // Damage is reported when the lines themselves are read.
    let mut sample = Vec::new();
    drop(content.take(SAMPLE_BYTES).read_to_end(&mut sample));
    sample.contains(&b'\r') && !sample.contains(&b'\n')
}

/// Returns `text`, which is UTF-8. If it `has_cr_endings`, each CR and each CR LF becomes one LF.
pub(crate) fn with_line_feeds(
    text: impl Read + Send + 'static,
    has_cr_endings: bool,
) -> Box<dyn Read + Send> {
    if has_cr_endings { Box::new(LineFeedText { text, is_after_cr: false }) } else { Box::new(text) }
}

struct LineFeedText<R> {
    text: R,
    is_after_cr: bool,
}

impl<R: Read> Read for LineFeedText<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.text.read(buffer)?;

            let mut kept = 0;
            for index in 0..count {
                let byte = buffer[index];
                if !(self.is_after_cr && byte == b'\n') {
                    buffer[kept] = if byte == b'\r' { b'\n' } else { byte };
                    kept += 1;
                }
                self.is_after_cr = byte == b'\r';
            }

            // A result of 0 would mean the end of the text.
            if kept > 0 || count == 0 {
                return Ok(kept);
            }
        }
    }
}
