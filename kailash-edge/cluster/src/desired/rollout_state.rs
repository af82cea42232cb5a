//! The state of a [`FleetRollout`](super::FleetRollout), as its status shows it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How far a rollout has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RolloutState {
    /// The hosts stage the new version. None serves it.
    Pending,
    /// Hosts switch to the new version.
    InProgress,
    /// No further host switches. A failure or a high error rate still ends the rollout.
    Paused,
    /// The hosts return to the previous version.
    RollingBack,
    /// All hosts serve the new version.
    Completed,
    /// The hosts serve the previous version, or nothing if there was none.
    RolledBack,
    /// The rollout has failed, and `rollback_on_error` is off or a host cannot return to the previous version.
    Failed,
}

impl RolloutState {
    /// Returns the name that JSON uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::InProgress => "in_progress",
            Self::Paused => "paused",
            Self::RollingBack => "rolling_back",
            Self::Completed => "completed",
            Self::RolledBack => "rolled_back",
            Self::Failed => "failed",
        }
    }

    /// Returns whether the rollout has ended, so that another may start.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Completed | Self::RolledBack | Self::Failed)
    }
}

impl fmt::Display for RolloutState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
