//! The time of a keyed stage: which time an item has, and which timers may fire.
//!
//! | time of the items | nodes | file |
//! |---|---|---|
//! | their arrival | all without `time` | `arrival.rs` |
//! | their own, with one watermark | `Fuse`, and `Window` that closes by all keys | `watermark.rs` |
//! | their own, with a clock for each key | all others | `by_key.rs` |
//!
//! In each of them, time passes without items only as far as none waits before the stage (`moment.rs`).

mod arrival;
mod by_key;
mod clock_table;
mod guard;
mod key_clock;
mod moment;
mod placement;
mod saved;
mod stamp;
mod stream;
mod watermark;

use std::sync::Arc;

use jiff::tz::TimeZone;
use kailash_core::expr::Expr;

use self::{
    arrival::{ArrivalTime, WallTime},
    by_key::{ClockRules, KeyClocks},
    watermark::Watermark,
};
pub(super) use self::{
    moment::{MIN_SILENCE, Moment, PATIENCE, TimerWait},
    placement::{Arrival, Placement},
};
use super::{Key, KeyedLogic, KeyedSettings, Micros};

/// Where the time of an item comes from.
#[derive(Clone, Debug)]
pub(crate) enum TimeBase {
    /// The steady time at its arrival, for durations.
    Steady,
    /// The wall-clock time at its arrival, for daily patterns.
    #[cfg(feature = "series")]
    Wall,
    /// The wall-clock time at its arrival, which does not go back, for windows that start on the minute.
    ForwardWall,
    Event(EventTime),
}

/// Time that the items carry.
#[derive(Clone, Debug)]
pub(crate) struct EventTime {
    /// One expression for each input.
    pub(crate) expressions: Vec<Arc<Expr>>,
    /// How long the stage waits for items that are out of order. Only windows and joins do.
    pub(crate) lateness: Option<Micros>,
    /// The pause after which time passes without items.
    pub(crate) idle: Option<Micros>,
    pub(crate) clocks: Clocks,
    /// Whether a run fires no timer before its input ends, for as long as the states have room.
    pub(crate) waits_for_end: bool,
}

/// Whose items fire the timers of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clocks {
    Shared,
    ByKey,
    /// By key, unless sources are merged, or the saved time is a shared one.
    Fitting,
}

/// Where the times of one key lie on the timeline.
#[derive(Clone, Copy)]
pub(super) struct KeyOffset {
    lag: Micros,
    lateness: Micros,
    idle: Micros,
    /// How far the times in its state are ahead of those that its items state.
    pub(super) shift: Micros,
}

impl KeyOffset {
    pub(super) const NONE: Self = Self { lag: 0, lateness: 0, idle: 0, shift: 0 };

    /// Returns the point of the timeline at which a key with items up to `seen` reaches its own `time`.
    pub(super) fn position_of(self, time: Micros, seen: Micros) -> Micros {
        let idle_until = if time > seen { seen + self.idle } else { Micros::MIN };
        time.saturating_add(self.lateness).max(idle_until).saturating_add(self.lag)
    }

    /// Returns the key's own time at a `position` on the timeline.
    pub(super) fn time_at(self, position: Micros) -> Micros {
        position.saturating_sub(self.lag + self.lateness)
    }

    /// Returns the offset for a timer that may be early. The key's next items then need not move it.
    pub(super) fn without_idle(self) -> Self {
        Self { idle: 0, ..self }
    }
}

enum StageTime {
    Arrival(ArrivalTime),
    Wall(WallTime),
    Shared(Watermark),
    ByKey(Box<KeyClocks>),
}

/// Follows the time of a stage.
pub(super) struct Timeline {
    time: StageTime,
    /// One expression for each input, or none without event time.
    expressions: Vec<Arc<Expr>>,
    zone: TimeZone,
    /// Whether the restored state has come with the clocks of its keys.
    has_saved_clocks: bool,
    /// Whether the last item was not ahead of the machine's clock.
    is_clock_right: bool,
    /// Whether the node has left it to the timeline to choose its [`Clocks`].
    is_fitting: bool,
    /// See [`EventTime::waits_for_end`].
    pub(super) waits_for_end: bool,
}

