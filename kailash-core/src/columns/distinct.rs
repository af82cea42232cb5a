//! Numbers the distinct keys of a batch, so that grouping looks up each key once.

use std::hash::{BuildHasher, RandomState};

use super::{Cell, Column};

const EMPTY_SLOT: u32 = u32::MAX;

/// Returns a key number for each of `rows`, based on its cells in `keys`. Numbers start at 0, in order of first
/// occurrence.
///
/// Rows with the same number have identical keys. Rows with different numbers may still have equal keys: `1` and `1.0`
/// get different numbers, and so does every list or map.
///
/// # Panics
/// If a column lacks one of the rows.
#[must_use]
pub fn key_numbers(keys: &[&Column], rows: &[u32]) -> Vec<u32> {
    // A random seed prevents crafted input from causing hash collisions.
    let seed = RandomState::new().hash_one(0_u8);
    let mut hashes = vec![seed; rows.len()];
    for column in keys {
        for (hash, row) in hashes.iter_mut().zip(rows) {
            *hash = match column.cell(*row) {
                Cell::Null => mix(*hash, 0),
                Cell::Bool(b) => mix(*hash, 1 + u64::from(b)),
                Cell::Int(n) => mix(*hash, n.cast_unsigned()),
                Cell::Float(x) => mix(*hash, x.to_bits()),
                Cell::Text(text) => mix_text(*hash, text),
                Cell::Other(_) => mix(*hash, u64::from(*row)),
            };
        }
    }
    // Open addressing, at most half full. A slot holds a key number; `firsts` holds the hash and first row of each key.
    let mask = (2 * rows.len()).next_power_of_two() - 1;
    let mut slots = vec![EMPTY_SLOT; mask + 1];
    let mut firsts = Vec::<(u64, u32)>::new();
    let number = |(&hash, &row): (&u64, &u32)| {
        let mut slot = hash as usize & mask;
        while let Some(&(first_hash, first_row)) = firsts.get(slots[slot] as usize) {
            if first_hash == hash
                && keys.iter().all(|column| is_identical(column.cell(row), column.cell(first_row)))
            {
                return slots[slot];
            }
            slot = (slot + 1) & mask;
        }
        slots[slot] = firsts.len() as u32;
        firsts.push((hash, row));
        slots[slot]
    };
    hashes.iter().zip(rows).map(number).collect()
}

#[inline]
fn is_identical(a: Cell<'_>, b: Cell<'_>) -> bool {
    match (a, b) {
        (Cell::Text(a), Cell::Text(b)) => a == b,
        (Cell::Int(a), Cell::Int(b)) => a == b,
        (Cell::Float(a), Cell::Float(b)) => a.to_bits() == b.to_bits(),
        (Cell::Bool(a), Cell::Bool(b)) => a == b,
        (Cell::Null, Cell::Null) => true,
        _ => false,
    }
}

/// A folded multiplication: each bit of the result depends on all bits of both arguments.
#[inline]
fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word) * 0x9e37_79b9_7f4a_7c15;
    (product >> 64) as u64 ^ product as u64
}

#[inline]
fn mix_text(hash: u64, text: &str) -> u64 {
    let (words, rest) = text.as_bytes().as_chunks::<8>();
    let hash = words.iter().fold(hash, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    mix(hash, rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)))
}
