//! How bad the load of a processor counts: work comes in bursts, so a high load is trouble only once it has lasted.
//!
//! For each severity is kept since when all values reached it. That is exact, and takes the same memory for any time.

use super::{MetricType, Severity, collect::RESOURCE, series::SeriesKey};

/// From which stamp on all values were at least so bad, by severity; `i64::MAX` if the latest is not.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load([i64; 3]);

impl Load {
    /// That of the series `key`, if it is one of a processor.
    pub(super) fn of(key: &SeriesKey) -> Option<Self> {
        let is_load = key.metric() == MetricType::ResourceUsage.name()
            && key.tags().any(|tag| tag == (RESOURCE, "cpu"));
        is_load.then_some(Self([i64::MAX; 3]))
    }

    /// How bad it counts where the latest value, stamped `at`, is `found`, and it counted as `before`: worse only as far as
    /// all values of the last `busy` microseconds are, better at once.
    pub(super) fn grade(
        &mut self,
        at: i64,
        found: Option<Severity>,
        before: Option<Severity>,
        busy: i64,
    ) -> Option<Severity> {
        for severity in Severity::ALL {
            let since = &mut self.0[severity as usize];
            // With a clock that was set back it begins anew.
            *since = if found >= Some(severity) { at.min(*since) } else { i64::MAX };
        }
        let has_lasted = |severity: &Severity| at.saturating_sub(self.0[*severity as usize]) >= busy;
        found.min(before.max(Severity::ALL.into_iter().rev().find(has_lasted)))
    }
}
