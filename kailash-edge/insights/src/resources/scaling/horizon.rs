//! The forecast horizons.

use serde::{Deserialize, Serialize};

/// The lead time of a forecast, from five minutes to a day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Horizon {
    /// Five minutes.
    Immediate,
    /// A quarter of an hour.
    Short,
    /// An hour.
    Medium,
    /// A day.
    Long,
}

impl Horizon {
    /// All horizons, shortest first.
    pub const ALL: [Self; 4] = [Self::Immediate, Self::Short, Self::Medium, Self::Long];

    /// Returns the horizon in five-minute steps.
    pub(crate) const fn steps(self) -> usize {
        match self {
            Self::Immediate => 1,
            Self::Short => 3,
            Self::Medium => 12,
            Self::Long => 288,
        }
    }

    /// Returns the horizon in seconds.
    #[must_use]
    pub const fn seconds(self) -> u32 {
        self.steps() as u32 * 300
    }

    /// Returns the interval in steps at which forecasts are queued for scoring, and the queue length. The one-day
    /// horizon queues only one forecast per hour, to bound memory.
    pub(crate) const fn scoring_schedule(self) -> (u32, usize) {
        match self {
            Self::Long => (12, 24),
            _ => (1, self.steps()),
        }
    }
}
