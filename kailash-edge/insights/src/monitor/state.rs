//! The monitor: every sample goes through here.
//!
//! ```text
//! record ──> Store (series) ──> journal
//!              └─> judge: thresholds, detector ──> findings of the edge ──> health
//!                                              └─> Book (alerts) ──> Outbox
//! ```
//! It is one piece of state behind one lock, as a sample takes a fraction of a microsecond. A host that needs more keeps
//! several and spreads edges over them: nothing here joins two edges but the summary.

use serde::{Deserialize, Serialize};

use super::{
    Detectors, MetricType, NotFinite, Severity, Thresholds,
    alerts::{AlertSettings, Book},
    edges::Edges,
    health::HealthSettings,
    journal::Journal,
    load::Load,
    overrides::Overrides,
    series::{Refused, SeriesId, SeriesKey, Store, StoreSettings},
    watch::{Watch, Watches},
};

/// How a monitor works.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MonitorSettings {
    /// Memory and retention.
    pub store: StoreSettings,
    /// Cooldown and limits of alerts.
    pub alerts: AlertSettings,
    /// Intervals and patience of health checks.
    pub health: HealthSettings,
}

/// A value that was measured.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measurement<'a> {
    /// Where; may be empty.
    pub edge_node: &'a str,
    /// What: the name of a [`MetricType`], or any other, which then has no thresholds.
    pub metric: &'a str,
    /// What else tells it from others.
    pub tags: &'a [(&'a str, &'a str)],
    /// The value.
    pub value: f64,
    /// When, in microseconds since the epoch; none for now.
    pub at: Option<i64>,
}

/// Metrics, alerts and health of many edges. All times are microseconds since the epoch.
#[derive(Debug)]
pub struct Monitor {
    pub(super) settings: MonitorSettings,
    pub(super) store: Store,
    pub(super) watches: Watches,
    pub(super) edges: Edges,
    pub(super) thresholds: Thresholds,
    pub(super) book: Book,
    pub(super) detectors: Option<Detectors>,
    /// Whether the detectors are asked.
    pub(super) detects: bool,
    pub(super) overrides: Overrides,
    pub(super) journal: Option<Journal>,
    pub(super) active: bool,
}

impl Monitor {
    /// A monitor that knows nothing yet; `detectors` find unusual values, none leaves it at thresholds.
    #[must_use]
    pub fn new(settings: MonitorSettings, detectors: Option<Detectors>) -> Self {
        Self {
            store: Store::new(settings.store),
            watches: Watches::default(),
            edges: Edges::default(),
            thresholds: Thresholds::default(),
            book: Book::new(settings.alerts.clone()),
            detectors,
            detects: true,
            overrides: Overrides::default(),
            journal: None,
            active: false,
            settings,
        }
    }

    /// Records a value. The series is made if it is new.
    ///
    /// # Errors
    /// [`Refused`]; it is counted.
    pub fn record_metric(&mut self, now: i64, measured: &Measurement<'_>) -> Result<SeriesId, Refused> {
        let tags = || measured.tags.iter().copied();
        let at = measured.at.unwrap_or(now);
        let id = match self.store.find(measured.metric, measured.edge_node, tags()) {
            Ok(Some(id)) => id,
            Ok(None) => {
                // Nothing senseless may begin a series.
                self.store.check(now, at, measured.value)?;
                self.series(now, &SeriesKey::new(measured.metric, measured.edge_node, tags())?)?
            }
            Err(key) => return Err(self.store.refuse(key.into())),
        };
        self.record(now, id, at, measured.value)?;
        Ok(id)
    }

    /// The series `key`, which is made if it is new: for who records often and keeps the id.
    ///
    /// # Errors
    /// [`Refused::Full`].
    pub fn series(&mut self, now: i64, key: &SeriesKey) -> Result<SeriesId, Refused> {
        let opened = self.store.open(now, key);
        self.forget_removed(now);
        let id = opened?;
        if self.watches.get(id).is_none() {
            let room = |detectors: &&Detectors| self.watches.detectors < detectors.most;
            let watch = Watch {
                id,
                edge: self.edges.join(now, key.edge()),
                metric: MetricType::from_name(key.metric()),
                grade: None,
                load: Load::of(key),
                latest: i64::MIN,
                value: 0.0,
                unusual: None,
                detector: self.detectors.as_ref().filter(room).map(|detectors| detectors.make(key)),
                journalled: false,
            };
            self.watches.insert(watch);
        }
        Ok(id)
    }

    /// Records a value of a known series, stamped `at`.
    ///
    /// # Errors
    /// [`Refused`]; it is counted. After [`Refused::Gone`] ask for the series again.
    #[inline]
    pub fn record(&mut self, now: i64, id: SeriesId, at: i64, value: f64) -> Result<(), Refused> {
        self.store.record(now, id, at, value)?;
        if let Some(watch) = self.watches.get_mut(id) {
            if let Some(journal) = &mut self.journal {
                journal.sample(&self.store, watch, at, value);
            }
            self.judge(now, id, at, value);
        }
        Ok(())
    }

    /// Sets the threshold of a kind of metric; none takes it away. What it means for the latest values shows at once.
    ///
    /// # Errors
    /// [`NotFinite`].
    pub fn set_threshold(
        &mut self,
        now: i64,
        metric: MetricType,
        severity: Severity,
        value: Option<f64>,
    ) -> Result<(), NotFinite> {
        self.thresholds.set(metric, severity, value)?;
        if let Some(journal) = &mut self.journal {
            journal.settings_changed = true;
        }
        // An old value says nothing about now.
        let HealthSettings { silence, busy, .. } = self.settings.health;
        let recent = |watch: &&mut Watch| {
            let written = self.store.written(watch.id);
            watch.latest > i64::MIN && written.is_some_and(|written| now.saturating_sub(written) < silence)
        };
        let known = self.watches.iter_mut().filter(|watch| watch.metric == Some(metric)).filter(recent);
        let known = known.map(|watch| {
            // What was only held by the old threshold's margin must not stay.
            let found = self.thresholds.grade(metric, None, watch.value);
            (watch.id, watch.graded(found, busy), watch.value)
        });
        for (id, grade, value) in known.collect::<Vec<_>>() {
            self.regrade(now, id, grade, value);
        }
        Ok(())
    }

    /// The thresholds that hold.
    #[must_use]
    pub fn thresholds(&self) -> &Thresholds {
        &self.thresholds
    }

    /// Notes whether somebody calls [`Monitor::tick`] regularly, for the summary.
    pub fn set_active(&mut self, active: bool) {
        self.active = active;
    }

    /// Alerts and notices; to acknowledge the one and to deliver the other.
    #[must_use]
    pub fn book(&self) -> &Book {
        &self.book
    }

    /// As [`Monitor::book`].
    pub fn book_mut(&mut self) -> &mut Book {
        &mut self.book
    }

    /// The samples.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }
}
