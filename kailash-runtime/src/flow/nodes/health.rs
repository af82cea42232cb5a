//! The health of a node: whether it fails, reaches its peer, and makes progress.

use std::sync::{
    Mutex,
    atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use kailash_core::{
    Error, Result,
    exec::{Clock, Monotonic, Timestamp},
};
use serde::{Deserialize, Serialize};

/// Whether a node of a flow does its work, and what has become of the items on which it failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NodeHealth {
    /// Whether its latest attempt has failed, with [`NodeStats::error`](crate::NodeStats::error). An item that leaves
    /// by `error` is no failure.
    pub is_failing: bool,
    /// The number of failed items that left by the output `error`.
    pub handled: u64,
    /// The number of its dead letters.
    pub dead_letters: u64,
    /// Whether it waits, because its dead letters are at their limit.
    pub is_blocked: bool,
    /// Whether it has dropped late items, because its dead letters are at half their limit.
    pub drops_late_items: bool,
    /// Whether its saved state may hold items, such as those of an open window.
    pub holds_state: bool,
    /// Whether it has yet to restore its state and become ready for items.
    pub is_starting: bool,
    /// When its last error occurred.
    pub error_at: Option<Timestamp>,
    /// The connection of a node that has a peer, once it is known.
    pub connection: Option<PeerConnection>,
    /// Set while items wait for the node, and it has taken none since it was last asked.
    pub stall: Option<Stall>,
    /// Whether it works on items that it has received, so that it may still fail on them.
    pub is_busy: bool,
    /// The removed nodes of a placed flow whose states it carries, encoded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(in crate::flow) set_aside: Vec<u8>,
}

/// The connection of a node to its server or machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeerConnection {
    /// Whether the node reaches its peer.
    pub is_connected: bool,
    /// Since when that is so.
    pub since: Timestamp,
    /// Why it does not reach its peer.
    pub reason: Option<String>,
}

/// A node that takes no item although some wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stall {
    /// When this was first seen.
    pub since: Timestamp,
    /// What the node waits for, such as ``room in its link to `store` ``.
    pub waits_for: String,
    /// Whether a node behind it is the cause.
    pub is_backpressure: bool,
    /// Whether it has lasted longer than a slow call would: 30 s, or the node's `timeout_ms`.
    pub is_lasting: bool,
}

impl NodeHealth {
    /// Returns whether all `nodes` are ready for items, or one keeps trying after an error, such as a setup step.
    #[must_use]
    pub fn have_started(nodes: &[Self]) -> bool {
        nodes.iter().all(|node| !node.is_starting)
            || nodes.iter().any(|node| node.is_failing && !node.is_starting)
    }

    /// Returns whether the node reaches its peer, and is neither failing, blocked nor stalled.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        !self.is_failing && !self.is_blocked && !self.is_disconnected() && !self.is_stalled()
    }

    /// Returns whether the node has a peer and does not reach it.
    #[must_use]
    pub fn is_disconnected(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| !connection.is_connected)
    }

    /// Returns whether the node has long made no progress, and no node behind it is the cause.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.stall.as_ref().is_some_and(|stall| stall.is_lasting && !stall.is_backpressure)
    }
}

/// What is known about the peer of a node.
#[derive(Default)]
pub(in crate::flow) struct PeerStatus {
    /// The loss that the node or its check has reported.
    reported: Option<Error>,
    /// The failure of the latest attempt, if the peer is its cause.
    attempt: Option<Error>,
    /// When the node became connected or lost its connection. `None` until either is known.
    since: Option<(Timestamp, Monotonic)>,
    pub(super) first_pull: FirstPull,
}

/// How far a source that has a peer has come in its first pull, in which it connects.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::flow) enum FirstPull {
    /// The pull has ended, or the node is no such source.
    #[default]
    Over,
    /// The source may still find that it cannot work, for example because its login is refused.
    Connecting,
    /// The source has reached its peer, or keeps trying.
    Reported,
}

impl PeerStatus {
    pub(in crate::flow) fn loss(&self) -> Option<&Error> {
        self.reported.as_ref().or(self.attempt.as_ref())
    }

