//! Notices that wait to be delivered, to a webhook for example.
//!
//! Who delivers takes the first ones, sends them with retries of its own, and says up to which number it came. After a
//! crash some may go out twice, none is lost unless far too many wait.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::Alert;

/// A notice about an alert as it was then.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Notification {
    /// Its number; receivers know a repeated notice by it. Later ones have higher numbers, with gaps.
    pub sequence: u64,
    /// What happened.
    pub event: Event,
    /// The alert.
    pub alert: Alert,
}

/// What a notice is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The alert was raised.
    Raised,
    /// It ended.
    Resolved,
}

/// Notices, oldest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outbox {
    next: u64,
    waiting: VecDeque<Notification>,
    /// How many were dropped because too many waited.
    dropped: u64,
}

impl Outbox {
    pub(super) fn push(&mut self, event: Event, alert: &Alert, most: usize) {
        self.waiting.push_back(Notification { sequence: self.next, event, alert: alert.clone() });
        self.next += 1;
        self.cut(most);
    }

    fn cut(&mut self, most: usize) {
        while self.waiting.len() > most {
            self.waiting.pop_front();
            self.dropped += 1;
        }
    }

    /// Numbers notices from `least` on, if they are not there yet.
    pub(super) fn number_from(&mut self, least: u64) {
        self.next = self.next.max(least);
    }

    /// The number that the next notice gets.
    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// Takes in saved notices; only those from number `waiting` on still wait.
    pub(super) fn load(&mut self, saved: Vec<Notification>, waiting: u64, next: u64, most: usize) {
        let last = self.waiting.back().map(|notice| notice.sequence);
        self.waiting.extend(saved.into_iter().filter(|notice| Some(notice.sequence) > last));
        self.waiting.retain(|notice| notice.sequence >= waiting);
        self.next = self.next.max(next);
        self.cut(most);
    }

    /// The notices that wait, oldest first.
    pub fn waiting(&self) -> impl ExactSizeIterator<Item = &Notification> {
        self.waiting.iter()
    }

    /// How many were dropped because too many waited.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    pub(super) fn delivered(&mut self, sequence: u64) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|notification| notification.sequence > sequence);
        self.waiting.len() < before
    }
}
