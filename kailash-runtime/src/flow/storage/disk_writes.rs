//! [`DiskWrites`]: what a flow makes its disk write.

use std::{iter::Sum, time::Duration};

use kailash_core::log::WriteMeter;
use serde::{Deserialize, Serialize};

/// Before that, the start itself would be most of the daily figure.
const MIN_PERIOD: Duration = Duration::from_secs(10);

/// An estimate of what the durable links and the saved state of a flow make its disk write. Each sync counts at least a
/// whole block, and flows share the bytes of a sync that they share. Files that nodes write do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DiskWrites {
    /// The bytes since the start.
    pub bytes: u64,
    /// The bytes of a day, at the average rate since the start. It is 0 for the first ten seconds.
    pub daily_bytes: u64,
}

impl DiskWrites {
    pub(in crate::flow) fn of(meter: &WriteMeter) -> Self {
        Self::within(meter.bytes(), meter.period())
    }

    fn within(bytes: u64, period: Duration) -> Self {
        if period < MIN_PERIOD {
            return Self { bytes, daily_bytes: 0 };
        }

        let daily_bytes = u128::from(bytes) * Duration::from_hours(24).as_millis() / period.as_millis();
        Self { bytes, daily_bytes: u64::try_from(daily_bytes).unwrap_or(u64::MAX) }
    }
}

impl Sum for DiskWrites {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        let mut total = Self::default();
        for writes in all {
            total.bytes = total.bytes.saturating_add(writes.bytes);
            total.daily_bytes = total.daily_bytes.saturating_add(writes.daily_bytes);
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_ledger_counts_at_its_own_rate_once_it_has_run_for_ten_seconds() {
        let ledgers = [(1000, 3600), (50, 60), (7000, 9)];

        let each = ledgers.map(|(bytes, seconds)| DiskWrites::within(bytes, Duration::from_secs(seconds)));
        let total: DiskWrites = each.into_iter().sum();

        assert_eq!(total, DiskWrites { bytes: 8050, daily_bytes: 24_000 + 72_000 });
    }
}