impl Timeline {
    pub(super) fn new<L: KeyedLogic>(settings: &KeyedSettings, logic: &L) -> Self {
        let mut expressions = Vec::new();
        let mut is_fitting = false;
        let mut waits_for_end = false;
        let time = match &settings.time {
            TimeBase::Steady => StageTime::Arrival(ArrivalTime::new()),
            #[cfg(feature = "series")]
            TimeBase::Wall => StageTime::Wall(WallTime::new(false)),
            TimeBase::ForwardWall => StageTime::Wall(WallTime::new(true)),
            TimeBase::Event(event) => {
                expressions.clone_from(&event.expressions);
                let lateness = event.lateness.unwrap_or(0);
                let idle = event.idle.unwrap_or(lateness.max(MIN_SILENCE));
                is_fitting = event.clocks == Clocks::Fitting;
                waits_for_end = event.waits_for_end;
                if event.clocks == Clocks::Shared {
                    StageTime::Shared(Watermark::new(expressions.len(), lateness, idle))
                } else {
                    StageTime::ByKey(Box::new(KeyClocks::new(ClockRules {
                        old_items: L::OLD_ITEMS,
                        waits_for_own_key: logic.waits_for_own_key(),
                        lateness: event.lateness,
                        idle: if event.lateness.is_some() { idle } else { event.idle.unwrap_or(0) },
                        expire: settings.expire,
                    })))
                }
            }
        };
        Self {
            time,
            expressions,
            zone: settings.zone.clone(),
            has_saved_clocks: false,
            is_clock_right: false,
            is_fitting,
            waits_for_end,
        }
    }

    /// Lets all keys share one watermark, if the timeline has the choice.
    fn share_time(&mut self) {
        if let StageTime::ByKey(clocks) = &self.time
            && self.is_fitting
        {
            let ClockRules { lateness, idle, .. } = clocks.rules;
            self.time =
                StageTime::Shared(Watermark::new(self.expressions.len(), lateness.unwrap_or(0), idle));
        }
    }

    /// Returns whether the newest item in the state of a key may stand for its clock.
    pub(super) fn asks_for_seen(&self) -> bool {
        matches!(&self.time, StageTime::ByKey(clocks) if clocks.rules.lateness.is_some())
    }

    pub(super) fn has_event_time(&self) -> bool {
        !self.expressions.is_empty()
    }

    pub(super) fn is_steady(&self) -> bool {
        matches!(self.time, StageTime::Arrival(_))
    }

    /// Starts, or continues after a pause in which no item could come.
    pub(super) fn start(&mut self, now: &Moment<'_>) {
        self.waits_for_end &= !now.is_in_flow();
        // One key may come from several sources, so its windows must wait for the slowest.
        if now.can_overtake() && self.reached().is_none() {
            self.share_time();
        }

        match &mut self.time {
            StageTime::Arrival(_) | StageTime::Wall(_) => {}
            StageTime::Shared(watermark) => watermark.start(now),
            StageTime::ByKey(clocks) => clocks.start(now),
        }
    }

    pub(super) fn start_batch(&mut self, now: &Moment<'_>) {
        match &mut self.time {
            StageTime::Arrival(arrival) => arrival.start_batch(now),
            StageTime::Wall(wall) => wall.advance(now),
            StageTime::Shared(_) | StageTime::ByKey(_) => {}
        }
    }

    /// Returns the event time that the items have reached, or `None` before the first one.
    pub(super) fn reached(&self) -> Option<Micros> {
        match &self.time {
            StageTime::Arrival(_) | StageTime::Wall(_) => None,
            StageTime::Shared(watermark) => watermark.front,
            StageTime::ByKey(clocks) => clocks.stream.as_ref().map(|stream| stream.time.present),
        }
    }

    /// Returns the present of all keys, if they share one.
    pub(super) fn shared_present(&self, now: &Moment<'_>) -> Option<Micros> {
        match &self.time {
            StageTime::Wall(wall) => Some(wall.present.max(now.wall)),
            StageTime::Shared(watermark) => watermark.front,
            StageTime::ByKey(clocks) if self.is_fitting => clocks.newest(now),
            StageTime::Arrival(_) | StageTime::ByKey(_) => None,
        }
    }

