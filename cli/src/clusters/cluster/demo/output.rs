//! Formats the progress messages of a demo.

use std::{process::ExitStatus, time::Duration};

use kailash_host_api::cluster::ClusterStatus;
use tokio::time::Instant;

use crate::terminal::term::{TermPainter, sanitize};

/// How long the quorum must be missing before that is reported. An election takes less.
const QUORUM_LOSS_GRACE: Duration = Duration::from_secs(2);

/// Tracks the last reported status in order to report only changes.
pub(super) struct DemoReporter {
    paint: TermPainter,
    last: ClusterStatus,
    /// The time at which the leader exited.
    leader_lost_at: Option<Instant>,
    /// The time at which the quorum was lost.
    quorum_lost_at: Option<Instant>,
    quorum_loss_reported: bool,
}

impl DemoReporter {
    pub(super) fn new(initial: ClusterStatus, paint: TermPainter) -> Self {
        Self { paint, last: initial, leader_lost_at: None, quorum_lost_at: None, quorum_loss_reported: false }
    }

    /// Returns the message for a host that has exited.
    pub(super) fn host_exited(&mut self, name: &str, status: ExitStatus) -> String {
        if self.last.leader() == Some(name) {
            self.leader_lost_at = Some(Instant::now());
        }
        self.paint.red(format!("{name} exited: {status}"))
    }

    /// Records the current status, which is `None` if no host has a quorum. Returns a message if something changed.
    pub(super) fn update(&mut self, current: Option<ClusterStatus>) -> Option<String> {
        let Some(current) = current else {
            let is_overdue =
                self.quorum_lost_at.get_or_insert_with(Instant::now).elapsed() >= QUORUM_LOSS_GRACE;
            let should_report = is_overdue && !self.quorum_loss_reported;
            self.quorum_loss_reported = is_overdue;
            return should_report.then(|| self.paint.red("quorum lost: writes are rejected"));
        };
        let regained = std::mem::take(&mut self.quorum_loss_reported);
        let leader_changed = (current.leader(), current.term) != (self.last.leader(), self.last.term);
        self.last = current;
        self.quorum_lost_at = None;
        if leader_changed {
            let failover_time =
                self.leader_lost_at.take().map(|since| format!(", after {} ms", since.elapsed().as_millis()));
            let line = format!(
                "{}, term {}{}",
                describe_leader(&self.last),
                self.last.term,
                failover_time.unwrap_or_default()
            );
            return Some(self.paint.green(line));
        }
        regained.then(|| self.paint.green("quorum regained"))
    }
}

/// Returns a message that names the leader.
pub(super) fn describe_leader(status: &ClusterStatus) -> String {
    format!("{} is the leader", status.leader().map_or_else(|| "no host".into(), sanitize))
}
