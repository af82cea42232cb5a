//! The history of one series, downsampled with age.
//!
//! ```text
//! sample ──> every sample ──1 h──> 10 s ──3 h──> 1 min ──12 h──> ... ──retention──> dropped
//!                        └─ downsampled values go into hourly quantile sketches
//! ```
//! Data moves between levels in whole chunks. A chunk is downsampled only if that makes it smaller, so sparse samples
//! stay exact.

use std::collections::VecDeque;

use super::{Aggregate, chunk::Chunk, level::ResolutionLevel, resolution::SampleResolution};
use crate::monitor::sketch::Sketch;

/// Maximum number of sealed chunks per level. A series with thousands of samples per second is downsampled sooner.
const MAX_CHUNKS: usize = 256;

/// The limit for the last level. It is high, because only retention and memory pressure should drop samples.
pub(super) const MAX_CHUNKS_LAST_LEVEL: usize = 1 << 20;

const HOUR: i64 = 3_600_000_000;

/// Timestamps this far ahead, in microseconds, come from a wrong clock. A smaller lead may come from a clock set back
/// an hour.
const MAX_CLOCK_SKEW: i64 = 24 * HOUR;

/// The samples of one series.
#[derive(Clone, Debug)]
pub(super) struct SeriesHistory {
    pub(super) levels: Vec<ResolutionLevel>,
    /// Hourly quantile sketches, sorted by the start of the hour.
    pub(super) sketches: VecDeque<(i64, Box<[u8]>)>,
}

impl Default for SeriesHistory {
    fn default() -> Self {
        Self { levels: vec![ResolutionLevel::default()], sketches: VecDeque::new() }
    }
}

impl SeriesHistory {
    /// Adds a sample. Returns whether that sealed a chunk, in which case the caller must call [`SeriesHistory::age`].
    #[inline]
    pub(super) fn record(&mut self, at: i64, value: f64) -> bool {
        self.levels.first_mut().is_some_and(|level| level.push(&Aggregate::sample(at, value)))
    }

    /// Moves chunks that are too old for their resolution to the next level.
    pub(super) fn age(&mut self, now: i64, resolutions: &[SampleResolution]) {
        // A journal may hold extra levels from a longer retention period. Merge them, or their data would never expire.
        while self.levels.len() > resolutions.len()
            && let Some(older) = self.levels.pop()
            && let Some(last) = self.levels.last_mut()
        {
            last.prepend(older);
        }
        let future_limit = now.saturating_add(MAX_CLOCK_SKEW);
        for (index, resolution) in resolutions.iter().enumerate() {
            let oldest = now.saturating_sub(resolution.max_age);
            let max_chunks = if index + 1 < resolutions.len() { MAX_CHUNKS } else { MAX_CHUNKS_LAST_LEVEL };
            let due = |level: &ResolutionLevel| {
                let stale = |chunk: &Chunk| chunk.to < oldest || chunk.to > future_limit;
                level.sealed.len() > max_chunks || level.sealed.front().is_some_and(stale)
            };
            while self.levels.get(index).is_some_and(due) {
                self.demote_oldest(index, resolutions);
            }
        }
        let oldest = now.saturating_sub(resolutions.last().map_or(0, |last| last.max_age));
        while self.sketches.front().is_some_and(|(hour, _)| hour.saturating_add(HOUR) < oldest) {
            self.sketches.pop_front();
        }
        while self.sketches.back().is_some_and(|(hour, _)| *hour > future_limit) {
            self.sketches.pop_back();
        }
    }

    /// Frees memory by demoting the oldest chunk of the finest level that has one. As a last resort, drops all but the
    /// newest samples. Returns false if nothing is left to free.
    pub(super) fn shrink(&mut self, resolutions: &[SampleResolution]) -> bool {
        match self.levels.iter().position(|level| !level.sealed.is_empty()) {
            Some(index) => self.demote_oldest(index, resolutions),
            None if self.sketches.pop_front().is_some() => {}
            None if self.levels.len() > 1 => drop(self.levels.pop()),
            None => return false,
        }
        true
    }

