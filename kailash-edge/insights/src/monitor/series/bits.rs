//! Writing and reading numbers of any width up to 64 bits, one behind the other.

/// Takes bits, highest first.
#[derive(Clone, Debug, Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// The bits that don't fill eight bytes yet, from the top.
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

    /// How many bytes it would fill now.
    pub(super) fn len(&self) -> usize {
        self.bytes.len() + self.used.div_ceil(8) as usize
    }

    /// Begins anew in the same memory.
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        (self.word, self.used) = (0, 0);
    }

    /// What was written, the last byte filled up with zeros.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len());
        bytes.extend_from_slice(&self.bytes);
        bytes.extend_from_slice(&self.word.to_be_bytes()[..self.used.div_ceil(8) as usize]);
        bytes
    }
}

/// Gives bits back in the order in which they were written.
#[derive(Clone, Debug)]
pub(super) struct BitReader<'b> {
    bytes: &'b [u8],
    /// In bits.
    at: usize,
}

impl<'b> BitReader<'b> {
    pub(super) fn new(bytes: &'b [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// The next `width` bits, 1 to 64; none behind the end.
    #[inline]
    pub(super) fn take(&mut self, width: u32) -> Option<u64> {
        if width > 56 {
            // A read that begins within a byte sees no more than 57 bits.
            let high = self.take(width - 32)?;
            return Some((high << 32) | self.take(32)?);
        }
        if self.at + width as usize > self.bytes.len() * 8 {
            return None;
        }
        let rest = &self.bytes[self.at / 8..];
        let word = match rest.first_chunk::<8>() {
            Some(eight) => u64::from_be_bytes(*eight),
            None => {
                let mut eight = [0; 8];
                eight[..rest.len()].copy_from_slice(rest);
                u64::from_be_bytes(eight)
            }
        };
        let value = (word << (self.at % 8)) >> (64 - width);
        self.at += width as usize;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_was_written_is_read(numbers in prop::collection::vec((any::<u64>(), 1_u32..=64), 0..100)) {
            let mut writer = BitWriter::default();
            let cut = |(value, width): (u64, u32)| value >> (64 - width);
            for number in &numbers {
                writer.push(cut(*number), number.1);
            }
            let bytes = writer.to_bytes();
            prop_assert_eq!(bytes.len(), writer.len());
            let mut reader = BitReader::new(&bytes);
            for number in &numbers {
                prop_assert_eq!(reader.take(number.1), Some(cut(*number)));
            }
            prop_assert_eq!(reader.take(8), None);
        }
    }
}
