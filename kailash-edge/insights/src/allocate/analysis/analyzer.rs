//! The analyzer: keeps a window of utilisation for every resource, and says what stands out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::across::{self, Present};
use super::findings::{Analysis, Anomaly, Recommendation, Summary, Trend};
use super::window::{Point, SLOTS, Window};
use super::{advice, single};
use crate::allocate::ResourceKey;

/// Settings of an analyzer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AnalyzerSettings {
    /// How far back it looks, in seconds.
    pub history_window: u32,
    /// From how many deviations of the robust scale a value is an anomaly.
    pub anomaly_threshold: f64,
    /// How sure a pattern must be to be reported, from 0 to 1.
    pub pattern_confidence_threshold: f64,
    /// How many resources are followed at most; each costs about 1 KiB.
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

/// How much of a resource there is, in its own unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Amounts {
    /// In use.
    pub used: f64,
    /// Free to be taken.
    pub available: f64,
    /// Altogether.
    pub total: f64,
    /// The most that one task asked for at once, 0 if unknown (`requested` in a record's metadata).
    #[serde(default)]
    pub requested: f64,
}

/// Why a record or a setting was refused. Nothing changes then.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum AnalysisError {
    /// A figure that is no amount.
    #[error("`{field}` must be between 0 and 1e30, and is {value}")]
    Amount {
        /// Which figure.
        field: &'static str,
        /// What it was.
        value: f64,
    },
    /// A resource of which there is nothing has no utilisation.
    #[error("`total` is zero")]
    Nothing,
    /// A record from before the newest slot of the window.
    ///
    /// When eight in a row are, the clock was set back, and the new time holds.
    #[error("the record's time does not fit the others")]
    Astray,
    /// As many resources are followed as the settings allow.
    #[error("{limit} resources are followed already")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// A setting that does not fit.
    #[error("`{setting}` is out of range")]
    Settings {
        /// Its name.
        setting: &'static str,
    },
    /// A saved state that is damaged or beyond the limits.
    #[error("the saved state of {key} is damaged")]
    Damaged {
        /// The resource.
        key: ResourceKey,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Followed {
    window: Window,
    amounts: Amounts,
}

/// What [`Analyzer::save`] hands out and [`Analyzer::restore`] takes back.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedAnalyzer(Vec<(ResourceKey, Followed)>);

/// Watches how resources are used.
#[derive(Clone, Debug)]
pub struct Analyzer {
    settings: AnalyzerSettings,
    resources: BTreeMap<ResourceKey, Followed>,
}

impl Analyzer {
    /// An analyzer that knows nothing yet.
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
        match checks.into_iter().find(|(_, fits)| !fits) {
            Some((setting, _)) => Err(AnalysisError::Settings { setting }),
            None => Ok(Self { settings, resources: BTreeMap::new() }),
        }
    }

    /// The settings.
    #[must_use]
    pub fn settings(&self) -> &AnalyzerSettings {
        &self.settings
    }

    /// Goes on with other settings. What is known is kept as far as it lies in the new history window.
    ///
    /// # Errors
    /// [`AnalysisError::Settings`].
    pub fn set_settings(&mut self, settings: AnalyzerSettings) -> Result<(), AnalysisError> {
        let (before, Self { settings, .. }) = (self.slot_micros(), Self::new(settings)?);
        self.settings = settings;
        let now = self.slot_micros();
        if now != before {
            for followed in self.resources.values_mut() {
                followed.window = followed.window.in_slots(before, now);
            }
        }
        Ok(())
    }

    fn slot_micros(&self) -> i64 {
        i64::from(self.settings.history_window) * 1_000_000 / SLOTS as i64
    }

    /// Takes a record of `at`, in microseconds since the Unix epoch. Answers with the utilisation.
    ///
    /// # Errors
    /// All of [`AnalysisError`] but `Settings` and `Damaged`.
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
        // More than everything can be in use where memory or CPU is overcommitted; ten times is as good as any more.
        let utilization = (used / total).min(10.0);
        let slot = at.div_euclid(self.slot_micros());
        if let Some(followed) = self.resources.get_mut(key) {
            if !followed.window.record(slot, utilization) {
                return Err(AnalysisError::Astray);
            }
            followed.amounts = amounts;
        } else if self.resources.len() >= self.settings.resource_limit {
            return Err(AnalysisError::Full { limit: self.settings.resource_limit });
        } else {
            self.resources.insert(key.clone(), Followed { window: Window::new(slot, utilization), amounts });
        }
        Ok(utilization)
    }

    /// The resources with a record in the window and the last `duration_minutes` before `at`, and their points in both.
    fn current(
        &self,
        at: i64,
        duration_minutes: u32,
    ) -> impl Iterator<Item = (&ResourceKey, &Followed, Vec<Point>)> {
        let now = at.div_euclid(self.slot_micros());
        let slot_hours = self.slot_micros() as f64 / 3.6e9;
        let hours = f64::from(duration_minutes) / 60.0;
        self.resources.iter().filter_map(move |(key, followed)| {
            // Points are dated from the newest record, which may be a while ago.
            let idle = now.saturating_sub(followed.window.newest()).max(0);
            let points = followed.window.points(slot_hours, hours - idle as f64 * slot_hours);
            (idle < SLOTS as i64 && !points.is_empty()).then_some((key, followed, points))
        })
    }

    /// Everything that stands out in the last `duration_minutes`, at most the history window.
    #[must_use]
    pub fn analyze(&self, at: i64, duration_minutes: u32) -> Analysis {
        let mut analysis = Analysis::default();
        let mut present = Vec::new();
        for (key, followed, points) in self.current(at, duration_minutes) {
            let threshold = self.settings.pattern_confidence_threshold;
            analysis.patterns.extend(single::patterns(key, &points, threshold));
            analysis.bottlenecks.extend(single::bottleneck(key, &points));
            let outliers = single::outliers(&points, self.settings.anomaly_threshold);
            let newest = followed.window.newest().saturating_mul(self.slot_micros());
            analysis.anomalies.extend(outliers.into_iter().map(|(point, expected, deviations)| Anomaly {
                key: key.clone(),
                at: newest.saturating_add((point.hours * 3.6e9) as i64),
                utilization: point.utilization,
                expected,
                deviations,
                reason: format!(
                    "{key} was at {:.0} % where {:.0} % is usual, {:.1} deviations away",
                    point.utilization * 100.0,
                    expected * 100.0,
                    deviations.abs()
                ),
            }));
            present.push(Present {
                key,
                utilization: single::recent(&points),
                available: followed.amounts.available,
                requested: followed.amounts.requested,
            });
        }
        analysis.bottlenecks.sort_by(|left, right| right.severity.total_cmp(&left.severity));
        analysis.contention = across::contention(&analysis.bottlenecks);
        analysis.fragmentation = across::fragmentation(&present);
        analysis.imbalance = across::imbalance(&present);
        let sum: f64 = present.iter().fold(0.0, |sum, resource| sum + resource.utilization);
        analysis.analysis_summary = Summary {
            resources: present.len(),
            mean_utilization: sum / present.len().max(1) as f64,
            short: analysis.bottlenecks.len(),
        };
        analysis
    }

    /// Where each resource is going.
    #[must_use]
    pub fn trends(&self, at: i64, duration_minutes: u32) -> Vec<Trend> {
        self.current(at, duration_minutes)
            .filter_map(|(key, _, points)| single::trend(key, &points))
            .collect()
    }

    /// What to do about it, the most urgent first.
    #[must_use]
    pub fn recommendations(&self, at: i64, duration_minutes: u32) -> Vec<Recommendation> {
        advice::recommendations(&self.analyze(at, duration_minutes), &self.trends(at, duration_minutes))
    }

    /// Forgets all resources but those that are `wanted`.
    pub fn retain(&mut self, wanted: impl Fn(&ResourceKey) -> bool) {
        self.resources.retain(|key, _| wanted(key));
    }

    /// Forgets resources whose newest record is older than `before`, and says how many.
    pub fn forget_idle(&mut self, before: i64) -> usize {
        let (known, slot) = (self.resources.len(), before.div_euclid(self.slot_micros()));
        self.resources.retain(|_, followed| followed.window.newest() >= slot);
        known - self.resources.len()
    }

    /// What was seen, to be kept over a restart.
    #[must_use]
    pub fn save(&self) -> SavedAnalyzer {
        SavedAnalyzer(self.resources.iter().map(|(key, followed)| (key.clone(), followed.clone())).collect())
    }

    /// An analyzer that goes on where a saved one was; the history window must be the same.
    ///
    /// # Errors
    /// [`AnalysisError::Settings`], [`AnalysisError::Full`] and [`AnalysisError::Damaged`].
    pub fn restore(settings: AnalyzerSettings, saved: SavedAnalyzer) -> Result<Self, AnalysisError> {
        let mut analyzer = Self::new(settings)?;
        if saved.0.len() > analyzer.settings.resource_limit {
            return Err(AnalysisError::Full { limit: analyzer.settings.resource_limit });
        }
        if let Some((key, _)) = saved.0.iter().find(|(_, followed)| !followed.window.is_sound()) {
            return Err(AnalysisError::Damaged { key: key.clone() });
        }
        analyzer.resources = saved.0.into_iter().collect();
        Ok(analyzer)
    }
}
