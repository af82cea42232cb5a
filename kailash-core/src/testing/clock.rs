//! The conformance suite for [`Clock`] implementations.

use std::{sync::Arc, thread, time::Duration};

use super::{Check, checks::checks};
use crate::exec::{Clock, Monotonic};

type SharedClock = Arc<dyn Clock>;

/// All checks.
pub const CHECKS: &[Check<SharedClock>] = checks![
    SharedClock:
    monotonic_time_never_decreases,
    monotonic_time_never_decreases_across_threads,
    time_since_a_later_point_is_zero,
    wall_clock_time_round_trips_through_json,
];

/// Runs every check on a new clock.
///
/// # Panics
/// If the clock violates a rule.
pub async fn conformance<T: Clock + 'static>(make: impl AsyncFn() -> Arc<T>) {
    for (_, check) in CHECKS {
        check(make().await).await;
    }
}

fn assert_monotonic(clock: &dyn Clock, mut last: Monotonic) -> Monotonic {
    for _ in 0..10_000 {
        let now = clock.monotonic();
        assert!(now >= last, "monotonic time went back from {last:?} to {now:?}");
        last = now;
    }
    last
}

async fn monotonic_time_never_decreases(clock: SharedClock) {
    assert_monotonic(&*clock, clock.monotonic());
}

async fn monotonic_time_never_decreases_across_threads(clock: SharedClock) {
    let mut last = clock.monotonic();
    for _ in 0..4 {
        let latest = thread::scope(|scope| {
            let threads: Vec<_> = (0..4).map(|_| scope.spawn(|| assert_monotonic(&*clock, last))).collect();
            threads.into_iter().map(|thread| thread.join().expect("time is monotonic in every thread")).max()
        });
        last = last.max(latest.unwrap_or_default());
        assert!(clock.monotonic() >= last, "time is monotonic across threads");
    }
}

async fn time_since_a_later_point_is_zero(clock: SharedClock) {
    let later = clock.monotonic().after(Duration::from_secs(3600));
    assert_eq!(clock.monotonic().saturating_since(later), Duration::ZERO, "time since the future is zero");
}

async fn wall_clock_time_round_trips_through_json(clock: SharedClock) {
    let now = clock.now();
    let written = serde_json::to_string(&now).expect("a timestamp serializes");
    let read: crate::exec::Timestamp = serde_json::from_str(&written).expect("a timestamp deserializes");
    assert_eq!(read, now, "{written} is the same time");
}