    /// Returns the point up to which timers may fire.
    pub(super) fn limit(&self) -> Micros {
        match &self.time {
            _ if self.waits_for_end => Micros::MIN,
            StageTime::Arrival(arrival) => arrival.limit,
            StageTime::Wall(wall) => wall.limit(),
            StageTime::Shared(watermark) => watermark.time,
            StageTime::ByKey(clocks) => clocks.stream.as_ref().map_or(Micros::MIN, |stream| stream.limit),
        }
    }

    /// Returns the time from which the clock was set back, while all timers fire for that reason.
    pub(super) fn abandoned_time(&self) -> Option<Micros> {
        if let StageTime::Wall(wall) = &self.time { wall.abandoned } else { None }
    }

    /// Records that all timers up to the limit have fired.
    pub(super) fn end_firing(&mut self) {
        if let StageTime::Wall(wall) = &mut self.time {
            wall.abandoned = None;
        }
    }

    /// Returns what the first timer, at `due`, waits for.
    pub(super) fn wait(&self, due: Micros, now: &Moment<'_>) -> TimerWait {
        match &self.time {
            StageTime::Arrival(arrival) => arrival.wait(due, now),
            StageTime::Wall(wall) => wall.wait(due, now),
            StageTime::Shared(watermark) => watermark.wait(due, now),
            StageTime::ByKey(clocks) => clocks.wait(due, now),
        }
    }

    /// Advances the limit for the time that has passed without items, if the first timer, at `due`, waits for that.
    pub(super) fn advance(&mut self, due: Micros, now: &Moment<'_>) {
        let waits_for_upstream = self.wait(due, now) == TimerWait::ForUpstream;
        match &mut self.time {
            StageTime::Wall(wall) => wall.advance(now),
            _ if !waits_for_upstream => {}
            StageTime::Arrival(arrival) => arrival.advance(due, now),
            StageTime::Shared(watermark) => watermark.advance(now),
            StageTime::ByKey(clocks) => clocks.advance(now),
        }
    }

    /// Advances the limit to where the items have taken the time, because none follows.
    pub(super) fn finish(&mut self, now: &Moment<'_>) {
        self.waits_for_end = false;
        if let StageTime::ByKey(clocks) = &mut self.time {
            clocks.finish(now);
        }
    }

    #[inline]
    pub(super) fn offset_of(&self, key: &Key) -> KeyOffset {
        match &self.time {
            StageTime::ByKey(clocks) => clocks.offset_of(key),
            _ => KeyOffset::NONE,
        }
    }

    /// Stops waiting for further items, so that keys end and make room for new ones.
    pub(super) fn release(&mut self, now: &Moment<'_>) {
        self.waits_for_end = false;
        if let StageTime::ByKey(clocks) = &mut self.time {
            clocks.release(now);
        }
    }

    /// Returns a key whose timers have become earlier without an item of its own.
    pub(super) fn next_retimed(&mut self) -> Option<Key> {
        let StageTime::ByKey(clocks) = &mut self.time else { return None };
        clocks.retimed.pop()
    }

    /// Records that the timers of `key`, which has items up to `seen`, have fired up to its own time `due`.
    pub(super) fn record_fired(&mut self, key: &Key, seen: Micros, due: Micros) {
        if let StageTime::ByKey(clocks) = &mut self.time {
            clocks.record_fired(key, seen, due);
        }
    }

    /// Forgets the clock of `key`. Returns whether it had one.
    pub(super) fn forget(&mut self, key: &Key) -> bool {
        let StageTime::ByKey(clocks) = &mut self.time else { return false };
        clocks.clocks.remove(key)
    }

    /// Moves the clock of `former` to `heir`, unless that has one.
    pub(super) fn rename(&mut self, former: &Key, heir: &Key) {
        if let StageTime::ByKey(clocks) = &mut self.time
            && clocks.clocks.get(heir).is_none()
            && let Some(clock) = clocks.clocks.get(former)
        {
            clocks.clocks.remove(former);
            clocks.clocks.set(heir, clock);
        }
    }

    /// Limits the number of clocks beside those of the `states` keys for which `has_state` holds.
    pub(super) fn trim(&mut self, states: usize, has_state: impl Fn(&Key) -> bool) {
        if let StageTime::ByKey(clocks) = &mut self.time {
            clocks.clocks.trim(states, has_state);
        }
    }
}
