//! Keeps an item that is ahead of the machine's clock from moving the one watermark of all keys.

use kailash_core::Value;
use serde::{Deserialize, Serialize};

use super::{
    moment::PATIENCE,
    stamp::{Stamp, Suspects},
};
use crate::keyed::Micros;

/// What the items have shown of the machine's clock. A restart continues with it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct MachineClock {
    /// Whether all items have long been ahead of it, so that it says nothing about them.
    pub(super) is_machine_behind: bool,
    /// Whether any item has not been ahead of it.
    pub(super) is_live: bool,
    /// Unused. The format has the list.
    pub(super) witnesses: Vec<Value>,
}

#[derive(Default)]
pub(super) struct ClockGuard {
    pub(super) machine: MachineClock,
    /// The items that have been ahead since the last one that was not, and when the first of them has come.
    ahead: Option<(Suspects, Micros)>,
}

impl ClockGuard {
    /// Returns the time to which an item moves the newest time, which is `front` so far. An item that is ahead moves
    /// nothing until the next one is ahead too.
    pub(super) fn judge(&mut self, stamp: Stamp, front: Option<Micros>) -> Option<Micros> {
        let Stamp { time, entered_at } = stamp;
        if !stamp.is_ahead() {
            self.machine.is_live = true;
            self.machine.is_machine_behind = false;
            self.ahead = None;
            return Some(time.min(entered_at));
        }

        let present = front.unwrap_or(entered_at);
        let Some((suspects, since)) = &mut self.ahead else {
            self.ahead = Some((Suspects::starting_at(time, present), entered_at));
            return None;
        };

        self.machine.is_machine_behind |= !self.machine.is_live && entered_at - *since >= PATIENCE;
        let borne_out = suspects.last.min(time);
        let present = suspects.follow(time, present);
        Some(if self.machine.is_machine_behind { borne_out } else { present })
    }
}
