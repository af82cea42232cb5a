//! Aggregates packed into a few bits each.
//!
//! After Gorilla (Pelkonen et al., VLDB 2015): a stamp is written as the change of the distance to the one before, a
//! value as its difference (XOR) from the one before, without the zeros around. A sample costs a bit more than there;
//! an aggregate has six such columns. Stamps may come in any order: who reads sorts.

use std::collections::VecDeque;

use super::{
    Aggregate,
    bits::{BitReader, BitWriter},
};

/// The length in bytes from which on a chunk is full. Longer ones pack hardly better and cost more per quiet series.
pub(super) const CHUNK: usize = 512;

/// No aggregate takes more: 67 bits of stamp, a mark, and six columns of 77 bits.
const LONGEST: usize = 67;

const COLUMNS: usize = 6;

/// What stamps and values are told against.
#[derive(Clone, Debug, Default)]
struct Before {
    at: i64,
    distance: i64,
    values: [u64; COLUMNS],
    /// The place of the bits that differed last: zeros before them, and their number.
    places: [(u8, u8); COLUMNS],
}

/// A chunk that still takes aggregates.
#[derive(Clone, Debug, Default)]
pub(super) struct Encoder {
    before: Before,
    bits: BitWriter,
    rows: u32,
    from: i64,
    to: i64,
}

impl Encoder {
    pub(super) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.bits.len() + LONGEST > CHUNK
    }

    /// Appends `row`; ask [`Encoder::is_full`] before.
    #[inline]
    pub(super) fn push(&mut self, row: &Aggregate) {
        self.stamp(row.at);
        if row.count == 1 {
            self.bits.push(1, 1);
            return self.value(0, row.last.to_bits());
        }
        self.bits.push(0, 1);
        // Half of the digits of the spread are enough, and zeros cost nothing.
        let squares = row.squares.to_bits() & !0xffff_ffff;
        let columns = [row.last, row.min, row.max, row.sum, row.count as f64, f64::from_bits(squares)];
        for (column, value) in columns.into_iter().enumerate() {
            self.value(column, value.to_bits());
        }
    }

    #[inline]
    fn stamp(&mut self, at: i64) {
        if self.rows == 0 {
            (self.from, self.to) = (at, at);
            self.bits.push(at.cast_unsigned(), 64);
            self.before.at = at;
            self.rows = 1;
            return;
        }
        self.rows += 1;
        self.from = self.from.min(at);
        self.to = self.to.max(at);
        let distance = at.wrapping_sub(self.before.at);
        let change = distance.wrapping_sub(self.before.distance);
        self.before.at = at;
        self.before.distance = distance;
        // Zigzag: small numbers of either sign have few bits.
        let change = ((change << 1) ^ (change >> 63)).cast_unsigned();
        match change {
            0 => self.bits.push(0, 1),
            1..0x4000 => self.bits.push((0b10 << 14) | change, 16),
            0x4000..0x100_0000 => self.bits.push((0b110 << 24) | change, 27),
            _ => {
                self.bits.push(0b111, 3);
                self.bits.push(change, 64);
            }
        }
    }

    #[inline]
    fn value(&mut self, column: usize, value: u64) {
        let differs = value ^ self.before.values[column];
        self.before.values[column] = value;
        if differs == 0 {
            return self.bits.push(0, 1);
        }
        let leading = differs.leading_zeros().min(31);
        let trailing = differs.trailing_zeros();
        let (before, length) = self.before.places[column];
        let (before, length) = (u32::from(before), u32::from(length));
        let now = 64 - leading - trailing;
        // A new place costs eleven bits: as long as the old one wastes no more, it stays.
        if length > 0 && leading >= before && trailing >= 64 - before - length && length <= now + 11 {
            self.bits.push(0b10, 2);
            return self.bits.push(differs >> (64 - before - length), length);
        }
        // Both fit: at most 31 and 64.
        self.before.places[column] = (leading as u8, now as u8);
        self.bits.push((0b11 << 11) | (u64::from(leading) << 6) | u64::from(now - 1), 13);
        self.bits.push(differs >> trailing, now);
    }

    /// The chunk as it stands.
    pub(super) fn to_chunk(&self) -> Chunk {
        Chunk { from: self.from, to: self.to, rows: self.rows, bytes: self.bits.to_bytes().into() }
    }

    /// Gives what it holds and begins anew.
    pub(super) fn seal(&mut self) -> Chunk {
        let chunk = self.to_chunk();
        self.bits.clear();
        self.before = Before::default();
        self.rows = 0;
        chunk
    }
}

