//! Runtime overrides of monitor settings. They survive a restart, even if the configured settings change.

use serde::{Deserialize, Serialize};

use super::Monitor;

/// Cap on overridden durations, in microseconds: one year.
const MAX_DURATION: i64 = 365 * 86_400_000_000;

/// Settings changed at runtime. Times are in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SettingsOverrides {
    retention: i64,
    /// Not persisted: the interval only grows, so a restart must reset it.
    #[serde(skip)]
    interval: i64,
    cooldown: Option<i64>,
    #[serde(rename = "detects")]
    anomaly_detection: Option<bool>,
}

impl Monitor {
    /// Raises the retention period to at least `retention` microseconds, capped at one year. Never shortens it, because
    /// other callers may need the samples.
    pub fn keep_for(&mut self, retention: i64) {
        let retention = retention.max(self.overrides.retention);
        self.apply_overrides(SettingsOverrides { retention, ..self.overrides });
    }

    /// Sets the expected time between samples to `interval` microseconds, capped at one year. An edge does not count as
    /// silent between such samples.
    pub fn expect_every(&mut self, interval: i64) {
        let interval = interval.max(self.overrides.interval);
        self.apply_overrides(SettingsOverrides { interval, ..self.overrides });
    }

    /// Sets the notification cooldown to `cooldown` microseconds, capped at one year.
    pub fn set_cooldown(&mut self, cooldown: i64) {
        self.apply_overrides(SettingsOverrides { cooldown: Some(cooldown), ..self.overrides });
    }

    /// Enables or disables anomaly detection. Has no effect on a monitor without detectors.
    pub fn set_anomaly_detection(&mut self, enabled: bool) {
        self.apply_overrides(SettingsOverrides { anomaly_detection: Some(enabled), ..self.overrides });
    }

    /// Applies `overrides`, which may come from a journal, on top of the settings.
    pub(super) fn apply_overrides(&mut self, overrides: SettingsOverrides) {
        let settings = &mut self.settings;
        let retention = overrides.retention.min(MAX_DURATION);
        if retention > settings.store.retention {
            settings.store.retention = retention;
            self.store.set_retention(retention);
        }
        let silence = 3 * overrides.interval.clamp(0, MAX_DURATION);
        settings.health.silence = settings.health.silence.max(silence);
        if let Some(cooldown) = overrides.cooldown {
            settings.alerts.cooldown = cooldown.clamp(0, MAX_DURATION);
            self.alert_store.set_cooldown(settings.alerts.cooldown);
        }
        self.anomaly_detection = overrides.anomaly_detection.unwrap_or(self.anomaly_detection);
        if let Some(journal) = &mut self.journal {
            journal.settings_changed |= self.overrides != overrides;
        }
        self.overrides = overrides;
    }
}
