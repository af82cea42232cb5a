//! The memory through which large arrays pass between this process and a worker.
//!
//! ```text
//! 0 ──── written here, and mapped by numpy ──── HALF ──── written by the worker, and read here ──── SHARED_BYTES
//! ```
//! An answer may also point into the first half, where the code has changed a frame in place. The code may keep an array, so each answer lists the ranges of the first
//! half that are still in use. What does not fit travels in the message.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt};

use rustix::buffer::spare_capacity;

/// The size of the file. Only the pages that were used take memory.
pub(super) const SHARED_BYTES: u64 = 128 << 20;
const HALF: u64 = SHARED_BYTES / 2;
/// The descriptor at which `harness/main.py` of the worker has the file.
const DESCRIPTOR: u32 = 202;
/// A cache line, which suits every type of number.
const ALIGNMENT: u64 = 64;

pub(super) struct SharedMemory {
    file: File,
    /// The ranges of the first half that are in use, in order.
    used: Vec<Range<u64>>,
}

impl SharedMemory {
    /// Opens the file of the worker `pid`. Fails on a system without `/proc` or `memfd_create`.
    pub(super) fn of_worker(pid: u32) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(format!("/proc/{pid}/fd/{DESCRIPTOR}"))?;
        file.set_len(SHARED_BYTES)?;
        Ok(Self { file, used: Vec::new() })
    }

    /// Frees all ranges but those that the worker still `holds`.
    pub(super) fn retain(&mut self, holds: &[(u64, u64)]) {
        self.used = holds
            .iter()
            .map(|(start, len)| *start.min(&HALF)..start.saturating_add(*len).min(HALF))
            .collect();
        self.used.sort_unstable_by_key(|range| range.start);
    }

    /// Writes `bytes` into the first gap, and returns their offset.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Option<u64> {
        let len = bytes.len() as u64;
        let mut start = 0;
        let mut position = 0;
        while let Some(range) = self.used.get(position).filter(|range| start + len > range.start) {
            start = range.end.next_multiple_of(ALIGNMENT).max(start);
            position += 1;
        }
        if start + len > HALF {
            return None;
        }
        self.file.write_all_at(bytes, start).ok()?;
        self.used.insert(position, start..start + len);
        Some(start)
    }

    /// Reads `len` bytes of an answer at `offset`. Frames are bytes, and clearing their buffer first would take a
    /// further pass over it.
    pub(super) fn read_bytes(&self, offset: u64, len: usize) -> Option<Vec<u8>> {
        if offset.checked_add(len as u64)? > SHARED_BYTES {
            return None;
        }

        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let position = offset + bytes.len() as u64;
            if rustix::io::pread(&self.file, spare_capacity(&mut bytes), position).ok()? == 0 {
                return None;
            }
        }
        bytes.truncate(len);
        Some(bytes)
    }

    /// Reads `count` numbers of an answer at `offset`.
    pub(super) fn read<T: bytemuck::Pod>(&self, offset: u64, count: usize) -> Option<Vec<T>> {
        let len = u64::try_from(count.checked_mul(size_of::<T>())?).ok()?;
        if offset.checked_add(len)? > SHARED_BYTES {
            return None;
        }
        let mut numbers = vec![T::zeroed(); count];
        self.file.read_exact_at(bytemuck::cast_slice_mut(&mut numbers), offset).ok()?;
        Some(numbers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_avoid_what_the_worker_holds_and_reads_stay_in_the_file() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(SHARED_BYTES).unwrap();
        let mut memory = SharedMemory { file, used: Vec::new() };
        assert_eq!([100, 100, 100].map(|len| memory.write(&vec![1; len])), [Some(0), Some(128), Some(256)]);
        memory.retain(&[(128, 100)]);
        assert_eq!([129, 128].map(|len| memory.write(&vec![1; len])), [Some(256), Some(0)]);
        memory.retain(&[(0, u64::MAX)]);
        assert_eq!(memory.write(&[1]), None);

        assert_eq!(memory.read::<f32>(HALF, 2), Some(vec![0.0; 2]));
        assert_eq!(memory.read_bytes(128, 3), Some(vec![1; 3]));
        assert_eq!(memory.read_bytes(SHARED_BYTES - 2, 3), None);
        for (offset, count) in [(SHARED_BYTES - 3, 1), (HALF, usize::MAX), (u64::MAX, 1)] {
            assert_eq!(memory.read::<f32>(offset, count), None);
        }
    }
}
