//! Event time in which each key follows its own clock.
//!
//! An item fires the timers of its own key. Those of a key that has fallen silent follow the *stream's time*:
//!
//! ```text
//! present of a key = time of its last item + how far the stream's time has moved since that item
//! ```
//! An item moves the stream's time by the smaller of two steps: that of its own key, and that of the leading clock. So
//! neither the difference between two clocks nor a clock that catches up counts as time that has passed. The first item
//! of a key has no step of its own, and moves nothing until other items bear it out.

mod catch_up;
mod new_keys;
mod silence;
mod verdict;

use indexmap::IndexSet;
use serde::{Deserialize, Serialize};

use self::catch_up::CatchUp;
pub(super) use self::verdict::Verdict;
use super::{
    KeyOffset,
    guard::ClockGuard,
    key_clock::{ClockTable, KeyClock},
    moment::{MIN_SILENCE, Moment},
};
use crate::keyed::{Key, Micros, logic::OldItems};

/// What the node and its settings demand of the clocks.
#[derive(Clone, Copy)]
pub(super) struct ClockRules {
    pub(super) old_items: OldItems,
    /// Whether only its own items fire the timers of a key while items wait.
    pub(super) waits_for_own_key: bool,
    /// For windows: how long they wait for items that are out of order.
    pub(super) lateness: Option<Micros>,
    /// How long only its own items fire the timers of a key after its last one.
    pub(super) idle: Option<Micros>,
    pub(super) expire: Option<Micros>,
}

/// The stream's time, which a restart continues.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct StreamTime {
    pub(super) present: Micros,
    /// How far the leading clock is ahead of `present`.
    pub(super) lead: Micros,
    /// The position of the latest item that was borne out. Between two items of the leading clock, it is ahead of `present`.
    pub(super) latest: Micros,
}

impl StreamTime {
    pub(super) fn starting_at(present: Micros) -> Self {
        Self { present, lead: 0, latest: present }
    }
}

pub(super) struct KeyClocks {
    pub(super) rules: ClockRules,
    pub(super) clocks: ClockTable,
    /// `None` before the first item.
    pub(super) stream: Option<StreamTime>,
    pub(super) guard: ClockGuard,
    /// The stream's time up to which timers may fire.
    pub(super) limit: Micros,
    /// Whether the limit follows the stream's time only as far as no item waits.
    is_cautious: bool,
    catch_up: CatchUp,
    /// A stream's time that becomes the limit once the items that were on their way at the steady time are here.
    candidate: Option<(Micros, Micros)>,
    /// The stream's time when an item last moved it, and the steady time of that.
    moved_to: Micros,
    moved_at: Micros,
    /// Whether the input has since been found empty, so that the stream's time runs with the machine's clock.
    is_silent: bool,
    /// The new keys whose only item is ahead of the stream.
    unproven: Vec<Key>,
    /// The keys whose position is ahead of the stream, and the steady time since which there are any.
    leading: IndexSet<Key>,
    leading_since: Micros,
    /// The keys whose timers have become earlier without an item of their own.
    pub(super) retimed: Vec<Key>,
}

impl KeyClocks {
    pub(super) fn new(rules: ClockRules) -> Self {
        Self {
            rules,
            clocks: ClockTable::default(),
            stream: None,
            guard: ClockGuard::default(),
            limit: Micros::MIN,
            is_cautious: rules.waits_for_own_key,
            catch_up: CatchUp::default(),
            candidate: None,
            moved_to: Micros::MIN,
            moved_at: 0,
            is_silent: false,
            unproven: Vec::new(),
            leading: IndexSet::new(),
            leading_since: 0,
            retimed: Vec::new(),
        }
    }

    pub(super) fn start(&mut self, now: &Moment<'_>) {
        // One source or replica can overtake another, whose keys would then look silent.
        let lanes = now.upstream.map(|upstream| upstream.lanes()).unwrap_or_default();
        let can_overtake = lanes.len() > 1 || lanes.iter().any(|lane| !lane.is_ordered);
        self.is_cautious = self.rules.waits_for_own_key || can_overtake;
        self.candidate = None;
        self.restart_silence(now);

        let present = self.present();
        self.unproven = self.keys_where(|clock| clock.is_unproven);
        self.leading = self.keys_where(|clock| clock.position > present);
        self.leading_since = now.steady;
        self.follow_stream();
    }

