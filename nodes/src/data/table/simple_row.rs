//! The fast path of the scanner: rows on one line whose quotes, if any, just enclose cells.

use super::cells::Cell;

const ONES: u64 = u64::from_le_bytes([1; 8]);

/// Adds the cells of the row that begins at `from`, and returns where the next row begins. `None` for any other kind of
/// row and for one that is cut off; some of its cells may have been added then.
#[inline]
pub(super) fn scan(text: &[u8], from: usize, delimiter: u8, cells: &mut Vec<Cell>) -> Option<usize> {
    let mut start = from;
    loop {
        let end = if *text.get(start)? == b'"' {
            let quote = find(text, start + 1, b'"')?;
            if *text.get(quote)? != b'"' {
                return None;
            }
            cells.push(Cell::new(start + 1..quote, true));
            quote + 1
        } else {
            let end = find(text, start, delimiter)?;
            cells.push(Cell::new(start..end, false));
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

/// The position of the first `wanted` byte or line end from `at` on. `None` if it may be among the last seven bytes.
///
/// Cells are too short for `memchr` to pay off, so this compares eight bytes at a time in a word.
#[inline(always)]
fn find(text: &[u8], mut at: usize, wanted: u8) -> Option<usize> {
    loop {
        let word = u64::from_le_bytes(*text.get(at..)?.first_chunk()?);
        let found = matches(word, wanted) | matches(word, b'\n') | matches(word, b'\r');
        if found != 0 {
            return Some(at + found.trailing_zeros() as usize / 8);
        }
        at += 8;
    }
}

/// A word whose lowest set bit lies in the first byte of `word` that equals `byte`; 0 if none does.
#[inline(always)]
fn matches(word: u64, byte: u8) -> u64 {
    let difference = word ^ (ONES * u64::from(byte));
    difference.wrapping_sub(ONES) & !difference & (ONES << 7)
}
