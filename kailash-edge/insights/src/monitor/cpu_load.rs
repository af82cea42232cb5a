//! Severity of CPU load. Work comes in bursts, so only sustained high load counts.
//!
//! For each severity, the state is the time since which all values have reached it. This is exact and uses constant
//! memory.

use super::{MetricType, Severity, collect::RESOURCE, series::SeriesKey};

/// For each severity, the timestamp since which all values have reached it; `i64::MAX` if the latest value has not.
#[derive(Clone, Copy, Debug)]
pub(super) struct SustainedLoad([i64; 3]);

impl SustainedLoad {
    /// Returns a new tracker if the series `key` measures CPU usage.
    pub(super) fn for_series(key: &SeriesKey) -> Option<Self> {
        let is_load = key.metric() == MetricType::ResourceUsage.name()
            && key.tags().any(|tag| tag == (RESOURCE, "cpu"));
        is_load.then_some(Self([i64::MAX; 3]))
    }

    /// Returns the effective severity after a value at time `at` that reaches `breached`. It rises above `previous`
    /// only to the level that all values of the last `min_duration` microseconds reach. It falls immediately.
    pub(super) fn update(
        &mut self,
        at: i64,
        breached: Option<Severity>,
        previous: Option<Severity>,
        min_duration: i64,
    ) -> Option<Severity> {
        for severity in Severity::ALL {
            let since = &mut self.0[severity as usize];
            // If the clock was set back, the period restarts.
            *since = if breached >= Some(severity) { at.min(*since) } else { i64::MAX };
        }
        let has_lasted = |severity: &Severity| at.saturating_sub(self.0[*severity as usize]) >= min_duration;
        breached.min(previous.max(Severity::ALL.into_iter().rev().find(has_lasted)))
    }
}
