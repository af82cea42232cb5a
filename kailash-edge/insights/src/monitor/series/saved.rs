//! The history of a series as bytes, for a journal.
//!
//! What is read back is checked: whatever the bytes say, memory stays bounded and reading them later can't fail.

use super::{
    chunk::{CHUNK, Chunk},
    history::{History, MOST_LAST},
    level::Level,
};
use crate::monitor::{sketch::Sketch, varint};

/// More levels, chunks or sketches than a store makes are not read.
const MOST: u64 = 2 * MOST_LAST as u64;

impl History {
    /// All that is known, a few bytes longer than in memory.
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

    /// The reverse of [`History::write`]; none for other bytes.
    pub(super) fn read(bytes: &mut &[u8]) -> Option<Self> {
        let mut history = Self { levels: Vec::new(), sketches: Default::default() };
        for _ in 0..varint::take(bytes).filter(|levels| (1..=16).contains(levels))? {
            let mut level = Level::default();
            for _ in 0..varint::take(bytes).filter(|chunks| *chunks <= MOST)? {
                level.sealed.push_back(chunk(bytes)?);
            }
            history.levels.push(level);
        }
        for _ in 0..varint::take(bytes).filter(|sketches| *sketches <= MOST)? {
            let hour = varint::take_signed(bytes)?;
            let sketch = varint::take_bytes(bytes).filter(|bytes| Sketch::from_bytes(bytes).is_some())?;
            history.sketches.push_back((hour, sketch.into()));
        }
        history.sketches.iter().is_sorted_by(|a, b| a.0 < b.0).then_some(history)
    }
}

fn chunk(bytes: &mut &[u8]) -> Option<Chunk> {
    let from = varint::take_signed(bytes)?;
    let to = from.wrapping_add(varint::take(bytes)?.cast_signed());
    let rows = u32::try_from(varint::take(bytes)?).ok()?;
    // The last one has room for a pending span more.
    let packed = varint::take_bytes(bytes).filter(|packed| packed.len() <= CHUNK + 128)?;
    let chunk = Chunk { from, to, rows, bytes: packed.into() };
    let mut read = Vec::new();
    chunk.read(&mut read);
    let sound =
        read.len() == rows as usize && read.iter().all(|row| (from..=to).contains(&row.at) && row.is_sound());
    sound.then_some(chunk)
}

#[cfg(test)]
mod tests {
    use super::{super::resolution, *};

    #[test]
    fn what_is_read_of_damaged_bytes_has_a_mean() {
        let mut history = History::default();
        for second in 0..80_i64 {
            history.record(second * 1_000_000, (second as f64).sin());
        }
        history.squeeze(&resolution::until(3_600_000_000));
        assert!(history.rows(0, i64::MAX)[0].count > 1, "some are summed up");
        let mut saved = Vec::new();
        history.write(&mut saved);
        let mut read = 0;
        for place in 0..saved.len() * 8 {
            saved[place / 8] ^= 1 << (place % 8);
            if let Some(history) = History::read(&mut saved.as_slice()) {
                read += 1;
                assert!(history.rows(i64::MIN, i64::MAX).iter().all(|row| row.mean().is_finite()));
            }
            saved[place / 8] ^= 1 << (place % 8);
        }
        assert!(read > 0, "a changed value is a value");
    }
}
