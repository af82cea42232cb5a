//! The time of a stage whose items count when it takes them.

use kailash_core::{
    Error, data_warnings,
    exec::Timestamp,
    node::{Item, Reach},
};

use super::moment::{Moment, PATIENCE, TimerWait};
use crate::keyed::{Micros, time::SECOND};

/// How long after each other items that have entered the flow together still count together.
const TOGETHER: Micros = SECOND / 20;

/// How far the wall clock may go back for a window to wait for it.
const MAX_SETBACK: Micros = 3600 * SECOND;

/// Steady time, in which a timer waits for the items that were on their way when it became due.
pub(super) struct ArrivalTime {
    /// The time up to which timers may fire.
    pub(super) limit: Micros,
    drained_at: Micros,
    /// While a timer waits for items: how long the stage has been taking them since it last caught up.
    busy_for: Option<Micros>,
    last_batch_at: Micros,
    /// When the last item has entered the flow, and the time at which it counts.
    last_item: Option<(Timestamp, Micros)>,
}

impl ArrivalTime {
    pub(super) fn new() -> Self {
        Self {
            limit: Micros::MIN,
            drained_at: Micros::MIN,
            busy_for: None,
            last_batch_at: Micros::MIN,
            last_item: None,
        }
    }

    pub(super) fn start_batch(&mut self, now: &Moment<'_>) {
        if !now.is_in_flow() {
            self.limit = now.steady;
            return;
        }

        // A longer pause between two batches is an outage, which does not count.
        let step = now.steady.saturating_sub(self.last_batch_at).min(SECOND);
        self.last_batch_at = now.steady;
        if let Some(busy_for) = &mut self.busy_for {
            *busy_for += step;
            // An input that never catches up would otherwise stop the timers for ever.
            if *busy_for > PATIENCE {
                self.limit = now.steady.min(self.limit + step);
            }
        }
    }

    /// Returns the time at which `item` counts. A small link splits a batch, whose timers would then fire one by one, and
    /// the first could fill the link that all others need.
    pub(super) fn time_of(&mut self, item: &Item, now: &Moment<'_>) -> Micros {
        let Some(origin) = item.origin else { return now.steady };
        match self.last_item {
            Some((entered_at, time)) if entered_at == origin.at && now.steady - time < TOGETHER => time,
            _ => self.last_item.insert((origin.at, now.steady)).1,
        }
    }

    /// Advances the limit as far as the input has been taken. The first timer, at `due`, is overdue.
    pub(super) fn advance(&mut self, due: Micros, now: &Moment<'_>) {
        let drained_at = if now.is_in_flow() { now.all_drained(Reach::Sources) } else { now.steady };
        if drained_at > self.drained_at {
            self.drained_at = drained_at;
            self.busy_for = None;
        }

        self.limit = self.limit.max(drained_at).max(due - 1);
        if self.limit < due {
            self.busy_for.get_or_insert(0);
        }
    }

    pub(super) fn wait(&self, due: Micros, now: &Moment<'_>) -> TimerWait {
        if due <= self.limit {
            TimerWait::Due
        } else if due > now.steady {
            TimerWait::Until(due)
        } else {
            TimerWait::ForUpstream
        }
    }
}

/// Wall-clock time.
pub(super) struct WallTime {
    /// The time of the items that arrive now.
    pub(super) present: Micros,
    /// Whether the time is paused after the clock was set back, until that has caught up.
    is_forward_only: bool,
    /// A time that the clock has left for long, while all timers must fire because they belong to it.
    pub(super) abandoned: Option<Micros>,
}

impl WallTime {
    pub(super) fn new(is_forward_only: bool) -> Self {
        Self { present: Micros::MIN, is_forward_only, abandoned: None }
    }

    pub(super) fn limit(&self) -> Micros {
        if self.abandoned.is_some() { Micros::MAX - 1 } else { self.present }
    }

    pub(super) fn advance(&mut self, now: &Moment<'_>) {
        let setback = self.present.saturating_sub(now.wall);
        if setback <= 0 || !self.is_forward_only {
            self.present = now.wall;
            return;
        }

        if setback > MAX_SETBACK {
            self.abandoned = Some(self.present);
            self.present = now.wall;
            warn_of_setback(setback, "so the open windows close, and later ones may repeat earlier times");
        } else if setback > SECOND {
            warn_of_setback(setback, "so items count for the open window until it has caught up");
        }
    }

    /// The clock may be set at any time, so the stage looks at it every second.
    pub(super) fn wait(&self, due: Micros, now: &Moment<'_>) -> TimerWait {
        if due <= self.limit() {
            return TimerWait::Due;
        }
        TimerWait::Until(now.steady + (due - now.wall).min(SECOND))
    }
}

fn warn_of_setback(setback: Micros, consequence: &str) {
    data_warnings::record("state.clock", || {
        let message = format!("the machine's clock was set back by {} s, {consequence}", setback / SECOND);
        Error::invalid("state.clock", message).with_hint("set `time`, if the items have one of their own")
    });
}
