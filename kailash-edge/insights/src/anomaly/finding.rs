//! What the parts of a detector report about one reading.
use super::{ExpectedRange, Reason};

/// The ratio of a finding that follows from a rule, and has no tail.
const RULE_RATIO: f64 = 2.0;

/// A ground for an alarm.
#[derive(Debug, Clone, Copy)]
pub(super) struct Finding {
    pub(super) reason: Reason,
    pub(super) since_micros: i64,
}

#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The highest ratio of a view to its limit; `None` if no view has judged the reading.
    pub(super) ratio: Option<f64>,
    pub(super) finding: Option<Finding>,
    pub(super) expected: Option<ExpectedRange>,
    /// The reading minus the slow level of the stream.
    pub(super) deviation: f64,
    /// Whether the reading is far from that level, and belongs to no recurring peak.
    pub(super) stands_out: bool,
}

impl Evidence {
    pub(super) fn raise_ratio(&mut self, ratio: f64) {
        self.ratio = Some(self.ratio.unwrap_or(0.0).max(ratio));
    }

    /// Adds the finding of a rule, which explains more than that of a view.
    pub(super) fn add_rule(&mut self, finding: Finding) {
        self.raise_ratio(RULE_RATIO);
        self.finding = Some(finding);
    }
}
