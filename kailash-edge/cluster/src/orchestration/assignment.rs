//! The record that says which host runs a part of a flow, and which hosts have copies of its state.

use std::collections::BTreeMap;

use kailash_core::{RunId, Text, exec::FencingToken};
use serde::{Deserialize, Serialize};

/// The owner and the standbys of a part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Assignment {
    /// The host that runs the part.
    pub owner: Text,
    /// The fencing token. It increases with every start of the part, and is 0 before the first one.
    pub epoch: u64,
    /// The lease of the process that may start this epoch. Any other process of the owner needs a new epoch.
    #[serde(default)]
    pub lease: Option<FencingToken>,
    /// The other hosts that hold a copy.
    #[serde(default)]
    pub standbys: BTreeMap<Text, CopyState>,
    /// The standby that a migration moves the part to.
    #[serde(default)]
    pub target: Option<MoveTarget>,
    /// The host that a user moved the part to. It takes precedence over the rule `prefer`.
    #[serde(default)]
    pub preferred: Option<Text>,
    /// The version of the flow that the part should run.
    pub version: u32,
    /// The version that the part has started with, or `None` while it does not run.
    #[serde(default)]
    pub running: Option<u32>,
    /// Why the part must not run now, such as a pre-emption. It keeps its state.
    #[serde(default)]
    pub suspended: Option<Text>,
    /// The [heir](super::Succession) for which the part has stopped. Every copy that may take over has all its records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed_for: Option<RunId>,
    /// The host on which the part of an heir has inherited. Another one may have tried that before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_on: Option<Text>,
}

/// The state of a standby copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CopyState {
    /// The copy is catching up.
    Joining,
    /// The copy has everything that the owner has released, so its host may take over.
    InSync,
    /// The owner cannot update the copy. It keeps trying.
    Failed,
}

impl CopyState {
    /// Returns the serialized name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::InSync => "in_sync",
            Self::Failed => "failed",
        }
    }
}

/// The destination of a migration, and how its copy is filled until it is in sync.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MoveTarget {
    /// The standby that becomes the owner.
    pub host: Text,
    /// The id of the migration.
    pub migration: Text,
    /// The bandwidth limit in bytes per second.
    #[serde(default)]
    pub bytes_per_s: Option<u64>,
    /// Whether the records are compressed.
    #[serde(default)]
    pub compresses: bool,
    /// Whether the owner waits for the copy once it has caught up, as for any other standby.
    #[serde(default)]
    pub is_synchronous: bool,
    /// Whether the transfer is interrupted.
    #[serde(default)]
    pub is_paused: bool,
}

impl Assignment {
    /// Assigns a part that has never run to `owner`.
    #[must_use]
    pub fn new(owner: Text, version: u32) -> Self {
        Self {
            owner,
            epoch: 0,
            lease: None,
            standbys: BTreeMap::new(),
            target: None,
            preferred: None,
            version,
            running: None,
            suspended: None,
            sealed_for: None,
            inherited_on: None,
        }
    }

    /// Returns whether `host` is the owner or a standby.
    #[must_use]
    pub fn involves(&self, host: &str) -> bool {
        self.owner == host || self.standbys.contains_key(host)
    }

    /// Iterates over the standbys that may take over.
    pub fn in_sync(&self) -> impl Iterator<Item = &Text> {
        self.standbys.iter().filter(|(_, state)| **state == CopyState::InSync).map(|(host, _)| host)
    }

    /// Returns the assignment with `target` as a standby.
    #[must_use]
    pub fn with_target(&self, target: MoveTarget) -> Self {
        let mut next = self.clone();
        let state = next.standbys.entry(target.host.clone()).or_insert(CopyState::Joining);
        if *state == CopyState::Failed {
            *state = CopyState::Joining;
        }
        next.target = Some(target);
        next
    }

    /// Returns the assignment without a target. The controller removes the copy if it is not needed as a standby.
    #[must_use]
    pub fn without_target(&self) -> Self {
        Self { target: None, ..self.clone() }
    }

    /// Returns the next epoch, which the process of `owner` that holds `lease` may start. The copy of the previous owner
    /// gets the state `previous`.
    ///
    /// `owner` must have every checkpoint that was released.
    #[must_use]
    pub fn next_epoch(&self, owner: &Text, lease: Option<FencingToken>, previous: CopyState) -> Self {
        let mut next =
            Self { owner: owner.clone(), epoch: self.epoch + 1, lease, running: None, ..self.clone() };
        if self.owner != *owner {
            next.standbys.remove(owner);
            next.standbys.insert(self.owner.clone(), previous);
            next.target = None;
        }
        next
    }
}
