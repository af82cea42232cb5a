//! Reads one series in one period from all its blocks and recent samples, as if they were one sorted list.

use std::{cmp::Reverse, ops::Range};

use kailash_core::Result;

use super::{
    block::{BlockReader, ChunkPlace, Entry},
    sample::{Micros, Sample, within},
    summary::{QUARTER_HOUR, Summaries, Summary},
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

    /// Returns whether retention has left only the summaries of some samples.
    pub(super) fn is_summarised(&self) -> bool {
        self.stored.iter().any(|(_, entry)| entry.chunks.is_empty())
    }

    /// Returns at least the samples in `range`.
    pub(super) fn samples(&self, range: &Range<Micros>) -> MergedSamples<'_> {
        let mut unread = Vec::new();
        for (rank, (reader, entry)) in self.stored.iter().enumerate() {
            for chunk in chunks_in(entry, range) {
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

    /// Visits at least what lies in `range`. A stored summary stands in for its samples, unless it `is_too_coarse` and
    /// these still exist.
    pub(super) fn visit(
        &self,
        range: &Range<Micros>,
        is_too_coarse: impl Fn(&Summary) -> bool,
        mut visit: impl FnMut(Part<'_>),
    ) -> Result<()> {
        if self.is_summarised() {
            return self.visit_summarised(range, visit);
        }

        // The hours of a block are exact only if nothing else has samples within their time.
        if self.is_in_order() {
            for (reader, entry) in &self.stored {
                visit_entry(reader, entry, range, &is_too_coarse, &mut visit)?;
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

    /// Returns the summaries that retention leaves.
    pub(super) fn quarter_hours(&self) -> Result<Summaries> {
        let hold = self.hold();
        let is_too_coarse = |summary: &Summary| summary.first / QUARTER_HOUR != summary.last / QUARTER_HOUR;

        let mut summaries = Summaries::default();
        self.visit(&(0..Micros::MAX), is_too_coarse, |part| match part {
            Part::Samples(samples) => summaries.add_samples(samples, hold, QUARTER_HOUR),
            Part::Summary(summary) => summaries.add(summary, hold, QUARTER_HOUR),
        })?;
        Ok(summaries)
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

    /// Visits the summaries that are left, and the samples that have come since. One within the span of a summary is
    /// skipped, because that summary may count it already.
    fn visit_summarised(&self, range: &Range<Micros>, mut visit: impl FnMut(Part<'_>)) -> Result<()> {
        let mut summaries = Vec::new();
        for (reader, entry) in &self.stored {
            if entry.chunks.is_empty() {
                summaries.extend(reader.summaries(entry)?.unwrap_or_default().0);
            }
        }

        let mut summaries = summaries.into_iter().peekable();
        let mut summarised_until = Micros::MIN;
        for samples in self.samples(range) {
            for sample in samples? {
                while let Some(summary) = summaries.next_if(|summary| summary.first <= sample.time) {
                    summarised_until = summary.last;
                    visit(Part::Summary(summary));
                }
                if sample.time > summarised_until {
                    visit(Part::Samples(&[sample]));
                }
            }
        }
        summaries.for_each(|summary| visit(Part::Summary(summary)));
        Ok(())
    }
}

/// Visits the stored hours of `entry` in `range`, and the samples for which those cannot stand in.
fn visit_entry(
    reader: &BlockReader<'_>,
    entry: &Entry,
    range: &Range<Micros>,
    is_too_coarse: impl Fn(&Summary) -> bool,
    mut visit: impl FnMut(Part<'_>),
) -> Result<()> {
    let Some(hours) = reader.summaries(entry)? else {
        for chunk in chunks_in(entry, range) {
            visit(Part::Samples(within(&reader.samples(&entry.name, *chunk)?, range)));
        }
        return Ok(());
    };

    // A chunk often has several hours, and is decoded once for all of them.
    let mut decoded_from = None;
    let mut samples = Vec::new();
    for hour in hours.0.into_iter().filter(|hour| range.start <= hour.last && hour.first < range.end) {
        if !is_too_coarse(&hour) {
            visit(Part::Summary(hour));
            continue;
        }

        let times = hour.first.max(range.start)..range.end.min(hour.last + 1);
        for chunk in chunks_in(entry, &times) {
            if decoded_from.replace(chunk.first) != Some(chunk.first) {
                samples = reader.samples(&entry.name, *chunk)?;
            }
            visit(Part::Samples(within(&samples, &times)));
        }
    }
    Ok(())
}

fn chunks_in<'e>(entry: &'e Entry, range: &Range<Micros>) -> impl Iterator<Item = &'e ChunkPlace> {
    entry.chunks.iter().filter(|chunk| range.start <= chunk.last && chunk.first < range.end)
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
