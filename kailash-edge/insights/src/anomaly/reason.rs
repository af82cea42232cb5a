//! The reason for an alarm, with the values that an operator needs to act on it.
use std::fmt::{Display, Formatter, Result};

/// Why a reading is an alarm. Values are in the unit of the stream unless stated otherwise.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Reason {
    /// The reading is above all earlier readings.
    Highest {
        /// The reading.
        value: f64,
        /// The previous maximum.
        before: f64,
        /// Days since the earliest reading.
        days: f64,
    },
    /// The reading is below all earlier readings.
    Lowest {
        /// The reading.
        value: f64,
        /// The previous minimum.
        before: f64,
        /// Days since the earliest reading.
        days: f64,
    },
    /// The reading is within the observed range, but unusual for this time of the day or week.
    UnusualForTime {
        /// The reading.
        value: f64,
        /// The expected value at this time.
        usual: f64,
    },
    /// Many unusual readings close together. The detector reports these as [`Reason::Erratic`].
    Burst {
        /// Number of unusual readings in the window.
        unusual: usize,
        /// Number of readings in the window.
        readings: usize,
    },
    /// A small but sustained deviation from the expected values.
    Lasting {
        /// Signed mean deviation from the expected values.
        by: f64,
        /// Approximate number of readings in that mean.
        readings: u32,
    },
    /// The value has been constant for far longer than ever before.
    Flat {
        /// The constant value.
        value: f64,
        /// Length of the run, in readings.
        readings: u32,
    },
    /// The level of the recent readings differs from the earlier level.
    LevelShift {
        /// The earlier mean.
        from: f64,
        /// The recent mean.
        to: f64,
    },
    /// The reading is within the observed range, but far from what the last readings led to expect.
    Jump {
        /// The reading.
        value: f64,
        /// The forecast from the last readings.
        forecast: f64,
    },
    /// Several readings in a row are far from their forecasts.
    Erratic {
        /// Their mean error.
        by: f64,
        /// The forecast for the last one.
        forecast: f64,
    },
    /// The latest readings resemble no earlier stretch.
    NewShape {
        /// Their mean distance from the most similar stretch.
        by: f64,
    },
    /// A peak or dip that recurs at this time has not come.
    PeakMissing {
        /// The reading.
        value: f64,
        /// The value that the peak usually reaches.
        usual: f64,
    },
    /// A recurring peak or dip has another size.
    PeakChanged {
        /// The value that it has reached.
        value: f64,
        /// The value that it usually reaches.
        usual: f64,
    },
    /// A recurring peak or dip is far longer or shorter than usual.
    PeakDuration {
        /// Its duration so far.
        seconds: f64,
        /// Its usual duration.
        usual_seconds: f64,
    },
    /// Rare events, such as bursts or dropouts, come far more or far less often than usual.
    EventRate {
        /// The number of events since the rate changed.
        events: u32,
        /// The number that is usual for that time.
        usual_events: f64,
        /// The time since the rate changed.
        seconds: f64,
    },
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
                write!(out, "about {readings} readings deviate by {by:+.4} from their expected values")
            }
            Self::Flat { value, readings } => write!(out, "stuck at {value:.4} for {readings} readings"),
            Self::LevelShift { from, to } => write!(out, "the level went from {from:.4} to {to:.4}"),
            Self::Jump { value, forecast } => {
                write!(out, "{value:.4} is far from its forecast of {forecast:.4}")
            }
            Self::Erratic { by, .. } => write!(out, "the last readings miss their forecasts by {by:.4}"),
            Self::NewShape { by } => {
                write!(out, "the course differs by {by:.4} from the most similar earlier one")
            }
            Self::PeakMissing { usual, .. } => write!(out, "the recurring peak of {usual:.4} is missing"),
            Self::PeakChanged { value, usual } => {
                write!(out, "the recurring peak reached {value:.4} instead of {usual:.4}")
            }
            Self::PeakDuration { seconds, usual_seconds } => {
                write!(out, "the recurring peak has lasted {seconds:.0} s instead of {usual_seconds:.0} s")
            }
            Self::EventRate { events, usual_events, seconds } => {
                write!(
                    out,
                    "{events} bursts or dips came in {seconds:.0} s instead of about {usual_events:.1}"
                )
            }
        }
    }
}
