//! How far the time of an item may be ahead of the machine's clock before the item fails. Its state would stay for too long.

use super::guard::is_ahead;
use crate::keyed::{Micros, time::SECOND};

const DAY: Micros = 86_400 * SECOND;

/// A clock that shows a time before 2025 was never set. That of `kailash test` starts with that year.
const EARLIEST_SET_CLOCK: Micros = 1_735_689_600 * SECOND;

/// A machine without a hardware clock starts with the time at which it was turned off, or with that of its image. So its
/// clock is in doubt until an item agrees with it.
#[derive(Default)]
pub(super) struct LeadLimit {
    pub(super) is_clock_confirmed: bool,
    /// Items that have entered the flow before this time have waited through the restart, and confirm nothing.
    restarted_at: Option<Micros>,
}

impl LeadLimit {
    pub(super) fn restart(&mut self, wall: Micros) {
        self.restarted_at = Some(wall);
    }

    /// Takes the `time` of an item. Returns the lead that it may have with its name, or `None` for any.
    pub(super) fn observe(&mut self, time: Micros, entered_at: Micros) -> Option<(Micros, &'static str)> {
        if entered_at < EARLIEST_SET_CLOCK {
            return None;
        }

        self.is_clock_confirmed |= !is_ahead(time, entered_at) && Some(entered_at) >= self.restarted_at;
        if self.is_clock_confirmed { Some((DAY, "a day")) } else { Some((366 * DAY, "a year")) }
    }
}
