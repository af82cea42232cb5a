//! The analyzer: stores a utilization window per resource and reports findings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cross_resource::{self, ResourceSnapshot};
use super::findings::{Analysis, Anomaly, Recommendation, Summary, Trend};
use super::window::{SLOTS, UtilizationPoint, UtilizationWindow};
use super::{per_resource, recommendations};
use crate::resources::ResourceKey;

/// Settings of an analyzer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AnalyzerSettings {
    /// The length of the analyzed history, in seconds.
    pub history_window: u32,
    /// The distance from the median above which a value is an anomaly, in robust standard deviations.
    pub anomaly_threshold: f64,
    /// The minimum confidence of a reported pattern, from 0 to 1.
    pub pattern_confidence_threshold: f64,
    /// The maximum number of tracked resources. Each uses about 1 KiB.
    pub resource_limit: usize,
}

impl Default for AnalyzerSettings {
    fn default() -> Self {
        Self {
            history_window: 3600,
            anomaly_threshold: 2.5,
            pattern_confidence_threshold: 0.7,
            resource_limit: 16_384,
        }
    }
}

/// The amounts of a resource, in the unit of that resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Amounts {
    /// The amount in use.
    pub used: f64,
    /// The free amount.
    pub available: f64,
    /// The total capacity.
    pub total: f64,
    /// The largest single request of a task, or 0 if unknown (`requested` in the metadata of a record).
    #[serde(default)]
    pub requested: f64,
}

