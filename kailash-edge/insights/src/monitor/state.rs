//! The monitor's state and the recording path of every sample.
//!
//! ```text
//! record ──> Store (series) ──> journal
//!              └─> evaluate: thresholds, detector ──> findings of the edge ──> health
//!                                                 └─> AlertStore ──> Outbox
//! ```
//! One lock protects all state, because a sample takes a fraction of a microsecond. A host that needs more throughput
//! can shard edges across several monitors: only the summary combines edges.

use kailash_core::Error;
use serde::{Deserialize, Serialize};

use super::{
    Detectors, MetricType, Severity, Threshold, Thresholds,
    alerts::{AlertSettings, AlertStore},
    cpu_load::SustainedLoad,
    edges::EdgeTable,
    health::HealthSettings,
    journal::JournalBuffer,
    overrides::SettingsOverrides,
    series::{RecordError, Selector, SeriesId, SeriesKey, Store, StoreSettings},
    series_state::{SeriesState, SeriesStates},
};

/// Settings of a monitor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MonitorSettings {
    /// Memory and retention.
    pub store: StoreSettings,
    /// Cooldown and limits of alerts.
    pub alerts: AlertSettings,
    /// Intervals and timeouts of health checks.
    pub health: HealthSettings,
}

/// A measured value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measurement<'a> {
    /// The edge that was measured; may be empty.
    pub edge_node: &'a str,
    /// The metric name: that of a [`MetricType`], or a custom one.
    pub metric: &'a str,
    /// Tags that distinguish the series from others.
    pub tags: &'a [(&'a str, &'a str)],
    /// The value.
    pub value: f64,
    /// Timestamp in microseconds since the epoch; `None` means now.
    pub at: Option<i64>,
}

/// Metrics, alerts and health of many edges. All times are microseconds since the epoch.
#[derive(Debug)]
pub struct Monitor {
    pub(super) settings: MonitorSettings,
    pub(super) store: Store,
    pub(super) series_states: SeriesStates,
    pub(super) edges: EdgeTable,
    pub(super) thresholds: Thresholds,
    pub(super) alert_store: AlertStore,
    pub(super) detectors: Option<Detectors>,
    /// Whether anomaly detection is enabled.
    pub(super) anomaly_detection: bool,
    pub(super) overrides: SettingsOverrides,
    pub(super) journal: Option<JournalBuffer>,
    pub(super) active: bool,
    /// What the messages of alerts call the edge [`LOCAL`](super::LOCAL).
    pub(super) host_id: String,
}

impl Monitor {
    /// Creates an empty monitor. Without `detectors`, it only checks thresholds.
    #[must_use]
    pub fn new(settings: MonitorSettings, detectors: Option<Detectors>) -> Self {
        Self {
            store: Store::new(settings.store),
            series_states: SeriesStates::default(),
            edges: EdgeTable::default(),
            thresholds: Thresholds::default(),
            alert_store: AlertStore::new(settings.alerts.clone()),
            detectors,
            anomaly_detection: true,
            overrides: SettingsOverrides::default(),
            journal: None,
            active: false,
            host_id: super::LOCAL.to_owned(),
            settings,
        }
    }

    /// Names the host in the messages of its own alerts, which people read elsewhere. Its series keep the edge `local`.
    pub fn set_host_id(&mut self, id: &str) {
        id.clone_into(&mut self.host_id);
    }

    /// Records a value, and creates its series if necessary.
    ///
    /// # Errors
    /// [`RecordError`]; the store counts the rejection.
    pub fn record_metric(
        &mut self,
        now: i64,
        measurement: &Measurement<'_>,
    ) -> Result<SeriesId, RecordError> {
        let tags = || measurement.tags.iter().copied();
        let at = measurement.at.unwrap_or(now);
        let id = match self.store.find(measurement.metric, measurement.edge_node, tags()) {
            Ok(Some(id)) => id,
            Ok(None) => {
                // An invalid sample must not create a series.
                self.store.check(now, at, measurement.value)?;
                self.series(now, &SeriesKey::new(measurement.metric, measurement.edge_node, tags())?)?
            }
            Err(key) => return Err(self.store.reject(key.into())),
        };
        self.record(now, id, at, measurement.value)?;
        Ok(id)
    }

    /// Like [`Monitor::record_metric`], for a value of a program or a node. Its series is then among the
    /// [exported](Monitor::exported) ones.
    ///
    /// # Errors
    /// [`RecordError`]; the store counts the rejection.
    pub fn record_exported(&mut self, now: i64, measurement: &Measurement<'_>) -> Result<(), RecordError> {
        let id = self.record_metric(now, measurement)?;
        if let Some(state) = self.series_states.get_mut(id) {
            state.is_exported = true;
        }
        Ok(())
    }

