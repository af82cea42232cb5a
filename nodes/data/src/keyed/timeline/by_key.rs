//! Event time in which each key follows its own clock.
//!
//! An item fires the timers of its own key, and gives that key a *position* in the stream's time, which fires the timers
//! of silent keys. The item moves the stream by the smaller of two steps: that of its key, and that of the leading clock.
//! So neither the difference between two clocks nor a sender that catches up counts as time that has passed.

use std::collections::VecDeque;

use indexmap::IndexSet;

use super::{
    KeyOffset,
    clock_table::ClockTable,
    key_clock::{KeyClock, Verdict},
    moment::{MIN_SILENCE, Moment, TimerWait},
    stamp::{Stamp, Suspects, TOLERANCE},
    stream::{Stream, StreamTime},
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
    /// How long only its own items take a key beyond the time of its last one.
    pub(super) idle: Micros,
    pub(super) expire: Option<Micros>,
}

impl ClockRules {
    /// Returns how far the key of a window may be from the stream's time and still share it. The window's wait makes up
    /// for the difference.
    fn slack(&self) -> Micros {
        match self.lateness {
            None => 0,
            Some(0) => TOLERANCE.min(self.idle / 2),
            Some(lateness) => lateness / 2,
        }
    }

    /// Returns whether an item that waits may cancel a timer. The keys of a source that is overtaken look silent.
    fn is_cautious(&self, now: &Moment<'_>) -> bool {
        self.waits_for_own_key || now.can_overtake()
    }

    /// Returns whether the present of a key is the time of its latest item, even if that is an old one.
    fn follows_old_items(&self) -> bool {
        self.old_items == OldItems::Taken && self.lateness.is_none()
    }
}

pub(super) struct KeyClocks {
    pub(super) rules: ClockRules,
    /// The key of a window has no entry while it shares the stream's time, so that most keys cost nothing here.
    pub(super) clocks: ClockTable,
    /// `None` before the first item.
    pub(super) stream: Option<Stream>,
    /// The new keys whose only item is ahead of the stream, and their times.
    unproven: VecDeque<Key>,
    suspects: Option<Suspects>,
    /// The keys whose position is ahead of the stream, and the steady time at which they are checked.
    leading: IndexSet<Key>,
    check_at: Micros,
    /// The keys whose timers have become earlier without an item of their own.
    pub(super) retimed: Vec<Key>,
    /// The `lateness` with which the restored state was saved, if that was shorter.
    former_lateness: Option<Micros>,
}

impl KeyClocks {
    pub(super) fn new(rules: ClockRules) -> Self {
        Self {
            rules,
            clocks: ClockTable::default(),
            stream: None,
            unproven: VecDeque::new(),
            suspects: None,
            leading: IndexSet::new(),
            check_at: Micros::MAX,
            retimed: Vec::new(),
            former_lateness: None,
        }
    }

    pub(super) fn start(&mut self, now: &Moment<'_>) {
        let Some(stream) = &mut self.stream else { return };
        stream.start(self.rules.is_cautious(now), now);

        self.unproven.clear();
        for (key, clock) in self.clocks.iter().filter(|(_, clock)| clock.position > stream.time.present) {
            self.leading.insert(key.clone());
            self.check_at = now.steady + MIN_SILENCE;
            if clock.is_unproven {
                self.unproven.push_back(key.clone());
            }
        }
        let claims = self.unproven.iter().filter_map(|key| self.clocks.get(key)).map(|clock| clock.position);
        self.suspects = claims.max().map(|claimed| Suspects::starting_at(claimed, stream.time.present));
    }

    /// Returns the newest time of any key, as far as the machine's clock has come.
    pub(super) fn newest(&self, now: &Moment<'_>) -> Option<Micros> {
        let times = self.clocks.iter().map(|(_, clock)| clock.stated());
        times.chain(self.stream.as_ref().map(Stream::front)).max().map(|newest| newest.min(now.wall))
    }

    /// Returns where the times of `key` lie in the stream's time.
    pub(super) fn offset_of(&self, key: &Key) -> KeyOffset {
        let mut offset = KeyOffset::NONE;
        offset.lateness = self.rules.lateness.unwrap_or(0);
        if let Some(clock) = self.clocks.get(key) {
            offset.lag = clock.position - clock.time;
            offset.shift = clock.shift;
        } else if self.rules.lateness.is_none() {
            return offset;
        }
        offset.idle = self.rules.idle;
        offset
    }

    /// Returns the clock of `key`, whose state has items up to the time `seen`.
    pub(super) fn clock_of(&self, key: &Key, seen: Option<Micros>) -> Option<KeyClock> {
        self.clocks.get(key).or_else(|| {
            let (stream, seen) = self.stream.as_ref().zip(seen)?;
            let mut clock = KeyClock::of_stream(seen, stream.is_live);
            clock.fired = seen.min(stream.limit.saturating_sub(self.rules.lateness?));
            Some(clock)
        })
    }

