//! Estimates the cost of a compute body, to decide whether it is worth moving to another thread.

use std::sync::atomic::{AtomicU32, Ordering};

use kailash_core::exec::Monotonic;

/// Calls below this duration are cheap: a round trip to another thread takes about as long.
const CHEAP_CALL_NANOS: u32 = 10_000;

/// One in this many cheap calls is measured.
const SAMPLE_INTERVAL: u32 = 64;

/// The estimated duration of a body, from sampled calls. Concurrent runs share it; a lost update is harmless.
#[derive(Default)]
pub(crate) struct CostEstimate {
    /// The moving average in nanoseconds; 0 before the first call.
    nanos: AtomicU32,
    calls: AtomicU32,
}

impl CostEstimate {
    /// Returns whether calls are known to be cheaper than a handoff to another thread.
    pub(crate) fn is_cheap(&self) -> bool {
        (1..CHEAP_CALL_NANOS).contains(&self.nanos.load(Ordering::Relaxed))
    }

    /// Returns whether to measure this call. Every call that may be slow is measured, because a thread handoff costs
    /// far more than a clock read. Cheap calls are sampled.
    pub(crate) fn should_sample(&self) -> bool {
        let calls = self.calls.load(Ordering::Relaxed);
        self.calls.store(calls.wrapping_add(1), Ordering::Relaxed);
        !self.is_cheap() || calls.is_multiple_of(SAMPLE_INTERVAL)
    }

    /// Records a call. A slow call raises the estimate immediately, even if its thread was only descheduled. Fast calls
    /// soon lower it again.
    pub(crate) fn record(&self, started: Monotonic, ended: Monotonic) {
        let elapsed = u32::try_from(ended.saturating_since(started).as_nanos()).unwrap_or(u32::MAX).max(1);
        let previous = self.nanos.load(Ordering::Relaxed);
        let estimate =
            if previous == 0 || elapsed > previous { elapsed } else { previous - (previous - elapsed) / 2 };
        self.nanos.store(estimate, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(cost: &CostEstimate, nanos: u64) {
        cost.record(Monotonic::from_nanos(0), Monotonic::from_nanos(nanos));
    }

    #[test]
    fn body_is_cheap_only_after_cheap_calls() {
        let cost = CostEstimate::default();
        assert!(!cost.is_cheap(), "no call is measured yet");
        call(&cost, 500);
        assert!(cost.is_cheap());
        call(&cost, 1_000_000);
        assert!(!cost.is_cheap(), "one slow call is enough");
        for _ in 0..100 {
            call(&cost, 500);
        }
        assert!(cost.is_cheap(), "fast calls lower the estimate");
    }

    #[test]
    fn slow_calls_are_always_measured_and_cheap_calls_are_sampled() {
        let cost = CostEstimate::default();
        let measured = || (0..130).filter(|_| cost.should_sample()).count();
        assert_eq!(measured(), 130, "no call is measured yet");
        call(&cost, 500);
        assert!((2..=3).contains(&measured()));
        call(&cost, 1_000_000);
        assert_eq!(measured(), 130);
        (0..8).for_each(|_| call(&cost, 500));
        assert!(cost.is_cheap(), "the estimate recovers quickly from one slow call");
    }
}
