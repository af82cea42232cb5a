//! All that is known of one series, coarser with age.
//!
//! ```text
//! sample ──> every sample ──1 h──> 10 s ──3 h──> 1 min ──12 h──> ... ──retention──> gone
//!                        └─ what is summed up goes into hourly sketches for its quantiles
//! ```
//! Whole chunks move on. They are summed up only where that makes them smaller, so that a rare sample stays exact.

use std::collections::VecDeque;

use super::{Aggregate, chunk::Chunk, level::Level, resolution::Resolution};
use crate::monitor::sketch::Sketch;

/// The most full chunks of a resolution: a series with thousands of samples a second is summed up sooner.
const MOST_CHUNKS: usize = 256;

/// The same of the last resolution, behind which samples are gone: only retention and memory are to end them.
pub(super) const MOST_LAST: usize = 1 << 20;

const HOUR: i64 = 3_600_000_000;

/// Stamps so far ahead are left from a clock that was wrong, in microseconds. Less may be a clock set back an hour.
const NONSENSE: i64 = 24 * HOUR;

/// The samples of one series.
#[derive(Clone, Debug)]
pub(super) struct History {
    pub(super) levels: Vec<Level>,
    /// By the beginning of their hour.
    pub(super) sketches: VecDeque<(i64, Box<[u8]>)>,
}

impl Default for History {
    fn default() -> Self {
        Self { levels: vec![Level::default()], sketches: VecDeque::new() }
    }
}

impl History {
    /// Takes a sample and says whether it now needs [`History::age`], as memory was taken.
    #[inline]
    pub(super) fn record(&mut self, at: i64, value: f64) -> bool {
        self.levels.first_mut().is_some_and(|level| level.push(&Aggregate::sample(at, value)))
    }

    /// Passes on what is too old for its resolution.
    pub(super) fn age(&mut self, now: i64, resolutions: &[Resolution]) {
        // A journal may hold levels of a longer retention than there is now: nothing would age there any more.
        while self.levels.len() > resolutions.len()
            && let Some(older) = self.levels.pop()
            && let Some(last) = self.levels.last_mut()
        {
            last.prepend(older);
        }
        let nonsense = now.saturating_add(NONSENSE);
        for (index, resolution) in resolutions.iter().enumerate() {
            let oldest = now.saturating_sub(resolution.keep);
            let most = if index + 1 < resolutions.len() { MOST_CHUNKS } else { MOST_LAST };
            let due = |level: &Level| {
                let stale = |chunk: &Chunk| chunk.to < oldest || chunk.to > nonsense;
                level.sealed.len() > most || level.sealed.front().is_some_and(stale)
            };
            while self.levels.get(index).is_some_and(due) {
                self.pass_on(index, resolutions);
            }
        }
        let oldest = now.saturating_sub(resolutions.last().map_or(0, |last| last.keep));
        while self.sketches.front().is_some_and(|(hour, _)| hour.saturating_add(HOUR) < oldest) {
            self.sketches.pop_front();
        }
        while self.sketches.back().is_some_and(|(hour, _)| *hour > nonsense) {
            self.sketches.pop_back();
        }
    }

    /// Makes itself smaller: passes on the oldest chunk of the finest resolution that has one, and forgets in the end
    /// all but the newest samples. False if there is nothing else.
    pub(super) fn squeeze(&mut self, resolutions: &[Resolution]) -> bool {
        match self.levels.iter().position(|level| !level.sealed.is_empty()) {
            Some(index) => self.pass_on(index, resolutions),
            None if self.sketches.pop_front().is_some() => {}
            None if self.levels.len() > 1 => drop(self.levels.pop()),
            None => return false,
        }
        true
    }

    /// Moves the oldest chunk of a resolution to the next; from the last it is forgotten.
    fn pass_on(&mut self, index: usize, resolutions: &[Resolution]) {
        let Some(chunk) = self.levels[index].sealed.pop_front() else { return };
        let Some(next) = resolutions.get(index + 1) else { return };
        if self.levels.len() == index + 1 {
            self.levels.push(Level::default());
        }
        let mut rows = Vec::with_capacity(chunk.rows.min(4096) as usize);
        chunk.read(&mut rows);
        in_order(&mut rows);
        let spans =
            rows.chunk_by(|a, b| a.at.div_euclid(next.spacing) == b.at.div_euclid(next.spacing)).count();
        // A sum takes about as much as five samples.
        let worth = if rows.iter().all(|row| row.count == 1) { 6 } else { 2 };
        if rows.len() < spans * worth {
            return self.levels[index + 1].append(chunk);
        }
        let mut summed = Vec::new();
        rows.iter().for_each(|row| self.levels[index + 1].gather(row, next.spacing, &mut summed));
        self.sketch(&summed);
    }

    /// Notes `samples` for later quantiles.
    fn sketch(&mut self, samples: &[Aggregate]) {
        for hour in samples.chunk_by(|a, b| a.at.div_euclid(HOUR) == b.at.div_euclid(HOUR)) {
            let start = hour[0].at.div_euclid(HOUR).saturating_mul(HOUR);
            let place = self.sketches.partition_point(|(hour, _)| *hour < start);
            let known = self.sketches.get(place).filter(|(hour, _)| *hour == start);
            let mut sketch = known.and_then(|(_, bytes)| Sketch::from_bytes(bytes)).unwrap_or_default();
            let known = known.is_some();
            hour.iter().for_each(|row| sketch.add(row.last));
            let bytes = sketch.to_bytes().into();
            if known {
                self.sketches[place].1 = bytes;
            } else {
                self.sketches.insert(place, (start, bytes));
            }
        }
    }

