//! Lets a reader stop at the present end of a growing file, and continue there later.
//!
//! The reader gets an error that [`is_pending`] instead of the end, so it keeps a half-written row for its next call.

use std::{
    io::{self, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// The length of a file that no longer grows, and is read to its end.
const FINAL: u64 = u64::MAX;

/// The length up to which the readers of a file may read. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Growth(Arc<AtomicU64>);

impl Growth {
    pub(crate) fn new(length: u64) -> Self {
        Self(Arc::new(AtomicU64::new(length)))
    }

    /// Returns the length, or `None` after [`Growth::end`].
    pub(crate) fn length(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed)).filter(|length| *length != FINAL)
    }

    pub(crate) fn extend_to(&self, length: u64) {
        self.0.store(length, Ordering::Relaxed);
    }

    pub(crate) fn end(&self) {
        self.extend_to(FINAL);
    }

    /// Limits `source`, which is at the first byte of the file, if there is a `growth`.
    pub(crate) fn limit(growth: Option<&Self>, source: Box<dyn Read + Send>) -> Box<dyn Read + Send> {
        match growth {
            Some(growth) => Box::new(GrowingContent { source, offset: 0, growth: growth.clone() }),
            None => source,
        }
    }
}

/// Returns whether a read has failed only because the next bytes are not written yet.
pub(crate) fn is_pending(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

struct GrowingContent {
    source: Box<dyn Read + Send>,
    offset: u64,
    growth: Growth,
}

impl Read for GrowingContent {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(length) = self.growth.length() else { return self.source.read(buffer) };
        let count = (&mut self.source).take(length.saturating_sub(self.offset)).read(buffer)?;
        self.offset += count as u64;
        if count == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(count) }
    }
}