    /// Moves the oldest chunk of a level to the next level, or drops it from the last one.
    fn demote_oldest(&mut self, index: usize, resolutions: &[SampleResolution]) {
        let Some(chunk) = self.levels[index].sealed.pop_front() else { return };
        let Some(next) = resolutions.get(index + 1) else { return };
        if self.levels.len() == index + 1 {
            self.levels.push(ResolutionLevel::default());
        }
        let mut rows = Vec::with_capacity(chunk.rows.min(4096) as usize);
        chunk.read(&mut rows);
        sort_and_dedup(&mut rows);
        let spans =
            rows.chunk_by(|a, b| a.at.div_euclid(next.spacing) == b.at.div_euclid(next.spacing)).count();
        // An aggregate is about as large as five samples.
        let min_ratio = if rows.iter().all(|row| row.count == 1) { 6 } else { 2 };
        if rows.len() < spans * min_ratio {
            return self.levels[index + 1].append(chunk);
        }
        let mut merged = Vec::new();
        rows.iter().for_each(|row| self.levels[index + 1].downsample(row, next.spacing, &mut merged));
        self.add_to_sketches(&merged);
    }

    /// Adds `samples` to the hourly quantile sketches.
    fn add_to_sketches(&mut self, samples: &[Aggregate]) {
        for hour in samples.chunk_by(|a, b| a.at.div_euclid(HOUR) == b.at.div_euclid(HOUR)) {
            let start = hour[0].at.div_euclid(HOUR).saturating_mul(HOUR);
            let index = self.sketches.partition_point(|(hour, _)| *hour < start);
            let existing = self.sketches.get(index).filter(|(hour, _)| *hour == start);
            let mut sketch = existing.and_then(|(_, bytes)| Sketch::from_bytes(bytes)).unwrap_or_default();
            let exists = existing.is_some();
            hour.iter().for_each(|row| sketch.add(row.last));
            let bytes = sketch.to_bytes().into();
            if exists {
                self.sketches[index].1 = bytes;
            } else {
                self.sketches.insert(index, (start, bytes));
            }
        }
    }

    /// Returns the rows in `from..to`, sorted by timestamp.
    pub(super) fn rows(&self, from: i64, to: i64) -> Vec<Aggregate> {
        let mut rows = Vec::new();
        self.levels.iter().rev().for_each(|level| level.read(from, to, &mut rows));
        rows.retain(|row| (from..to).contains(&row.at));
        sort_and_dedup(&mut rows);
        rows
    }

    /// Returns the quantile sketch of `from..to`. Downsampled data counts in whole hours.
    pub(super) fn quantiles(&self, from: i64, to: i64) -> Sketch {
        let mut all = Sketch::default();
        let rows = self.rows(from, to);
        rows.iter().filter(|row| row.count == 1).for_each(|row| all.add(row.last));
        let overlapping =
            self.sketches.iter().filter(|(hour, _)| hour.saturating_add(HOUR) > from && *hour < to);
        overlapping.filter_map(|(_, bytes)| Sketch::from_bytes(bytes)).for_each(|sketch| all.merge(&sketch));
        all
    }

    /// Returns an upper bound of the memory use until the next chunk is sealed.
    pub(super) fn size(&self) -> usize {
        let sketches = self.sketches.capacity() * size_of::<(i64, Box<[u8]>)>();
        let sketched =
            self.sketches.iter().map(|(_, bytes)| bytes.len() + super::ALLOCATION_OVERHEAD).sum::<usize>();
        self.levels.iter().map(ResolutionLevel::size).sum::<usize>() + sketches + sketched
    }
}

/// Sorts by timestamp. Among samples with equal timestamps, the last one recorded wins.
fn sort_and_dedup(rows: &mut Vec<Aggregate>) {
    if !rows.is_sorted_by(|a, b| a.at < b.at) {
        rows.sort_by_key(|row| row.at);
        rows.dedup_by(|later, earlier| {
            let same = later.at == earlier.at && later.count == 1 && earlier.count == 1;
            if same {
                *earlier = *later;
            }
            same
        });
    }
}

#[cfg(test)]
mod tests {
    use super::{super::resolution, *};

    const SECOND: i64 = 1_000_000;
    const DAY: i64 = 24 * HOUR;

