//! Which outputs of a node carry video, by their first items.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kailash_core::{frames::find_frame, node::Item};

/// Remembers for the first 64 outputs of a node whether their first item had a frame.
#[derive(Default)]
pub(in crate::flow) struct FirstItems {
    seen: AtomicU64,
    with_frame: AtomicU64,
}

impl FirstItems {
    pub(in crate::flow) fn record(&self, port: usize, items: &[Item]) {
        if let (Some(bit), Some(item)) = (bit_of(port), items.first())
            && self.seen.load(Relaxed) & bit == 0
        {
            if find_frame(&item.value).is_some() {
                self.with_frame.fetch_or(bit, Relaxed);
            }
            self.seen.fetch_or(bit, Relaxed);
        }
    }

    /// Returns `None` until the output has emitted an item.
    pub(in crate::flow) fn had_frame(&self, port: usize) -> Option<bool> {
        let bit = bit_of(port)?;
        (self.seen.load(Relaxed) & bit != 0).then(|| self.with_frame.load(Relaxed) & bit != 0)
    }
}

fn bit_of(port: usize) -> Option<u64> {
    1_u64.checked_shl(u32::try_from(port).ok()?)
}
