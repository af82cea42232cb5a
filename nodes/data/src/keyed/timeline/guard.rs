//! Keeps an item whose clock is ahead from making the items of all other keys late.

use crate::keyed::{Key, Micros, time::SECOND};

/// How far a time may be ahead of the machine's clock and still be on time.
const TOLERANCE: Micros = 60 * SECOND;

/// How long only items that are ahead must come before the machine's clock is in doubt.
const DOUBT_AFTER: Micros = 300 * SECOND;

/// Returns whether `time` is ahead of the machine's clock, which showed `entered_at` when the item entered the flow.
pub(super) fn is_ahead(time: Micros, entered_at: Micros) -> bool {
    time - TOLERANCE > entered_at
}

/// Decides how far an item moves the watermark.
#[derive(Default)]
pub(super) struct ClockGuard {
    /// Whether the items agree that the machine's clock is behind, so that it says nothing about them.
    pub(super) is_machine_behind: bool,
    /// The first of the items that have been ahead since the last one that was not.
    suspect: Option<Suspect>,
}

struct Suspect {
    key: Key,
    time: Micros,
    entered_at: Micros,
}

impl ClockGuard {
    /// Returns the time to which an item moves the newest time, which is `front` so far. It is `None` for an item that
    /// is ahead of both the machine's clock and the other items.
    pub(super) fn judge(
        &mut self,
        key: &Key,
        (time, entered_at): (Micros, Micros),
        front: Option<Micros>,
    ) -> Option<Micros> {
        if !is_ahead(time, entered_at) {
            self.is_machine_behind = false;
            self.suspect = None;
            return Some(time);
        }
        if self.is_machine_behind || front.is_some_and(|front| !is_ahead(time, front)) {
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
}
