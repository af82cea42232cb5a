//! The stream's time, by which the timers of a key fire when it has fallen silent.
//!
//! ```text
//! present of a silent key = time of its last item + how far the stream's time has moved since that item
//! ```
//! It moves with the leading clock while items come, and with the machine's while none does and none waits.

use kailash_core::node::Reach;
use serde::{Deserialize, Serialize};

use super::{
    moment::{MIN_SILENCE, Moment, PATIENCE, TimerWait},
    stamp::Stamp,
};
use crate::keyed::Micros;

/// What a restart continues.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct StreamTime {
    pub(super) present: Micros,
    /// How far the leading clock is ahead of `present`.
    pub(super) lead: Micros,
    /// The position of the latest item of a known key. Between two items of the leading clock, it is ahead of `present`.
    pub(super) latest: Micros,
}

impl StreamTime {
    pub(super) fn starting_at(present: Micros) -> Self {
        Self { present, lead: 0, latest: present }
    }
}

pub(super) struct Stream {
    pub(super) time: StreamTime,
    /// The time up to which timers may fire.
    pub(super) limit: Micros,
    /// Whether an item has come at its own time, unlike those of a file.
    pub(super) is_live: bool,
    /// Whether an item that waits may still cancel a timer that the others have made due.
    is_cautious: bool,
    /// A time that becomes the limit once the items that were on their way at the steady time are here.
    candidate: Option<(Micros, Micros)>,
    /// The steady time until which other senders may follow one that has sent a queue.
    settles_at: Micros,
    /// The time to which an item has last moved the stream, and the steady time of that.
    moved_to: Micros,
    moved_at: Micros,
}

impl Stream {
    pub(super) fn new(time: StreamTime) -> Self {
        Self {
            time,
            limit: Micros::MIN,
            is_live: false,
            is_cautious: false,
            candidate: None,
            settles_at: Micros::MIN,
            moved_to: time.present,
            moved_at: 0,
        }
    }

    /// Starts, or continues after a pause. Downtime is no silence.
    pub(super) fn start(&mut self, is_cautious: bool, now: &Moment<'_>) {
        self.is_cautious = is_cautious;
        self.candidate = None;
        self.restart_silence(now);
    }

    fn restart_silence(&mut self, now: &Moment<'_>) {
        self.moved_to = self.time.present;
        self.moved_at = now.steady;
        if !self.is_cautious && !self.is_live {
            self.limit = self.time.present;
        }
    }

    /// Returns the time of the leading clock.
    pub(super) fn front(&self) -> Micros {
        self.time.present + self.time.lead
    }

    /// Returns the latest that the time can be: the present, if no item has waited since it last moved.
    pub(super) fn running(&self, now: &Moment<'_>) -> Micros {
        let silence = now.steady - self.moved_at;
        if now.is_in_flow() && silence >= MIN_SILENCE { self.moved_to + silence } else { self.time.present }
    }

    /// Moves to `time`, because of an item with this `stamp`. Returns whether that is later than the present.
    pub(super) fn move_to(&mut self, time: Micros, stamp: Stamp, now: &Moment<'_>) -> bool {
        if time <= self.time.present {
            return false;
        }

        // After an outage, each sender gets as long to reconnect as the first one's queue was.
        if self.is_live && !stamp.is_ahead() {
            let gain = time - self.moved_to - (now.steady - self.moved_at);
            self.settles_at = (self.settles_at.max(now.steady) + gain).min(now.steady + PATIENCE);
        }
        self.time.present = time;
        self.restart_silence(now);
        true
    }

    /// Lets the timers up to `time` and to the present fire, without waiting for further items.
    pub(super) fn release(&mut self, time: Micros, now: &Moment<'_>) {
        if time > self.time.present {
            self.time.present = time;
            self.restart_silence(now);
        }
        self.limit = self.time.present;
    }

    /// Advances the limit as far as the input has been taken, and the time by its silence. Returns the steady time up
    /// to which no item waits.
    pub(super) fn advance(&mut self, now: &Moment<'_>) -> Micros {
        let drained_at = now.all_drained(Reach::Peers);
        let (candidate, until) =
            *self.candidate.get_or_insert((self.time.present, self.settles_at.max(now.steady)));
        if drained_at >= until {
            self.limit = self.limit.max(candidate);
            self.candidate = None;
        }

        if drained_at >= self.settles_at.max(self.moved_at + MIN_SILENCE) {
            self.time.present = self.time.present.max(self.moved_to + drained_at - self.moved_at);
            self.limit = self.time.present;
        }
        drained_at
    }

    /// Returns what a timer at `due` waits for. The stage looks upstream at the steady time `look_at` in any case.
    pub(super) fn wait(&self, due: Micros, look_at: Micros, now: &Moment<'_>) -> TimerWait {
        if due <= self.limit {
            return TimerWait::Due;
        }

        let end = if due <= self.time.present {
            self.candidate.map_or(now.steady, |(_, until)| until)
        } else {
            self.settles_at.max(self.moved_at + MIN_SILENCE.max(due - self.moved_to))
        };
        now.wait_for_silence(end.min(look_at))
    }
}