    fn keys_where<C: FromIterator<Key>>(&self, holds: impl Fn(&KeyClock) -> bool) -> C {
        self.clocks.iter().filter(|(_, clock)| holds(clock)).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn present(&self) -> Micros {
        self.stream.map_or(Micros::MIN, |stream| stream.present)
    }

    /// Returns the time of the leading clock.
    pub(super) fn front(&self) -> Option<Micros> {
        self.stream.map(|stream| stream.present + stream.lead)
    }

    /// Returns where the times of `key` lie in the stream's time.
    pub(super) fn offset_of(&self, key: &Key) -> KeyOffset {
        let Some(clock) = self.clocks.get(key) else { return KeyOffset::NONE };

        let mut offset =
            KeyOffset { lag: clock.position - clock.time, shift: clock.shift, ..KeyOffset::NONE };
        offset.lag += self.rules.lateness.unwrap_or(0);
        if let Some(idle) = self.rules.idle {
            offset.earliest = clock.position + idle;
        }
        offset
    }

    fn move_key(
        &mut self,
        key: &Key,
        mut clock: KeyClock,
        (stated, entered_at): (Micros, Micros),
        now: &Moment<'_>,
    ) -> KeyClock {
        let step = stated - clock.stated();
        if std::mem::take(&mut clock.is_unproven) {
            self.unproven.retain(|unproven| unproven != key);
            clock.position = self.stream.map_or(clock.floor, |stream| stream.latest.max(clock.floor));
        }
        let by_own_clock = clock.position + step;

        if let Some(believed) = self.judge(key, (stated, entered_at)) {
            if self.move_stream(self.by_leading_clock(believed).min(clock.floor + step), now) {
                self.refute_new_keys(by_own_clock);
            }
            self.follow_leader(believed);
        }

        let elapsed = self.running_present(now);
        // A clock that was set forward would otherwise stay ahead of the stream by that step.
        let was_set = clock.is_leap(step) && clock.is_leap(by_own_clock - elapsed);
        clock.position = if was_set { elapsed } else { by_own_clock.max(elapsed) };
        clock.floor = (clock.floor + step).clamp(elapsed, clock.position);
        clock.record_item(stated, entered_at);
        if !clock.is_steady {
            self.catch_up.record_queued_item(now.steady);
        }
        if clock.position > elapsed + MIN_SILENCE {
            self.note_leading(key, now);
        }

        if let Some(stream) = &mut self.stream {
            stream.latest = clock.position;
        }
        self.clocks.set(key, clock);
        clock
    }

    /// Returns the part of the `stated` time of an item that says something about the stream.
    fn judge(&mut self, key: &Key, (stated, entered_at): (Micros, Micros)) -> Option<Micros> {
        let was_machine_behind = self.guard.is_machine_behind;
        let believed = self.guard.judge(key, (stated, entered_at), self.front())?;

        // The clocks that have led so far were ahead.
        if let Some(stream) = &mut self.stream
            && was_machine_behind
            && !self.guard.is_machine_behind
        {
            stream.lead = believed - stream.present;
        }
        Some(believed)
    }

    /// Returns the stream's time at which the leading clock shows `time`.
    fn by_leading_clock(&self, time: Micros) -> Micros {
        time - self.stream.map_or(0, |stream| stream.lead)
    }

    /// Makes the clock that shows `stated` now the leading one, if it is ahead of that.
    fn follow_leader(&mut self, stated: Micros) {
        if let Some(stream) = &mut self.stream {
            stream.lead = stream.lead.max(stated - stream.present);
        }
    }

    /// Returns the stream's time, with the silence that no timer has asked about yet.
    fn running_present(&self, now: &Moment<'_>) -> Micros {
        if self.is_silent {
            self.present().max(self.moved_to + now.steady - self.moved_at)
        } else {
            self.present()
        }
    }

    /// Returns whether the stream's time was before `time`.
    fn move_stream(&mut self, time: Micros, now: &Moment<'_>) -> bool {
        let before = self.running_present(now);
        let Some(stream) = self.stream.as_mut().filter(|stream| time > stream.present) else { return false };
        stream.present = time;

        if self.guard.is_live && now.is_in_flow() {
            self.catch_up.record_move(before, time, now.steady);
        }
        self.restart_silence(now);
        self.follow_stream();
        true
    }

    fn restart_silence(&mut self, now: &Moment<'_>) {
        self.moved_to = self.present();
        self.moved_at = now.steady;
        self.is_silent = false;
    }

    fn follow_stream(&mut self) {
        if !self.is_cautious && self.catch_up.settles_at.is_none() {
            self.limit = self.present();
        }
    }

    fn note_leading(&mut self, key: &Key, now: &Moment<'_>) {
        if self.leading.is_empty() {
            self.leading_since = now.steady;
        }
        self.leading.insert(key.clone());
    }

    /// Lets all timers fire that the items have made due, because no item follows that could cancel one.
    pub(super) fn finish(&mut self, now: &Moment<'_>) {
        self.prove_new_keys(now);
        self.limit = self.present();

        // Windows close at the end anyway.
        if self.rules.lateness.is_none() && self.rules.idle.take().is_some() {
            self.retimed = self.keys_where(|_| true);
        }
    }

    /// Records that the timers of `key` have fired up to its own time `due`.
    pub(super) fn record_fired(&mut self, key: &Key, due: Micros) {
        if let Some(mut clock) = self.clocks.get(key).filter(|clock| due > clock.fired) {
            clock.fired = due;
            self.clocks.set(key, clock);
        }
    }

    /// Gives a restored key a clock that shows `seen`, unless it has one that is at least as new.
    pub(super) fn adopt(&mut self, key: &Key, seen: Micros, has_saved_clocks: bool) {
        let is_outdated = match self.clocks.get(key) {
            // A window also takes an item that is ahead, without following it.
            Some(_) if self.rules.lateness.is_some() && Some(seen) > self.front() => false,
            Some(clock) => clock.time < seen && !self.follows_old_items(),
            // Among saved clocks, a key has none if it is only expected.
            None => !has_saved_clocks,
        };
        if is_outdated {
            let stream = *self.stream.get_or_insert(StreamTime::starting_at(seen));
            self.clocks.set(key, KeyClock::new(seen, stream.present.min(seen - stream.lead)));
        }
    }
}
