//! Online anomaly detection in a stream of readings.
//!
//! ```text
//!             ┌ residual from the daily profile ───────── tail ─┐
//!             ├ residual from the weekly profile ──────── tail ─┤
//! reading ────┼ burst of unusual readings ─────────────── tail ─┼─ maximum ─ above the threshold? ─ judgement
//!             ├ small, sustained residual ─────────────── tail ─┤
//!             ├ recent level against earlier level ────── tail ─┤
//!             └ unusually long run of equal readings ───────────┘
//! ```
mod alarm_threshold;
mod burst;
mod detector;
mod features;
mod flatline;
mod judgement;
mod mean;
mod median_filter;
mod profile;
mod range;
mod reason;
mod tail;
#[cfg(test)]
mod tests;

pub use detector::{Detector, DetectorQuality};
pub use judgement::{ALARM, Judgement};
pub use reason::Reason;

#[doc(hidden)]
pub use crate::deprecated::anomaly::*;
