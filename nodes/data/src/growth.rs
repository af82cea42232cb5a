//! Lets a reader stop at the present end of a growing file, and continue there later.
//!
//! The reader gets an error that [`is_pending`] instead of the end, so it keeps a half-written row for its next call.

use std::{
    io::{self, Read},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use kailash_core::Result;
use kailash_nodes_kit::files;

/// The length up to which the readers of a file may read. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Growth(Arc<ReadLimit>);

#[derive(Debug)]
struct ReadLimit {
    length: AtomicU64,
    /// Whether the file no longer grows.
    is_final: AtomicBool,
}

impl Growth {
    pub(crate) fn new(length: u64) -> Self {
        Self(Arc::new(ReadLimit { length: AtomicU64::new(length), is_final: AtomicBool::new(false) }))
    }

    /// Returns the length, or `None` after [`Growth::end_at`].
    pub(crate) fn length(&self) -> Option<u64> {
        if self.0.is_final.load(Ordering::Relaxed) {
            None
        } else {
            Some(self.0.length.load(Ordering::Relaxed))
        }
    }

    pub(crate) fn extend_to(&self, length: u64) {
        self.0.length.store(length, Ordering::Relaxed);
    }

    pub(crate) fn end_at(&self, length: u64) {
        self.extend_to(length);
        self.0.is_final.store(true, Ordering::Relaxed);
    }

    /// Opens the file at `path`. No byte beyond the length is read ahead, because its writer may still overwrite it.
    pub(crate) fn open(&self, path: &Path) -> Result<Box<dyn Read + Send>> {
        Ok(Box::new(GrowingContent { file: files::open(path)?, offset: 0, growth: self.clone() }))
    }
}

/// Returns whether a read has failed only because the next bytes are not written yet.
pub(crate) fn is_pending(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

struct GrowingContent {
    file: std::fs::File,
    offset: u64,
    growth: Growth,
}

impl Read for GrowingContent {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.growth.0.length.load(Ordering::Relaxed);
        let count = (&self.file).take(length.saturating_sub(self.offset)).read(buffer)?;
        self.offset += count as u64;

        if count == 0 && self.growth.length().is_some() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(count)
    }
}
