//! The settings of a cluster member.

use std::time::Duration;

use kailash_core::{Error, Result, Text};
use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;

use super::SharedObserver;
use crate::{failure_detector::FailureDetectorSettings, lifecycle::Lifecycle};

/// The settings of a cluster member.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name of the member's host.
    pub host: Text,
    /// The address at which peers reach the member, as `host:port`. Empty for a standalone member, which does not
    /// listen.
    pub address: Text,
    /// The compliance zones of the member's host.
    #[doc(hidden)]
    pub zones: Vec<String>,
    /// The secret that all members share.
    pub token: String,
    /// Another secret that the member accepts from its peers, while the cluster replaces its token.
    pub second_token: Option<String>,
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The minimum and maximum election timeout.
    pub election: (Duration, Duration),
    /// The request timeout: how long a request waits for the group's response.
    pub patience: Duration,
    /// The maximum size of a proposal, in bytes.
    pub max_proposal: usize,
    /// The observer of the member's metrics and events.
    pub observing: SharedObserver,
    /// The host's lifecycle state, which the member publishes. Without it, the other members consider the host
    /// unreachable.
    pub lifecycle: Option<watch::Receiver<Lifecycle>>,
    /// The thresholds for snapshots and log compaction.
    pub compaction: Compaction,
    /// The estimated offset of the cluster's [steady time](super::ClusterTime::steady) from the wall clock, in
    /// microseconds; positive if it is ahead. Used only when all members start at once.
    pub steady_skew_micros: i64,
}

/// The thresholds for snapshots and log compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// The bytes of in-memory changes that trigger a snapshot. If larger, an eighth of the last snapshot's size beyond
    /// 16 MiB applies instead, up to 32 MiB.
    pub changes: usize,
    /// The bytes of log that trigger a snapshot. If larger, the size of the last snapshot applies instead.
    pub log: u64,
    /// The number of entries that the log retains before a snapshot, for lagging members.
    pub keep: u64,
    /// The size of a log segment, in bytes. The log frees only whole segments.
    pub segment: u64,
}

impl Default for Compaction {
    fn default() -> Self {
        Self { changes: 2 << 20, log: 16 << 20, keep: 1000, segment: 2 << 20 }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            host: "localhost".into(),
            address: Text::default(),
            zones: Vec::new(),
            token: String::new(),
            second_token: None,
            heartbeat: Duration::from_millis(100),
            election: (Duration::from_millis(300), Duration::from_millis(500)),
            patience: Duration::from_secs(5),
            max_proposal: 1 << 20,
            observing: SharedObserver::default(),
            lifecycle: None,
            compaction: Compaction::default(),
            steady_skew_micros: 0,
        }
    }
}

impl Settings {
    /// Sets the heartbeat interval, and an election timeout of three to five heartbeats.
    #[must_use]
    pub fn with_heartbeat(self, heartbeat: Duration) -> Self {
        let request_timeout = self.patience.max(heartbeat * 20);
        Self { heartbeat, election: (heartbeat * 3, heartbeat * 5), patience: request_timeout, ..self }
    }

    /// Validates the timeouts and the proposal size limit.
    ///
    /// # Errors
    /// Kind `Invalid`, code `coordinate.settings`.
    pub fn validate(&self) -> Result<()> {
        let invalid = |message: &str| Err(Error::invalid("coordinate.settings", message.to_owned()));
        if self.heartbeat.is_zero() || self.heartbeat * 2 > self.election.0 {
            return invalid(
                "the heartbeat interval must be greater than 0 and at most half the minimum election timeout",
            );
        }
        if self.election.0 >= self.election.1 || self.election.1 > Duration::from_secs(60) {
            return invalid("the maximum election timeout must be greater than the minimum and at most 60 s");
        }
        if !(1024..=16 << 20).contains(&self.max_proposal) {
            return invalid("max_proposal must be between 1 KiB and 16 MiB");
        }
        Ok(())
    }

    /// Returns the time without contact after which a peer counts as unreachable. A new leader would be elected by
    /// then.
    pub(super) fn peer_timeout(&self) -> Duration {
        self.election.1 * 2
    }

    /// Returns the settings of the leader's failure detector. It declares a member that always responds promptly
    /// unreachable after about [`peer_timeout`](Self::peer_timeout).
    pub(super) fn failure_detector_settings(&self) -> FailureDetectorSettings {
        let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        let expected = micros(self.heartbeat);
        let silence = micros(self.peer_timeout());
        // The tolerated pause excludes the usual interval and a regular member's deviation from it. After a pause of
        // the leader itself, members get time for a few heartbeats.
        FailureDetectorSettings { expected, pause: silence - 2 * expected, own_pause: silence / 5 * 3 }
    }

    /// Returns the openraft configuration.
    ///
    /// # Errors
    /// Kind `Invalid`, code `coordinate.settings`.
    pub(super) fn raft_config(&self) -> Result<Config> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: "kailash".to_owned(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election.0),
            election_timeout_max: millis(self.election.1),
            install_snapshot_timeout: 60_000,
            // The service triggers snapshots, based on the memory and log space that recent changes use.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: self.compaction.keep,
            enable_pre_vote: Some(true),
            // A former leader would campaign at its start, even if it was restored from a backup and must not.
            enable_leader_restore: Some(false),
            // Replicate again to a follower whose disk lost synced entries. Otherwise the leader would stop.
            // Until then it counts for entries that it lacks, unless it knows of the loss.
            allow_log_reversion: Some(true),
            ..Config::default()
        };
        config.validate().map_err(|error| Error::invalid("coordinate.settings", error.to_string()))
    }
}
