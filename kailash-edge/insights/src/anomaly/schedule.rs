//! Learns the peaks that return at the same time, and reports one that is missing or has changed.
use serde::{Deserialize, Serialize};

use super::{
    ExpectedRange, Reason,
    baseline::Baseline,
    cadence::Moment,
    excursion::{Excursion, ExcursionTracker},
    finding::Finding,
    routine::Routine,
    tuning::Tuning,
};

/// What the schedule says about one reading.
#[derive(Debug, Default)]
pub(super) struct ScheduleReport {
    /// Present if the reading belongs to a known peak.
    pub(super) expected: Option<ExpectedRange>,
    pub(super) finding: Option<Finding>,
    pub(super) has_new_routine: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct PeakSchedule {
    excursions: ExcursionTracker,
    routines: Box<[Routine]>,
}

impl PeakSchedule {
    pub(super) fn new(routines: usize) -> Self {
        Self { excursions: ExcursionTracker::default(), routines: vec![Routine::default(); routines].into() }
    }

    pub(super) fn observe(
        &mut self,
        moment: Moment,
        value: f64,
        baseline: &Baseline,
        tuning: &Tuning,
    ) -> ScheduleReport {
        let mut report = ScheduleReport::default();
        self.routines
            .iter_mut()
            .filter(|routine| routine.is_used())
            .for_each(|routine| routine.advance(moment.local));
        if let Some(ended) = self.excursions.observe(moment, value, baseline, tuning) {
            self.learn(ended, moment, &mut report);
        }
        if let Some(open) = self.excursions.open {
            self.judge_open(open, moment, &mut report);
            report.expected = report.expected.filter(|range| (range.low..=range.high).contains(&value));
        }
        self.find_absence(moment, value, &mut report);
        report
    }

    /// Excuses an excursion at the time of a routine, until it is too high or too long.
    fn judge_open(&mut self, open: Excursion, moment: Moment, report: &mut ScheduleReport) {
        let known = self.routines.iter_mut().filter(|routine| {
            routine.covers(open) && !routine.has_day_off() && routine.is_established(moment.interval)
        });
        let Some(routine) = known.max_by(|a, b| a.worth().total_cmp(&b.worth())) else { return };
        let level = self.excursions.level.value;
        let noise = self.excursions.noise();
        let reach = routine.height().abs() + routine.height_tolerance().max(noise);
        let reason = if open.height.abs() > reach {
            Reason::PeakChanged { value: level + open.height, usual: level + routine.height() }
        } else if open.duration > 2.0 * routine.duration() + routine.time_tolerance() {
            Reason::PeakDuration { seconds: open.duration, usual_seconds: routine.duration() }
        } else {
            let (below, above) = if open.height > 0.0 { (noise, reach) } else { (reach, noise) };
            report.expected = Some(ExpectedRange { low: level - below, high: level + above });
            return;
        };
        if !std::mem::replace(&mut routine.is_settled, true) && stands_out(routine, noise) {
            report.finding =
                Some(Finding { reason, since_micros: moment.micros_before(moment.local - open.start) });
            if matches!(reason, Reason::PeakDuration { .. }) {
                routine.add_overrun();
            }
        }
    }

    /// Adds an excursion to its routine and reports if it was too small or too short, or starts a routine with it.
    fn learn(&mut self, ended: Excursion, moment: Moment, report: &mut ScheduleReport) {
        let candidate = Routine::new(ended);
        let is_match = |routine: &Routine| {
            routine.covers(ended)
                && routine.resembles(ended)
                && (routine.is_established(moment.interval)
                    || (0.5..2.0).contains(&(ended.height / routine.height())))
        };
        // A young routine accepts peaks within an hour, so random ones often match one. That explains nothing.
        let explains = |routine: &Routine| {
            is_match(routine)
                && routine.is_regular()
                && (routine.was_established || routine.is_punctual(ended))
        };
        let is_stray = !self.routines.iter().any(explains);
        let others = self.routines.iter_mut().filter(|routine| !is_match(routine));
        others.for_each(|routine| routine.add_peer(ended, is_stray));
        let matches = self.routines.iter_mut().filter(|routine| is_match(routine));
        let Some(routine) = matches.max_by(|a, b| a.worth().total_cmp(&b.worth())) else {
            let weakest = self.routines.iter_mut().min_by(|a, b| a.worth().total_cmp(&b.worth()));
            if let Some(weakest) = weakest.filter(|weakest| weakest.worth() < candidate.worth()) {
                *weakest = candidate;
            }
            return;
        };
        if routine.is_established(moment.interval) && !routine.is_settled {
            let level = self.excursions.level.value;
            let noise = self.excursions.noise();
            let is_small =
                routine.height().abs() - ended.height.abs() > routine.height_tolerance().max(noise);
            let is_short = 2.0 * ended.duration + routine.time_tolerance() < routine.duration()
                && stands_out(routine, noise);
            let reason = if is_small {
                Reason::PeakChanged { value: level + ended.height, usual: level + routine.height() }
            } else {
                Reason::PeakDuration { seconds: ended.duration, usual_seconds: routine.duration() }
            };
            let since_micros = moment.micros_before(moment.local - ended.start);
            report.finding = (is_small || is_short).then_some(Finding { reason, since_micros });
        }
        routine.add_occurrence(ended);
        report.has_new_routine =
            routine.is_established(moment.interval) && !std::mem::replace(&mut routine.was_established, true);
    }

    /// Reports a routine as soon as the next reading would be too late for it.
    fn find_absence(&mut self, moment: Moment, value: f64, report: &mut ScheduleReport) {
        for routine in self.routines.iter_mut().filter(|routine| routine.is_used() && !routine.is_settled) {
            let lateness = routine.lateness(moment.local);
            let tolerance = routine.time_tolerance();
            let open = self.excursions.open;
            if lateness < -tolerance || open.is_some_and(|open| routine.covers(open)) {
                continue;
            }
            // The peak may lie between two readings, or within another excursion.
            let is_hidden = moment.follows_gap()
                || moment.elapsed > routine.duration().max(1.5 * moment.interval)
                || open.is_some_and(|open| routine.resembles(open));
            if is_hidden {
                routine.is_settled = true;
            } else if lateness + moment.interval > tolerance {
                let is_established = routine.is_established(moment.interval);
                if routine.add_absence() && is_established && stands_out(routine, self.excursions.noise()) {
                    let reason =
                        Reason::PeakMissing { value, usual: self.excursions.level.value + routine.height() };
                    report.finding =
                        Some(Finding { reason, since_micros: moment.micros_before(lateness.max(0.0)) });
                }
            }
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.routines)
    }
}

/// Returns whether `noise` cannot hide the peak of `routine`.
fn stands_out(routine: &Routine, noise: f64) -> bool {
    routine.height().abs() > 2.0 * noise
}