    fn filled(samples: i64, spacing: i64, value: impl Fn(i64) -> f64) -> SeriesHistory {
        let resolutions = resolution::for_retention(7 * DAY);
        let mut history = SeriesHistory::default();
        for sample in 0..samples {
            if history.record(sample * spacing, value(sample)) {
                history.age(sample * spacing, &resolutions);
            }
        }
        history
    }

    #[test]
    fn day_of_samples_stays_small_and_counts_every_sample() {
        let samples = 86_400;
        let history = filled(samples, SECOND, |sample| f64::from((sample % 97) as i32) * 0.123);
        let rows = history.rows(0, i64::MAX);
        assert_eq!(rows.iter().map(|row| row.count).sum::<u64>(), samples as u64);
        assert!(history.size() < 110_000, "{}", history.size());
        let recent = history.rows((samples - 3600) * SECOND, i64::MAX);
        assert_eq!(recent.len(), 3600, "every sample of the last hour is there");
        assert_eq!(history.quantiles(0, i64::MAX).count(), samples as u64);
        let median = history.quantiles(0, i64::MAX).quantile(0.5).unwrap();
        assert!((median - 48.0 * 0.123).abs() < 0.07, "{median}");
    }

    #[test]
    fn quantiles_count_every_sample_once() {
        let resolutions = resolution::for_retention(DAY);
        let mut history = SeriesHistory::default();
        // Mix dense minutes with sparse ones, in which a span has only one sample.
        let timestamps = (0..300).flat_map(|minute: i64| {
            let each = if minute % 3 == 0 { 59 } else { 1 };
            (0..60 / each).map(move |second| (minute * 60 + second * each) * SECOND)
        });
        let mut count = 0;
        for at in timestamps {
            count += 1;
            if history.record(at, count as f64) {
                history.age(at, &resolutions);
            }
        }
        assert!(history.rows(0, i64::MAX).len() < count / 2, "most samples are downsampled");
        assert_eq!(history.quantiles(0, i64::MAX).count(), count as u64);
    }

    #[test]
    fn sparse_samples_stay_exact() {
        let history = filled(5000, 300 * SECOND, |sample| sample as f64 + 0.1);
        let rows = history.rows(DAY * 12, DAY * 13);
        assert!(rows.iter().all(|row| row.count == 1) && rows.len() == 288);
    }

    #[test]
    fn long_retention_keeps_a_full_year() {
        let resolutions = resolution::for_retention(400 * DAY);
        let spacing = 300 * SECOND;
        let mut history = SeriesHistory::default();
        let samples = 390 * DAY / spacing;
        for sample in 0..samples {
            if history.record(sample * spacing, (sample as f64).sin()) {
                history.age(sample * spacing, &resolutions);
            }
        }
        let rows = history.rows(0, i64::MAX);
        assert_eq!(rows.iter().map(|row| row.count).sum::<u64>(), samples as u64);
        let mut saved = Vec::new();
        history.write(&mut saved);
        let restored = SeriesHistory::read(&mut saved.as_slice()).unwrap();
        assert_eq!(restored.rows(0, i64::MAX).len(), rows.len());
    }

    #[test]
    fn late_samples_are_sorted_and_the_last_duplicate_wins() {
        let mut history = SeriesHistory::default();
        for (at, value) in [(5, 5.0), (1, 1.0), (3, 3.0), (5, 6.0), (1, 2.0)] {
            history.record(at, value);
        }
        let rows: Vec<_> = history.rows(0, 10).iter().map(|row| (row.at, row.last)).collect();
        assert_eq!(rows, [(1, 2.0), (3, 3.0), (5, 6.0)]);
    }

    #[test]
    fn dense_samples_are_downsampled_into_few_spans() {
        let history = filled(100_000, 1, |sample| (sample % 10) as f64);
        let rows = history.rows(0, i64::MAX);
        assert_eq!(rows.iter().map(|row| row.count).sum::<u64>(), 100_000);
        assert!(history.levels[1].sealed.is_empty());
    }

    #[test]
    fn shrinking_frees_most_of_the_memory() {
        let resolutions = resolution::for_retention(7 * DAY);
        let mut history = filled(20_000, SECOND, |sample| (sample as f64).sin());
        let full = history.size();
        while history.shrink(&resolutions) {}
        assert!(history.size() < full / 5, "{} of {full}", history.size());
    }
}
