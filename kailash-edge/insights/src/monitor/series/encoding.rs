//! Binary encoding of a series history for the journal.
//!
//! Decoding validates its input: for any bytes, memory stays bounded and later reads cannot fail.

use super::{
    chunk::{CHUNK_BYTES, Chunk},
    history::{MAX_CHUNKS_LAST_LEVEL, SeriesHistory},
    level::ResolutionLevel,
};
use crate::monitor::{sketch::Sketch, varint};

/// Limit on decoded chunks and sketches, above the number that a store can produce.
const MAX_ITEMS: u64 = 2 * MAX_CHUNKS_LAST_LEVEL as u64;

impl SeriesHistory {
    /// Encodes the whole history; the output is a few bytes larger than its size in memory.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        varint::put(out, self.levels.len() as u64);
        for level in &self.levels {
            let mut open = level.open.clone();
            if let Some(pending) = level.pending.as_ref() {
                open.push(pending);
            }
            let last = (!open.is_empty()).then(|| open.to_chunk());
            varint::put(out, (level.sealed.len() + usize::from(last.is_some())) as u64);
            for chunk in level.sealed.iter().chain(&last) {
                varint::put_signed(out, chunk.from);
                varint::put(out, chunk.to.wrapping_sub(chunk.from).cast_unsigned());
                varint::put(out, u64::from(chunk.rows));
                varint::put_bytes(out, &chunk.bytes);
            }
        }
        varint::put(out, self.sketches.len() as u64);
        for (hour, bytes) in &self.sketches {
            varint::put_signed(out, *hour);
            varint::put_bytes(out, bytes);
        }
    }

    /// Decodes the output of [`SeriesHistory::write`]; `None` for invalid bytes.
    pub(super) fn read(bytes: &mut &[u8]) -> Option<Self> {
        let mut history = Self { levels: Vec::new(), sketches: Default::default() };
        for _ in 0..varint::read(bytes).filter(|levels| (1..=16).contains(levels))? {
            let mut level = ResolutionLevel::default();
            for _ in 0..varint::read(bytes).filter(|chunks| *chunks <= MAX_ITEMS)? {
                level.sealed.push_back(read_chunk(bytes)?);
            }
            history.levels.push(level);
        }
        for _ in 0..varint::read(bytes).filter(|sketches| *sketches <= MAX_ITEMS)? {
            let hour = varint::read_signed(bytes)?;
            let sketch = varint::read_bytes(bytes).filter(|bytes| Sketch::from_bytes(bytes).is_some())?;
            history.sketches.push_back((hour, sketch.into()));
        }
        history.sketches.iter().is_sorted_by(|a, b| a.0 < b.0).then_some(history)
    }
}

fn read_chunk(bytes: &mut &[u8]) -> Option<Chunk> {
    let from = varint::read_signed(bytes)?;
    let to = from.wrapping_add(varint::read(bytes)?.cast_signed());
    let rows = u32::try_from(varint::read(bytes)?).ok()?;
    // The last chunk may also hold the pending span.
    let packed = varint::read_bytes(bytes).filter(|packed| packed.len() <= CHUNK_BYTES + 128)?;
    let chunk = Chunk { from, to, rows, bytes: packed.into() };
    let mut read = Vec::new();
    chunk.read(&mut read);
    let valid =
        read.len() == rows as usize && read.iter().all(|row| (from..=to).contains(&row.at) && row.is_valid());
    valid.then_some(chunk)
}

#[cfg(test)]
mod tests {
    use super::{super::resolution, *};

    #[test]
    fn history_decoded_from_damaged_bytes_has_finite_means() {
        let mut history = SeriesHistory::default();
        for second in 0..80_i64 {
            history.record(second * 1_000_000, (second as f64).sin());
        }
        history.shrink(&resolution::for_retention(3_600_000_000));
        assert!(history.rows(0, i64::MAX)[0].count > 1, "some samples are downsampled");
        let mut saved = Vec::new();
        history.write(&mut saved);
        let mut read = 0;
        for bit in 0..saved.len() * 8 {
            saved[bit / 8] ^= 1 << (bit % 8);
            if let Some(history) = SeriesHistory::read(&mut saved.as_slice()) {
                read += 1;
                assert!(history.rows(i64::MIN, i64::MAX).iter().all(|row| row.mean().is_finite()));
            }
            saved[bit / 8] ^= 1 << (bit % 8);
        }
        assert!(read > 0, "a bit flip in a value still decodes");
    }
}
