//! What is in memory of all series: the newest value of each, and the samples that are not sealed yet.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use kailash_core::{
    Text, Value,
    exec::{Monotonic, Timestamp},
    reading::{Quality, truth},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    authors::{Author, Authors},
    block::Entry,
    plain::{LastNumber, PlainCodec},
    query::Point,
    sample::{Micros, SECOND, Sample, sort_and_replace},
};

/// A value is stale after this many of its usual distances, but never before [`MIN_STALE_AFTER`].
const MISSED_SAMPLES: Micros = 3;
const MIN_STALE_AFTER: Micros = 5 * SECOND;

/// The position of a series in the table. It differs from one start to the next.
pub(super) type SeriesId = usize;

/// The name, the hold and the sorted samples of a series that is being sealed.
pub(super) type SealedSeries = (Text, Micros, Arc<Vec<Sample>>);

pub(super) struct Series {
    pub(super) name: Text,
    pub(super) hold: Micros,
    /// The longest hold that any of its periods has.
    pub(super) longest_hold: Micros,
    pub(super) newest: Sample,
    /// The highest time of its samples. It is after that of `newest` if a wrong clock has put a sample into the future.
    highest_time: Micros,
    /// When the newest sample came. Unknown for one from before the start.
    arrived: Option<Monotonic>,
    /// The last two distances between its samples. The shorter one is the usual, because the other may be an outage.
    distances: [Option<Micros>; 2],
    /// The number of the last batch that changed `newest`.
    batch: u64,
    /// The samples that are not sealed yet, as they came.
    pub(super) recent: Vec<Sample>,
    /// The samples that are being sealed, sorted.
    pub(super) sealing: Option<Arc<Vec<Sample>>>,
    authors: Authors,
}

/// The newest value of a series.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "LiveValue")]
pub struct LiveValue {
    /// The value, which is null if the quality is `bad`.
    pub value: Value,
    /// Whether the value is true or false. Null if it is neither, as for the word `STOPPED`.
    pub truth: Option<bool>,
    /// The number of a value such as `21.50`, which stays text because it may be a version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<f64>,
    /// Its quality.
    pub quality: Quality,
    /// The time of its sample.
    pub time: Timestamp,
    /// Its age, in seconds.
    pub age_s: f64,
    /// The age from which it is stale, in seconds.
    pub stale_after_s: f64,
}

#[derive(Default)]
pub(super) struct SeriesTable {
    ids: HashMap<Text, SeriesId>,
    pub(super) all: Vec<Series>,
    /// The memory of the recent samples, and when the oldest of them came.
    pub(super) recent_bytes: usize,
    pub(super) recent_since: Option<Monotonic>,
    /// The number of batches so far.
    pub(super) batches: u64,
}

impl Series {
    pub(super) fn newest(&self) -> Point {
        Point::from(&self.newest)
    }

    /// Returns whether `author` must have the history sealed before it adds `sample`.
    pub(super) fn is_contradicted(&mut self, author: Author, sample: &Sample) -> bool {
        self.admit(author);
        self.authors.contradicts(author, sample)
    }

    fn admit(&mut self, author: Author) {
        let sealing = self.sealing.iter().flat_map(|samples| samples.iter());
        self.authors.admit(author, sealing.chain(&self.recent));
    }

    pub(super) fn has_changed_since(&self, batch: u64) -> bool {
        self.batch > batch
    }

    pub(super) fn live_value(&self, now: Micros, steady: Monotonic) -> LiveValue {
        // A sample from the future shows a wrong clock. Then only its arrival says how old it is.
        let by_clock = Duration::from_micros((now - self.newest.time).max(0).unsigned_abs());
        let age = match self.arrived {
            Some(arrived) => by_clock.max(steady.saturating_since(arrived)),
            None => Duration::from_micros(now.abs_diff(self.newest.time)),
        };

        let usual_distance = self.distances.into_iter().flatten().min().unwrap_or(0);
        let stale_after = usual_distance.saturating_mul(MISSED_SAMPLES).max(MIN_STALE_AFTER).min(self.hold);

        let Point { time, value, number, quality } = self.newest();
        LiveValue {
            truth: truth(&value),
            number,
            value,
            quality,
            time,
            age_s: age.as_secs_f64(),
            stale_after_s: stale_after as f64 / 1e6,
        }
    }
}

impl SeriesTable {
    pub(super) fn get(&self, name: &str) -> Option<&Series> {
        Some(&self.all[*self.ids.get(name)?])
    }

