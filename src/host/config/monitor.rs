//! The section on monitoring: how often the machine is looked at, how long samples are kept, and who is told of alerts.

use std::path::PathBuf;

use kailash_core::{Error, Result};
use kailash_edge::monitor::{
    MonitorSettings, alerts::AlertSettings, collect::usable_memory, health::HealthSettings,
    series::StoreSettings,
};
use kailash_nodes::SecretRef;
use serde::{Deserialize, Serialize};

use super::Endpoint;

const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

/// The least and the most memory that samples take where the config does not say, in bytes.
const LEAST: usize = 1 << 20;
const MOST: usize = 256 << 20;

/// How the host watches the machine, its runs, and what its nodes measure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MonitorSection {
    /// How often the machine is looked at, in seconds, an hour at most; 0 for never.
    pub every_s: u64,
    /// How long samples are kept, in days. Those older than an hour are summed up.
    pub keep_days: u32,
    /// The most memory that samples take, in bytes. Where it is used up, busy metrics are kept more coarsely.
    /// Without it 256 MiB, or an eighth of the memory that the host may use if that is less.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_memory_bytes: Option<usize>,
    /// The metrics of which more of what is unusual is found, for about 5 KB for each series instead of 2.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub deep: Vec<String>,
    /// Where alerts are posted to, as JSON. Without it nobody is told of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Endpoint>,
    /// The secret that the webhook is shown, as a bearer token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook_token: Option<SecretRef>,
    /// A PEM file with the certificate of the webhook's server, or of its authority. No other server is trusted then.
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
            webhook: None,
            webhook_token: None,
            webhook_ca_file: None,
        }
    }
}

impl MonitorSection {
    /// Checks the numbers.
    pub(super) fn validate(&self) -> Result<()> {
        let bounds = [
            (self.every_s <= 3600, "every_s", "the machine is looked at every hour at least, or never"),
            ((1..=3660).contains(&self.keep_days), "keep_days", "samples are kept for 1 to 3660 days"),
            (
                self.max_memory_bytes.is_none_or(|bytes| bytes >= LEAST),
                "max_memory_bytes",
                "samples take at least 1 MiB",
            ),
        ];
        match bounds.into_iter().find(|(holds, ..)| !holds) {
            Some((_, key, message)) => {
                Err(Error::invalid("config.bounds", message).at(format!("monitor.{key}")))
            }
            None => Ok(()),
        }
    }

    /// What the monitor is told.
    pub(in crate::host) fn settings(&self) -> MonitorSettings {
        let (alerts, health) = (AlertSettings::default(), HealthSettings::default());
        let every = i64::try_from(self.every_s).unwrap_or(0) * SECOND;
        MonitorSettings {
            store: StoreSettings {
                budget: self.max_memory_bytes.unwrap_or_else(|| budget(usable_memory())),
                retention: i64::from(self.keep_days) * DAY,
                ..StoreSettings::default()
            },
            // Nobody is to get a thousand old notices when a webhook is named one day.
            alerts: AlertSettings { outbox: self.webhook.as_ref().map_or(0, |_| alerts.outbox), ..alerts },
            // A machine is not silent between two looks.
            health: HealthSettings { silence: health.silence.max(3 * every), ..health },
        }
    }
}

/// The memory for samples where the host may use `usable` bytes.
fn budget(usable: Option<u64>) -> usize {
    let eighth = usable.and_then(|bytes| usize::try_from(bytes / 8).ok());
    eighth.unwrap_or(MOST).clamp(LEAST, MOST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::config::Layers;

    #[test]
    fn what_the_monitor_is_told_fits_the_section() {
        let text = "[monitor]\nevery_s = 600\nkeep_days = 7\nwebhook = \"https://alerts.example/kailash\"\n\
                    webhook_token = \"env:ALERTS\"";
        let section = Layers::new().text(text).unwrap().config().unwrap().monitor;
        let settings = section.settings();
        assert_eq!((settings.store.retention, settings.health.silence), (7 * DAY, 1800 * SECOND));
        assert!(settings.validate().is_ok() && settings.alerts.outbox > 0);
        let usual = MonitorSection::default().settings();
        assert_eq!((usual.health.silence, usual.alerts.outbox), (HealthSettings::default().silence, 0));
    }

    #[test]
    fn a_small_machine_keeps_most_of_its_memory() {
        let budgets = [None, Some(64 << 30), Some(512 << 20), Some(1)].map(budget);
        assert_eq!(budgets, [MOST, MOST, 64 << 20, LEAST]);
    }

    #[test]
    fn numbers_that_no_host_could_keep_are_refused_with_their_place() {
        for wrong in ["monitor.every_s=86400", "monitor.keep_days=0", "monitor.max_memory_bytes=1000"] {
            let error = Layers::new().settings([wrong]).unwrap().config().unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.bounds", wrong.split('=').next()));
        }
    }
}
