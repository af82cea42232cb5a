//! The clock of one key, and the clocks of all keys with their saved form.

use std::collections::HashSet;

use indexmap::IndexMap;
use kailash_core::{Result, Text, Value, node::StageState};

use super::guard::is_ahead;
use crate::keyed::{Key, Micros, time::SECOND};

/// The prefix of the state entries. The JSON of a key follows it.
const CLOCK_PREFIX: &str = "clock/";

/// The number of keys without a state whose clocks are remembered.
const MAX_SPARE_CLOCKS: usize = 100_000;

/// How far ahead of the machine's clock a key must leap to be doubted. A wrong time zone is off by at least this.
const LEAP: Micros = 1800 * SECOND;

/// A longer step between two items means that the clock had no date before, and showed 1970 or 2000.
const UNSET: Micros = 10 * 365 * 86_400 * SECOND;

/// The least correction of a clock that differs clearly from a change in the delay of its items.
const MIN_CORRECTION: Micros = 10 * SECOND;

/// How far the time of an item from a right clock may be from the machine's.
const JITTER: Micros = 3 * SECOND;

/// What a stage knows of the time of one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyClock {
    /// The time of its newest item, plus `shift`.
    pub(super) time: Micros,
    /// The stream's time at that item, as late as it may have been. Its timers count from here, so that none is early.
    pub(super) position: Micros,
    /// The same, as early as it may have been. Its next item moves the stream from here, so that no other timer is early.
    pub(super) floor: Micros,
    /// The time up to which its timers have fired.
    pub(super) fired: Micros,
    /// The sum of the steps by which its clock was set back, less those forward. With it, the time of its state continues.
    pub(super) shift: Micros,
    /// The time between its last two items.
    pub(super) step: Micros,
    /// How long after its stated time the newest item has entered the flow.
    delay: Micros,
    /// Whether the item before had about the same delay, unlike the items of a backlog.
    pub(super) is_steady: bool,
    /// The newest time that was not ahead of the machine's clock.
    pub(super) trusted: Option<Micros>,
    /// The time of an item whose leap was not believed. A second one after it confirms that the clock was set.
    pub(super) refused: Option<Micros>,
    /// Whether its only item is ahead of the stream, and no other has borne that out or refuted it.
    pub(super) is_unproven: bool,
}

impl KeyClock {
    pub(super) fn new(time: Micros, position: Micros) -> Self {
        Self {
            time,
            position,
            fired: Micros::MIN,
            shift: 0,
            step: 0,
            delay: 0,
            is_steady: false,
            trusted: None,
            refused: None,
            floor: position,
            is_unproven: false,
        }
    }

    /// Returns the time that its newest item has stated.
    pub(super) fn stated(&self) -> Micros {
        self.time - self.shift
    }

    /// Moves the clock to an item that states `time`, and has entered the flow at `entered_at`.
    pub(super) fn record_item(&mut self, time: Micros, entered_at: Micros) {
        let step = time - self.stated();
        self.time += step;
        self.refused = None;
        if !is_ahead(time, entered_at) {
            self.trusted = Some(time);
        }

        let delay = entered_at - time;
        if step > 0 {
            self.step = step;
            self.is_steady = (delay - self.delay).abs() < JITTER.min(step / 2);
        }
        self.delay = delay;
    }

    /// Returns whether an item at `time` is the first since a clock that had no date was set.
    pub(super) fn was_unset(&self, time: Micros, entered_at: Micros) -> bool {
        let step = time - self.stated();
        step > UNSET && self.is_leap(step) && !is_ahead(time, entered_at)
    }

    /// Returns by how much a steady clock has been set forward for an item at `time`, if that is certain: it was well behind
    /// and is right now, or it has jumped ahead of the machine's.
    pub(super) fn forward_correction(&self, time: Micros, entered_at: Micros) -> Option<Micros> {
        let delay = entered_at - time;
        let correction = self.delay - delay;
        let has_caught_up = correction >= MIN_CORRECTION && delay <= MIN_CORRECTION;
        let has_jumped_ahead = correction > JITTER && delay < -JITTER;

        // If it is the machine's clock that was set back, the key takes its usual step.
        let takes_longer_step = time - self.stated() - self.step > correction / 2;
        (self.is_steady && takes_longer_step && (has_caught_up || has_jumped_ahead)).then_some(correction)
    }

    /// Returns whether a steady clock suddenly states a `time` ahead of the machine's, and has not done so just before.
    pub(super) fn is_doubtful_jump(&self, time: Micros, entered_at: Micros) -> bool {
        time - entered_at > JITTER
            && self.forward_correction(time, entered_at).is_some()
            && self.refused.is_none_or(|refused| time <= refused)
    }

    /// Lets an item at `time` count as the one that follows the newest after the time that has `passed`.
    pub(super) fn shift_to(&mut self, time: Micros, entered_at: Micros, passed: Micros) {
        self.shift = self.time + passed.max(0) - time;
        self.delay = entered_at - time;
    }

    /// Returns the time between the newest item and one from a clock that was set back, as far as that is certain.
    pub(super) fn time_until(&self, entered_at: Micros) -> Micros {
        if self.is_steady { self.step.min(entered_at - self.stated() - self.delay) } else { 0 }
    }