    /// Returns the id of `name`, which is probably `expected`: items tend to name their series in the same order.
    pub(super) fn find(&self, name: &str, expected: SeriesId) -> Option<SeriesId> {
        match self.all.get(expected) {
            Some(series) if series.name == name => Some(expected),
            _ => self.ids.get(name).copied(),
        }
    }

    /// Adds a series that has no recent samples yet.
    pub(super) fn insert(&mut self, name: &Text, newest: Sample, hold: Micros) -> SeriesId {
        self.ids.insert(name.clone(), self.all.len());
        self.all.push(Series {
            name: name.clone(),
            hold,
            longest_hold: hold,
            highest_time: newest.time,
            newest,
            arrived: None,
            distances: [None; 2],
            batch: self.batches,
            recent: Vec::new(),
            sealing: None,
            authors: Authors::None,
        });
        self.all.len() - 1
    }

    /// Takes note of a stored entry. The blocks come in the order of their periods and seals.
    pub(super) fn add_stored(&mut self, entry: Entry) {
        let Some(id) = self.ids.get(&entry.name) else {
            self.insert(&entry.name, entry.newest, entry.hold);
            return;
        };

        let series = &mut self.all[*id];
        series.hold = entry.hold;
        series.longest_hold = series.longest_hold.max(entry.hold);
        if entry.newest.time >= series.highest_time {
            series.highest_time = entry.newest.time;
            series.newest = entry.newest;
        }
    }

    /// Returns the newest samples that the blocks do not show as such, because another of their series has a later time.
    pub(super) fn hidden_newest(&self) -> BTreeMap<Text, Vec<u8>> {
        let mut hidden = BTreeMap::new();
        for series in self.all.iter().filter(|series| series.newest.time < series.highest_time) {
            let mut sample = Vec::new();
            PlainCodec::default().write(&mut sample, &series.newest, &mut LastNumber::default());
            hidden.insert(series.name.clone(), sample);
        }
        hidden
    }

    /// Takes over what [`SeriesTable::hidden_newest`] has returned before the start.
    pub(super) fn restore_newest(&mut self, hidden: &BTreeMap<Text, Vec<u8>>) {
        for (name, sample) in hidden {
            if let Some(id) = self.ids.get(name)
                && let Some(sample) = PlainCodec::default().read(&mut &sample[..], &mut LastNumber::default())
            {
                self.all[*id].newest = sample;
            }
        }
    }

    /// Adds a sample that has `arrived` then, or at an unknown time before the start.
    pub(super) fn add_sample(
        &mut self,
        id: SeriesId,
        author: Author,
        sample: Sample,
        hold: Micros,
        now: Micros,
        arrived: Option<Monotonic>,
    ) {
        let series = &mut self.all[id];
        series.hold = hold;
        series.longest_hold = series.longest_hold.max(hold);
        series.highest_time = series.highest_time.max(sample.time);

        // A sample that a wrong clock has put into the future must not hide the present ones.
        let distance = sample.time - series.newest.time;
        if distance >= 0 || series.newest.time > now {
            if distance > 0 {
                series.distances = [series.distances[1], Some(distance)];
            }
            series.newest = sample.clone();
            series.arrived = arrived;
            series.batch = self.batches;
        }

        series.admit(author);
        series.authors.add(author, &sample);
        self.recent_bytes += sample.bytes();
        series.recent.push(sample);
    }

    /// Moves the recent samples to `sealing`, after those that a failed seal has left there. Returns them by name.
    pub(super) fn begin_seal(&mut self) -> Vec<SealedSeries> {
        let mut sealing = Vec::new();
        for series in &mut self.all {
            let mut samples = std::mem::take(&mut series.recent);
            if let Some(earlier) = series.sealing.take() {
                samples.splice(0..0, Arc::unwrap_or_clone(earlier));
            }
            if samples.is_empty() {
                continue;
            }

            sort_and_replace(&mut samples);
            let samples = Arc::new(samples);
            series.sealing = Some(Arc::clone(&samples));
            sealing.push((series.name.clone(), series.hold, samples));
        }

        self.recent_bytes = 0;
        self.recent_since = None;
        sealing.sort_unstable_by(|left, right| left.0.as_str().cmp(right.0.as_str()));
        sealing
    }

    pub(super) fn end_seal(&mut self) {
        for series in &mut self.all {
            // The next seal probably has as many samples. Growing thousands of lists again would fragment the memory.
            if let Some(mut sealed) = series.sealing.take().and_then(Arc::into_inner)
                && series.recent.is_empty()
            {
                sealed.clear();
                series.recent = sealed;
            }
            series.authors.keep_only(&series.recent);
        }
    }
}
