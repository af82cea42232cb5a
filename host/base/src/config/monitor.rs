//! The `[monitor]` config section: the sampling interval, the retention of samples and the receivers of alerts.

use std::path::PathBuf;

use jiff::tz::TimeZone;
use kailash_core::{Error, Result};
use kailash_edge::{
    anomaly::DetectorSettings,
    monitor::{
        Detectors, MonitorSettings, alerts::AlertSettings, collect::usable_memory, health::HealthSettings,
        series::StoreSettings,
    },
};
use kailash_nodes_kit::secret::SecretRef;
use serde::{Deserialize, Serialize};

use super::Endpoint;

const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

/// The bounds of the default memory budget for samples.
const MIN_BUDGET_BYTES: usize = 1 << 20;
const MAX_BUDGET_BYTES: usize = 256 << 20;

/// Settings of the monitor, which records samples of the machine, the runs and the nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MonitorSection {
    /// Interval between samples of the machine in seconds, at most 3600. 0 disables the sampling.
    ///
    /// The config key is `monitor.interval_s`; `monitor.every_s` is its former name.
    #[serde(alias = "interval_s")]
    pub every_s: u64,
    /// Retention of samples in days. Samples older than an hour are aggregated.
    pub keep_days: u32,
    /// Maximum memory for samples in bytes. At the limit, busy metrics are stored at a lower resolution. The default is
    /// 256 MiB, or an eighth of the memory that the host may use if that is less.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_memory_bytes: Option<usize>,
    /// Metrics that get more detailed anomaly detection, which takes 16 KB per series instead of 4 KB.
    ///
    /// The config key is `monitor.detailed`; `monitor.deep` is its former name.
    #[serde(alias = "detailed", skip_serializing_if = "Vec::is_empty")]
    pub deep: Vec<String>,
    /// Accepted number of false anomaly alerts a week for each series. By default, an ordinary series has less than one
    /// in 10,000 samples.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub false_alarms_per_week: Option<f64>,
    /// Workflow that the host starts for each alert, with those of the inputs `message`, `host` and `alert` that it declares.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// URL to which the host posts alerts as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Endpoint>,
    /// Secret that the host sends to the alert webhook as a bearer token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook_token: Option<SecretRef>,
    /// PEM file with the certificate of the webhook's server or of its authority. If set, no other server is trusted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(default, with = "kailash_core::path_text::optional")]
    pub webhook_ca_file: Option<PathBuf>,
}

impl Default for MonitorSection {
    fn default() -> Self {
        Self {
            every_s: 10,
            keep_days: 1,
            max_memory_bytes: None,
            deep: Vec::new(),
            false_alarms_per_week: None,
            workflow: None,
            webhook: None,
            webhook_token: None,
            webhook_ca_file: None,
        }
    }
}

impl MonitorSection {
    /// Checks the ranges of the numbers.
    pub(super) fn validate(&self) -> Result<()> {
        let bounds = [
            (self.every_s <= 3600, "every_s", "the sampling interval must be at most 3600 s"),
            (
                (1..=3660).contains(&self.keep_days),
                "keep_days",
                "the retention of samples must be from 1 to 3660 days",
            ),
            (
                self.max_memory_bytes.is_none_or(|bytes| bytes >= MIN_BUDGET_BYTES),
                "max_memory_bytes",
                "the memory for samples must be at least 1 MiB",
            ),
            (
                self.false_alarms_per_week.is_none_or(|alarms| alarms.is_finite() && alarms > 0.0),
                "false_alarms_per_week",
                "the number of false alarms must be greater than 0",
            ),
        ];
        match bounds.into_iter().find(|(is_valid, ..)| !is_valid) {
            Some((_, key, message)) => {
                Err(Error::invalid("config.bounds", message).at(format!("monitor.{key}")))
            }
            None => Ok(()),
        }
    }

    /// Returns the anomaly detectors. The nightly jobs of a machine follow its own time zone.
    #[doc(hidden)]
    pub fn detectors(&self) -> Detectors {
        let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
        Detectors::with_settings(self.deep.clone(), DetectorSettings::new(zone, self.false_alarms_per_week))
    }

    /// Converts the section to the settings of the monitor.
    #[doc(hidden)]
    pub fn settings(&self) -> MonitorSettings {
        let alerts = AlertSettings::default();
        let health = HealthSettings::default();
        let interval = i64::try_from(self.every_s).unwrap_or(0) * SECOND;
        let has_receiver = self.webhook.is_some() || self.workflow.is_some();
        MonitorSettings {
            store: StoreSettings {
                budget: self.max_memory_bytes.unwrap_or_else(|| budget(usable_memory())),
                retention: i64::from(self.keep_days) * DAY,
                ..StoreSettings::default()
            },
            // No outbox without a receiver: one that is added later must not get a thousand old notifications.
            alerts: AlertSettings { outbox: if has_receiver { alerts.outbox } else { 0 }, ..alerts },
            // The gap between two samples must not count as silence.
            health: HealthSettings { silence: health.silence.max(3 * interval), ..health },
        }
    }
}

/// Returns the memory budget for samples on a host that may use `usable` bytes.
fn budget(usable: Option<u64>) -> usize {
    let eighth = usable.and_then(|bytes| usize::try_from(bytes / 8).ok());
    eighth.unwrap_or(MAX_BUDGET_BYTES).clamp(MIN_BUDGET_BYTES, MAX_BUDGET_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Layers;

    #[test]
    fn monitor_settings_follow_the_section() {
        let text = "[monitor]\nevery_s = 600\nkeep_days = 7\nwebhook = \"https://alerts.example/kailash\"\n\
                    webhook_token = \"env:ALERTS\"";
        let section = Layers::new().text(text).unwrap().config().unwrap().monitor;
        let settings = section.settings();
        assert_eq!((settings.store.retention, settings.health.silence), (7 * DAY, 1800 * SECOND));
        assert!(settings.validate().is_ok() && settings.alerts.outbox > 0);
        let defaults = MonitorSection::default().settings();
        assert_eq!((defaults.health.silence, defaults.alerts.outbox), (HealthSettings::default().silence, 0));
    }

    #[test]
    fn the_sample_budget_shrinks_on_a_small_machine() {
        let budgets = [None, Some(64 << 30), Some(512 << 20), Some(1)].map(budget);
        assert_eq!(budgets, [MAX_BUDGET_BYTES, MAX_BUDGET_BYTES, 64 << 20, MIN_BUDGET_BYTES]);
    }

    #[test]
    fn out_of_range_numbers_are_rejected_with_their_key() {
        for setting in ["monitor.every_s=86400", "monitor.keep_days=0", "monitor.max_memory_bytes=1000"] {
            let error = Layers::new().settings([setting]).unwrap().config().unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.bounds", setting.split('=').next()));
        }
    }
}
