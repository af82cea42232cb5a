//! Bit-level writer and reader for integers of up to 64 bits.

/// Writes bits, most significant first.
#[derive(Clone, Debug, Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// Pending bits that do not yet fill eight bytes, left-aligned.
    word: u64,
    used: u32,
}

impl BitWriter {
    /// Appends the lowest `width` bits of `value`, whose other bits are zero; `width` is 1 to 64.
    #[inline]
    pub(super) fn push(&mut self, value: u64, width: u32) {
        let free = 64 - self.used;
        if width < free {
            self.word |= value << (free - width);
            self.used += width;
            return;
        }
        let rest = width - free;
        self.bytes.extend_from_slice(&(self.word | (value >> rest)).to_be_bytes());
        self.word = if rest == 0 { 0 } else { value << (64 - rest) };
        self.used = rest;
    }

    /// Returns the current length in bytes, rounded up.
    pub(super) fn len(&self) -> usize {
        self.bytes.len() + self.used.div_ceil(8) as usize
    }

    /// Clears the writer and retains its allocation.
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.word = 0;
        self.used = 0;
    }

    /// Returns the written bytes, with the last byte zero-padded.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len());
        bytes.extend_from_slice(&self.bytes);
        bytes.extend_from_slice(&self.word.to_be_bytes()[..self.used.div_ceil(8) as usize]);
        bytes
    }
}

/// Reads bits in the order in which they were written.
#[derive(Clone, Debug)]
pub(super) struct BitReader<'b> {
    bytes: &'b [u8],
    /// In bits.
    position: usize,
}

impl<'b> BitReader<'b> {
    pub(super) fn new(bytes: &'b [u8]) -> Self {
        Self { bytes, position: 0 }
    }

    /// Reads the next `width` bits, 1 to 64; `None` past the end.
    #[inline]
    pub(super) fn read(&mut self, width: u32) -> Option<u64> {
        if width > 56 {
            // An unaligned eight-byte read guarantees only 57 bits.
            let high = self.read(width - 32)?;
            return Some((high << 32) | self.read(32)?);
        }
        if self.position + width as usize > self.bytes.len() * 8 {
            return None;
        }
        let rest = &self.bytes[self.position / 8..];
        let word = match rest.first_chunk::<8>() {
            Some(eight) => u64::from_be_bytes(*eight),
            None => {
                let mut eight = [0; 8];
                eight[..rest.len()].copy_from_slice(rest);
                u64::from_be_bytes(eight)
            }
        };
        let value = (word << (self.position % 8)) >> (64 - width);
        self.position += width as usize;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bits_round_trip(numbers in prop::collection::vec((any::<u64>(), 1_u32..=64), 0..100)) {
            let mut writer = BitWriter::default();
            let cut = |(value, width): (u64, u32)| value >> (64 - width);
            for number in &numbers {
                writer.push(cut(*number), number.1);
            }
            let bytes = writer.to_bytes();
            prop_assert_eq!(bytes.len(), writer.len());
            let mut reader = BitReader::new(&bytes);
            for number in &numbers {
                prop_assert_eq!(reader.read(number.1), Some(cut(*number)));
            }
            prop_assert_eq!(reader.read(8), None);
        }
    }
}
