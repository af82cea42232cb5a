//! Compressed chunks of aggregates.
//!
//! The encoding follows Gorilla (Pelkonen et al., VLDB 2015). Timestamps are stored as deltas of deltas. Values are
//! XORed with their predecessor and stored without leading and trailing zeros. A sample costs one bit more than in
//! Gorilla, and an aggregate has six value columns. Timestamps may arrive in any order; the reader sorts them.

use std::collections::VecDeque;

use super::{
    Aggregate,
    bits::{BitReader, BitWriter},
};

/// Maximum size of a chunk in bytes. Larger chunks barely compress better and cost more for each idle series.
pub(super) const CHUNK_BYTES: usize = 512;

/// Maximum size of an encoded aggregate: 67 bits of timestamp, a flag, and six columns of 77 bits.
const MAX_ROW_BYTES: usize = 67;

const COLUMNS: usize = 6;

/// The previous row, against which timestamps and values are encoded.
#[derive(Clone, Debug, Default)]
struct DeltaState {
    at: i64,
    delta: i64,
    values: [u64; COLUMNS],
    /// The current XOR window of each column: its leading zeros and its length in bits.
    windows: [(u8, u8); COLUMNS],
}

/// An open chunk that accepts more aggregates.
#[derive(Clone, Debug, Default)]
pub(super) struct ChunkEncoder {
    previous: DeltaState,
    bits: BitWriter,
    rows: u32,
    from: i64,
    to: i64,
}

impl ChunkEncoder {
    pub(super) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.bits.len() + MAX_ROW_BYTES > CHUNK_BYTES
    }

    /// Appends `row`. Check [`ChunkEncoder::is_full`] first.
    #[inline]
    pub(super) fn push(&mut self, row: &Aggregate) {
        self.push_timestamp(row.at);
        if row.count == 1 {
            self.bits.push(1, 1);
            return self.push_value(0, row.last.to_bits());
        }
        self.bits.push(0, 1);
        // The upper 32 bits suffice for the squared deviations, and trailing zeros cost nothing.
        let squares = row.squares.to_bits() & !0xffff_ffff;
        let columns = [row.last, row.min, row.max, row.sum, row.count as f64, f64::from_bits(squares)];
        for (column, value) in columns.into_iter().enumerate() {
            self.push_value(column, value.to_bits());
        }
    }

    #[inline]
    fn push_timestamp(&mut self, at: i64) {
        if self.rows == 0 {
            self.from = at;
            self.to = at;
            self.bits.push(at.cast_unsigned(), 64);
            self.previous.at = at;
            self.rows = 1;
            return;
        }
        self.rows += 1;
        self.from = self.from.min(at);
        self.to = self.to.max(at);
        let delta = at.wrapping_sub(self.previous.at);
        let delta_of_delta = delta.wrapping_sub(self.previous.delta);
        self.previous.at = at;
        self.previous.delta = delta;
        // Zigzag: small numbers of either sign have few bits.
        let delta_of_delta = ((delta_of_delta << 1) ^ (delta_of_delta >> 63)).cast_unsigned();
        match delta_of_delta {
            0 => self.bits.push(0, 1),
            1..0x4000 => self.bits.push((0b10 << 14) | delta_of_delta, 16),
            0x4000..0x100_0000 => self.bits.push((0b110 << 24) | delta_of_delta, 27),
            _ => {
                self.bits.push(0b111, 3);
                self.bits.push(delta_of_delta, 64);
            }
        }
    }

    #[inline]
    fn push_value(&mut self, column: usize, push_value: u64) {
        let xor = push_value ^ self.previous.values[column];
        self.previous.values[column] = push_value;
        if xor == 0 {
            return self.bits.push(0, 1);
        }
        let leading = xor.leading_zeros().min(31);
        let trailing = xor.trailing_zeros();
        let (window_leading, length) = self.previous.windows[column];
        let window_leading = u32::from(window_leading);
        let length = u32::from(length);
        let significant = 64 - leading - trailing;
        // A new window costs eleven bits, so reuse the old one unless it wastes more.
        if length > 0
            && leading >= window_leading
            && trailing >= 64 - window_leading - length
            && length <= significant + 11
        {
            self.bits.push(0b10, 2);
            return self.bits.push(xor >> (64 - window_leading - length), length);
        }
        // Both fit: at most 31 and 64.
        self.previous.windows[column] = (leading as u8, significant as u8);
        self.bits.push((0b11 << 11) | (u64::from(leading) << 6) | u64::from(significant - 1), 13);
        self.bits.push(xor >> trailing, significant);
    }

    /// Returns a copy of the current contents as a chunk.
    pub(super) fn to_chunk(&self) -> Chunk {
        Chunk { from: self.from, to: self.to, rows: self.rows, bytes: self.bits.to_bytes().into() }
    }

    /// Returns the contents as a chunk and resets the encoder.
    pub(super) fn seal(&mut self) -> Chunk {
        let chunk = self.to_chunk();
        self.bits.clear();
        self.previous = DeltaState::default();
        self.rows = 0;
        chunk
    }
}

/// A sealed chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    /// The earliest timestamp.
    pub(super) from: i64,
    /// The latest timestamp.
    pub(super) to: i64,
    pub(super) rows: u32,
    pub(super) bytes: Box<[u8]>,
}

