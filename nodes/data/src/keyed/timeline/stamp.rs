//! The time that an item states, beside that of the machine, and the measures by which both are compared.

use crate::keyed::{Micros, time::SECOND};

/// How far two times may differ and still agree. It covers inexact clocks and the usual delays of a network.
pub(super) const TOLERANCE: Micros = 10 * SECOND;

/// A difference that no inexact clock and no disorder explains, but only a wrong zone or date.
pub(super) const LEAP: Micros = 900 * SECOND;

#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    pub(super) time: Micros,
    /// The machine's time when the item entered the flow. With it, a wait in a link does not change what becomes of
    /// the item.
    pub(super) entered_at: Micros,
}

impl Stamp {
    pub(super) fn delay(self) -> Micros {
        self.entered_at - self.time
    }

    pub(super) fn is_ahead(self) -> bool {
        self.delay() < -TOLERANCE
    }

    pub(super) fn is_fresh(self) -> bool {
        self.delay().abs() <= TOLERANCE
    }

    /// Returns whether it has come as long after the `previous` item as it states. The items of a backlog do not.
    pub(super) fn keeps_pace_with(self, previous: Self) -> bool {
        (self.delay() - previous.delay()).abs() < TOLERANCE.min((self.time - previous.time) / 2)
    }
}

/// Times in a row that may all come from a wrong clock. Their lead over the present does not count, but their steps do.
#[derive(Clone, Copy)]
pub(super) struct Suspects {
    lead: Micros,
    pub(super) last: Micros,
}

impl Suspects {
    pub(super) fn starting_at(time: Micros, present: Micros) -> Self {
        Self { lead: time - present, last: time }
    }

    /// Takes the next `time`, which bears out the last one. Returns how far the `present` has come by that.
    pub(super) fn follow(&mut self, time: Micros, present: Micros) -> Micros {
        let present = present.max(self.last.min(time) - self.lead);
        if (time - self.last).abs() > LEAP {
            self.lead = time - present;
        }
        self.last = time;
        present
    }
}
