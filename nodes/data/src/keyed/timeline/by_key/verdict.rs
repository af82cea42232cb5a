//! Decides what the time of an item says about the clock of its key: that it runs, was set, or is wrong.

use super::KeyClocks;
use crate::keyed::{
    Key, Micros,
    logic::OldItems,
    timeline::{
        key_clock::KeyClock,
        moment::{MIN_SILENCE, Moment},
    },
};

/// How long the stage may have seen no progress before an item tells it that the input was held up, and not silent.
const MAX_UNCHECKED: Micros = 3 * MIN_SILENCE;

/// What becomes of an item.
pub(in crate::keyed::timeline) enum Verdict {
    /// The first item of its key.
    First,
    Known,
    /// It corrects a clock that was ahead, and stated this time.
    Corrects(Micros),
    /// It comes from a clock that has been set forward since it stated this time.
    SetForward(Micros),
    /// It is older than the newest item of its key, at this time.
    Old(Micros),
    /// It jumps ahead, and waits in its window without moving the clock.
    Early,
    /// It leaps far ahead.
    Doubtful,
}

impl KeyClocks {
    /// Takes the `stated` time of an item, and returns the clock of its key after it.
    pub(in crate::keyed::timeline) fn observe(
        &mut self,
        key: &Key,
        (stated, entered_at): (Micros, Micros),
        refuses_leaps: bool,
        now: &Moment<'_>,
    ) -> (Verdict, KeyClock) {
        if !self.is_silent && now.steady - self.moved_at > MAX_UNCHECKED {
            self.restart_silence(now);
        }

        let has_expired =
            |clock: &KeyClock| self.rules.expire.is_some_and(|expire| clock.position + expire <= self.limit);
        let known = self.clocks.get(key).filter(|clock| stated >= clock.stated() || !has_expired(clock));
        let Some(mut clock) = known else {
            return (Verdict::First, self.add_key(key, (stated, entered_at), now));
        };

        let mut verdict = Verdict::Known;
        if clock.is_corrected_by(stated, entered_at) && self.rules.lateness.is_none() {
            verdict = Verdict::Corrects(clock.stated());
            clock.shift_to(stated, entered_at, clock.time_until(entered_at));
        } else if stated < clock.stated() && !self.follows_old_items() {
            return (Verdict::Old(clock.stated()), clock);
        } else if refuses_leaps && clock.is_doubtful_leap(stated, entered_at) {
            clock.refused = Some(stated);
            self.clocks.set(key, clock);
            return (Verdict::Doubtful, clock);
        } else if self.rules.lateness.is_some() && clock.is_doubtful_jump(stated, entered_at) {
            clock.refused = Some(stated);
            self.clocks.set(key, clock);
            return (Verdict::Early, clock);
        } else if let Some(passed) = self.time_across_setting(&clock, (stated, entered_at), now) {
            verdict = Verdict::SetForward(clock.stated());
            clock.shift_to(stated, entered_at, passed);
        }
        (verdict, self.move_key(key, clock, (stated, entered_at), now))
    }

    /// If an item shows that `clock` was set forward, returns the time that has really passed since the item before.
    fn time_across_setting(
        &self,
        clock: &KeyClock,
        (stated, entered_at): (Micros, Micros),
        now: &Moment<'_>,
    ) -> Option<Micros> {
        // Windows, daily patterns and holidays need the date that an item states.
        if self.rules.old_items == OldItems::Taken {
            return None;
        }
        if clock.was_unset(stated, entered_at) {
            return Some(clock.step.max(self.running_present(now) - clock.position));
        }
        Some(stated - clock.stated() - clock.forward_correction(stated, entered_at)?)
    }

    /// Returns whether the present of a key is the time of its latest item, even if that is an old one.
    pub(super) fn follows_old_items(&self) -> bool {
        self.rules.old_items == OldItems::Taken && self.rules.lateness.is_none()
    }
}