impl Chunk {
    /// Appends the aggregates to `out` in insertion order. Stops early if the bytes are damaged.
    pub(super) fn read(&self, out: &mut Vec<Aggregate>) {
        let mut decoder = ChunkDecoder { previous: DeltaState::default(), bits: BitReader::new(&self.bytes) };
        out.extend((0..self.rows).map_while(|row| decoder.next(row == 0)));
    }

    /// Returns the memory use in bytes.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + self.bytes.len() + super::ALLOCATION_OVERHEAD
    }
}

/// Returns the memory use of `chunks` in bytes.
pub(super) fn size(chunks: &VecDeque<Chunk>) -> usize {
    let spare = (chunks.capacity() - chunks.len()) * size_of::<Chunk>();
    chunks.iter().map(Chunk::size).sum::<usize>() + spare
}

struct ChunkDecoder<'b> {
    previous: DeltaState,
    bits: BitReader<'b>,
}

impl ChunkDecoder<'_> {
    fn next(&mut self, first: bool) -> Option<Aggregate> {
        let at = self.read_timestamp(first)?;
        if self.bits.read(1)? == 1 {
            return Some(Aggregate::sample(at, self.read_value(0)?));
        }
        let [last, min, max, sum] =
            [self.read_value(0)?, self.read_value(1)?, self.read_value(2)?, self.read_value(3)?];
        let count = self.read_value(4)?;
        let squares = self.read_value(5)?;
        Some(Aggregate { at, count: count as u64, min, max, sum, last, squares })
    }

    fn read_timestamp(&mut self, first: bool) -> Option<i64> {
        if first {
            self.previous.at = self.bits.read(64)?.cast_signed();
            return Some(self.previous.at);
        }
        let delta_of_delta = if self.bits.read(1)? == 0 {
            0
        } else if self.bits.read(1)? == 0 {
            self.bits.read(14)?
        } else if self.bits.read(1)? == 0 {
            self.bits.read(24)?
        } else {
            self.bits.read(64)?
        };
        let delta_of_delta = (delta_of_delta >> 1).cast_signed() ^ -(delta_of_delta & 1).cast_signed();
        self.previous.delta = self.previous.delta.wrapping_add(delta_of_delta);
        self.previous.at = self.previous.at.wrapping_add(self.previous.delta);
        Some(self.previous.at)
    }

    fn read_value(&mut self, column: usize) -> Option<f64> {
        if self.bits.read(1)? == 1 {
            if self.bits.read(1)? == 1 {
                let window = self.bits.read(11)?;
                self.previous.windows[column] = ((window >> 6) as u8, (window & 63) as u8 + 1);
            }
            let (leading, length) = self.previous.windows[column];
            let trailing = 64_u32.checked_sub(u32::from(leading) + u32::from(length))?;
            if length == 0 {
                return None;
            }
            self.previous.values[column] ^= self.bits.read(u32::from(length))? << trailing;
        }
        Some(f64::from_bits(self.previous.values[column]))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn packed(rows: &[Aggregate]) -> Vec<Chunk> {
        let mut chunks = Vec::new();
        let mut open = ChunkEncoder::default();
        for row in rows {
            if open.is_full() {
                chunks.push(open.seal());
            }
            open.push(row);
        }
        chunks.push(open.to_chunk());
        chunks
    }

    fn aggregate() -> impl Strategy<Value = Aggregate> {
        let value = || prop_oneof![Just(0.5), -1e300_f64..1e300, 0.0_f64..1.0];
        let at = prop_oneof![any::<i64>(), 0_i64..100, 1_700_000_000_000_000_i64..1_700_000_001_000_000];
        (at, value(), prop::option::of((value(), value(), value(), 2_u64..1 << 50))).prop_map(
            |(at, last, more)| match more {
                Some((min, max, sum, count)) => Aggregate { at, count, min, max, sum, last, squares: 2.0 },
                None => Aggregate::sample(at, last),
            },
        )
    }

    proptest! {
        #[test]
        fn aggregates_round_trip(rows in prop::collection::vec(aggregate(), 1..200)) {
            let chunks = packed(&rows);
            let mut read = Vec::new();
            for chunk in &chunks {
                prop_assert!(chunk.bytes.len() <= CHUNK_BYTES);
                let start = read.len();
                chunk.read(&mut read);
                let timestamps = || read[start..].iter().map(|row: &Aggregate| row.at);
                prop_assert_eq!((timestamps().min(), timestamps().max()), (Some(chunk.from), Some(chunk.to)));
            }
            prop_assert_eq!(read, rows);
        }

        #[test]
        fn damaged_bytes_decode_without_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let chunk = Chunk { from: 0, to: 0, rows: u32::MAX, bytes: bytes.into() };
            let mut read = Vec::new();
            chunk.read(&mut read);
            prop_assert!(read.len() < 200 * 8);
        }
    }

    #[test]
    fn constant_sample_takes_less_than_a_byte() {
        let rows: Vec<_> = (0..1000).map(|at| Aggregate::sample(at * 1_000_000, 0.25)).collect();
        let chunks = packed(&rows);
        assert!(chunks.iter().map(|chunk| chunk.bytes.len()).sum::<usize>() < 1000);
    }
}
