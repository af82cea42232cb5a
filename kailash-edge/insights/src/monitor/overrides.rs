//! What a running monitor was told beyond its settings. That holds after a restart, too, when the settings may be others.

use serde::{Deserialize, Serialize};

use super::Monitor;

/// The longest time that is taken, in microseconds: a year.
const LONGEST: i64 = 365 * 86_400_000_000;

/// What was told. Times are in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Overrides {
    retention: i64,
    /// It only grows, so a restart must end it.
    #[serde(skip)]
    interval: i64,
    cooldown: Option<i64>,
    detects: Option<bool>,
}

impl Monitor {
    /// Keeps samples for `retention` microseconds at least, a year at most, from now on. It never becomes shorter, as others
    /// may need them.
    pub fn keep_for(&mut self, retention: i64) {
        let retention = retention.max(self.overrides.retention);
        self.override_settings(Overrides { retention, ..self.overrides });
    }

    /// Expects samples of an edge only every `interval` microseconds, a year at most: it is not silent in between.
    pub fn expect_every(&mut self, interval: i64) {
        let interval = interval.max(self.overrides.interval);
        self.override_settings(Overrides { interval, ..self.overrides });
    }

    /// Holds back notices of what was told less than `cooldown` microseconds ago, a year at most, from now on.
    pub fn set_cooldown(&mut self, cooldown: i64) {
        self.override_settings(Overrides { cooldown: Some(cooldown), ..self.overrides });
    }

    /// Looks for unusual values or does not, from now on. Without detectors it never does.
    pub fn set_anomaly_detection(&mut self, detects: bool) {
        self.override_settings(Overrides { detects: Some(detects), ..self.overrides });
    }

    /// Works as the settings and `overrides` say, which may come from a journal.
    pub(super) fn override_settings(&mut self, overrides: Overrides) {
        let settings = &mut self.settings;
        let retention = overrides.retention.min(LONGEST);
        if retention > settings.store.retention {
            settings.store.retention = retention;
            self.store.set_retention(retention);
        }
        let silence = 3 * overrides.interval.clamp(0, LONGEST);
        settings.health.silence = settings.health.silence.max(silence);
        if let Some(cooldown) = overrides.cooldown {
            settings.alerts.cooldown = cooldown.clamp(0, LONGEST);
            self.book.set_cooldown(settings.alerts.cooldown);
        }
        self.detects = overrides.detects.unwrap_or(self.detects);
        if let Some(journal) = &mut self.journal {
            journal.settings_changed |= self.overrides != overrides;
        }
        self.overrides = overrides;
    }
}
