//! The clock of one key, and the rule by which it tells a wrong time from a clock that was set.
//!
//! A time that departs from the key's last trusted one counts at once if it agrees with the machine's clock. Otherwise
//! the key's next item decides: if that continues it, the clock was set, and if not, the time was wrong.

use kailash_core::Value;

use super::stamp::{LEAP, Stamp, TOLERANCE};
use crate::keyed::{Micros, time::SECOND};

/// A longer step between two items means that the clock had no date before, and showed 1970 or 2000.
const UNSET: Micros = 10 * 365 * 86_400 * SECOND;

/// What the time of an item says about the clock of its key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is the first item of its key.
    First,
    Continues,
    /// It is older than the newest item.
    Old,
    /// It jumps ahead, and only the next item can tell why.
    Suspect,
    /// The clock was set since it stated this time.
    Set(Micros),
}

/// What a stage knows of the time of one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyClock {
    /// The last trusted time, plus `shift`.
    pub(super) time: Micros,
    /// The sum of the steps by which the clock was set back, less those forward. With it, the time of the state continues.
    pub(super) shift: Micros,
    /// The stream's time at `time`, as late as it may have been, so that no timer is early.
    pub(super) position: Micros,
    /// The same, as early as it may have been, so that its next item makes no timer of another key early.
    pub(super) floor: Micros,
    /// Whether its only item is ahead of the stream, and no other has borne that out or refuted it.
    pub(super) is_unproven: bool,
    /// The time up to which the stream has fired its timers.
    pub(super) fired: Micros,
    /// The time between its last two items.
    step: Micros,
    /// How long after its time the last item has entered the flow. A restart keeps it only for a steady clock.
    delay: Option<Micros>,
    /// Whether its last two items have kept pace with the machine's clock.
    is_steady: bool,
    is_ahead: bool,
    /// The last item, if it has departed.
    pub(super) suspect: Option<Stamp>,
}

impl KeyClock {
    pub(super) fn new(time: Micros, position: Micros) -> Self {
        Self {
            time,
            shift: 0,
            position,
            floor: position,
            is_unproven: false,
            fired: Micros::MIN,
            step: 0,
            delay: None,
            is_steady: false,
            is_ahead: false,
            suspect: None,
        }
    }

    /// Returns a clock that shows the stream's time, which in a live stream is that of the machine.
    pub(super) fn of_stream(time: Micros, is_live: bool) -> Self {
        Self { delay: is_live.then_some(0), is_steady: is_live, ..Self::new(time, time) }
    }

    /// Returns the last trusted time as the sender states it.
    pub(super) fn stated(&self) -> Micros {
        self.time - self.shift
    }

    fn last_stamp(&self) -> Option<Stamp> {
        Some(Stamp { time: self.stated(), entered_at: self.stated() + self.delay? })
    }

    /// Returns the time that has passed on the machine between the last trusted item and this one.
    pub(super) fn passed_until(&self, stamp: Stamp) -> Micros {
        self.last_stamp().map_or(0, |last| (stamp.entered_at - last.entered_at).max(0))
    }

    /// The results of a run must not depend on the machine's clock, so only a flow compares with that.
    pub(super) fn judge(&self, stamp: Stamp, is_in_flow: bool) -> Verdict {
        let stated = self.stated();
        if stamp.time < stated {
            let is_continued = self.suspect.is_some_and(|suspect| stamp.keeps_pace_with(suspect));
            let is_set = is_in_flow && (is_continued || self.comes_back_from_ahead(stamp));
            return if is_set { Verdict::Set(stated) } else { Verdict::Old };
        }

        if stamp.time - stated <= UNSET && !(is_in_flow && self.jumps_ahead(stamp)) {
            return Verdict::Continues;
        }
        let is_continued = self.suspect.is_some_and(|suspect| (stated..=stamp.time).contains(&suspect.time));
        if is_continued || !stamp.is_ahead() { Verdict::Set(stated) } else { Verdict::Suspect }
    }

    fn comes_back_from_ahead(&self, stamp: Stamp) -> bool {
        // In a stream that runs faster than the machine's clock, such an item is only an old one.
        let was_live = self.is_steady || self.step == 0;
        self.is_ahead && was_live && !stamp.is_ahead() && stamp.delay() < self.stated() - stamp.entered_at
    }

    /// A long step alone is a gap in the data. It is a jump if the machine's clock contradicts it.
    fn jumps_ahead(&self, stamp: Stamp) -> bool {
        let step = stamp.time - self.stated();
        if self.is_steady {
            stamp.delay() <= TOLERANCE && step - self.step.max(self.passed_until(stamp)) > TOLERANCE
        } else {
            !self.is_ahead && stamp.delay() < -LEAP && step - self.step > LEAP
        }
    }

    /// Records that its last item has come by this `position` of the stream.
    pub(super) fn settle_at(&mut self, position: Micros) {
        if std::mem::take(&mut self.is_unproven) && self.position <= position {
            self.floor = self.position;
        }
        self.position = self.position.min(position);
        self.floor = self.floor.min(position);
    }

    /// Moves the clock to a trusted item.
    pub(super) fn follow(&mut self, stamp: Stamp) {
        if stamp.time > self.stated() {
            self.is_steady = self.last_stamp().is_some_and(|last| stamp.keeps_pace_with(last));
            self.step = stamp.time - self.stated();
        }
        self.set(stamp);
    }

    /// Moves the clock to an item whose step says nothing about its pace.
    pub(super) fn set(&mut self, stamp: Stamp) {
        self.time = stamp.time + self.shift;
        self.delay = Some(stamp.delay());
        self.is_ahead = stamp.is_ahead();
        self.suspect = None;
    }

    /// Most clocks need only their first numbers, and a checkpoint writes one for each key that had an item.
    pub(super) fn encode(&self) -> Value {
        let mut numbers = vec![
            Some(self.time),
            Some(self.position - self.time),
            Some(self.position - self.floor),
            Some(self.step),
            (!self.is_ahead).then_some(self.shift),
            Some(self.fired).filter(|fired| *fired != Micros::MIN),
            Some(self.shift).filter(|shift| *shift != 0),
            self.suspect.map(|suspect| suspect.time),
            self.is_unproven.then_some(1),
            self.delay.filter(|_| self.is_steady),
        ];
        while numbers.pop_if(|number| number.is_none()).is_some() {}
        numbers.into_iter().map(Value::from).collect()
    }

    pub(super) fn decode(stored: &Value) -> Option<Self> {
        let numbers = stored.as_list()?;
        let number = |index: usize| numbers.get(index).and_then(Value::as_i64);
        let time = number(0)?;
        let shift = number(6).unwrap_or(0);
        Some(Self {
            time,
            shift,
            position: time + number(1)?,
            floor: time + number(1)? - number(2)?,
            is_unproven: number(8).is_some(),
            fired: number(5).unwrap_or(Micros::MIN),
            step: number(3)?,
            delay: number(9),
            is_steady: number(9).is_some(),
            // This number leads from `time` to the last stated time that was not ahead.
            is_ahead: number(4) != Some(shift),
            suspect: number(7).map(|time| Stamp { time, entered_at: time }),
        })
    }
}