    /// What lies from `from` up to before `to`, by stamp.
    pub(super) fn rows(&self, from: i64, to: i64) -> Vec<Aggregate> {
        let mut rows = Vec::new();
        self.levels.iter().rev().for_each(|level| level.read(from, to, &mut rows));
        rows.retain(|row| (from..to).contains(&row.at));
        in_order(&mut rows);
        rows
    }

    /// The quantiles of what lies from `from` up to before `to`; of samples that were summed up, whole hours count.
    pub(super) fn quantiles(&self, from: i64, to: i64) -> Sketch {
        let mut all = Sketch::default();
        let rows = self.rows(from, to);
        rows.iter().filter(|row| row.count == 1).for_each(|row| all.add(row.last));
        let wanted = self.sketches.iter().filter(|(hour, _)| hour.saturating_add(HOUR) > from && *hour < to);
        wanted.filter_map(|(_, bytes)| Sketch::from_bytes(bytes)).for_each(|sketch| all.merge(&sketch));
        all
    }

    /// What it takes of memory at most until the next chunk is full.
    pub(super) fn size(&self) -> usize {
        let sketches = self.sketches.capacity() * size_of::<(i64, Box<[u8]>)>();
        let sketched = self.sketches.iter().map(|(_, bytes)| bytes.len() + super::HEAP).sum::<usize>();
        self.levels.iter().map(Level::size).sum::<usize>() + sketches + sketched
    }
}

/// Sorts by stamp; of samples with the same stamp the one that came last counts.
fn in_order(rows: &mut Vec<Aggregate>) {
    if !rows.is_sorted_by(|a, b| a.at < b.at) {
        rows.sort_by_key(|row| row.at);
        rows.dedup_by(|later, kept| {
            let same = later.at == kept.at && later.count == 1 && kept.count == 1;
            if same {
                *kept = *later;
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

    fn filled(samples: i64, spacing: i64, value: impl Fn(i64) -> f64) -> History {
        let resolutions = resolution::until(7 * DAY);
        let mut history = History::default();
        for sample in 0..samples {
            if history.record(sample * spacing, value(sample)) {
                history.age(sample * spacing, &resolutions);
            }
        }
        history
    }

    #[test]
    fn a_day_of_seconds_stays_small_and_loses_no_sample() {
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
    fn quantiles_know_every_sample_once() {
        let resolutions = resolution::until(DAY);
        let mut history = History::default();
        // Busy minutes and quiet ones, where a sample is alone in its span.
        let stamps = (0..300).flat_map(|minute: i64| {
            let each = if minute % 3 == 0 { 59 } else { 1 };
            (0..60 / each).map(move |second| (minute * 60 + second * each) * SECOND)
        });
        let mut count = 0;
        for at in stamps {
            count += 1;
            if history.record(at, count as f64) {
                history.age(at, &resolutions);
            }
        }
        assert!(history.rows(0, i64::MAX).len() < count / 2, "most are summed up");
        assert_eq!(history.quantiles(0, i64::MAX).count(), count as u64);
    }

    #[test]
    fn rare_samples_stay_exact() {
        let history = filled(5000, 300 * SECOND, |sample| sample as f64 + 0.1);
        let rows = history.rows(DAY * 12, DAY * 13);
        assert!(rows.iter().all(|row| row.count == 1) && rows.len() == 288);
    }

    #[test]
    fn a_year_is_kept_whole_if_that_is_the_retention() {
        let (resolutions, spacing) = (resolution::until(400 * DAY), 300 * SECOND);
        let (mut history, samples) = (History::default(), 390 * DAY / spacing);
        for sample in 0..samples {
            if history.record(sample * spacing, (sample as f64).sin()) {
                history.age(sample * spacing, &resolutions);
            }
        }
        let rows = history.rows(0, i64::MAX);
        assert_eq!(rows.iter().map(|row| row.count).sum::<u64>(), samples as u64);
        let mut saved = Vec::new();
        history.write(&mut saved);
        let restored = History::read(&mut saved.as_slice()).unwrap();
        assert_eq!(restored.rows(0, i64::MAX).len(), rows.len());
    }

    #[test]
    fn late_samples_find_their_place_and_the_last_of_equal_stamps_counts() {
        let mut history = History::default();
        for (at, value) in [(5, 5.0), (1, 1.0), (3, 3.0), (5, 6.0), (1, 2.0)] {
            history.record(at, value);
        }
        let rows: Vec<_> = history.rows(0, 10).iter().map(|row| (row.at, row.last)).collect();
        assert_eq!(rows, [(1, 2.0), (3, 3.0), (5, 6.0)]);
    }

    #[test]
    fn microseconds_apart_are_summed_up_into_few_spans() {
        let history = filled(100_000, 1, |sample| (sample % 10) as f64);
        let rows = history.rows(0, i64::MAX);
        assert_eq!(rows.iter().map(|row| row.count).sum::<u64>(), 100_000);
        assert!(history.levels[1].sealed.is_empty());
    }

    #[test]
    fn squeezing_ends_with_next_to_nothing() {
        let resolutions = resolution::until(7 * DAY);
        let mut history = filled(20_000, SECOND, |sample| (sample as f64).sin());
        let full = history.size();
        while history.squeeze(&resolutions) {}
        assert!(history.size() < full / 5, "{} of {full}", history.size());
    }
}
