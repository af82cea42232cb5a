//! The fast path of the scanner, for single-line rows whose quotes only enclose whole cells.

use super::cells::CellSpan;

const BLOCK_BYTES: usize = 64;

/// Adds the cells of the row that starts at `from`, and returns the offset of the next row. Returns `None` for any
/// other kind of row and for a truncated row; some of its cells may then have been added.
#[inline]
pub(super) fn scan(text: &[u8], from: usize, delimiter: u8, cells: &mut Vec<CellSpan>) -> Option<usize> {
    let mut marks = Marks { text, delimiter, block_end: from, bits: 0 };
    let mut start = from;
    loop {
        let mut end = marks.next()?;
        if end == start && text[end] == b'"' {
            let quote = marks.find(|mark| text[*mark] != delimiter).filter(|mark| text[*mark] == b'"')?;
            end = marks.next().filter(|mark| *mark == quote + 1)?;
            cells.push(CellSpan::new(start + 1..quote, true));
        } else {
            cells.push(CellSpan::new(start..end, false));
        }
        match text[end] {
            byte if byte == delimiter => start = end + 1,
            b'\n' => return Some(end + 1),
            b'\r' if text.get(end + 1) == Some(&b'\n') => return Some(end + 2),
            _ => return None,
        }
    }
}

/// The offsets of the delimiters, quotes and line endings in a text.
///
/// Cells are too short for `memchr`, and a search for each would be mispredicted, so this marks a whole block at once.
struct Marks<'t> {
    text: &'t [u8],
    delimiter: u8,
    block_end: usize,
    /// The marks of the block that are still to come.
    bits: u64,
}

impl Iterator for Marks<'_> {
    type Item = usize;

    #[inline(always)]
    fn next(&mut self) -> Option<usize> {
        while self.bits == 0 {
            self.bits = mark_block(self.text.get(self.block_end..)?, self.delimiter);
            self.block_end += BLOCK_BYTES;
        }
        let mark = self.block_end - BLOCK_BYTES + self.bits.trailing_zeros() as usize;
        self.bits &= self.bits - 1;
        Some(mark)
    }
}

/// Returns a bit for each mark in the first block of `text`.
fn mark_block(text: &[u8], delimiter: u8) -> u64 {
    /// A product with this has the lowest bits of all eight bytes in its highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    // Without branches, the compiler uses vector instructions.
    let mut flags = [0; BLOCK_BYTES];
    for (flag, byte) in flags.iter_mut().zip(text) {
        *flag = u8::from((*byte == delimiter) | (*byte == b'"') | (*byte == b'\n') | (*byte == b'\r'));
    }
    let words = flags.as_chunks().0.iter().rev();
    words.fold(0, |bits, word| bits << 8 | u64::from_le_bytes(*word).wrapping_mul(GATHER) >> 56)
}
