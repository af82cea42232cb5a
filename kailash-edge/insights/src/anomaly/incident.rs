//! Joins findings into incidents, which raise one alarm each, and remembers those that were no problem.
use serde::{Deserialize, Serialize};

use super::{
    Reason,
    finding::{Evidence, Finding},
    tuning::Tuning,
};

/// An incident resembles a dismissed one up to this share beyond its range.
const RANGE_SLACK: f32 = 0.3;
/// After a short pause, a deviation of this many times the range of an incident starts another.
const ESCALATION: f32 = 5.0;

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Incident {
    /// The time of its alarm; `None` while a dismissed incident excuses it.
    alarm_micros: Option<i64>,
    /// The range of its deviations from the level of the stream, which includes 0.
    low: f32,
    high: f32,
    /// The width of that range at the alarm.
    onset: f32,
    /// The number of readings from its first finding to its last.
    length: u16,
    is_dismissed: bool,
}

impl Incident {
    fn width(&self) -> f32 {
        self.high - self.low
    }

    /// A much smaller incident is another matter: a dismissed glitch must not hide everything.
    fn excuses(&self, other: &Self) -> bool {
        let slack = RANGE_SLACK * self.width();
        self.is_dismissed
            && other.low >= self.low - slack
            && other.high <= self.high + slack
            && other.width() >= self.onset / 3.0
            && other.length / 2 <= self.length.saturating_add(2)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Incidents {
    open: Option<Incident>,
    /// The number of readings since the last finding.
    pause: u16,
    /// Those that have raised an alarm, newest first.
    closed: Box<[Incident]>,
    /// When the newest of those ended.
    closed_micros: i64,
}

impl Incidents {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            open: None,
            pause: 0,
            closed: vec![Incident::default(); capacity].into(),
            closed_micros: i64::MIN,
        }
    }

    /// Adds the evidence about a reading. Returns whether it raises an alarm.
    pub(super) fn observe(&mut self, at_micros: i64, evidence: &Evidence, tuning: &Tuning) -> bool {
        self.pause = self.pause.saturating_add(1);
        let deviation = match evidence.finding.map(|finding| finding.reason) {
            Some(Reason::PeakMissing { value, usual } | Reason::PeakChanged { value, usual }) => {
                value - usual
            }
            _ => evidence.deviation,
        };
        let is_separate = |(open, finding): (Incident, Finding)| {
            deviation.abs() as f32 > ESCALATION * open.width()
                || matches!(finding.reason, Reason::PeakMissing { .. })
        };
        if f64::from(self.pause) >= tuning.incident_pause
            || (self.pause > 2 && self.open.zip(evidence.finding).is_some_and(is_separate))
        {
            self.close(at_micros);
        }
        // These take many readings, so they often see only what has been reported.
        let is_reported = |finding: Finding| {
            matches!(finding.reason, Reason::NewShape { .. } | Reason::Flat { .. })
                && (finding.since_micros..=at_micros).contains(&self.closed_micros)
        };
        if self.open.is_none() && !evidence.finding.is_none_or(is_reported) {
            self.open = Some(Incident::default());
            self.pause = 0;
        }
        let Some(open) = &mut self.open else { return false };
        open.low = open.low.min(deviation as f32);
        open.high = open.high.max(deviation as f32);
        if evidence.finding.is_none() {
            return false;
        }
        open.length = open.length.saturating_add(std::mem::take(&mut self.pause));
        if open.alarm_micros.is_some() || self.closed.iter().any(|closed| closed.excuses(open)) {
            return false;
        }
        open.alarm_micros = Some(at_micros);
        open.onset = open.width();
        true
    }

    /// Stores the open incident in place of the oldest one. Dismissed ones stay, while they leave a quarter free.
    fn close(&mut self, at_micros: i64) {
        let Some(ended) = self.open.take().filter(|ended| ended.alarm_micros.is_some()) else { return };
        self.closed_micros = at_micros;
        let dismissed = self.closed.iter().filter(|closed| closed.is_dismissed).count();
        let is_crowded = 4 * dismissed > 3 * self.closed.len();
        if let Some(oldest) = self.closed.iter().rposition(|closed| closed.is_dismissed == is_crowded) {
            self.closed.copy_within(..oldest, 1);
            self.closed[0] = ended;
        }
    }

    /// Marks the incident with an alarm at `at_micros` as no problem. Returns whether it is known.
    pub(super) fn dismiss(&mut self, at_micros: i64) -> bool {
        // What follows was not dismissed, and may be worse.
        if self.open.is_some_and(|open| open.alarm_micros == Some(at_micros)) {
            self.close(at_micros);
        }
        self.closed
            .iter_mut()
            .find(|incident| incident.alarm_micros == Some(at_micros))
            .map(|incident| incident.is_dismissed = true)
            .is_some()
    }

    /// Returns the times of the known alarms, newest first.
    pub(super) fn alarms(&self) -> impl Iterator<Item = i64> {
        self.open.iter().chain(&self.closed).filter_map(|incident| incident.alarm_micros)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.closed)
    }
}