    /// Returns whether an item at `time` shows that the newest one came from a clock that was ahead, and is right again.
    pub(super) fn is_corrected_by(&self, time: Micros, entered_at: Micros) -> bool {
        if self.stated() - time > JITTER && self.stated() - entered_at > JITTER && time - entered_at <= JITTER
        {
            // In a stream that runs faster than the machine's clock, such an item is only an old one.
            let is_live = (self.is_steady || self.step == 0) && entered_at - time <= JITTER;
            let follows_last_but_one = time > self.stated() - self.step;
            if is_live || follows_last_but_one {
                return true;
            }
        }

        let was_ahead = is_ahead(self.stated(), entered_at) && is_ahead(self.stated(), time);
        let continues_trusted = match self.trusted {
            Some(trusted) => time >= trusted,
            None => self.stated() - entered_at > LEAP,
        };
        was_ahead && continues_trusted && !is_ahead(time, entered_at)
    }

    /// Returns whether `step` is far more than the key takes from one item to the next.
    pub(super) fn is_leap(&self, step: Micros) -> bool {
        step > LEAP.max(2 * self.step)
    }

    /// Returns whether a key that was on time suddenly states a `time` far ahead, and has not done so just before.
    pub(super) fn is_doubtful_leap(&self, time: Micros, entered_at: Micros) -> bool {
        let is_leap = time - entered_at > LEAP && self.is_leap(time - self.stated());
        let is_confirmed = self.refused.is_some_and(|refused| time > refused);
        is_leap && !is_confirmed && self.trusted == Some(self.stated())
    }

    /// Most clocks need only their first numbers, and a checkpoint writes one for each key that had an item.
    fn encode(&self) -> Value {
        let mut numbers = vec![
            Some(self.time),
            Some(self.position - self.time),
            Some(self.position - self.floor),
            Some(self.step),
            self.trusted.map(|trusted| self.time - trusted),
            Some(self.fired).filter(|fired| *fired != Micros::MIN),
            Some(self.shift).filter(|shift| *shift != 0),
            self.refused,
            self.is_unproven.then_some(1),
            Some(self.delay).filter(|_| self.is_steady),
        ];
        while numbers.pop_if(|number| number.is_none()).is_some() {}
        numbers.into_iter().map(Value::from).collect()
    }

    fn decode(stored: &Value) -> Option<Self> {
        let numbers = stored.as_list()?;
        let number = |index: usize| numbers.get(index).and_then(Value::as_i64);
        let time = number(0)?;
        Some(Self {
            time,
            position: time + number(1)?,
            floor: time + number(1)? - number(2)?,
            step: number(3)?,
            trusted: number(4).map(|age| time - age),
            fired: number(5).unwrap_or(Micros::MIN),
            shift: number(6).unwrap_or(0),
            refused: number(7),
            is_unproven: number(8).is_some(),
            delay: number(9).unwrap_or(0),
            is_steady: number(9).is_some(),
        })
    }
}

/// The clocks of all keys, also of those without a state: an old item must not start one.
#[derive(Default)]
pub(super) struct ClockTable {
    clocks: IndexMap<Key, KeyClock>,
    /// The keys that have changed since the last save. `None` if nothing is saved.
    changed: Option<HashSet<Key>>,
}

impl ClockTable {
    pub(super) fn get(&self, key: &Key) -> Option<KeyClock> {
        self.clocks.get(key).copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &KeyClock)> {
        self.clocks.iter()
    }

    pub(super) fn set(&mut self, key: &Key, clock: KeyClock) {
        self.clocks.insert(key.clone(), clock);
        self.mark_changed(key);
    }

    pub(super) fn remove(&mut self, key: &Key) -> bool {
        self.mark_changed(key);
        self.clocks.swap_remove(key).is_some()
    }

    fn mark_changed(&mut self, key: &Key) {
        if let Some(changed) = &mut self.changed {
            changed.insert(key.clone());
        }
    }

    /// Forgets the older half of the clocks whose keys have no state, once they are too many.
    pub(super) fn trim(&mut self, states: usize, has_state: impl Fn(&Key) -> bool) {
        if self.clocks.len() <= states + MAX_SPARE_CLOCKS {
            return;
        }

        let spare = self.clocks.iter().filter(|(key, _)| !has_state(key));
        let mut by_age: Vec<(Micros, Key)> =
            spare.map(|(key, clock)| (clock.position, key.clone())).collect();
        by_age.sort_unstable();
        for (_, key) in &by_age[..by_age.len() / 2] {
            self.remove(key);
        }
    }

    /// Records changes from now on, and counts all clocks as changed, because none is saved yet.
    pub(super) fn start_saving(&mut self) {
        self.changed = Some(self.clocks.keys().cloned().collect());
    }

    pub(super) fn save(&mut self, state: &mut StageState) -> Result<()> {
        for key in self.changed.iter_mut().flat_map(HashSet::drain) {
            let mut name = CLOCK_PREFIX.to_owned();
            Key::for_matching([key.to_value()])?.write_json(&mut name)?;
            state.hand_over(name.into(), self.clocks.get(&key).map(|clock| clock.encode()));
        }
        Ok(())
    }

    /// Reads the clocks in `state`, and records changes from now on.
    pub(super) fn restore(&mut self, state: &StageState) -> Result<()> {
        for (name, stored) in state.iter() {
            if let (Some(key), Some(clock)) = (name.strip_prefix(CLOCK_PREFIX), KeyClock::decode(stored)) {
                self.clocks.insert(Key::new(Value::from_json(key)?)?, clock);
            }
        }
        self.changed = Some(HashSet::new());
        Ok(())
    }

    /// Removes all clocks from `state`.
    pub(super) fn erase(state: &mut StageState) {
        let names = state.iter().map(|(name, _)| name).filter(|name| name.starts_with(CLOCK_PREFIX));
        for name in names.cloned().collect::<Vec<Text>>() {
            state.remove(&name);
        }
    }
}
