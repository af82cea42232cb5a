//! The `[disk]` config section.

use std::time::Duration;

use kailash_core::{Error, Result};
use kailash_runtime::FlowRuntime;
use serde::{Deserialize, Serialize};

/// How flows write to the disk of the data folder.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DiskSection {
    /// The least number of seconds between two syncs of the flows, at most 60. It spares an SD card, and side effects and
    /// acknowledgements wait for the next sync. With 0, each message is synced at once.
    pub sync_interval_s: f64,
    /// Whether all flows share one log, and one sync. Without it, each node syncs its own ledger, and a release without
    /// that log can continue the flows even after a crash.
    pub commit_log: bool,
    /// The terabytes that the disk can write in its life, from its data sheet. For an SD card or eMMC, the default is a
    /// hundred times its size. Any other disk is then taken to last.
    pub endurance_tb: Option<f64>,
}

impl Default for DiskSection {
    fn default() -> Self {
        Self { sync_interval_s: 0.0, commit_log: true, endurance_tb: None }
    }
}

impl DiskSection {
    /// Returns the least time between two syncs of the flows.
    #[must_use]
    pub fn sync_interval(&self) -> Duration {
        Duration::try_from_secs_f64(self.sync_interval_s).unwrap_or_default()
    }

    pub(super) fn validate(&self) -> Result<()> {
        let max_interval = FlowRuntime::MAX_SYNC_INTERVAL.as_secs_f64();
        if !(0.0..=max_interval).contains(&self.sync_interval_s) {
            let error =
                Error::invalid("config.bounds", format!("the interval must be from 0 to {max_interval} s"));
            return Err(error.at("disk.sync_interval_s"));
        }
        if self.sync_interval_s > 0.0 && !self.commit_log {
            let error = Error::invalid("config.invalid", "`sync_interval_s` needs `commit_log`");
            return Err(error.at("disk").with_hint("remove one of them"));
        }
        if self.endurance_tb.is_some_and(|terabytes| !terabytes.is_finite() || terabytes <= 0.0) {
            return Err(
                Error::invalid("config.bounds", "the endurance must be above 0").at("disk.endurance_tb")
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Layers;

    #[test]
    fn settings_that_cannot_work_are_refused_by_name() {
        for (settings, place) in [
            ("sync_interval_s = 61", "disk.sync_interval_s"),
            ("sync_interval_s = nan", "disk.sync_interval_s"),
            ("sync_interval_s = 1\ncommit_log = false", "disk"),
            ("endurance_tb = 0", "disk.endurance_tb"),
        ] {
            let error = Layers::new().text(&format!("[disk]\n{settings}")).unwrap().config().unwrap_err();

            assert_eq!(error.place(), Some(place));
        }
    }
}
