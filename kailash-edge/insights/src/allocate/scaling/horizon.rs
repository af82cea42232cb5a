//! How far ahead a forecast looks.

use serde::{Deserialize, Serialize};

/// The horizons, from five minutes to a day.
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
    /// All of them, the nearest first.
    pub const ALL: [Self; 4] = [Self::Immediate, Self::Short, Self::Medium, Self::Long];

    /// The horizon in steps of five minutes.
    pub(crate) const fn steps(self) -> usize {
        match self {
            Self::Immediate => 1,
            Self::Short => 3,
            Self::Medium => 12,
            Self::Long => 288,
        }
    }

    /// The horizon in seconds.
    #[must_use]
    pub const fn seconds(self) -> u32 {
        self.steps() as u32 * 300
    }

    /// Every how many steps a forecast is kept to be judged, and how many wait at a time: for a day ahead only one an
    /// hour, which bounds the memory.
    pub(crate) const fn judged(self) -> (u32, usize) {
        match self {
            Self::Long => (12, 24),
            _ => (1, self.steps()),
        }
    }
}
