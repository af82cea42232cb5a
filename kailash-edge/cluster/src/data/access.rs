//! The options and results of reads and writes.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Result, Text};
use kailash_sync::{Conflict, Entry, Round};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::orchestration::Failure;

/// What a read or a write guarantees.
///
/// A host that became a replica without a majority is unknown to the others until it is back. Until then, their
/// `bounded_staleness` and `strong` reads do not cover its writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DataConsistency {
    /// Uses the nearest replica as it is, and never waits for another.
    #[default]
    Eventual,
    /// Waits until the replica has the causes of the entry, and the writes of the token.
    Causal,
    /// A read has every write that was acknowledged longer ago than the bound. A write is as `eventual`.
    BoundedStaleness,
    /// A read has every acknowledged write. A write needs a strong collection.
    Strong,
}

impl DataConsistency {
    /// Returns the name that documents use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Eventual => "eventual",
            Self::Causal => "causal",
            Self::BoundedStaleness => "bounded_staleness",
            Self::Strong => "strong",
        }
    }
}

/// The options of a read or a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessOptions {
    /// The guarantee.
    pub consistency: DataConsistency,
    /// The bound of [`DataConsistency::BoundedStaleness`]: 5 s by default.
    pub max_staleness: Duration,
    /// For [`DataConsistency::Causal`]: the token of the caller's last read or write of this collection, on any host.
    pub token: Text,
    /// The number of other replicas that a write waits for. If time runs out, it still succeeds, and reports them as
    /// pending.
    pub wait_for_replicas: u32,
    /// How long to wait for other hosts: 5 s by default, and at most a minute.
    pub timeout: Duration,
}

impl Default for AccessOptions {
    fn default() -> Self {
        Self::new(DataConsistency::Eventual)
    }
}

impl AccessOptions {
    /// Creates the default options with `consistency`.
    #[must_use]
    pub fn new(consistency: DataConsistency) -> Self {
        let max_staleness = Duration::from_secs(5);
        let timeout = Duration::from_secs(5);
        Self { consistency, max_staleness, token: Text::default(), wait_for_replicas: 0, timeout }
    }
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReadOutcome {
    /// The entry, if it exists.
    pub entry: Option<Entry>,
    /// Its conflict, if it has one. A deleted entry can have one too.
    pub conflict: Option<Conflict>,
    /// The host whose replica answered.
    pub replica: Text,
    /// The token for the next causal access. Empty unless the read was causal.
    pub token: Text,
}

/// A range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    /// Only keys that start with this.
    pub prefix: Text,
    /// Only keys after this one.
    pub after: Text,
    /// The most keys of a page, up to [`KeyRange::MAX_LIMIT`]. A page with large values has fewer.
    pub limit: usize,
}

impl KeyRange {
    /// The most keys of a page.
    pub const MAX_LIMIT: usize = 1000;
}

/// A page of entries or conflicts, in the order of their keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DataPage<T> {
    /// The items.
    pub items: Vec<T>,
    /// The `after` of the next page, if there may be one.
    pub next: Option<Text>,
    /// The keys of this page whose items cannot be read, each with the reason.
    #[serde(default)]
    pub unreadable: BTreeMap<Text, Failure>,
}

/// The other replicas of a collection, by whether they have a write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "DataReplication")]
pub struct Replication {
    /// The number of those that have stored it.
    pub completed: usize,
    /// The number of those that are fetching it.
    pub pending: usize,
    /// The number of those that are unreachable. They fetch it when they are back.
    pub failed: usize,
}

/// The result of writes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WriteOutcome {
    /// For each write, the new version number of its entry or the reason for its refusal.
    pub versions: Vec<Result<u64>>,
    /// The token with which a causal access on any host sees these writes.
    pub token: Text,
    /// Where the writes are, besides this host.
    pub replication: Replication,
}

/// The result of a round with each other replica.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SyncOutcome {
    /// For each host, what this one fetched from it. Success also means that it has all that this host has.
    pub peers: BTreeMap<Text, Result<Round>>,
}
