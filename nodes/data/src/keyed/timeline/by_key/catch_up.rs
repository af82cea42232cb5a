//! Notices that a sensor sends a queue of items, as after an outage. The queues of other sensors may follow.

use crate::keyed::{Micros, time::SECOND};

/// How much the stream's time must gain on the machine's clock to be catching up, and not just arriving unevenly.
const MIN_GAIN: Micros = 2 * SECOND;

/// How long the next sensor gets to start sending its queue.
const GRACE: Micros = 2 * SECOND;

/// How long a timer waits for further queues at most. A stream may run faster than the clock for ever.
const MAX_WAIT: Micros = 60 * SECOND;

#[derive(Default)]
pub(super) struct CatchUp {
    /// The least lead of the stream's time over the steady time since the last gain.
    least_lead: Option<Micros>,
    /// The steady time up to which the items must have been taken before the gain counts for keys without items.
    pub(super) settles_at: Option<Micros>,
}

impl CatchUp {
    /// Records that an item has moved the stream's time `from` one point `to` another, at the steady time `now`.
    pub(super) fn record_move(&mut self, from: Micros, to: Micros, now: Micros) {
        let least_lead = self.least_lead.get_or_insert(from - now);
        *least_lead = (*least_lead).min(from - now);

        if to - now - *least_lead > MIN_GAIN {
            *least_lead = to - now;
            self.settles_at = Some(now + GRACE);
        }
    }

    /// Records that a key has sent an item of a queue. While one sensor follows another, the wait continues.
    pub(super) fn record_queued_item(&mut self, now: Micros) {
        if let Some(settles_at) = self.settles_at.as_mut().filter(|settles_at| now <= **settles_at) {
            *settles_at = now + GRACE;
        }
    }

    /// Returns the steady time up to which a timer waits that has been due `since` then.
    pub(super) fn end_of_wait(&self, since: Micros) -> Micros {
        self.settles_at.unwrap_or(since).clamp(since, since + MAX_WAIT)
    }
}
