//! Online anomaly detection in a stream of readings.
//!
//! ```text
//!                       ┌ linear forecast ── spike, burst ──── tail ─┐
//!                       ├ daily profile ──── season, offset ── tail ─┤
//! reading ── counter? ──┼ baseline ───────── level ─────────── tail ─┼── incident ── assessment
//!                       ├ matrix profile ─── shape ─────────── tail ─┤
//!                       ├ run of equal readings ─────────────────────┤
//!                       ├ the rate of rare events ───────────────────┤
//!                       └ peaks that return at the same time ────────┘
//! ```
//! A *view* measures how far a reading departs from one model. Its *tail* derives a limit from the largest earlier
//! departures, so no constant depends on the unit or the distribution of a stream.
mod assessment;
mod baseline;
mod cadence;
mod comparison;
mod counter;
mod detector;
mod event_rate;
mod excursion;
mod finding;
mod flatline;
mod incident;
mod judgement;
mod mean;
mod median_filter;
#[cfg(any(test, feature = "tune-detector"))]
#[doc(hidden)]
pub mod ordinary;
mod predictor;
mod profile;
mod range;
mod rarity;
mod reason;
mod routine;
mod schedule;
mod settings;
mod shape;
mod stored;
mod tail;
#[cfg(test)]
mod tests;
mod tuning;
mod views;

pub use assessment::{Alarm, Assessment, ExpectedRange};
pub use detector::{Detector, DetectorQuality};
pub use judgement::{ALARM, Judgement};
pub use reason::Reason;
pub use settings::DetectorSettings;