    /// Takes the time of an item of `key`, whose clock is `known`. Returns the clock after it.
    pub(super) fn observe(
        &mut self,
        key: &Key,
        known: Option<KeyClock>,
        stamp: Stamp,
        now: &Moment<'_>,
    ) -> (Verdict, KeyClock) {
        let stream = self.stream.get_or_insert_with(|| {
            let mut stream = Stream::new(StreamTime::starting_at(stamp.time));
            stream.start(self.rules.is_cautious(now), now);
            stream
        });
        stream.is_live |= now.is_in_flow() && stamp.is_fresh();

        // An item without a key is a tick, which states the time for all windows.
        if *key == Key::Null && self.rules.lateness.is_some() && !stamp.is_ahead() {
            stream.release(stamp.time - stream.time.lead, now);
        }

        let has_expired = |clock: &KeyClock| {
            self.rules.expire.is_some_and(|expire| clock.position + expire <= stream.limit)
        };
        let (verdict, clock) = match known.filter(|clock| stamp.time >= clock.stated() || !has_expired(clock))
        {
            Some(clock) => self.move_key(clock, stamp, now),
            None => (Verdict::First, self.add_key(key, stamp, now)),
        };
        self.keep(key, clock, now);
        (verdict, clock)
    }

    fn move_key(&mut self, mut clock: KeyClock, stamp: Stamp, now: &Moment<'_>) -> (Verdict, KeyClock) {
        let is_window = self.rules.lateness.is_some();
        let mut verdict = clock.judge(stamp, now.is_in_flow());
        if stamp.time < clock.stated() && self.rules.old_items == OldItems::Taken {
            // A window cannot follow a clock that was set back, because it has emitted those times.
            verdict = if is_window { Verdict::Old } else { Verdict::Continues };
        }

        let mut passed = clock.passed_until(stamp);
        match verdict {
            Verdict::First | Verdict::Continues => {
                passed = stamp.time - clock.stated();
                clock.follow(stamp);
            }
            Verdict::Old => {
                if !is_window && clock.stated() - stamp.time > TOLERANCE {
                    clock.suspect = Some(stamp);
                }
                return (verdict, clock);
            }
            Verdict::Suspect => {
                clock.time += passed;
                clock.suspect = Some(stamp);
            }
            Verdict::Set(_) => {
                // Windows, daily patterns and holidays need the date that an item states.
                if self.rules.old_items != OldItems::Taken {
                    clock.shift = clock.time + passed - stamp.time;
                }
                clock.set(stamp);
            }
        }

        self.move_stream(&mut clock, passed, stamp, now);
        (verdict, clock)
    }

    /// Moves the stream and the position of a `clock` for which this time has `passed`.
    fn move_stream(&mut self, clock: &mut KeyClock, passed: Micros, stamp: Stamp, now: &Moment<'_>) {
        let Some(stream) = &mut self.stream else { return };
        if clock.is_unproven {
            clock.settle_at(stream.running(now).max(stream.time.latest));
        }
        clock.position += passed;
        clock.floor += passed;

        let has_moved = stream.move_to(clock.floor.min(clock.stated() - stream.time.lead), stamp, now);
        stream.time.lead = stream.time.lead.max(clock.stated() - stream.time.present);
        let running = stream.running(now);
        if running - clock.position > self.rules.slack() {
            clock.position = running;
        }
        clock.floor = clock.floor.max(stream.time.present).min(clock.position);
        stream.time.latest = clock.position;

        if !has_moved {
            return;
        }
        self.suspects = None;
        while let Some(key) = self.unproven.pop_front() {
            // What a new key has claimed beyond this item is the lead of its clock, unless items may be out of order.
            if self.rules.lateness.is_some() {
                self.follow_lead(&key, clock.position, now);
            }
            self.pull_back(&key, clock.position);
        }
    }

    /// The first item of a key may show that time has passed, or only that its clock is ahead.
    fn add_key(&mut self, key: &Key, stamp: Stamp, now: &Moment<'_>) -> KeyClock {
        let mut clock = KeyClock::new(stamp.time, stamp.time);
        clock.set(stamp);
        let Some(stream) = &mut self.stream else { return clock };

        let claimed = stamp.time - stream.time.lead;
        let borne_out = stream.running(now).max(stream.time.latest);
        if claimed <= borne_out + self.rules.slack() {
            stream.move_to(claimed, stamp, now);
            clock.position = if borne_out - claimed > self.rules.slack() { borne_out } else { claimed };
            clock.floor = stream.time.present.min(clock.position);
            return clock;
        }

        // In some streams, every key is new.
        let present = stream.time.present;
        let suspects = self.suspects.get_or_insert(Suspects::starting_at(claimed, present));
        stream.move_to(suspects.follow(claimed, present), stamp, now);

        let is_passed = |key: &mut Key| self.clocks.get(key).is_none_or(|clock| clock.position <= present);
        while self.unproven.pop_front_if(is_passed).is_some() {}
        self.unproven.push_back(key.clone());
        clock.position = claimed;
        clock.floor = present;
        clock.is_unproven = true;
        clock
    }

