//! Probes that checks use to observe bodies: counters, gates, gauges, and values that track their own drop.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use kailash_core::Value;
use tokio::sync::Semaphore;

/// A shared counter.
#[derive(Clone, Default)]
pub struct Counter(Arc<AtomicUsize>);

impl Counter {
    /// Increments the count and returns the new value.
    pub fn hit(&self) -> usize {
        self.0.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns the count.
    pub fn get(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

/// Blocks bodies until the check opens it. Each permit admits one waiter, whether it arrives earlier or later.
#[derive(Clone)]
pub struct Gate(Arc<Semaphore>);

impl Default for Gate {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(0)))
    }
}

impl Gate {
    /// Adds `count` permits.
    pub fn open(&self, count: usize) {
        self.0.add_permits(count);
    }

    /// Waits for a permit and consumes it.
    pub async fn pass(&self) {
        self.0.acquire().await.expect("a gate is never closed").forget();
    }

    /// Returns a guard that adds one permit when it is dropped.
    pub fn on_drop(&self) -> impl Send + Sync + 'static + use<> {
        OpenOnDrop(self.clone())
    }
}

struct OpenOnDrop(Gate);

impl Drop for OpenOnDrop {
    fn drop(&mut self) {
        self.0.open(1);
    }
}

/// Tracks the current and the peak number of concurrent holders.
#[derive(Clone, Default)]
pub struct Gauge(Arc<(AtomicUsize, AtomicUsize)>);

impl Gauge {
    /// Increments the gauge. Dropping the returned guard decrements it.
    pub fn enter(&self) -> impl Send + 'static + use<> {
        let current = self.0.0.fetch_add(1, Ordering::SeqCst) + 1;
        self.0.1.fetch_max(current, Ordering::SeqCst);
        GaugeGuard(self.clone())
    }

    /// Returns the peak value.
    pub fn peak(&self) -> usize {
        self.0.1.load(Ordering::SeqCst)
    }

    /// Returns the current value.
    pub fn current(&self) -> usize {
        self.0.0.load(Ordering::SeqCst)
    }
}

struct GaugeGuard(Gauge);

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.0.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Returns `len` bytes whose buffer counts in `gauge` until it is dropped.
pub(super) fn watched_bytes(gauge: &Gauge, len: usize) -> Value {
    struct Owner<T>(Vec<u8>, T);
    impl<T> AsRef<[u8]> for Owner<T> {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }
    Value::bytes(bytes::Bytes::from_owner(Owner(vec![7; len], gauge.enter())))
}

/// Returns the address of the buffer of `value`.
pub(super) fn address(value: &Value) -> usize {
    match value {
        Value::Bytes(bytes) => bytes.as_ptr().addr(),
        other => panic!("bytes, not {}", other.kind()),
    }
}
