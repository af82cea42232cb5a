//! What a host reports about a collection.

use std::collections::BTreeMap;

use kailash_core::Text;
use kailash_sync::ReplicaSize;
use schemars::JsonSchema;
use serde::Serialize;

use super::Collection;

/// A collection as one host sees it.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct CollectionStatus {
    /// The definition and the replicas.
    #[serde(flatten)]
    pub collection: Collection,
    /// The size of this host's replica, if it has one.
    pub size: Option<ReplicaSize>,
    /// The other replicas, as this host's replica sees them.
    pub peers: BTreeMap<Text, PeerReport>,
    /// Why this host's replica is unusable, or cannot join the cluster's collection.
    pub problem: Option<Text>,
    /// Why no host may be able to store the entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<Text>,
}

/// The link between two replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct PeerReport {
    /// The changes that the peer has not acknowledged. `None` if it has not connected since this host started.
    pub pending: Option<usize>,
    /// This host has all that the peer had this many milliseconds ago. `None` before the first complete round.
    pub staleness_ms: Option<u64>,
    /// How far the peer's clock is ahead.
    pub clock_offset_ms: Option<i64>,
    /// Why the last round failed.
    pub error: Option<Text>,
}
