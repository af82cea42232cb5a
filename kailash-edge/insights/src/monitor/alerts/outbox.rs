//! The queue of notifications that await delivery, for example to a webhook.
//!
//! The sender reads the oldest notifications, delivers them with its own retries, and confirms the last sequence
//! number. Delivery is at least once: a crash can cause duplicates, and only an overflow of the queue loses
//! notifications.
//!
//! The newest notifications stay after their delivery, for the receivers within the process. Those confirm nothing.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::Alert;

/// The number of notifications that stay although they no longer wait.
const MAX_RETAINED: usize = 1000;

/// A notification with a snapshot of its alert.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Notification {
    /// Increasing sequence number, with gaps. Receivers use it to detect duplicates.
    pub sequence: u64,
    /// The event.
    pub event: Event,
    /// The alert.
    pub alert: Alert,
}

/// The event that a notification reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The alert was raised.
    Raised,
    /// The alert was resolved.
    Resolved,
}

/// Pending notifications, oldest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outbox {
    next: u64,
    waiting: VecDeque<Notification>,
    /// The newest notifications that precede `waiting`.
    retained: VecDeque<Notification>,
    /// Number of notifications dropped on overflow.
    dropped: u64,
}

impl Outbox {
    pub(super) fn push(&mut self, event: Event, alert: &Alert, capacity: usize) {
        self.waiting.push_back(Notification { sequence: self.next, event, alert: alert.clone() });
        self.next += 1;
        self.truncate(capacity);
    }

    fn truncate(&mut self, capacity: usize) {
        while self.waiting.len() > capacity {
            self.retire_oldest();
            self.dropped += 1;
        }
    }

    fn retire_oldest(&mut self) {
        if self.retained.len() == MAX_RETAINED {
            self.retained.pop_front();
        }
        self.retained.extend(self.waiting.pop_front());
    }

    /// Returns the oldest notification whose number is at least `sequence`, whether or not it still waits.
    pub(in crate::monitor) fn first_from(&self, sequence: u64) -> Option<&Notification> {
        [&self.retained, &self.waiting].into_iter().find_map(|notifications| {
            notifications.get(notifications.partition_point(|notification| notification.sequence < sequence))
        })
    }

    /// Raises the next sequence number to at least `min`.
    pub(super) fn advance_to(&mut self, min: u64) {
        self.next = self.next.max(min);
    }

    /// Returns the sequence number of the next notification.
    pub(in crate::monitor) fn next_sequence(&self) -> u64 {
        self.next
    }

    /// Merges saved notifications, and discards those before the sequence number `first_pending`.
    pub(super) fn load(&mut self, saved: Vec<Notification>, first_pending: u64, next: u64, capacity: usize) {
        let last = self.waiting.back().map(|notification| notification.sequence);
        self.waiting.extend(saved.into_iter().filter(|notification| Some(notification.sequence) > last));
        self.waiting.retain(|notification| notification.sequence >= first_pending);
        self.next = self.next.max(next);
        self.truncate(capacity);
        // No receiver within this process has existed yet.
        self.retained.clear();
    }

    /// Returns the pending notifications, oldest first.
    pub fn waiting(&self) -> impl ExactSizeIterator<Item = &Notification> {
        self.waiting.iter()
    }

    /// Returns the number of notifications dropped on overflow.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    pub(super) fn mark_delivered(&mut self, sequence: u64) -> bool {
        let before = self.waiting.len();
        while self.waiting.front().is_some_and(|notification| notification.sequence <= sequence) {
            self.retire_oldest();
        }
        self.waiting.len() < before
    }
}
