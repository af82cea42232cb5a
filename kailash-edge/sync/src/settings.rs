//! The settings of a replica: how writes merge, which version a conflict shows, and the limits.

use std::{fmt, sync::Arc, time::Duration};

use kailash_core::{Result, Text, Value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How concurrent writes to an entry are merged. All replicas of a collection have the same type, for good.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MergeType {
    /// One value is shown, and the others are reported as a conflict.
    #[default]
    LastWrite,
    /// An integer to which all additions count.
    Counter,
    /// A list of distinct elements. An insertion wins over a concurrent removal.
    Set,
    /// A map whose members merge separately, each as `last_write`. A deletion of the entry wins.
    Map,
    /// A read returns the list of all concurrent values, and a write replaces them.
    Register,
    /// A read returns what a function makes of all concurrent values.
    Function,
}

impl MergeType {
    /// Returns the name that documents use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::LastWrite => "last_write",
            Self::Counter => "counter",
            Self::Set => "set",
            Self::Map => "map",
            Self::Register => "register",
            Self::Function => "function",
        }
    }

    /// Returns whether a value is replicated as a whole, and not by its parts.
    #[must_use]
    pub const fn is_whole(self) -> bool {
        matches!(self, Self::LastWrite | Self::Register | Self::Function)
    }
}

/// Which of several concurrent values a read returns. The others stay as a conflict under every strategy, and a write
/// that has seen a value always replaces it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ConflictStrategy {
    /// The one with the latest time.
    #[default]
    #[serde(alias = "last_write_wins")]
    LatestWins,
    /// The one that the home host wrote, or else the latest.
    LocalWins,
    /// The latest one that another host than the home host wrote.
    RemoteWins,
}

/// Merges two or more concurrent values, which come oldest first. It must give the same result on every replica.
pub type MergeFunction = Arc<dyn Fn(&[Value]) -> Result<Value> + Send + Sync>;

/// The settings of a replica.
#[derive(Clone)]
#[non_exhaustive]
pub struct Settings {
    /// The name under which this replica's writes are shown.
    pub host: Text,
    /// How concurrent writes merge.
    pub merge: MergeType,
    /// The function of [`MergeType::Function`].
    pub function: Option<MergeFunction>,
    /// Which value a conflict shows.
    pub strategy: ConflictStrategy,
    /// The host that `strategy` calls local: by default, `host`. Replicas show the same values if they have the same
    /// strategy and home, or if there are two with opposite strategies.
    pub home: Text,
    /// How far a write's time may be ahead of this replica's clock. A later one does not advance the hybrid logical
    /// clock, and loses its conflicts with plausible ones.
    pub max_drift: Duration,
    /// The memory at which local writes are refused, except deletions. Deltas of peers are refused at twice that.
    pub max_bytes: u64,
    /// For how long a tombstone waits for a peer that is away. A peer that returns later copies all entries again.
    pub max_absence: Duration,
    /// The fewest tombstones and shares that are worth collecting, unless the memory is nearly full.
    pub min_garbage: usize,
}

impl Settings {
    /// Creates settings with `latest_wins`, a drift of one minute, a limit of 1 GiB and an absence of 30 days.
    pub fn new(host: impl Into<Text>, merge: MergeType) -> Self {
        let host = host.into();
        Self {
            home: host.clone(),
            host,
            merge,
            function: None,
            strategy: ConflictStrategy::default(),
            max_drift: Duration::from_secs(60),
            max_bytes: 1 << 30,
            max_absence: Duration::from_secs(30 * 24 * 3600),
            min_garbage: 64,
        }
    }

    /// Creates settings that merge concurrent values with `function`.
    pub fn with_function(
        host: impl Into<Text>,
        function: impl Fn(&[Value]) -> Result<Value> + Send + Sync + 'static,
    ) -> Self {
        Self { function: Some(Arc::new(function)), ..Self::new(host, MergeType::Function) }
    }

    /// Returns the latest plausible time of a write, in milliseconds.
    pub(crate) fn horizon(&self, now_millis: u64) -> u64 {
        now_millis.saturating_add(u64::try_from(self.max_drift.as_millis()).unwrap_or(u64::MAX))
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("host", &self.host)
            .field("merge", &self.merge)
            .field("strategy", &self.strategy)
            .field("home", &self.home)
            .finish_non_exhaustive()
    }
}
