//! Reads one series in one period from all its blocks and recent samples, as if they were one sorted list.

use std::{cmp::Reverse, ops::Range};

use kailash_core::Result;

use super::{
    block::{BlockReader, ChunkPlace, Entry},
    sample::{HOUR, Micros, Sample},
    summary::{Hours, Summary},
};

/// What there is of one series in one period.
pub(super) struct SeriesPeriod<'r> {
    /// Its entries in the blocks, the oldest block first.
    pub(super) stored: Vec<(&'r BlockReader<'r>, Entry)>,
    /// The samples that are not sealed yet, sorted, and their hold.
    pub(super) recent: Option<(&'r [Sample], Micros)>,
}

/// A piece of a series. Pieces follow each other in time.
pub(super) enum Part<'s> {
    Samples(&'s [Sample]),
    Summary(Summary),
}

/// The samples of a series in the order of time, in slices. Of those with one time, the one that was written last counts.
pub(super) struct MergedSamples<'d> {
    /// What is not read yet, with the earliest first sample at the end.
    unread: Vec<Unread<'d>>,
    /// The samples that a further source may replace or precede, each with the rank of its source.
    waiting: Vec<(Sample, usize)>,
}

struct Unread<'d> {
    first: Micros,
    /// A source with a higher rank was written later.
    rank: usize,
    source: SampleSource<'d>,
}

