//! The messages about sets. Each upload reports on them, and its reply assigns them. The device fetches the rest.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::{
    Text, Value,
    artifact::{ArtifactHash, ArtifactInfo},
};
use kailash_edge::desired::RolloutOptions;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most bytes in an [`ArtifactChunk`].
pub(crate) const MAX_CHUNK_BYTES: u64 = 1 << 20;

/// Stands between the name and the number of a flow that a device has set aside.
pub const SET_ASIDE_INFIX: &str = ".set-aside-";

/// What a hub wants of a device, by the name of the set. The device removes the sets that this lacks.
pub type SetAssignments = BTreeMap<Text, SetAssignment>;

/// What a hub wants of a device for one set. The default asks it to keep what it has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SetAssignment {
    /// The version to run.
    pub version: Option<Text>,
    /// A device repeats a version that has failed only when this number changes.
    pub attempt: i64,
    /// The version whose rollout was undone. Without `version`, a device that has it returns to what it had before.
    pub undone: Option<Text>,
}

/// What a device has done with a set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SetReport {
    /// The version that runs.
    pub serving: Option<Text>,
    /// The version to which `phase` applies.
    pub version: Text,
    /// The attempt to which `phase` applies.
    pub attempt: i64,
    /// How far the device has come.
    pub phase: SetPhase,
    /// The cause of a failure, what the device waits for, or what it has set aside.
    pub detail: Option<Text>,
    /// Whether the gates still wait for enough calls.
    pub unproven: bool,
    /// The calls that the gates have seen.
    pub calls: u64,
    /// The calls among them that have failed.
    pub errors: u64,
}

/// How far a device has come with a version of a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SetPhase {
    /// It has passed the gates.
    Running,
    /// The device has refused it, or has taken it back.
    Failed,
    /// The device fetches, starts or observes it.
    #[default]
    #[serde(other)]
    Applying,
}

/// Asks for the [`ReleaseReply`] of an assigned version.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReleaseRequest {
    /// The name of the set.
    pub set: Text,
    /// The version.
    pub version: Text,
    /// The version that has last passed the gates of the device.
    #[serde(default)]
    pub stable: Option<Text>,
}

/// A version of a set.
#[derive(Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReleaseReply {
    /// Its members.
    pub content: Value,
    /// The gates that the device applies.
    pub options: RolloutOptions,
    /// Whether the device comes from another version than the one that this was written to follow.
    #[serde(default)]
    pub is_catching_up: bool,
    /// Whether the version has passed on other devices.
    #[serde(default)]
    pub has_passed_canaries: bool,
}

/// Asks for a part of an artifact of an assigned set.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChunkRequest {
    /// The artifact.
    pub hash: ArtifactHash,
    /// The position of the first byte.
    pub offset: u64,
    /// The most bytes to send.
    pub max_bytes: u64,
}

/// A part of an artifact.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ArtifactChunk {
    /// The length and the signature of the whole.
    pub info: ArtifactInfo,
    /// The content from the requested offset on.
    pub bytes: Bytes,
}
