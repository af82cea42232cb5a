//! The full result for one reading, and the sentence that explains an alarm.
use jiff::{Timestamp, ZonedDateTime, tz::TimeZone};

use super::{ALARM, Judgement, Reason, finding::Finding};

/// The range in which a single reading raises no alarm.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct ExpectedRange {
    /// The lower end.
    pub low: f64,
    /// The upper end.
    pub high: f64,
}

impl ExpectedRange {
    /// Returns the part that `other` shares, or `other` if there is none.
    pub(super) fn narrow(self, other: Self) -> Self {
        let shared = Self { low: self.low.max(other.low), high: self.high.min(other.high) };
        if shared.low < shared.high { shared } else { other }
    }
}

/// The result of [`Detector::assess`](super::Detector::assess) for one reading.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Assessment {
    /// From 0 to 1. [`ALARM`] or more is an alarm.
    pub score: f64,
    /// One reading in this many is so unusual. Beyond a fiftieth of the readings so far, it is an extrapolation.
    pub rarity: f64,
    /// Absent during the warm-up, and after a gap.
    pub expected: Option<ExpectedRange>,
    /// Present if the score is at least [`ALARM`].
    pub alarm: Option<Alarm>,
}

impl Assessment {
    /// The result for a reading that cannot be judged.
    pub(super) const ORDINARY: Self = Self { score: 0.0, rarity: 1.0, expected: None, alarm: None };
}

impl From<Assessment> for Judgement {
    fn from(assessment: Assessment) -> Self {
        Self { score: assessment.score, reason: assessment.alarm.map(|alarm| alarm.reason) }
    }
}

/// Maps the ratio of a reading to its limit to a score. The further readings of an incident stay below [`ALARM`].
pub(super) fn score(ratio: f64, is_alarm: bool) -> f64 {
    let odds = ratio.min(1e6).powi(4) * ALARM / (1.0 - ALARM);
    let score = odds / (1.0 + odds);
    if is_alarm { score.max(ALARM) } else { score.min(0.89 + 0.009 * score) }
}

/// The start of an incident.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Alarm {
    /// The reason. For a counter, its values are increases.
    pub reason: Reason,
    /// When the stream began to be unusual, in microseconds since 1970.
    pub since_micros: i64,
    /// One sentence that says what was expected, what came, and since when.
    pub explanation: String,
}

impl Alarm {
    pub(super) fn new(
        finding: Finding,
        value: f64,
        expected: Option<ExpectedRange>,
        is_counter: bool,
        zone: &TimeZone,
    ) -> Self {
        let Finding { reason, since_micros } = finding;
        let subject = if is_counter { "for the increase of the counter, " } else { "" };
        let since =
            ZonedDateTime::new(Timestamp::from_microsecond(since_micros).unwrap_or_default(), zone.clone());
        let since = since.strftime("%Y-%m-%d %H:%M:%S %Z");
        let contrast = contrast(reason, value, expected);
        Self { reason, since_micros, explanation: format!("{subject}expected {contrast} since {since}") }
    }
}

/// Returns what was expected and what came.
fn contrast(reason: Reason, value: f64, expected: Option<ExpectedRange>) -> String {
    let ExpectedRange { low, high } = expected.unwrap_or(ExpectedRange { low: value, high: value });
    match reason {
        Reason::Lasting { by, .. } => {
            let [usual, value] = round([value - by, value]);
            format!("about {usual} at this time of the day, but got about {value}")
        }
        Reason::LevelShift { from, to } => {
            // The mean lags behind a step, and a single reading may be near the old level.
            let [from, value] = round([from, if (value - from) / (to - from) > 1.0 { value } else { to }]);
            format!("a level of about {from}, but got about {value}")
        }
        Reason::Erratic { by, forecast } => {
            let [forecast, _] = round([forecast, forecast + by]);
            let [by] = round([by]);
            format!("about {forecast}, but got values that are off by {by} on average")
        }
        Reason::NewShape { by } => {
            let [by] = round([by]);
            format!("a course like an earlier one, but got one that is at least {by} away from each")
        }
        Reason::Flat { readings, .. } => {
            format!("changing values, but got {value} in all {readings} readings")
        }
        Reason::PeakMissing { value, usual } => {
            let kind = if usual > value { "peak of" } else { "dip to" };
            let [usual, value] = round([usual, value]);
            format!("the recurring {kind} about {usual}, but got about {value}")
        }
        Reason::PeakChanged { value, usual } => {
            let [usual, value] = round([usual, value]);
            format!("the recurring peak or dip to reach about {usual}, but it has reached {value}")
        }
        Reason::PeakDuration { seconds, usual_seconds } => {
            format!(
                "the recurring peak or dip to last {:.0} min, but it has lasted {:.0} min",
                (usual_seconds / 60.0).ceil(),
                seconds / 60.0
            )
        }
        Reason::EventRate { events, usual_events, .. } => {
            format!("about {usual_events:.1} bursts or dips, but got {events}")
        }
        _ => match round([low, high, value]) {
            [low, high, value] if low == high => format!("{low}, but got {value}"),
            [low, high, value] => format!("{low} to {high}, but got {value}"),
        },
    }
}

/// Formats `numbers` with enough decimals for two digits of the least difference between neighbours that is more than
/// a rounding error.
fn round<const N: usize>(numbers: [f64; N]) -> [String; N] {
    let largest = numbers.iter().fold(0.0, |largest, number| number.abs().max(largest));
    let differences = numbers.windows(2).map(|pair| (pair[1] - pair[0]).abs());
    let least = differences.filter(|difference| *difference > 1e-9 * largest).fold(largest / 10.0, f64::min);
    let decimals = (1.0 - least.log10().floor()).clamp(0.0, 15.0) as usize;
    let scale = 10_f64.powi(decimals as i32);
    // Adding 0 removes the sign of a negative zero.
    numbers.map(|number| format!("{:.decimals$}", (number * scale).round() / scale + 0.0))
}
