//! [`TransferMeter`]: the bandwidth limit and the byte counts that all streams of one transfer share.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::locks::MutexExt;
use tokio::time::Instant;

/// How much unused time a limited transfer may make up for. Timers fire late, which would otherwise lower the rate.
const MAX_BURST: Duration = Duration::from_millis(20);

/// The largest write of a transfer, so that its progress is visible.
pub(super) const MAX_SLICE_BYTES: usize = 1 << 20;

/// Limits, compresses and counts the bytes of a transfer.
#[derive(Debug)]
pub struct TransferMeter {
    bytes_per_s: Option<u64>,
    compresses: bool,
    content_bytes: AtomicU64,
    wire_bytes: AtomicU64,
    /// The time at which the bytes so far are paid for.
    paid_until: Mutex<Instant>,
}

impl TransferMeter {
    /// Creates a meter. The limit applies to the bytes after compression.
    #[must_use]
    pub fn new(bytes_per_s: Option<u64>, compresses: bool) -> Self {
        let (content_bytes, wire_bytes) = Default::default();
        let bytes_per_s = bytes_per_s.map(|limit| limit.max(1));
        Self { bytes_per_s, compresses, content_bytes, wire_bytes, paid_until: Mutex::new(Instant::now()) }
    }

    /// Returns the number of bytes sent so far, before compression.
    #[must_use]
    pub fn content_bytes(&self) -> u64 {
        self.content_bytes.load(Relaxed)
    }

    /// Returns the number of bytes sent so far, after compression.
    #[must_use]
    pub fn wire_bytes(&self) -> u64 {
        self.wire_bytes.load(Relaxed)
    }

    pub(super) fn compresses(&self) -> bool {
        self.compresses
    }

    /// Returns the size of one write: what the limit allows in a burst.
    pub(super) fn slice_bytes(&self) -> usize {
        let burst = self.bytes_per_s.map(|limit| (limit as f64 * MAX_BURST.as_secs_f64()) as usize);
        burst.map_or(MAX_SLICE_BYTES, |bytes| bytes.clamp(64, MAX_SLICE_BYTES))
    }

    /// Waits until `wire` more bytes may be sent, and counts them as `content` bytes before compression.
    pub(super) async fn admit(&self, wire: usize, content: usize) {
        if let Some(limit) = self.bytes_per_s {
            let due = {
                let mut paid_until = self.paid_until.locked();
                let now = Instant::now();
                let start = (*paid_until).max(now.checked_sub(MAX_BURST).unwrap_or(now));
                *paid_until = start + Duration::from_secs_f64(wire as f64 / limit as f64);
                *paid_until
            };
            tokio::time::sleep_until(due).await;
        }
        self.wire_bytes.fetch_add(wire as u64, Relaxed);
        self.content_bytes.fetch_add(content as u64, Relaxed);
    }
}
