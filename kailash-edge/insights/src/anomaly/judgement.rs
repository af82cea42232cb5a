//! The anomaly score of one reading, and the reason for an alarm.
use super::Reason;

/// The lowest score that is an alarm. Scores are calibrated so that one threshold fits every stream.
pub const ALARM: f64 = 0.9;

/// The detector's result for one reading.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Judgement {
    /// 0 for an ordinary reading, close to 1 for an unprecedented one. [`ALARM`] or more is an alarm.
    pub score: f64,
    /// The reason; present only for an alarm.
    pub reason: Option<Reason>,
}

impl Judgement {
    /// Returns whether the score is at least [`ALARM`].
    pub fn is_alarm(&self) -> bool {
        self.score >= ALARM
    }
}
