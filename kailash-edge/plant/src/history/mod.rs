//! The history: the samples of named series, on disk for years.
//!
//! ```text
//! Recorder ──> recent samples ──seal──> blocks of a day ──merge──> one for the day or the month ──retention──> summaries ──> deleted
//!    └──> the node's state, which the flow commits
//! ```
//! A series has one sample for each time, and the one that was written last counts. Late and repeated samples are
//! therefore written like any other, and `reading.rs` sorts them out when it reads.
//!
//! The monitor's store is of no use here: it is in memory, has only numbers, and coarsens them to fit a budget.

mod authors;
mod batch;
mod block;
mod chunk;
mod intervals;
mod listing;
mod period;
mod plain;
mod query;
mod reading;
mod recorder;
mod rescue;
mod retention;
mod sample;
mod series;
mod store;
mod summary;
#[cfg(test)]
mod tests;
mod tidier;
mod tidy;
mod writers;

use std::{
    ops::Range,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use kailash_core::{
    Error, Result, Text,
    calendar::Calendar,
    exec::{Clock, Monotonic},
    locks::MutexExt,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub use self::{
    intervals::Interval,
    listing::{ListedSeries, Listing, unknown_series},
    query::{Answer, MAX_POINTS, Point},
    recorder::{BATCH_PREFIX, Recorder},
    sample::{MAX_TEXT_BYTES, Micros, Sample, SampleValue, may_be_version},
    series::LiveValue,
};
use self::{intervals::IntervalBorders, query::SeriesView, store::Store, tidier::Tidier};
use crate::{NamePattern, pattern::natural_order};

/// The recent samples are sealed when they take this much memory, or the oldest has this age.
const MAX_RECENT_BYTES: usize = 16 << 20;
const MAX_RECENT_AGE: Duration = Duration::from_secs(600);

/// How much a history keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HistorySettings {
    /// The number of days for which samples are kept. Then only summaries of their quarter hours stay, unless those are larger.
    pub sample_days: u32,
    /// The number of days for which summaries are kept.
    pub summary_days: u32,
    /// Maximum size of the history in bytes. The oldest samples go first, and summaries take at most half.
    pub max_bytes: u64,
    /// Maximum number of series. A sample of a further series fails.
    pub max_series: usize,
}

impl Default for HistorySettings {
    fn default() -> Self {
        Self { sample_days: 400, summary_days: 3660, max_bytes: 1 << 30, max_series: 50_000 }
    }
}

/// A handle to the history in a folder, which its first writer creates. All methods that can fail may block.
#[derive(Clone)]
pub struct History(Arc<Inner>);

struct Inner {
    folder: PathBuf,
    settings: HistorySettings,
    clock: Arc<dyn Clock>,
    /// Held while the store is opened, which may take seconds.
    opening: Mutex<()>,
    store: OnceLock<Arc<Store>>,
    tidier: Tidier,
    changes: watch::Sender<()>,
}

impl History {
    /// Creates the handle. It touches no file until it is used.
    #[must_use]
    pub fn new(folder: PathBuf, settings: HistorySettings, clock: Arc<dyn Clock>) -> Self {
        Self(Arc::new(Inner {
            folder,
            settings,
            clock,
            opening: Mutex::default(),
            store: OnceLock::new(),
            tidier: Tidier::default(),
            changes: watch::Sender::default(),
        }))
    }

    /// Returns the recorder of a node of `flow`, or of a run. Each of its values holds for at most `hold`.
    ///
    /// # Errors
    /// Code `log.locked` while another process uses the folder; `format.newer`; a storage failure.
    pub fn recorder(&self, flow: Option<Text>, hold: Micros) -> Result<Recorder> {
        Ok(Recorder::new(self.clone(), Arc::clone(self.open()?), flow, hold))
    }

    /// Returns how long the recent samples may still wait for their seal, if there are any.
    #[must_use]
    pub fn time_until_seal(&self) -> Option<Duration> {
        let contents = self.0.store.get()?.contents.locked();
        if contents.has_seal_failed || contents.series.recent_bytes >= MAX_RECENT_BYTES {
            return Some(Duration::ZERO);
        }

        let age = self.steady().saturating_since(contents.series.recent_since?);
        Some(MAX_RECENT_AGE.saturating_sub(age))
    }

    /// Writes all recent samples to blocks, and starts the merges and the retention that are due.
    ///
    /// # Errors
    /// A storage failure. The samples then stay in memory for the next call.
    pub fn seal(&self) -> Result<()> {
        let Some(store) = self.0.store.get() else { return Ok(()) };
        let sealed = store.seal(self.now());

        // Retention may be what frees a full disk.
        self.0.tidier.request(store, self.0.settings, self.now());
        sealed
    }

    /// Waits for the merges and the retention that have been started.
    pub fn wait_until_tidy(&self) {
        self.0.tidier.wait();
    }

    /// Returns the series that match `pattern`.
    ///
    /// # Errors
    /// Those of [`History::recorder`].
    pub fn list(&self, pattern: &NamePattern) -> Result<Listing> {
        let Some(store) = self.open_existing()? else { return Ok(Listing::default()) };
        let contents = store.contents.locked();

        let matching = contents.series.all.iter().filter(|series| pattern.key_of(&series.name).is_some());
        let mut listing = Listing {
            series: matching
                .map(|series| ListedSeries { name: series.name.clone(), newest: series.newest() })
                .collect(),
            bytes: contents.blocks().map(|block| block.bytes).sum(),
            damage: contents.damage(),
        };
        listing.damage.extend(contents.writers.missing_in(&(self.now() - sample::DAY..Micros::MAX)));
        drop(contents);
        listing.damage.extend(self.0.tidier.failure());

        listing.series.sort_by(|left, right| natural_order(&left.name, &right.name));
        Ok(listing)
    }

    /// Returns the names of the series that a query of `pattern` reads.
    ///
    /// # Errors
    /// Code `history.unknown` if there is none; those of [`History::recorder`].
    pub fn names(&self, pattern: &NamePattern) -> Result<Vec<Text>> {
        self.list(pattern)?.into_names(&pattern.to_string())
    }

    /// Returns the first `limit` samples of the series `name` in `range`, but no more than [`MAX_POINTS`].
    ///
    /// # Errors
    /// Code `history.unknown` or `history.range`; those of [`History::recorder`].
    pub fn samples(&self, name: &str, range: Range<Micros>, limit: usize) -> Result<Answer<Point>> {
        query::check(&range)?;
        self.view(name, |_| range.clone())?.0.samples(&range, limit.clamp(1, MAX_POINTS))
    }

    /// Returns the statistics of the series `name` in the intervals into which `calendar` divides `range`.
    ///
    /// # Errors
    /// Those of [`History::samples`].
    pub fn intervals(
        &self,
        name: &str,
        range: Range<Micros>,
        calendar: &Calendar,
    ) -> Result<Answer<Interval>> {
        query::check(&range)?;
        let borders = IntervalBorders::new(&range, calendar)?;

        let (view, read) = self.view(name, |hold| (range.start - hold).max(0)..range.end)?;
        view.intervals(&borders, &read, self.now())
    }

    /// Returns a number that grows with each new series, and a mark for [`History::live_values`]. Does not block.
    #[must_use]
    pub fn progress(&self) -> (usize, u64) {
        let Some(store) = self.0.store.get() else { return (0, 0) };
        let table = &store.contents.locked().series;
        (table.all.len(), table.batches)
    }

    /// Returns the newest value of each of these series that has one, or only of those that have changed since a mark.
    /// Does not block, and so finds nothing before another method has opened the folder.
    pub fn live_values<'n>(
        &self,
        names: impl IntoIterator<Item = &'n Text>,
        changed_since: Option<u64>,
    ) -> Vec<(Text, LiveValue)> {
        let Some(store) = self.0.store.get() else { return Vec::new() };
        let contents = store.contents.locked();

        let mut values = Vec::new();
        for series in names.into_iter().filter_map(|name| contents.series.get(name)) {
            if changed_since.is_none_or(|mark| series.has_changed_since(mark)) {
                values.push((series.name.clone(), series.live_value(self.now(), self.steady())));
            }
        }
        values
    }

    /// Returns the series that were stored as the fields of `name`, unless that is a series itself. Does not block.
    #[must_use]
    pub fn fields_of(&self, name: &str) -> Option<Vec<Text>> {
        let table = &self.0.store.get()?.contents.locked().series;
        if table.get(name).is_some() {
            return None;
        }

        let start = format!("{name}.");
        Some(
            table
                .all
                .iter()
                .filter(|series| series.name.starts_with(&start))
                .map(|series| series.name.clone())
                .collect(),
        )
    }

    /// Returns the newest value of the series `name`. Does not block.
    #[must_use]
    pub fn newest_value(&self, name: &str) -> Option<SampleValue> {
        Some(self.0.store.get()?.contents.locked().series.get(name)?.newest.value.clone())
    }

    /// Returns a receiver that is marked whenever samples were added.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// Returns what is wrong with the history: damaged blocks, and why it cannot be tidied. Does not block.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let Some(store) = self.0.store.get() else { return Vec::new() };
        let mut faults = store.contents.locked().damage();
        faults.extend(self.0.tidier.failure());
        faults
    }

    /// Returns the present time by the clock of the history.
    #[must_use]
    pub fn now(&self) -> Micros {
        self.0.clock.now().unix_micros()
    }

    fn steady(&self) -> Monotonic {
        self.0.clock.monotonic()
    }

    fn settings(&self) -> &HistorySettings {
        &self.0.settings
    }

    fn announce_change(&self) {
        self.0.changes.send_replace(());
    }

    /// Returns the view of a series in the range that `range_for` gives for its longest hold, and that range.
    fn view(
        &self,
        name: &str,
        range_for: impl FnOnce(Micros) -> Range<Micros>,
    ) -> Result<(SeriesView, Range<Micros>)> {
        let contents = self.open_existing()?.ok_or_else(|| unknown_series(name))?.contents.locked();
        let Some(series) = contents.series.get(name) else {
            let missing =
                contents.writers.missing_in(&range_for(0)).pop().or_else(|| contents.damage().pop());
            return Err(missing.into_iter().fold(unknown_series(name), Error::with_hint));
        };

        let range = range_for(series.longest_hold);
        Ok((contents.view(series, &range), range))
    }

    /// Opens the store, unless nothing was ever written to it.
    fn open_existing(&self) -> Result<Option<&Arc<Store>>> {
        if self.0.store.get().is_none() && !self.0.folder.exists() {
            return Ok(None);
        }
        self.open().map(Some)
    }

    fn open(&self) -> Result<&Arc<Store>> {
        let _only_opener = self.0.opening.locked();
        if let Some(store) = self.0.store.get() {
            return Ok(store);
        }

        let store = Store::open(&self.0.folder, self.now())?;
        Ok(self.0.store.get_or_init(|| Arc::new(store)))
    }
}
