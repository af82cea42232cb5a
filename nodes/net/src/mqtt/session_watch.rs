//! Judges from the connections of a subscriber whether its session has missed messages.

use std::time::Duration;

use kailash_core::Error;
use rumqttc::ConnAck;

use super::error;

/// A connection that is lost sooner than this counts as a failed attempt.
pub(super) const MIN_STABLE_UPTIME: Duration = Duration::from_secs(5);

pub(super) struct SessionWatch {
    is_persistent: bool,
    /// Whether the last connection that was lost had not become stable.
    was_unstable: bool,
}

impl SessionWatch {
    pub(super) fn new(is_persistent: bool) -> Self {
        Self { is_persistent, was_unstable: false }
    }

    /// Returns the loss that a new connection shows. `is_missing` says that the subscriber has expected a session in vain.
    pub(super) fn on_connected(&self, ack: &ConnAck, is_missing: bool) -> Option<Error> {
        let granted_expiry =
            ack.properties.as_ref().and_then(|properties| properties.session_expiry_interval);
        if self.is_persistent && granted_expiry == Some(0) {
            return Some(error::session_refused());
        }
        is_missing.then(|| error::session_lost(self.is_persistent))
    }

    /// Returns the loss that the end of a connection shows, which has lasted for `uptime`.
    ///
    /// Two clients with one id disconnect each other in turn. Between those times, the node would look healthy.
    pub(super) fn on_disconnected(&mut self, uptime: Duration) -> Option<Error> {
        let is_unstable = uptime < MIN_STABLE_UPTIME;
        let was_unstable = std::mem::replace(&mut self.was_unstable, is_unstable);
        (self.is_persistent && was_unstable && is_unstable).then(error::session_contested)
    }
}
