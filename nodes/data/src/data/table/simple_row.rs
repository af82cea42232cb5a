//! The fast path of the scanner, for single-line rows whose quotes only enclose whole cells.

use super::cells::CellSpan;

const ONES: u64 = u64::from_le_bytes([1; 8]);

/// Adds the cells of the row that starts at `from`, and returns the offset of the next row. Returns `None` for any
/// other kind of row and for a truncated row; some of its cells may then have been added.
#[inline]
pub(super) fn scan(text: &[u8], from: usize, delimiter: u8, cells: &mut Vec<CellSpan>) -> Option<usize> {
    let mut start = from;
    loop {
        let end = if *text.get(start)? == b'"' {
            let quote = find(text, start + 1, b'"')?;
            if *text.get(quote)? != b'"' {
                return None;
            }
            cells.push(CellSpan::new(start + 1..quote, true));
            quote + 1
        } else {
            let end = find(text, start, delimiter)?;
            cells.push(CellSpan::new(start..end, false));
            end
        };
        match *text.get(end)? {
            byte if byte == delimiter => start = end + 1,
            b'\n' => return Some(end + 1),
            b'\r' if text.get(end + 1) == Some(&b'\n') => return Some(end + 2),
            _ => return None,
        }
    }
}

/// Returns the offset of the first `needle` byte or line ending at or after `offset`. Returns `None` if it may be among
/// the last seven bytes.
///
/// Cells are too short for `memchr` to pay off, so this compares eight bytes at a time in a word.
#[inline(always)]
fn find(text: &[u8], mut offset: usize, needle: u8) -> Option<usize> {
    loop {
        let word = u64::from_le_bytes(*text.get(offset..)?.first_chunk()?);
        let mask = matches(word, needle) | matches(word, b'\n') | matches(word, b'\r');
        if mask != 0 {
            return Some(offset + mask.trailing_zeros() as usize / 8);
        }
        offset += 8;
    }
}

/// Returns a word whose lowest set bit is in the first byte of `word` that equals `byte`, or 0 if there is none.
#[inline(always)]
fn matches(word: u64, byte: u8) -> u64 {
    let difference = word ^ (ONES * u64::from(byte));
    difference.wrapping_sub(ONES) & !difference & (ONES << 7)
}
