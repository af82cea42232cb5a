//! Queries of one series: its samples, or statistics by interval.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use kailash_core::{Error, Result, Text, Value, exec::Timestamp, reading::Quality};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    block::{Block, BlockReader},
    intervals::{Interval, IntervalBorders, Intervals},
    period::Period,
    reading::SeriesPeriod,
    sample::{Micros, Sample, SampleValue, within},
};

/// The most samples or intervals in one answer.
pub const MAX_POINTS: usize = 100_000;

/// A sample in an answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "HistorySample")]
pub struct Point {
    /// The time of the sample.
    pub time: Timestamp,
    /// Its value, which is null if the quality is `bad`.
    pub value: Value,
    /// The number of a value such as `21.50`, which stays text because it may be a version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<f64>,
    /// Its quality.
    pub quality: Quality,
}

impl From<&Sample> for Point {
    fn from(sample: &Sample) -> Self {
        let time = Timestamp::from_unix_micros(sample.time);
        let number = match &sample.value {
            text @ SampleValue::Text(_) => text.number(),
            _ => None,
        };
        Self { time, value: sample.value.to_value(), number, quality: sample.quality() }
    }
}

/// The points of one series in a range of time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Answer{P}")]
pub struct Answer<P> {
    /// The name of the series.
    pub name: Text,
    /// The points, in the order of time.
    pub points: Vec<P>,
    /// If there are more samples than the limit, the `from` of the query for the others.
    pub next: Option<Timestamp>,
    /// Whether some days have only summaries left, which are too coarse for this query. Their samples are missing, and each
    /// summary counts in the interval in which it begins.
    pub has_summaries: bool,
    /// A message for each damaged block and each crash that may have cost samples in this range.
    pub damage: Vec<String>,
}

impl<P> Answer<P> {
    /// Returns a message for each reason why the points may be incomplete.
    #[must_use]
    pub fn caveats(&self) -> Vec<String> {
        let mut caveats = self.damage.clone();
        if self.has_summaries {
            let name = &self.name;
            caveats.push(format!(
                "this answer is not exact, because on some days `{name}` has only summaries of quarter hours, or of hours in UTC"
            ));
        }
        caveats
    }
}

/// All that a query needs of one series, so that it holds no lock while it reads.
pub(super) struct SeriesView {
    pub(super) name: Text,
    /// The periods that have blocks or recent samples, each with its oldest block first.
    pub(super) periods: BTreeMap<Period, Vec<Arc<Block>>>,
    /// The samples that are not sealed yet, sorted, and their hold.
    pub(super) recent: Vec<Sample>,
    pub(super) hold: Micros,
    pub(super) damage: Vec<String>,
}

impl SeriesView {
    /// Returns the first `limit` samples in `range`.
    pub(super) fn samples(mut self, range: &Range<Micros>, limit: usize) -> Result<Answer<Point>> {
        let mut points = Vec::new();
        let mut next = None;
        let mut has_summaries = false;

        self.for_each_period(|series| {
            has_summaries |= series.is_summarised();
            for samples in series.samples(range) {
                for sample in samples?.iter().filter(|sample| range.contains(&sample.time)) {
                    if points.len() == limit {
                        next = Some(Timestamp::from_unix_micros(sample.time));
                        return Ok(ControlFlow::Break(()));
                    }
                    points.push(Point::from(sample));
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Answer { name: self.name, points, next, has_summaries, damage: self.damage })
    }

    /// Returns the intervals between `borders`. The samples in `read` can hold into them.
    pub(super) fn intervals(
        mut self,
        borders: &IntervalBorders,
        read: &Range<Micros>,
        now: Micros,
    ) -> Result<Answer<Interval>> {
        let mut intervals = Intervals::new(borders);
        self.for_each_period(|series| {
            series.visit(read, |summary| borders.cut(summary), |part| intervals.add(part, series.hold()))?;
            Ok(ControlFlow::Continue(()))
        })?;

        let has_summaries = intervals.is_inexact;
        let points = intervals.finish(now);
        Ok(Answer { name: self.name, points, next: None, has_summaries, damage: self.damage })
    }

    /// Visits the periods in the order of time. Only the files of one are open at once.
    fn for_each_period(
        &mut self,
        mut visit: impl FnMut(&SeriesPeriod<'_>) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        for (period, blocks) in &self.periods {
            let readers = blocks.iter().map(|block| BlockReader::open(block)).collect::<Result<Vec<_>>>()?;

            let mut series = SeriesPeriod { stored: Vec::new(), recent: None };
            for reader in &readers {
                series.stored.extend(reader.entry(&self.name)?.map(|entry| (reader, entry)));
            }
            let recent = within(&self.recent, &period.times());
            if !recent.is_empty() {
                series.recent = Some((recent, self.hold));
            }

            let flow = visit(&series)?;
            self.damage.extend(readers.iter().filter_map(BlockReader::take_damage));
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// Checks that a query of `range` can be answered.
pub(super) fn check(range: &Range<Micros>) -> Result<()> {
    if range.start < 0 || range.start > range.end {
        return Err(Error::invalid("history.range", "`from` must be between 1970 and `to`"));
    }
    Ok(())
}