/// The reason why the analyzer rejected a record or a setting. Its state stays unchanged.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum AnalysisError {
    /// An amount is negative, not finite or too large.
    #[error("`{field}` must be between 0 and 1e30, but is {value}")]
    Amount {
        /// The name of the field.
        field: &'static str,
        /// The rejected value.
        value: f64,
    },
    /// The total is zero, so utilization is undefined.
    #[error("`total` is zero")]
    Nothing,
    /// The record is older than the newest slot of the window.
    ///
    /// After eight such records in a row, the analyzer assumes that the clock was set back and accepts the new time.
    #[error("the record is older than the newest record of the resource")]
    Astray,
    /// The analyzer already tracks the maximum number of resources.
    #[error("the limit of {limit} tracked resources is reached")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// A setting is out of range.
    #[error("`{setting}` is out of range")]
    Settings {
        /// The name of the setting.
        setting: &'static str,
    },
    /// The saved state is damaged or exceeds the limits.
    #[error("the saved state of {key} is damaged")]
    Damaged {
        /// The resource.
        key: ResourceKey,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct TrackedResource {
    window: UtilizationWindow,
    amounts: Amounts,
}

/// The state that [`Analyzer::save`] returns and [`Analyzer::restore`] accepts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedAnalyzer(Vec<(ResourceKey, TrackedResource)>);

/// Tracks and analyzes the utilization of resources.
#[derive(Clone, Debug)]
pub struct Analyzer {
    settings: AnalyzerSettings,
    resources: BTreeMap<ResourceKey, TrackedResource>,
}

impl Analyzer {
    /// Creates an empty analyzer.
    ///
    /// # Errors
    /// [`AnalysisError::Settings`].
    pub fn new(settings: AnalyzerSettings) -> Result<Self, AnalysisError> {
        let checks = [
            ("history_window", settings.history_window >= SLOTS as u32),
            ("anomaly_threshold", settings.anomaly_threshold > 0.0),
            ("pattern_confidence_threshold", (0.0..=1.0).contains(&settings.pattern_confidence_threshold)),
            ("resource_limit", settings.resource_limit > 0),
        ];
        match checks.into_iter().find(|(_, valid)| !valid) {
            Some((setting, _)) => Err(AnalysisError::Settings { setting }),
            None => Ok(Self { settings, resources: BTreeMap::new() }),
        }
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &AnalyzerSettings {
        &self.settings
    }

    /// Replaces the settings. Retains the records that fit into the new history window.
    ///
    /// # Errors
    /// [`AnalysisError::Settings`].
    pub fn set_settings(&mut self, settings: AnalyzerSettings) -> Result<(), AnalysisError> {
        let old_slot_micros = self.slot_micros();
        let Self { settings, .. } = Self::new(settings)?;
        self.settings = settings;
        let new_slot_micros = self.slot_micros();
        if new_slot_micros != old_slot_micros {
            for tracked in self.resources.values_mut() {
                tracked.window = tracked.window.resample(old_slot_micros, new_slot_micros);
            }
        }
        Ok(())
    }

    fn slot_micros(&self) -> i64 {
        i64::from(self.settings.history_window) * 1_000_000 / SLOTS as i64
    }

    /// Adds a record with the timestamp `at`, in microseconds since the Unix epoch. Returns the utilization.
    ///
    /// # Errors
    /// Any [`AnalysisError`] except `Settings` and `Damaged`.
    pub fn record_metric(
        &mut self,
        key: &ResourceKey,
        at: i64,
        amounts: Amounts,
    ) -> Result<f64, AnalysisError> {
        let Amounts { used, available, total, requested } = amounts;
        let fields = [("used", used), ("available", available), ("total", total), ("requested", requested)];
        if let Some((field, value)) = fields.into_iter().find(|(_, value)| !(0.0..=1e30).contains(value)) {
            return Err(AnalysisError::Amount { field, value });
        }
        if total == 0.0 {
            return Err(AnalysisError::Nothing);
        }
        // Usage can exceed the total if memory or CPU is overcommitted. Values above ten times the total add no
        // information.
        let utilization = (used / total).min(10.0);
        let slot = at.div_euclid(self.slot_micros());
        if let Some(tracked) = self.resources.get_mut(key) {
            if !tracked.window.record(slot, utilization) {
                return Err(AnalysisError::Astray);
            }
            tracked.amounts = amounts;
        } else if self.resources.len() >= self.settings.resource_limit {
            return Err(AnalysisError::Full { limit: self.settings.resource_limit });
        } else {
            self.resources.insert(
                key.clone(),
                TrackedResource { window: UtilizationWindow::new(slot, utilization), amounts },
            );
        }
        Ok(utilization)
    }

    /// Returns the resources that have records within both the window and the last `duration_minutes` before `at`, with
    /// those points.
    fn active_resources(
        &self,
        at: i64,
        duration_minutes: u32,
    ) -> impl Iterator<Item = (&ResourceKey, &TrackedResource, Vec<UtilizationPoint>)> {
        let now = at.div_euclid(self.slot_micros());
        let slot_hours = self.slot_micros() as f64 / 3.6e9;
        let hours = f64::from(duration_minutes) / 60.0;
        self.resources.iter().filter_map(move |(key, tracked)| {
            // The times of the points are relative to the newest record, which may be old.
            let idle = now.saturating_sub(tracked.window.newest()).max(0);
            let points = tracked.window.points(slot_hours, hours - idle as f64 * slot_hours);
            (idle < SLOTS as i64 && !points.is_empty()).then_some((key, tracked, points))
        })
    }

    /// Returns all findings for the last `duration_minutes`, limited to the history window.
    #[must_use]
    pub fn analyze(&self, at: i64, duration_minutes: u32) -> Analysis {
        let mut analysis = Analysis::default();
        let mut snapshots = Vec::new();
        for (key, tracked, points) in self.active_resources(at, duration_minutes) {
            let threshold = self.settings.pattern_confidence_threshold;
            analysis.patterns.extend(per_resource::patterns(key, &points, threshold));
            analysis.bottlenecks.extend(per_resource::bottleneck(key, &points));
            let outliers = per_resource::outliers(&points, self.settings.anomaly_threshold);
            let newest = tracked.window.newest().saturating_mul(self.slot_micros());
            analysis.anomalies.extend(outliers.into_iter().map(|(point, expected, deviations)| Anomaly {
                key: key.clone(),
                at: newest.saturating_add((point.hours * 3.6e9) as i64),
                utilization: point.utilization,
                expected,
                deviations,
                reason: format!(
                    "{key} was at {:.0} % instead of the usual {:.0} %, {:.1} deviations away",
                    point.utilization * 100.0,
                    expected * 100.0,
                    deviations.abs()
                ),
            }));
            snapshots.push(ResourceSnapshot {
                key,
                utilization: per_resource::recent_utilization(&points),
                available: tracked.amounts.available,
                requested: tracked.amounts.requested,
            });
        }
        analysis.bottlenecks.sort_by(|left, right| right.severity.total_cmp(&left.severity));
        analysis.contention = cross_resource::contention(&analysis.bottlenecks);
        analysis.fragmentation = cross_resource::fragmentation(&snapshots);
        analysis.imbalance = cross_resource::imbalance(&snapshots);
        let sum: f64 = snapshots.iter().fold(0.0, |sum, resource| sum + resource.utilization);
        analysis.analysis_summary = Summary {
            resources: snapshots.len(),
            mean_utilization: sum / snapshots.len().max(1) as f64,
            short: analysis.bottlenecks.len(),
        };
        analysis
    }

    /// Returns the utilization trend of each resource.
    #[must_use]
    pub fn trends(&self, at: i64, duration_minutes: u32) -> Vec<Trend> {
        self.active_resources(at, duration_minutes)
            .filter_map(|(key, _, points)| per_resource::trend(key, &points))
            .collect()
    }

    /// Returns the recommended actions, most urgent first.
    #[must_use]
    pub fn recommendations(&self, at: i64, duration_minutes: u32) -> Vec<Recommendation> {
        recommendations::recommendations(
            &self.analyze(at, duration_minutes),
            &self.trends(at, duration_minutes),
        )
    }

    /// Removes all resources for which `predicate` returns false.
    pub fn retain(&mut self, predicate: impl Fn(&ResourceKey) -> bool) {
        self.resources.retain(|key, _| predicate(key));
    }

    /// Evicts the resources whose newest record is older than `before`, and returns their number.
    pub fn forget_idle(&mut self, before: i64) -> usize {
        let count_before = self.resources.len();
        let slot = before.div_euclid(self.slot_micros());
        self.resources.retain(|_, tracked| tracked.window.newest() >= slot);
        count_before - self.resources.len()
    }

    /// Returns the state to persist across a restart.
    #[must_use]
    pub fn save(&self) -> SavedAnalyzer {
        SavedAnalyzer(self.resources.iter().map(|(key, tracked)| (key.clone(), tracked.clone())).collect())
    }

    /// Restores an analyzer from a saved state. The history window must be the same as when it was saved.
    ///
    /// # Errors
    /// [`AnalysisError::Settings`], [`AnalysisError::Full`] and [`AnalysisError::Damaged`].
    pub fn restore(settings: AnalyzerSettings, saved: SavedAnalyzer) -> Result<Self, AnalysisError> {
        let mut analyzer = Self::new(settings)?;
        if saved.0.len() > analyzer.settings.resource_limit {
            return Err(AnalysisError::Full { limit: analyzer.settings.resource_limit });
        }
        if let Some((key, _)) = saved.0.iter().find(|(_, tracked)| !tracked.window.is_valid()) {
            return Err(AnalysisError::Damaged { key: key.clone() });
        }
        analyzer.resources = saved.0.into_iter().collect();
        Ok(analyzer)
    }
}
