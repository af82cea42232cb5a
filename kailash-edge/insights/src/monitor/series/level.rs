//! The samples of a series at one resolution.

use std::collections::VecDeque;

use super::{
    Aggregate,
    chunk::{self, CHUNK, Chunk, Encoder},
};

/// Full chunks, one that fills, and the span that is being summed up.
#[derive(Clone, Debug, Default)]
pub(super) struct Level {
    pub(super) sealed: VecDeque<Chunk>,
    pub(super) open: Encoder,
    pub(super) pending: Option<Aggregate>,
}

impl Level {
    /// Appends `row` as it is and says whether a chunk became full by that.
    #[inline]
    pub(super) fn push(&mut self, row: &Aggregate) -> bool {
        let full = self.open.is_full();
        if full {
            self.seal();
        }
        self.open.push(row);
        full
    }

    /// Adds `row` to its span of `spacing` microseconds. A span with one sample stays that sample; those that lose
    /// themselves in a sum are appended to `summed`.
    pub(super) fn gather(&mut self, row: &Aggregate, spacing: i64, summed: &mut Vec<Aggregate>) {
        let start = |at: i64| at.div_euclid(spacing).saturating_mul(spacing);
        match &mut self.pending {
            Some(pending) if start(pending.at) == start(row.at) => {
                summed.extend([*pending, *row].into_iter().filter(|row| row.count == 1));
                pending.merge(row);
                pending.at = start(pending.at);
            }
            pending => {
                if let Some(done) = pending.replace(*row) {
                    self.push(&done);
                }
            }
        }
    }

    /// Appends a chunk behind all that is here.
    pub(super) fn append(&mut self, chunk: Chunk) {
        self.close();
        self.sealed.push_back(chunk);
    }

    /// Puts all of `older` before what is here.
    pub(super) fn prepend(&mut self, mut older: Self) {
        older.close();
        older.sealed.append(&mut self.sealed);
        self.sealed = older.sealed;
    }

    /// Leaves nothing but full chunks.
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

    /// Appends what may lie from `from` up to before `to`, in the order in which it came: whole chunks.
    pub(super) fn read(&self, from: i64, to: i64, out: &mut Vec<Aggregate>) {
        let wanted = |chunk: &&Chunk| chunk.from < to && chunk.to >= from;
        self.sealed.iter().filter(wanted).for_each(|chunk| chunk.read(out));
        let open = (!self.open.is_empty()).then(|| self.open.to_chunk());
        open.iter().filter(wanted).for_each(|chunk| chunk.read(out));
        out.extend(self.pending);
    }

    /// What it takes of memory once its open chunk is full.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + CHUNK + chunk::size(&self.sealed)
    }
}
