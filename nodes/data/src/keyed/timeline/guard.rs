//! Keeps an item whose clock is ahead from moving the time of all other keys.
//!
//! | its lead over the machine's clock | it moves the time |
//! |---|---|
//! | none | to its own |
//! | up to two minutes | as far as two witnesses have come: the keys that were last on time, or are least ahead |
//! | more | only if the other items have led there, so that the machine's clock must be behind |

use kailash_core::Value;
use serde::{Deserialize, Serialize};

use crate::keyed::{Key, Micros, time::SECOND};

/// How far a time may be ahead of another and still continue it.
const TOLERANCE: Micros = 60 * SECOND;

/// The lead up to which a clock is only inexact. It exceeds [`TOLERANCE`], so that a clock which drifts out of this range
/// does not continue the times of the other keys.
const INEXACT: Micros = 2 * TOLERANCE;

/// How long only items that are ahead must come before the machine's clock is in doubt.
const DOUBT_AFTER: Micros = 300 * SECOND;

/// With two, the item of one witness is judged by the other.
const MAX_WITNESSES: usize = 2;

/// How long a first key that is ahead waits for others, before its lead counts.
const FIRST_WAIT: Micros = 10 * SECOND;

/// Returns whether `time` is well ahead of the machine's clock, which showed `entered_at` when the item entered the flow.
pub(super) fn is_ahead(time: Micros, entered_at: Micros) -> bool {
    time - TOLERANCE > entered_at
}

/// Decides how far an item moves the time of all keys.
#[derive(Default)]
pub(super) struct ClockGuard {
    /// Whether the items agree that the machine's clock is behind, so that it says nothing about them.
    pub(super) is_machine_behind: bool,
    /// Whether an item has come about at its own time, unlike those of a file.
    pub(super) is_live: bool,
    /// The keys that were last on time or are least ahead, the most recent first, each with the lead of its latest item.
    witnesses: Vec<(Key, Micros)>,
    /// When the first item has entered the flow, if it was ahead.
    first_ahead_at: Option<Micros>,
    /// The lead that the items have gained in small steps since the last one that was on time.
    gained: Micros,
    /// The first of the items that have been far ahead since the last one that was not.
    suspect: Option<Suspect>,
}

struct Suspect {
    key: Key,
    time: Micros,
    entered_at: Micros,
}

/// What a restart needs of a [`ClockGuard`].
#[derive(Default, Serialize, Deserialize)]
pub(super) struct SavedGuard {
    is_machine_behind: bool,
    is_live: bool,
    witnesses: Vec<(Value, Micros)>,
}

impl ClockGuard {
    /// Returns the time to which an item moves the newest time, which is `front` so far. It is `None` for an item that
    /// is far ahead of both the machine's clock and the other items.
    pub(super) fn judge(
        &mut self,
        key: &Key,
        (time, entered_at): (Micros, Micros),
        front: Option<Micros>,
    ) -> Option<Micros> {
        let lead = time - entered_at;
        if lead <= 0 {
            self.gained = 0;
        } else if lead - self.gained <= TOLERANCE {
            self.gained = self.gained.max(lead);
        }
        if lead > INEXACT {
            return self.judge_far_ahead(key, (time, entered_at), front);
        }

        self.is_machine_behind = false;
        self.suspect = None;
        if lead < -TOLERANCE {
            return Some(time);
        }

        self.is_live = true;
        if lead <= 0 {
            self.witnesses.retain(|(witness, _)| witness != key);
            self.witnesses.truncate(MAX_WITNESSES - 1);
            self.witnesses.insert(0, (key.clone(), lead));
            return Some(time);
        }
        Some(entered_at + self.confirm(key, lead, entered_at))
    }

    /// Returns the part of the `lead` of `key` that the witnesses share.
    fn confirm(&mut self, key: &Key, lead: Micros, entered_at: Micros) -> Micros {
        if self.witnesses.is_empty() {
            self.first_ahead_at = Some(entered_at);
        }

        if let Some(own) = self.witnesses.iter_mut().find(|(witness, _)| witness == key) {
            own.1 = lead;
        } else if self.witnesses.len() < MAX_WITNESSES {
            self.witnesses.push((key.clone(), lead));
        } else if let Some(furthest) = self.witnesses.iter_mut().max_by_key(|(_, lead)| *lead)
            && furthest.1 > lead
        {
            *furthest = (key.clone(), lead);
        }

        let is_early = self.first_ahead_at.is_some_and(|first| entered_at - first < FIRST_WAIT);
        let least = self.witnesses.iter().map(|(_, lead)| *lead).fold(lead, Micros::min);
        if is_early { least.min(0) } else { least }
    }

    fn judge_far_ahead(
        &mut self,
        key: &Key,
        (time, entered_at): (Micros, Micros),
        front: Option<Micros>,
    ) -> Option<Micros> {
        let continues_others =
            time - entered_at <= self.gained || front.is_some_and(|front| !is_ahead(time, front));
        if self.is_machine_behind || continues_others {
            self.is_machine_behind = true;
            return Some(time);
        }

        let Some(suspect) = &self.suspect else {
            self.suspect = Some(Suspect { key: key.clone(), time, entered_at });
            return None;
        };
        if front.is_some() {
            // The keys that were on time may come back, so the time goes no further than they would take it.
            return (entered_at - suspect.entered_at >= DOUBT_AFTER).then_some(entered_at);
        }

        // No item has been on time so far, so a second witness is enough.
        let is_confirmed = suspect.key != *key || *key == Key::Null || time - suspect.time >= DOUBT_AFTER;
        if !is_confirmed {
            return None;
        }
        self.is_machine_behind = true;
        Some(time.min(suspect.time))
    }

    /// Returns whether the last item was far ahead, and no other has borne it out.
    pub(super) fn has_suspect(&self) -> bool {
        self.suspect.is_some() && !self.is_machine_behind
    }

    pub(super) fn save(&self) -> SavedGuard {
        SavedGuard {
            is_machine_behind: self.is_machine_behind,
            is_live: self.is_live,
            witnesses: self.witnesses.iter().map(|(key, lead)| (key.to_value(), *lead)).collect(),
        }
    }

    pub(super) fn restore(saved: SavedGuard) -> Self {
        let mut witnesses = Vec::new();
        for (key, lead) in saved.witnesses {
            witnesses.push((Key::new(key).unwrap_or(Key::Null), lead));
        }
        Self {
            is_machine_behind: saved.is_machine_behind,
            is_live: saved.is_live,
            witnesses,
            ..Self::default()
        }
    }
}