    /// Returns the latest value of each series that a program or a node has recorded, unless it has fallen silent.
    pub fn exported(&self, now: i64) -> impl Iterator<Item = (&SeriesKey, f64)> {
        let current =
            self.series_states.iter().filter(move |state| state.is_exported && self.is_current(now, state));
        current.filter_map(|state| Some((self.store.key(state.id)?, state.value)))
    }

    /// Returns whether the latest value of a series still describes its state.
    fn is_current(&self, now: i64, state: &SeriesState) -> bool {
        let is_recent = |written: i64| now.saturating_sub(written) < self.settings.health.silence;
        state.latest > i64::MIN && self.store.written(state.id).is_some_and(is_recent)
    }

    /// Returns the id of the series `key`, and creates the series if necessary. Callers that record often can cache the
    /// id.
    ///
    /// # Errors
    /// [`RecordError::Full`].
    pub fn series(&mut self, now: i64, key: &SeriesKey) -> Result<SeriesId, RecordError> {
        let opened = self.store.open(now, key);
        self.clean_up_removed(now);
        let id = opened?;
        if self.series_states.get(id).is_none() {
            let below_limit = |detectors: &&Detectors| self.series_states.detectors < detectors.max_series;
            let state = SeriesState {
                id,
                edge: self.edges.add_series(now, key.edge()),
                metric: MetricType::from_name(key.metric()),
                severity: None,
                load: SustainedLoad::for_series(key),
                latest: i64::MIN,
                value: 0.0,
                last_anomaly: None,
                detector: self.detectors.as_ref().filter(below_limit).map(|detectors| detectors.create(key)),
                journalled: false,
                is_exported: false,
            };
            self.series_states.insert(state);
        }
        Ok(id)
    }

    /// Records a value with timestamp `at` in an existing series.
    ///
    /// # Errors
    /// [`RecordError`]; the store counts the rejection. After [`RecordError::Gone`], open the series again.
    #[inline]
    pub fn record(&mut self, now: i64, id: SeriesId, at: i64, value: f64) -> Result<(), RecordError> {
        self.store.record(now, id, at, value)?;
        if let Some(state) = self.series_states.get_mut(id) {
            if let Some(journal) = &mut self.journal {
                journal.sample(&self.store, state, at, value);
            }
            self.evaluate(now, id, at, value);
        }
        Ok(())
    }

    /// Sets the threshold of `metric` for its severity. Re-evaluates the latest values immediately.
    ///
    /// # Errors
    /// Kind `Invalid` for an invalid name, or a value that is not finite; kind `Limit`, code `monitor.thresholds`.
    pub fn set_threshold(&mut self, now: i64, metric: &str, threshold: Threshold) -> Result<(), Error> {
        self.thresholds.set(metric, threshold)?;
        self.apply_thresholds(now, metric);
        Ok(())
    }

    /// Removes the threshold of `metric` for `severity`. Re-evaluates the latest values immediately.
    pub fn remove_threshold(&mut self, now: i64, metric: &str, severity: Severity) {
        self.thresholds.remove(metric, severity);
        self.apply_thresholds(now, metric);
    }

    fn apply_thresholds(&mut self, now: i64, metric: &str) {
        if let Some(journal) = &mut self.journal {
            journal.settings_changed = true;
        }

        for id in self.store.select(&Selector { metric: Some(metric), ..Selector::default() }) {
            if !self.series_states.get(id).is_some_and(|state| self.is_current(now, state)) {
                continue;
            }
            let (Some(state), Some(key)) = (self.series_states.get_mut(id), self.store.key(id)) else {
                continue;
            };
            let value = state.value;
            // Drop a severity that only the hysteresis of the old threshold sustained.
            let breached = self.thresholds.of(state.metric, key).and_then(|set| set.grade(None, value));
            let level = state.effective_severity(breached, self.settings.health.busy);
            self.update_severity(now, id, level, value);
        }
    }

    /// Returns the current thresholds.
    #[must_use]
    pub fn thresholds(&self) -> &Thresholds {
        &self.thresholds
    }

    /// Records whether [`Monitor::tick`] is called periodically, for the summary.
    pub fn set_active(&mut self, active: bool) {
        self.active = active;
    }

    /// Returns the alerts and their pending notifications.
    #[must_use]
    pub fn alert_store(&self) -> &AlertStore {
        &self.alert_store
    }

    /// Like [`Monitor::alert_store`], for acknowledging alerts and marking notifications as delivered.
    pub fn alert_store_mut(&mut self) -> &mut AlertStore {
        &mut self.alert_store
    }

    /// Returns the series store.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }
}
