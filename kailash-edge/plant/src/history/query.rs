//! Queries of one series: its samples, or statistics by interval.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use kailash_core::{Error, Result, Text, Value, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    block::{Block, BlockReader},
    intervals::{Interval, Intervals},
    period::Period,
    reading::SeriesPeriod,
    sample::{HOUR, Micros, Quality, Sample, within},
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
    /// Its quality.
    pub quality: Quality,
}

impl From<&Sample> for Point {
    fn from(sample: &Sample) -> Self {
        let time = Timestamp::from_unix_micros(sample.time);
        Self { time, value: sample.value.to_value(), quality: sample.quality() }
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
    /// Whether some days have only hourly summaries left, which are too coarse for this query. Their samples are missing,
    /// and each hour counts in the interval in which it begins.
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
                "on some days `{name}` has only hourly summaries left; query those by whole hours"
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

        self.for_each_period(|_, series| {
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

    /// Returns the intervals of `range`. The samples in `read` can hold into them.
    pub(super) fn intervals(
        mut self,
        range: Range<Micros>,
        read: &Range<Micros>,
        every: Micros,
        now: Micros,
    ) -> Result<Answer<Interval>> {
        let has_whole_hours = range.start % HOUR == 0 && every % HOUR == 0;
        let cuts_an_hour = range.end % HOUR != 0;
        let mut intervals = Intervals::new(range.clone(), every);
        let mut has_summaries = false;

        self.for_each_period(|period, series| {
            let needs_samples = !has_whole_hours || cuts_an_hour && period.times().contains(&range.end);
            has_summaries |= series.is_summarised() && needs_samples && period.overlaps(&range);
            series.visit(read, has_whole_hours, |part| intervals.add(part, series.hold()))?;
            Ok(ControlFlow::Continue(()))
        })?;

        let points = intervals.finish(now);
        Ok(Answer { name: self.name, points, next: None, has_summaries, damage: self.damage })
    }

    /// Visits the periods in the order of time. Only the files of one are open at once.
    fn for_each_period(
        &mut self,
        mut visit: impl FnMut(Period, &SeriesPeriod<'_>) -> Result<ControlFlow<()>>,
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

            let flow = visit(*period, &series)?;
            self.damage.extend(readers.iter().filter_map(BlockReader::take_damage));
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// Checks that a query of `range` can be answered, by intervals of `every` if that is set.
pub(super) fn check(range: &Range<Micros>, every: Option<Micros>) -> Result<()> {
    if range.start < 0 || range.start > range.end {
        return Err(Error::invalid("history.range", "`from` must be between 1970 and `to`"));
    }

    let Some(every) = every else { return Ok(()) };
    if every <= 0 {
        return Err(Error::invalid("history.range", "`every` must be greater than 0"));
    }
    let count = (range.end - range.start) / every;
    if count > MAX_POINTS as i64 {
        let message = format!("the range has {count} intervals, and the limit is {MAX_POINTS}");
        return Err(
            Error::invalid("history.range", message).with_hint("choose a longer `every`, or a shorter range")
        );
    }
    Ok(())
}