enum SampleSource<'d> {
    Chunk(&'d BlockReader<'d>, &'d str, ChunkPlace),
    Recent(&'d [Sample]),
}

impl SeriesPeriod<'_> {
    /// Returns how long a value holds. The setting of the last write counts for the whole period.
    pub(super) fn hold(&self) -> Micros {
        match (self.recent, self.stored.last()) {
            (Some((_, hold)), _) => hold,
            (None, Some((_, entry))) => entry.hold,
            (None, None) => 0,
        }
    }

    /// Returns whether all its blocks have the same hold.
    pub(super) fn has_one_hold(&self) -> bool {
        self.stored.iter().all(|(_, entry)| entry.hold == self.hold())
    }

    /// Returns whether retention has left only the hours of some samples.
    pub(super) fn is_summarised(&self) -> bool {
        self.stored.iter().any(|(_, entry)| entry.chunks.is_empty())
    }

    /// Returns at least the samples in `range`.
    pub(super) fn samples(&self, range: &Range<Micros>) -> MergedSamples<'_> {
        let mut unread = Vec::new();
        for (rank, (reader, entry)) in self.stored.iter().enumerate() {
            for chunk in
                entry.chunks.iter().filter(|chunk| range.start <= chunk.last && chunk.first < range.end)
            {
                let source = SampleSource::Chunk(reader, &entry.name, *chunk);
                unread.push(Unread { first: chunk.first, rank, source });
            }
        }
        if let Some((samples @ [first, ..], _)) = self.recent {
            unread.push(Unread {
                first: first.time,
                rank: usize::MAX,
                source: SampleSource::Recent(samples),
            });
        }

        unread.sort_by_key(|unread| Reverse(unread.first));
        MergedSamples { unread, waiting: Vec::new() }
    }

    /// Visits at least what lies in `range`. If `hours_suffice`, stored hours stand in for their samples where they can.
    pub(super) fn visit(
        &self,
        range: &Range<Micros>,
        hours_suffice: bool,
        mut visit: impl FnMut(Part<'_>),
    ) -> Result<()> {
        if self.is_summarised() {
            return self.visit_summarised(range, visit);
        }

        // The hours of a block are exact only if nothing else has samples within their time.
        if hours_suffice && self.is_in_order() {
            for (reader, entry) in &self.stored {
                visit_hours(reader, entry, range, &mut visit)?;
            }
            if let Some((samples, _)) = self.recent {
                visit(Part::Samples(samples));
            }
            return Ok(());
        }

        for samples in self.samples(range) {
            visit(Part::Samples(&samples?));
        }
        Ok(())
    }

    /// Returns the summaries of all hours.
    pub(super) fn hours(&self) -> Result<Hours> {
        let hold = self.hold();
        let mut hours = Hours::default();
        self.visit(&(0..Micros::MAX), true, |part| match part {
            Part::Samples(samples) => hours.add_samples(samples, hold),
            Part::Summary(summary) => hours.add(summary, hold),
        })?;
        Ok(hours)
    }

    /// Returns whether each source begins after the end of the one before it, and all have the same hold.
    fn is_in_order(&self) -> bool {
        let mut end = Micros::MIN;
        for (_, entry) in &self.stored {
            if entry.hold != self.hold() || entry.chunks.first().is_none_or(|chunk| chunk.first <= end) {
                return false;
            }
            end = entry.newest.time;
        }
        self.recent.and_then(|(samples, _)| samples.first()).is_none_or(|first| first.time > end)
    }

    /// Visits the hours that are left, and the samples that have come since. One within the span of an hour's summary is
    /// skipped, because that summary may count it already.
    fn visit_summarised(&self, range: &Range<Micros>, mut visit: impl FnMut(Part<'_>)) -> Result<()> {
        let mut hours = Vec::new();
        for (reader, entry) in &self.stored {
            if entry.chunks.is_empty() {
                hours.extend(reader.hours(entry)?.unwrap_or_default().0);
            }
        }

        let mut hours = hours.into_iter().peekable();
        let mut summarised_until = Micros::MIN;
        for samples in self.samples(range) {
            for sample in samples? {
                while let Some(hour) = hours.next_if(|hour| hour.first <= sample.time) {
                    summarised_until = hour.last;
                    visit(Part::Summary(hour));
                }
                if sample.time > summarised_until {
                    visit(Part::Samples(&[sample]));
                }
            }
        }
        hours.for_each(|hour| visit(Part::Summary(hour)));
        Ok(())
    }
}

/// Visits the stored hours of `entry`, and the samples in `range` for which those cannot stand in.
fn visit_hours(
    reader: &BlockReader<'_>,
    entry: &Entry,
    range: &Range<Micros>,
    mut visit: impl FnMut(Part<'_>),
) -> Result<()> {
    let mut rest = range.clone();
    if let Some(hours) = reader.hours(entry)? {
        // An hour that the range cuts would bring in samples from beyond its end.
        rest.start = range.end / HOUR * HOUR;
        for hour in hours.0.into_iter().filter(|hour| hour.first < rest.start) {
            visit(Part::Summary(hour));
        }
    }
    if rest.is_empty() {
        return Ok(());
    }

    for chunk in entry.chunks.iter().filter(|chunk| rest.start <= chunk.last && chunk.first < rest.end) {
        let samples = reader.samples(&entry.name, *chunk)?;
        visit(Part::Samples(&samples[samples.partition_point(|sample| sample.time < rest.start)..]));
    }
    Ok(())
}

impl Iterator for MergedSamples<'_> {
    type Item = Result<Vec<Sample>>;

    fn next(&mut self) -> Option<Self::Item> {
        let Unread { rank, source, .. } = self.unread.pop()?;
        let samples = match source {
            SampleSource::Recent(samples) => samples.to_vec(),
            SampleSource::Chunk(reader, series, place) => match reader.samples(series, place) {
                Ok(samples) => samples,
                Err(error) => return Some(Err(error)),
            },
        };

        let next_first = self.unread.last().map_or(Micros::MAX, |next| next.first);
        if self.waiting.is_empty() && samples.last().is_none_or(|last| last.time < next_first) {
            return Some(Ok(samples));
        }

        self.waiting.extend(samples.into_iter().map(|sample| (sample, rank)));
        self.waiting.sort_by_key(|(sample, rank)| (sample.time, Reverse(*rank)));
        self.waiting.dedup_by_key(|(sample, _)| sample.time);
        let settled = self.waiting.partition_point(|(sample, _)| sample.time < next_first);
        Some(Ok(self.waiting.drain(..settled).map(|(sample, _)| sample).collect()))
    }
}
