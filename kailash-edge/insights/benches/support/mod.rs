//! Measurement helpers for the benchmarks: thread CPU time and process memory (Linux). Unlike wall time, CPU time
//! depends little on other load.

use std::fs;

/// A pseudorandom generator of numbers from 0 to 1.
pub(crate) struct XorshiftRng(pub(crate) u64);

impl XorshiftRng {
    pub(crate) fn next(&mut self) -> f64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as f64 / (1_u64 << 53) as f64
    }
}

/// Returns the resident memory of the process, in bytes.
pub(crate) fn resident_bytes() -> usize {
    let pages = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    pages.split(' ').nth(1).and_then(|pages| pages.parse::<usize>().ok()).unwrap_or(0) * 4096
}

/// Returns the CPU time of this thread, in nanoseconds.
pub(crate) fn cpu_nanos() -> f64 {
    let times = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    times.split(' ').next().and_then(|time| time.parse().ok()).unwrap_or(0.0)
}
