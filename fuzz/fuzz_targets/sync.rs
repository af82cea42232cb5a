//! Fuzzes the messages and records of the sync engine: a replica refuses them or keeps working, and never panics.

#![no_main]

#[path = "../../kailash-edge/sync/tests/engine/arbitrary_bytes.rs"]
mod arbitrary_bytes;

use kailash_sync::MergeType::{Counter, Function, LastWrite, Map, Register, Set};
use libfuzzer_sys::fuzz_target;

// The input is XORed onto a valid sample, so that an empty corpus gets past the headers. A sample number out of range
// feeds the input as it is.
fuzz_target!(|input: &[u8]| {
    let [merge, sample, mask @ ..] = input else { return };
    let merge = [LastWrite, Counter, Set, Map, Register, Function][usize::from(merge % 6)];
    let samples = arbitrary_bytes::samples(merge);
    let sample = samples.get(usize::from(*sample) % (samples.len() + 1));
    let mut bytes = sample.map(|sample| sample.to_vec()).unwrap_or_default();
    bytes.resize(bytes.len().max(mask.len()), 0);
    bytes.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
    arbitrary_bytes::feed(merge, &bytes);
});
