//! Divides the samples and summaries of a series among the intervals of a query.

use std::ops::Range;

use kailash_core::{Value, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    reading::Part,
    sample::{Micros, SampleValue, number_value},
    summary::{Summary, Totals},
};

/// The statistics of a series in one interval. Those that cannot be known are null.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "HistoryInterval")]
pub struct Interval {
    /// The start of the interval.
    pub time: Timestamp,
    /// The number of samples with a value.
    pub count: u64,
    /// The number of samples without a value.
    pub bad: u64,
    /// The lowest number. Truth values count as 0 and 1.
    pub min: Value,
    /// The highest number.
    pub max: Value,
    /// The mean of the numbers.
    pub mean: Option<f64>,
    /// The mean in which each number counts for as long as it has held, also from an earlier interval.
    pub weighted_mean: Option<f64>,
    /// The value of the last sample, or else the one that has held into the interval.
    pub last: Value,
}

/// Takes the parts of a series in the order of time.
pub(super) struct Intervals {
    range: Range<Micros>,
    every: Micros,
    intervals: Vec<(Totals, SampleValue)>,
    /// The last value so far, and the time for which it may hold.
    held: Option<(SampleValue, Range<Micros>)>,
}

impl Intervals {
    pub(super) fn new(range: Range<Micros>, every: Micros) -> Self {
        let count = (range.end - range.start + every - 1) / every;
        Self { range, every, intervals: vec![Default::default(); count as usize], held: None }
    }

    /// Adds a part of which each value holds for at most `hold`. Before the range, only its last value counts.
    pub(super) fn add(&mut self, part: Part<'_>, hold: Micros) {
        let mut samples = match part {
            Part::Summary(summary) => return self.add_summary(summary, hold),
            Part::Samples(samples) => samples,
        };

        while let Some(first) = samples.first().filter(|first| first.time < self.range.end) {
            let border = match self.index_of(first.time) {
                Some(index) => self.start_of(index + 1).min(self.range.end),
                None => self.range.start,
            };
            let (within, later) = samples.split_at(samples.partition_point(|sample| sample.time < border));
            if let Some(summary) = Summary::of(within, hold) {
                self.add_summary(summary, hold);
            }
            samples = later;
        }
    }

    /// Returns all intervals. The last value holds no longer than until `now`.
    pub(super) fn finish(mut self, now: Micros) -> Vec<Interval> {
        self.hold_until(now);

        let mut intervals = Vec::with_capacity(self.intervals.len());
        for (index, (totals, last)) in self.intervals.iter().enumerate() {
            let mut interval = Interval {
                time: Timestamp::from_unix_micros(self.start_of(index)),
                count: totals.count,
                bad: totals.bad,
                min: Value::Null,
                max: Value::Null,
                mean: None,
                weighted_mean: None,
                last: last.to_value(),
            };
            if totals.numbers > 0 {
                interval.min = number_value(totals.min);
                interval.max = number_value(totals.max);
                // Rounding in the sum can push the mean out of the range.
                interval.mean = Some((totals.sum / totals.numbers as f64).max(totals.min).min(totals.max));
            }
            if totals.held > 0 {
                interval.weighted_mean =
                    Some(totals.area / totals.held as f64).filter(|mean| mean.is_finite());
            }
            intervals.push(interval);
        }
        intervals
    }

    /// Counts `summary` in the interval in which it begins.
    fn add_summary(&mut self, summary: Summary, hold: Micros) {
        self.hold_until(summary.first);

        if let Some(index) = self.index_of(summary.first) {
            let (totals, last) = &mut self.intervals[index];
            totals.add(&summary.totals);
            *last = summary.last_value.clone();
        }
        self.held = Some((summary.last_value, summary.last..summary.last.saturating_add(hold)));
    }

    /// Lets the last value hold in the intervals up to `time`.
    fn hold_until(&mut self, time: Micros) {
        let Some((value, may_hold)) = self.held.take() else { return };
        let end = time.min(may_hold.end).min(self.range.end);

        let mut start = may_hold.start.max(self.range.start);
        while let Some(index) = self.index_of(start).filter(|_| start < end) {
            let border = self.start_of(index + 1).min(end);
            let (totals, last) = &mut self.intervals[index];
            totals.add_time(&value, border - start);
            *last = value.clone();
            start = border;
        }
    }

    fn index_of(&self, time: Micros) -> Option<usize> {
        self.range.contains(&time).then(|| ((time - self.range.start) / self.every) as usize)
    }

    fn start_of(&self, index: usize) -> Micros {
        self.range.start + index as Micros * self.every
    }
}
