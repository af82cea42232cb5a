//! Mutations of bytes and of MessagePack.

use rand::{Rng, SeedableRng, rngs::SmallRng};
use serde::Serialize;

/// Numbers at the edges of their types.
const NUMBERS: [u64; 10] =
    [0, 1, 2, 3, 255, u32::MAX as u64, 1 << 40, i64::MAX as u64, u64::MAX - 1, u64::MAX];

/// The MessagePack of a message.
pub(super) fn pack(message: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec(message).expect("the message encodes as MessagePack")
}

/// A message after its length, as on a stream.
pub(super) fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a message is shorter than 4 GiB");
    [&length.to_le_bytes(), message].concat()
}

/// Lists in lists, `depth` levels deep.
pub(super) fn nested(depth: usize) -> Vec<u8> {
    [vec![0x91; depth], vec![0xc0]].concat()
}

/// The source of all choices of one case.
pub(super) struct Mutator(SmallRng);

impl Mutator {
    pub(super) fn new(seed: u64) -> Self {
        Self(SmallRng::seed_from_u64(seed))
    }

    /// A mutator for another task.
    pub(super) fn fork(&mut self) -> Self {
        Self::new(self.0.next_u64())
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0.next_u32() as usize % bound.max(1)
    }

    pub(super) fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub(super) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// Changes MessagePack once or twice: mostly whole elements, so that the result is still readable.
    pub(super) fn message(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        for _ in 0..=usize::from(self.one_in(3)) {
            bytes = if self.one_in(5) { self.bytes(bytes) } else { self.element(bytes) };
        }
        bytes
    }

    /// Frames `message`, sometimes with a wrong length.
    pub(super) fn frame(&mut self, message: &[u8]) -> Vec<u8> {
        let mut frame = framed(message);
        if self.one_in(10) {
            frame[..4].copy_from_slice(&self.pick(&[0, 1, 64 << 20, 1 << 31, u32::MAX]).to_le_bytes());
        }
        frame
    }

    /// Changes bytes without regard to their format.
    pub(super) fn bytes(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        let at = self.below(bytes.len());
        let end = (at + 1 + self.below(8)).min(bytes.len());
        match self.below(6) {
            0 => bytes.truncate(at),
            1 => drop(bytes.drain(at..end)),
            2 => bytes[at..end].fill(self.pick(&[0, 0x7f, 0xff])),
            3 => bytes.extend_from_within(at..end),
            4 => self.0.fill_bytes(&mut bytes[at..end]),
            _ => bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << self.below(8)),
        }
        bytes
    }

    /// Replaces one element.
    fn element(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        let mut elements = Vec::new();
        walk(&bytes, 0, 0, &mut elements);
        if elements.is_empty() {
            return self.bytes(bytes);
        }
        let (start, end) = self.pick(&elements);
        let new = match (bytes[start], self.below(3)) {
            (0x00..=0x7f | 0xcc..=0xcf, 0 | 1) => pack(&self.pick(&NUMBERS)),
            (0xa0..=0xbf, 0 | 1) => pack(&self.pick(&["", "\0", "é/%", "k"]).repeat(self.pick_length())),
            (0xc2 | 0xc3, 0 | 1) => vec![bytes[start] ^ 1],
            (_, 0) => {
                let (from, to) = self.pick(&elements);
                bytes[from..to].to_vec()
            }
            _ => self.odd_element(),
        };
        bytes.splice(start..end, new);
        bytes
    }

    fn pick_length(&mut self) -> usize {
        self.pick(&[1, 1, 513, 70_000])
    }

    /// Empty elements, lengths that claim gigabytes, and deep nesting.
    fn odd_element(&mut self) -> Vec<u8> {
        let depth = self.pick(&[28, 254, 255, 1000, 3000, 100_000]);
        match self.below(6) {
            0 | 1 => vec![self.pick(&[0xc0, 0x90, 0x80, 0xa0, 0xc1, 0xff])],
            2 => vec![self.pick(&[0xc6, 0xc9, 0xdb, 0xdd, 0xdf]), 0xff, 0xff, 0xff, 0xf0],
            3 => nested(depth),
            // A struct may arrive as a map, and its reader then descends into unknown fields.
            4 => [&[0x81, 0xa1, b'?'][..], &nested(depth)].concat(),
            _ => [&[0x81][..], &pack(&self.pick(&["$bytes", "$array"])), &[1]].concat(),
        }
    }
}

/// Lists the start and the end of each element from `at` on, and returns the end of the first.
fn walk(bytes: &[u8], at: usize, depth: usize, elements: &mut Vec<(usize, usize)>) -> Option<usize> {
    let number = |width: usize| {
        Some(bytes.get(at + 1..=at + width)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    };
    let marker = *bytes.get(at).filter(|_| depth < 16)?;
    let (size, children) = match marker {
        0x80..=0x8f => (1, 2 * usize::from(marker & 15)),
        0x90..=0x9f => (1, usize::from(marker & 15)),
        0xa0..=0xbf => (1 + usize::from(marker & 31), 0),
        0xc4 | 0xd9 => (2 + number(1)?, 0),
        0xc5 | 0xda => (3 + number(2)?, 0),
        0xc6 | 0xdb => (5 + number(4)?, 0),
        0xcc | 0xd0 => (2, 0),
        0xcd | 0xd1 => (3, 0),
        0xca | 0xce | 0xd2 => (5, 0),
        0xcb | 0xcf | 0xd3 => (9, 0),
        0xdc => (3, number(2)?),
        _ => (1, 0),
    };
    let end = (0..children).try_fold(at + size, |next, _| walk(bytes, next, depth + 1, elements))?;
    (end <= bytes.len()).then(|| elements.push((at, end))).map(|()| end)
}