    fn update(&mut self, clock: &dyn Clock, change: impl FnOnce(&mut Self)) {
        let was_lost = self.loss().is_some();
        change(self);
        if self.since.is_none() || self.loss().is_some() != was_lost {
            self.since = Some((clock.now(), clock.monotonic()));
        }
    }

    /// Records what the node says about its connection.
    pub(in crate::flow) fn report(&mut self, state: Result<(), &Error>, clock: &dyn Clock) {
        self.update(clock, |status| {
            if status.first_pull == FirstPull::Connecting {
                status.first_pull = FirstPull::Reported;
            }
            status.reported = state.err().cloned();
            status.attempt = None;
        });
    }

    /// Records whether the latest attempt has reached the peer. A report of a loss outlasts it, because a source may
    /// still emit what it had received.
    pub(super) fn record_attempt(&mut self, state: Result<(), &Error>, clock: &dyn Clock) {
        self.update(clock, |status| status.attempt = state.err().cloned());
    }

    /// Records that a source was closed after `error`. Its reports end with it.
    pub(super) fn record_closed(&mut self, error: &Error, clock: &dyn Clock) {
        self.update(clock, |status| {
            status.reported = None;
            status.attempt = Some(error.clone());
        });
    }

    pub(super) fn has_failed_attempt(&self) -> bool {
        self.attempt.is_some()
    }

    pub(in crate::flow) fn connection(&self) -> Option<PeerConnection> {
        let reason = self.loss().map(|error| error.message().to_owned());
        Some(PeerConnection { is_connected: reason.is_none(), since: self.since?.0, reason })
    }

    /// Returns since when the node is connected, if it is.
    pub(in crate::flow) fn connected_at(&self) -> Option<Monotonic> {
        let (_, since) = self.since?;
        self.loss().is_none().then_some(since)
    }
}

/// Whether the items of a node have the field that its config names.
#[derive(Default)]
pub(in crate::flow) enum FieldStatus {
    #[default]
    Unknown,
    Missing(Error),
    /// One item has had it, at any replica.
    Found,
}

impl FieldStatus {
    pub(in crate::flow) fn report(&mut self, state: Result<(), &Error>) {
        match (&*self, state) {
            (Self::Found, _) => {}
            (_, Ok(())) => *self = Self::Found,
            (_, Err(error)) => *self = Self::Missing(error.clone()),
        }
    }

    pub(in crate::flow) fn error(&self) -> Option<Error> {
        match self {
            Self::Missing(error) => Some(error.clone()),
            Self::Unknown | Self::Found => None,
        }
    }
}

/// What tells a node that hangs from one that has nothing to do.
#[derive(Default)]
pub(in crate::flow) struct NodeActivity {
    /// The replicas that have yet to open their source or stage.
    pub(super) starting: AtomicUsize,
    /// The replicas that wait for items.
    pub(in crate::flow) idle: AtomicUsize,
    /// Whether the node waits for room in a durable link, or for the rest of its row.
    pub(in crate::flow) lacks_room: AtomicBool,
    /// The number of received items at which the node was first seen busy while items waited, and when that was.
    pub(in crate::flow) stuck_at: Mutex<Option<(u64, Monotonic, Timestamp)>>,
}

/// Counts a replica as idle for as long as it exists.
pub(in crate::flow) struct IdleMark<'a>(&'a NodeActivity);

impl NodeActivity {
    pub(in crate::flow) fn mark_idle(&self) -> IdleMark<'_> {
        self.idle.fetch_add(1, Relaxed);
        IdleMark(self)
    }
}

impl Drop for IdleMark<'_> {
    fn drop(&mut self) {
        self.0.idle.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_core::exec::ManualClock;

    use super::*;

    #[test]
    fn connection_counts_from_the_end_of_its_last_loss() {
        let clock = ManualClock::default();
        let mut peer = PeerStatus::default();
        peer.report(Err(&Error::invalid("config.invalid", "refused")), &clock);
        assert_eq!(peer.connected_at(), None);

        clock.advance(Duration::from_secs(3));
        let connected_at = clock.monotonic();
        peer.report(Ok(()), &clock);
        clock.advance(Duration::from_secs(1));
        peer.record_attempt(Ok(()), &clock);
        assert_eq!(peer.connected_at(), Some(connected_at));
    }
}
