//! The `[placement]` config section: when a cluster moves nodes to hosts that score better.

use std::time::Duration;

use kailash_core::{Error, Result};
use kailash_edge::orchestration::ControllerSettings;
use serde::{Deserialize, Serialize};

use super::validate::MAX_SECONDS;

/// The choice of hosts. Rebalancing follows the settings of the cluster's leader, so give all members the same.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PlacementSection {
    /// Whether a node moves to a host that only scores better. A broken hard rule moves a node in any case.
    pub rebalance: bool,
    /// Amount by which the score of another host must exceed that of the node's host, from 0 to 1.
    pub margin: f64,
    /// Time in seconds for which the other host must keep that lead.
    pub hold_s: u64,
    /// Time in seconds after a move of a node before the cluster moves it again. Failover does not wait.
    pub cooldown_s: u64,
    /// Whether this host reports its CPU usage to placement and rollouts. Turn it off if all hosts share one machine.
    pub report_cpu: bool,
    /// Whether a run that an API key of one host starts is forwarded to a member that satisfies its `place`. That member
    /// then honours the key for runs, so it needs the setting too. Keys of the cluster need no setting.
    pub forward_host_keys: bool,
}

impl Default for PlacementSection {
    fn default() -> Self {
        let ControllerSettings { rebalances, margin, hold, cooldown, .. } = ControllerSettings::default();
        Self {
            rebalance: rebalances,
            margin,
            hold_s: hold.as_secs(),
            cooldown_s: cooldown.as_secs(),
            report_cpu: true,
            forward_host_keys: false,
        }
    }
}

impl PlacementSection {
    /// Returns the settings of the controller.
    #[doc(hidden)]
    pub fn controller(&self) -> ControllerSettings {
        let mut settings = ControllerSettings::default();
        settings.rebalances = self.rebalance;
        settings.margin = self.margin;
        settings.hold = Duration::from_secs(self.hold_s);
        settings.cooldown = Duration::from_secs(self.cooldown_s);
        settings
    }

    pub(super) fn validate(&self) -> Result<()> {
        if !(0.0..=1.0).contains(&self.margin) {
            let message = format!("the margin must be from 0 to 1, not {}", self.margin);
            return Err(Error::invalid("config.bounds", message).at("placement.margin"));
        }
        for (key, seconds) in [("hold_s", self.hold_s), ("cooldown_s", self.cooldown_s)] {
            if seconds > MAX_SECONDS {
                let message = format!("a duration must be at most {MAX_SECONDS} s, not {seconds}");
                return Err(Error::invalid("config.bounds", message).at(format!("placement.{key}")));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Layers;

    #[test]
    fn section_becomes_the_settings_of_the_controller() {
        assert_eq!(PlacementSection::default().controller(), ControllerSettings::default());
        let text = "[placement]\nrebalance = false\nmargin = 0.5\nhold_s = 2\ncooldown_s = 7";
        let settings = Layers::new().text(text).unwrap().config().unwrap().placement.controller();
        assert_eq!((settings.rebalances, settings.margin), (false, 0.5));
        assert_eq!((settings.hold, settings.cooldown), (Duration::from_secs(2), Duration::from_secs(7)));
    }

    #[test]
    fn values_out_of_range_are_rejected() {
        for setting in ["placement.margin=1.5", "placement.margin=nan", "placement.hold_s=99999999999"] {
            let error = Layers::new().settings([setting]).unwrap().config().unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.bounds", setting.split('=').next()));
        }
    }
}
