//! Tells the messages that may have waited at the broker from those that it has passed on at once.
//!
//! A message carries no time of publication, and nothing marks the end of a backlog. But a broker with a backlog leaves as
//! many messages unacknowledged as it may. So the client sends a *probe*, a request that the broker must answer. If fewer
//! messages than that are unacknowledged at the answer, the broker holds nothing back.
//!
//! ```text
//! Live ── a session is resumed, or the flow is slow ──> Behind ── a probe finds room ──> Live
//! ```

use std::time::Duration;

use kailash_core::exec::Timestamp;

/// The probe unsubscribes from this filter. No client has it, so that changes nothing.
pub(super) const PROBE_FILTER: &str = "kailash/no-such-subscription";

/// How long a message may stay unacknowledged before later ones are taken to queue up behind it.
pub(super) const MAX_PROMPT_DELAY: Duration = Duration::from_secs(1);

/// The most that is assumed of a broker's limit on unacknowledged messages. That of Mosquitto is 20, which it sometimes exceeds.
const MAX_ASSUMED_WINDOW: u64 = 16;

/// What the client knows on one connection about the messages that its broker holds back.
#[derive(Default)]
pub(super) struct Backlog {
    state: BacklogState,
    /// The numbers of messages of QoS 1 and 2.
    delivered: u64,
    acknowledged: u64,
    /// The most messages that were unacknowledged at once. The broker's limit is at least that.
    peak: u64,
}

#[derive(Clone, Copy, Default)]
enum BacklogState {
    #[default]
    Live,
    /// The broker may hold messages that were published at any time after `since`, which is `None` if it is unknown.
    Behind { since: Option<Timestamp>, probe: Probe },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Probe {
    Due,
    Queued,
    /// It has this packet identifier, and follows so many acknowledgements.
    Sent {
        id: u16,
        acknowledged: u64,
    },
}

impl Backlog {
    /// Records that the broker may hold back messages that were published after `since`.
    pub(super) fn fall_behind(&mut self, since: Option<Timestamp>) {
        if matches!(self.state, BacklogState::Live) {
            self.state = BacklogState::Behind { since, probe: Probe::Due };
        }
    }

    /// Returns the earliest time at which a message that arrives `now` was published, if that is known.
    pub(super) fn published_after(&self, now: Option<Timestamp>) -> Option<Timestamp> {
        match self.state {
            BacklogState::Live => now,
            BacklogState::Behind { since, .. } => since,
        }
    }

    pub(super) fn on_delivered(&mut self) {
        self.delivered += 1;
        self.peak = self.peak.max(self.delivered.saturating_sub(self.acknowledged));
    }

    pub(super) fn on_acknowledged(&mut self) {
        self.acknowledged = self.delivered.min(self.acknowledged + 1);
    }

    /// Calls `queue_probe` if a probe could find the end of the backlog. That function returns whether it has queued one.
    pub(super) fn probe_if_due(&mut self, queue_probe: impl FnOnce() -> bool) {
        let has_room = self.has_room(self.acknowledged);
        if let BacklogState::Behind { probe: probe @ Probe::Due, .. } = &mut self.state
            && has_room
            && queue_probe()
        {
            *probe = Probe::Queued;
        }
    }

    /// Records that the client has sent the UNSUBSCRIBE `id`. Any of them serves as the probe.
    pub(super) fn on_probe_sent(&mut self, id: u16) {
        if let BacklogState::Behind { probe, .. } = &mut self.state {
            *probe = Probe::Sent { id, acknowledged: self.acknowledged };
        }
    }

    pub(super) fn on_probe_answered(&mut self, answered_id: u16) {
        if let BacklogState::Behind { since, probe: Probe::Sent { id, acknowledged } } = self.state
            && id == answered_id
        {
            self.state = match self.has_room(acknowledged) {
                true => BacklogState::Live,
                false => BacklogState::Behind { since, probe: Probe::Due },
            };
        }
    }

    /// Returns whether a broker that has got so many acknowledgements could have sent a further message.
    fn has_room(&self, acknowledged: u64) -> bool {
        self.delivered - acknowledged < self.peak.clamp(1, MAX_ASSUMED_WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets a broker with a limit of `window` deliver `waiting` messages, and returns how many of them count as live.
    fn live_messages(window: u64, mut waiting: u64) -> u64 {
        let now = Some(Timestamp::from_unix_millis(1000));
        let mut backlog = Backlog::default();
        backlog.fall_behind(None);

        let mut live = 0;
        let mut is_probing = false;
        loop {
            while waiting > 0 && backlog.delivered - backlog.acknowledged < window {
                waiting -= 1;
                live += u64::from(backlog.published_after(now).is_some());
                backlog.on_delivered();
            }
            if is_probing {
                backlog.on_probe_answered(7);
            }
            if waiting == 0 && backlog.published_after(now).is_some() {
                return live;
            }

            backlog.on_acknowledged();
            is_probing = false;
            backlog.probe_if_due(|| {
                is_probing = true;
                true
            });
            if is_probing {
                backlog.on_probe_sent(7);
            }
        }
    }

    #[test]
    fn backlog_ends_after_its_last_message_whatever_the_limit_of_the_broker() {
        for window in [1, 2, 10, 20, 256] {
            for waiting in [0, 1, 5, 20, 1000] {
                assert_eq!(live_messages(window, waiting), 0, "{waiting} messages with a limit of {window}");
            }
        }
    }

    #[test]
    fn backlog_ends_although_messages_keep_arriving() {
        let now = Some(Timestamp::from_unix_millis(1000));
        let mut backlog = Backlog::default();
        backlog.fall_behind(None);
        (0..20).for_each(|_| backlog.on_delivered());
        (0..20).for_each(|_| backlog.on_acknowledged());

        backlog.on_probe_sent(7);
        (0..5).for_each(|_| backlog.on_delivered());
        backlog.on_probe_answered(7);

        assert_eq!(backlog.published_after(now), now);
    }
}
