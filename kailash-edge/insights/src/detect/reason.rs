//! Why a reading is an alarm, with the figures a person needs to act on it.
use super::range::Range;
use std::fmt::{Display, Formatter, Result};

/// What stood out. Figures are in the unit of the stream where nothing else is said.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Reason {
    /// Higher than everything seen.
    Highest {
        /// The reading.
        value: f64,
        /// The highest one before.
        before: f64,
        /// How long the stream has been watched.
        days: f64,
    },
    /// Lower than everything seen.
    Lowest {
        /// The reading.
        value: f64,
        /// The lowest one before.
        before: f64,
        /// How long the stream has been watched.
        days: f64,
    },
    /// Seen before, but not at this time of the day or of the week.
    UnusualForTime {
        /// The reading.
        value: f64,
        /// What is usual at this time.
        usual: f64,
    },
    /// Many unusual readings close together.
    Burst {
        /// How many of the last readings were unusual.
        unusual: usize,
        /// How many readings were looked at.
        readings: usize,
    },
    /// A distance from the usual that is small, but lasts.
    Lasting {
        /// Mean distance from what is usual at the time, with its sign.
        by: f64,
        /// Over about how many readings.
        readings: u32,
    },
    /// The stream stands still for far longer than ever before.
    Flat {
        /// Where it stands.
        value: f64,
        /// For how many readings.
        readings: u32,
    },
    /// The recent readings lie on another level than those before.
    LevelShift {
        /// Mean before.
        from: f64,
        /// Mean now.
        to: f64,
    },
}

impl Reason {
    /// Why a single reading is far from the usual.
    pub(super) fn of_value(value: f64, usual: f64, range: &Range, at_micros: i64) -> Self {
        let days = range.days(at_micros);
        if value > range.high {
            Self::Highest { value, before: range.high, days }
        } else if value < range.low {
            Self::Lowest { value, before: range.low, days }
        } else {
            Self::UnusualForTime { value, usual }
        }
    }
}

impl Display for Reason {
    fn fmt(&self, out: &mut Formatter<'_>) -> Result {
        match self {
            Self::Highest { value, before, days } => {
                write!(
                    out,
                    "{value:.4} is above everything seen in {days:.1} days (highest before: {before:.4})"
                )
            }
            Self::Lowest { value, before, days } => {
                write!(
                    out,
                    "{value:.4} is below everything seen in {days:.1} days (lowest before: {before:.4})"
                )
            }
            Self::UnusualForTime { value, usual } => {
                write!(out, "{value:.4} is unusual for this time, when about {usual:.4} is normal")
            }
            Self::Burst { unusual, readings } => {
                write!(out, "{unusual} of the last {readings} readings are unusual")
            }
            Self::Lasting { by, readings } => {
                write!(out, "about {readings} readings lie {by:+.4} from what is usual at their time")
            }
            Self::Flat { value, readings } => write!(out, "stuck at {value:.4} for {readings} readings"),
            Self::LevelShift { from, to } => write!(out, "the level went from {from:.4} to {to:.4}"),
        }
    }
}
