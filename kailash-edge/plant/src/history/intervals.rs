//! Divides the samples and summaries of a series among the intervals of a query.

use std::ops::Range;

use kailash_core::{Error, Result, Value, calendar::Calendar, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    query::MAX_POINTS,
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

/// The start of each interval, and then the end of the last.
pub(super) struct IntervalBorders(Vec<Micros>);

impl IntervalBorders {
    /// Divides `range` where the periods of `calendar` begin.
    pub(super) fn new(range: &Range<Micros>, calendar: &Calendar) -> Result<Self> {
        let mut borders = vec![range.start];
        let mut start = range.start;
        while start < range.end {
            if borders.len() > MAX_POINTS {
                let message = format!("the range has more than {MAX_POINTS} intervals");
                let error = Error::invalid("history.range", message);
                return Err(error.with_hint("choose a longer `every`, or a shorter range"));
            }

            start = calendar.period_at(start).map_or(range.end, |(_, end)| end.min(range.end));
            borders.push(start);
        }
        Ok(Self(borders))
    }

    /// Returns whether `summary` has samples on both sides of a border.
    pub(super) fn cut(&self, summary: &Summary) -> bool {
        self.next_after(summary.first).is_some_and(|border| border <= summary.last)
    }

    fn next_after(&self, time: Micros) -> Option<Micros> {
        self.0.get(self.count_up_to(time)).copied()
    }

    /// Returns the position of the interval that contains `time`.
    fn index_of(&self, time: Micros) -> Option<usize> {
        let count = self.count_up_to(time);
        (1..self.0.len()).contains(&count).then(|| count - 1)
    }

    fn count_up_to(&self, time: Micros) -> usize {
        self.0.partition_point(|border| *border <= time)
    }
}

/// Takes the parts of a series in the order of time.
pub(super) struct Intervals<'b> {
    borders: &'b IntervalBorders,
    intervals: Vec<(Totals, SampleValue)>,
    /// The last value so far, and the time for which it may hold.
    held: Option<(SampleValue, Range<Micros>)>,
    /// Whether a border has cut a summary, so that some samples count in the wrong interval.
    pub(super) is_inexact: bool,
}

impl<'b> Intervals<'b> {
    pub(super) fn new(borders: &'b IntervalBorders) -> Self {
        let intervals = vec![Default::default(); borders.0.len() - 1];
        Self { borders, intervals, held: None, is_inexact: false }
    }

    /// Adds a part of which each value holds for at most `hold`. Before the first interval, only its last value counts.
    pub(super) fn add(&mut self, part: Part<'_>, hold: Micros) {
        let mut samples = match part {
            Part::Summary(summary) => {
                self.is_inexact |= self.borders.cut(&summary);
                return self.add_summary(summary, hold);
            }
            Part::Samples(samples) => samples,
        };

        while let Some(border) = samples.first().and_then(|first| self.borders.next_after(first.time)) {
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
        for (start, (totals, last)) in self.borders.0.iter().zip(&self.intervals) {
            let mut interval = Interval {
                time: Timestamp::from_unix_micros(*start),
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

        if let Some(index) = self.borders.index_of(summary.first) {
            let (totals, last) = &mut self.intervals[index];
            totals.add(&summary.totals);
            *last = summary.last_value.clone();
        }
        self.held = Some((summary.last_value, summary.last..summary.last.saturating_add(hold)));
    }

    /// Lets the last value hold in the intervals up to `time`.
    fn hold_until(&mut self, time: Micros) {
        let Some((value, may_hold)) = self.held.take() else { return };
        let end = time.min(may_hold.end);

        let mut start = may_hold.start.max(self.borders.0[0]);
        while start < end
            && let Some(index) = self.borders.index_of(start)
        {
            let border = self.borders.0[index + 1].min(end);
            let (totals, last) = &mut self.intervals[index];
            totals.add_time(&value, border - start);
            *last = value.clone();
            start = border;
        }
    }
}