/// A chunk that takes no more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Chunk {
    /// The earliest stamp in it.
    pub(super) from: i64,
    /// The latest stamp in it.
    pub(super) to: i64,
    pub(super) rows: u32,
    pub(super) bytes: Box<[u8]>,
}

impl Chunk {
    /// Appends all its aggregates to `out`, in the order in which they came; fewer if the bytes are damaged.
    pub(super) fn read(&self, out: &mut Vec<Aggregate>) {
        let mut decoder = Decoder { before: Before::default(), bits: BitReader::new(&self.bytes) };
        out.extend((0..self.rows).map_while(|row| decoder.next(row == 0)));
    }

    /// What it takes of memory.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + self.bytes.len() + super::HEAP
    }
}

/// What all of `chunks` take.
pub(super) fn size(chunks: &VecDeque<Chunk>) -> usize {
    let spare = (chunks.capacity() - chunks.len()) * size_of::<Chunk>();
    chunks.iter().map(Chunk::size).sum::<usize>() + spare
}

struct Decoder<'b> {
    before: Before,
    bits: BitReader<'b>,
}

impl Decoder<'_> {
    fn next(&mut self, first: bool) -> Option<Aggregate> {
        let at = self.stamp(first)?;
        if self.bits.take(1)? == 1 {
            return Some(Aggregate::sample(at, self.value(0)?));
        }
        let [last, min, max, sum] = [self.value(0)?, self.value(1)?, self.value(2)?, self.value(3)?];
        let (count, squares) = (self.value(4)?, self.value(5)?);
        Some(Aggregate { at, count: count as u64, min, max, sum, last, squares })
    }

    fn stamp(&mut self, first: bool) -> Option<i64> {
        if first {
            self.before.at = self.bits.take(64)?.cast_signed();
            return Some(self.before.at);
        }
        let change = if self.bits.take(1)? == 0 {
            0
        } else if self.bits.take(1)? == 0 {
            self.bits.take(14)?
        } else if self.bits.take(1)? == 0 {
            self.bits.take(24)?
        } else {
            self.bits.take(64)?
        };
        let change = (change >> 1).cast_signed() ^ -(change & 1).cast_signed();
        self.before.distance = self.before.distance.wrapping_add(change);
        self.before.at = self.before.at.wrapping_add(self.before.distance);
        Some(self.before.at)
    }

    fn value(&mut self, column: usize) -> Option<f64> {
        if self.bits.take(1)? == 1 {
            if self.bits.take(1)? == 1 {
                let place = self.bits.take(11)?;
                self.before.places[column] = ((place >> 6) as u8, (place & 63) as u8 + 1);
            }
            let (leading, length) = self.before.places[column];
            let trailing = 64_u32.checked_sub(u32::from(leading) + u32::from(length))?;
            if length == 0 {
                return None;
            }
            self.before.values[column] ^= self.bits.take(u32::from(length))? << trailing;
        }
        Some(f64::from_bits(self.before.values[column]))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn packed(rows: &[Aggregate]) -> Vec<Chunk> {
        let mut chunks = Vec::new();
        let mut open = Encoder::default();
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
        fn whatever_goes_in_comes_out(rows in prop::collection::vec(aggregate(), 1..200)) {
            let chunks = packed(&rows);
            let mut read = Vec::new();
            for chunk in &chunks {
                prop_assert!(chunk.bytes.len() <= CHUNK);
                let start = read.len();
                chunk.read(&mut read);
                let stamps = || read[start..].iter().map(|row: &Aggregate| row.at);
                prop_assert_eq!((stamps().min(), stamps().max()), (Some(chunk.from), Some(chunk.to)));
            }
            prop_assert_eq!(read, rows);
        }

        #[test]
        fn damaged_bytes_give_fewer_rows_and_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let chunk = Chunk { from: 0, to: 0, rows: u32::MAX, bytes: bytes.into() };
            let mut read = Vec::new();
            chunk.read(&mut read);
            prop_assert!(read.len() < 200 * 8);
        }
    }

    #[test]
    fn a_steady_sample_takes_less_than_a_byte() {
        let rows: Vec<_> = (0..1000).map(|at| Aggregate::sample(at * 1_000_000, 0.25)).collect();
        let chunks = packed(&rows);
        assert!(chunks.iter().map(|chunk| chunk.bytes.len()).sum::<usize>() < 1000);
    }
}