    fn keep(&mut self, key: &Key, clock: KeyClock, now: &Moment<'_>) {
        let Some(stream) = &self.stream else { return };
        let is_leading = clock.position - stream.running(now) > self.rules.slack().max(MIN_SILENCE);
        if is_leading {
            self.leading.insert(key.clone());
            self.check_at = self.check_at.min(now.steady + MIN_SILENCE);
        }

        let shares_time = self.rules.lateness.is_some() && clock.position == clock.time;
        let is_in_doubt = is_leading || clock.is_unproven || clock.suspect.is_some();
        if !shares_time || is_in_doubt || self.clocks.get(key).is_some() {
            self.clocks.set(key, clock);
        }
    }

    /// Makes the clock of `key` the leading one at `position`, if its time may be right. An item that takes the same
    /// leap later then does not count as time that has passed for this key.
    fn follow_lead(&mut self, key: &Key, position: Micros, now: &Moment<'_>) {
        if let (Some(stream), Some(clock)) = (&mut self.stream, self.clocks.get(key))
            && clock.position > position
            && clock.stated() <= now.wall
        {
            stream.time.lead = stream.time.lead.max(clock.stated() - position);
        }
    }

    /// Settles the position of `key` at `position`, or before.
    fn pull_back(&mut self, key: &Key, position: Micros) {
        let Some(mut clock) = self.clocks.get(key) else { return };
        if clock.position > position {
            self.retimed.push(key.clone());
        }
        clock.settle_at(position);
        self.clocks.set(key, clock);
    }

    /// Lets the time pass in which no item has come.
    pub(super) fn advance(&mut self, now: &Moment<'_>) {
        let Some(stream) = &mut self.stream else { return };
        if stream.advance(now) < self.check_at {
            return;
        }

        // No item waits, so the last item of each key has come by now, whatever its clock says.
        let present = stream.running(now);
        stream.time.latest = stream.time.latest.min(present);
        self.check_at = Micros::MAX;
        self.suspects = None;
        self.unproven.clear();
        for key in std::mem::take(&mut self.leading) {
            self.follow_lead(&key, present, now);
            self.pull_back(&key, present);
        }
    }

    pub(super) fn wait(&self, due: Micros, now: &Moment<'_>) -> TimerWait {
        self.stream.as_ref().map_or(TimerWait::ForItems, |stream| stream.wait(due, self.check_at, now))
    }

    /// Believes the times of new keys and stops waiting for items, because none follows, or the states need the room.
    pub(super) fn release(&mut self, now: &Moment<'_>) {
        if let Some(stream) = &mut self.stream {
            stream.release(self.suspects.take().map_or(Micros::MIN, |suspects| suspects.last), now);
        }
    }

    /// Lets all timers fire that the items have made due, because no item follows that could cancel one.
    pub(super) fn finish(&mut self, now: &Moment<'_>) {
        self.release(now);

        // Windows close at the end anyway.
        if self.rules.lateness.is_none() && std::mem::take(&mut self.rules.idle) > 0 {
            self.retimed = self.clocks.iter().map(|(key, _)| key.clone()).collect();
        }
    }

    /// Records that the stream has fired the timers of `key` up to its own time `due`.
    pub(super) fn record_fired(&mut self, key: &Key, seen: Micros, due: Micros) {
        if let Some(mut clock) = self.clock_of(key, Some(seen)).filter(|clock| due > clock.fired) {
            clock.fired = due;
            self.clocks.set(key, clock);
        }
    }

    /// Keeps the windows closed that were emitted with the restored `lateness`, although the present one is longer.
    pub(super) fn restore_lateness(&mut self, lateness: Micros) {
        if self.rules.lateness.is_none_or(|present| present <= lateness) {
            return;
        }

        self.former_lateness = Some(lateness);
        let times: Vec<_> = self.clocks.iter().map(|(key, clock)| (key.clone(), clock.time)).collect();
        for (key, time) in times {
            self.record_fired(&key, time, time - lateness);
        }
    }

    /// Gives a restored key a clock that shows `seen`, unless it has one that is at least as new.
    pub(super) fn adopt(&mut self, key: &Key, seen: Micros, has_saved_clocks: bool) {
        if let Some(lateness) = self.former_lateness
            && self.clocks.get(key).is_none()
        {
            self.record_fired(key, seen, seen - lateness);
        }

        let is_outdated = match self.clocks.get(key) {
            Some(clock) => clock.time < seen && !self.rules.follows_old_items(),
            // Among saved clocks, a key has none if it is only expected.
            None => !has_saved_clocks,
        };
        if !is_outdated {
            return;
        }

        let time = self.stream.get_or_insert(Stream::new(StreamTime::starting_at(seen))).time;
        if self.rules.lateness.is_none() {
            self.clocks.set(key, KeyClock::new(seen, time.present.min(seen - time.lead)));
        }
    }
}
