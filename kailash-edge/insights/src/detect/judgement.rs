//! The answer to one reading: how much out of the ordinary it is, and why.
use super::Reason;

/// The score from which a reading is an alarm. Scores are calibrated so that one threshold serves every stream.
pub const ALARM: f64 = 0.9;

/// What the detector makes of one reading.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Judgement {
    /// 0 for ordinary, towards 1 for what was never seen before; an alarm from [`ALARM`].
    pub score: f64,
    /// Why, for alarms only.
    pub reason: Option<Reason>,
}

impl Judgement {
    /// Nothing to tell.
    pub(super) const ORDINARY: Self = Self { score: 0.0, reason: None };

    /// True from [`ALARM`].
    pub fn is_alarm(&self) -> bool {
        self.score >= ALARM
    }
}
