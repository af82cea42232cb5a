//! The samples of a series at one resolution.

use std::collections::VecDeque;

use super::{
    Aggregate,
    chunk::{self, CHUNK_BYTES, Chunk, ChunkEncoder},
};

/// Sealed chunks, the open chunk, and the span that is being aggregated.
#[derive(Clone, Debug, Default)]
pub(super) struct ResolutionLevel {
    pub(super) sealed: VecDeque<Chunk>,
    pub(super) open: ChunkEncoder,
    pub(super) pending: Option<Aggregate>,
}

impl ResolutionLevel {
    /// Appends `row` unchanged. Returns whether that sealed a chunk.
    #[inline]
    pub(super) fn push(&mut self, row: &Aggregate) -> bool {
        let full = self.open.is_full();
        if full {
            self.seal();
        }
        self.open.push(row);
        full
    }

    /// Merges `row` into its span of `spacing` microseconds. A span with one sample stays exact. Samples that are
    /// merged into an aggregate are appended to `merged`.
    pub(super) fn downsample(&mut self, row: &Aggregate, spacing: i64, merged: &mut Vec<Aggregate>) {
        let start = |at: i64| at.div_euclid(spacing).saturating_mul(spacing);
        match &mut self.pending {
            Some(pending) if start(pending.at) == start(row.at) => {
                merged.extend([*pending, *row].into_iter().filter(|row| row.count == 1));
                pending.merge(row);
                pending.at = start(pending.at);
            }
            pending => {
                if let Some(completed) = pending.replace(*row) {
                    self.push(&completed);
                }
            }
        }
    }

    /// Appends a chunk after all existing data.
    pub(super) fn append(&mut self, chunk: Chunk) {
        self.close();
        self.sealed.push_back(chunk);
    }

    /// Inserts the data of `older` before all existing data.
    pub(super) fn prepend(&mut self, mut older: Self) {
        older.close();
        older.sealed.append(&mut self.sealed);
        self.sealed = older.sealed;
    }

    /// Seals all pending data.
    fn close(&mut self) {
        if let Some(pending) = self.pending.take() {
            self.push(&pending);
        }
        if !self.open.is_empty() {
            self.seal();
        }
    }

    fn seal(&mut self) {
        let chunk = self.open.seal();
        self.sealed.push_back(chunk);
    }

    /// Appends the rows of every chunk that overlaps `from..to`, in insertion order.
    pub(super) fn read(&self, from: i64, to: i64, out: &mut Vec<Aggregate>) {
        let overlaps = |chunk: &&Chunk| chunk.from < to && chunk.to >= from;
        self.sealed.iter().filter(overlaps).for_each(|chunk| chunk.read(out));
        let open = (!self.open.is_empty()).then(|| self.open.to_chunk());
        open.iter().filter(overlaps).for_each(|chunk| chunk.read(out));
        out.extend(self.pending);
    }

    /// Returns the memory use in bytes, counting the open chunk as full.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + CHUNK_BYTES + chunk::size(&self.sealed)
    }
}
