//! How a member takes part.

use std::time::Duration;

use kailash_core::{Error, Result, Text};
use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;

use super::Observing;
use crate::{lifecycle::Lifecycle, suspicion::SuspicionSettings};

/// How a member takes part.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name of its host.
    pub host: Text,
    /// Where peers reach it, as `host:port`; empty for a member that is alone and listens nowhere.
    pub address: Text,
    /// What all members know.
    pub token: String,
    /// How often a leader lets the others hear from it.
    pub heartbeat: Duration,
    /// How long a leader may be silent before somebody else stands: a time between these.
    pub election: (Duration, Duration),
    /// How long a request waits for the group to answer.
    pub patience: Duration,
    /// The largest proposal, in bytes.
    pub max_proposal: usize,
    /// Who is told of its work.
    pub observing: Observing,
    /// Where its host stands in its life, which the others are told; without it they take the host for gone.
    pub lifecycle: Option<watch::Receiver<Lifecycle>>,
    /// When the log gives way to a snapshot.
    pub compaction: Compaction,
    /// How far the cluster's [steady time](super::ClusterTime::steady) is probably ahead of the wall clock, in microseconds.
    /// It counts only when all members start at once.
    pub steady_skew_micros: i64,
}

/// When the log gives way to a snapshot, and how much of it stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// How many bytes of changes are kept in memory until a snapshot is made: this, or an eighth of what the last
    /// snapshot has beyond 16 MiB if that is more, but 32 MiB at most.
    pub changes: usize,
    /// How many bytes the log may take until a snapshot is made: this, or as many as the last snapshot.
    pub log: u64,
    /// How many entries stay behind a snapshot, for members that lag.
    pub keep: u64,
    /// The length of a segment of the log, in bytes: it is freed by whole ones.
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
            token: String::new(),
            heartbeat: Duration::from_millis(100),
            election: (Duration::from_millis(300), Duration::from_millis(500)),
            patience: Duration::from_secs(5),
            max_proposal: 1 << 20,
            observing: Observing::default(),
            lifecycle: None,
            compaction: Compaction::default(),
            steady_skew_micros: 0,
        }
    }
}

impl Settings {
    /// The same with this time between heartbeats, and elections that fit it: who leads is heard three times before somebody
    /// else stands.
    #[must_use]
    pub fn with_heartbeat(self, heartbeat: Duration) -> Self {
        let patience = self.patience.max(heartbeat * 20);
        Self { heartbeat, election: (heartbeat * 3, heartbeat * 5), patience, ..self }
    }

    /// Checks the numbers.
    ///
    /// # Errors
    /// Kind `Invalid`, code `coordinate.settings`.
    pub fn validate(&self) -> Result<()> {
        let wrong = |what: &str| Err(Error::invalid("coordinate.settings", what.to_owned()));
        if self.heartbeat.is_zero() || self.heartbeat * 2 > self.election.0 {
            return wrong("a leader must be heard twice at least before somebody else stands");
        }
        if self.election.0 >= self.election.1 || self.election.1 > Duration::from_secs(60) {
            return wrong("the election times are a span below 60 s");
        }
        if !(1024..=16 << 20).contains(&self.max_proposal) {
            return wrong("max_proposal is from 1 KiB to 16 MiB");
        }
        Ok(())
    }

    /// How long somebody is silent who is taken for lost: somebody else would lead by then.
    pub(super) fn silence(&self) -> Duration {
        self.election.1 * 2
    }

    /// What the leader expects of the others: one that always answers at once is taken for lost after about
    /// [`silence`](Self::silence).
    pub(super) fn suspicion(&self) -> SuspicionSettings {
        let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        let (expected, silence) = (micros(self.heartbeat), micros(self.silence()));
        // Left out are the usual distance, and what a regular member may deviate from it. After a pause of the leader itself
        // there is time for some heartbeats.
        SuspicionSettings { expected, pause: silence - 2 * expected, own_pause: silence / 5 * 3 }
    }

    /// What openraft is told.
    ///
    /// # Errors
    /// Kind `Invalid`, code `coordinate.settings`.
    pub(super) fn raft(&self) -> Result<Config> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: "kailash".to_owned(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election.0),
            election_timeout_max: millis(self.election.1),
            install_snapshot_timeout: 60_000,
            // When the next snapshot is due is decided by how much memory and log the last changes take.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: self.compaction.keep,
            enable_pre_vote: Some(true),
            // One that took the lead up again where it was would not know how far the log was carried out before, and
            // answer reads with what was already overwritten.
            enable_leader_restore: Some(false),
            // A follower whose disk lost what it had synced is sent it again. Else it would be the leader that ends.
            allow_log_reversion: Some(true),
            ..Config::default()
        };
        config.validate().map_err(|error| Error::invalid("coordinate.settings", error.to_string()))
    }
}
