//! Gives an item its place on the timeline, and says what is wrong with a time that has none.

use kailash_core::{
    Error, Result, data_warnings,
    node::Item,
    reading::{TimeOrder, read_stated_time},
};
use kailash_nodes_kit::field::ITEM;

use super::{
    Moment, StageTime, Timeline,
    key_clock::Verdict,
    stamp::{Stamp, TOLERANCE},
};
use crate::keyed::{
    Key, Micros,
    logic::{OldItems, an_item_of},
    time::{SECOND, time_text},
};

/// How far an item may be ahead of the others and of the machine's clock. The state of a later one would stay too long.
const MAX_LEAD: Micros = 86_400 * SECOND;

/// An item that arrives at a stage.
#[derive(Clone, Copy)]
pub(in crate::keyed) struct Arrival<'a> {
    pub(in crate::keyed) port: usize,
    pub(in crate::keyed) item: &'a Item,
    pub(in crate::keyed) key: &'a Key,
    /// The time of the newest item in the state of its key, if [`Timeline::asks_for_seen`].
    pub(in crate::keyed) seen: Option<Micros>,
}

/// The place of an item in time.
#[derive(Clone, Copy)]
pub(in crate::keyed) struct Placement {
    pub(in crate::keyed) time: Micros,
    /// The time up to which the timers of its key have fired.
    pub(in crate::keyed) watermark: Micros,
    /// The time up to which the item itself fires the timers of its key.
    pub(in crate::keyed) own_limit: Option<Micros>,
}

impl Timeline {
    /// Returns the place of an item, and advances the time. Returns `None` for one that is ignored.
    ///
    /// # Errors
    /// Code `state.time` if the item has no time, or one that cannot be right.
    pub(in crate::keyed) fn place(
        &mut self,
        arrival: Arrival<'_>,
        now: &Moment<'_>,
    ) -> Result<Option<Placement>> {
        let placement = match &mut self.time {
            StageTime::Arrival(steady) => {
                let time = steady.time_of(arrival.item, now);
                Some(Placement { time, watermark: steady.limit.min(time), own_limit: None })
            }
            StageTime::Wall(wall) => {
                Some(Placement { time: wall.present, watermark: wall.present, own_limit: None })
            }
            StageTime::Shared(_) | StageTime::ByKey(_) => {
                let stamp = self.read_stamp(arrival, now)?;
                self.place_stamped(arrival, stamp, now)?
            }
        };

        match placement {
            Some(Placement { time, .. }) if self.waits_for_end => {
                Ok(Some(Placement { time, watermark: Micros::MIN, own_limit: None }))
            }
            placement => Ok(placement),
        }
    }

    fn read_stamp(&mut self, arrival: Arrival<'_>, now: &Moment<'_>) -> Result<Stamp> {
        let entered_at = arrival.item.origin.map_or(now.wall, |origin| origin.at.unix_micros());
        let value = self.expressions[arrival.port].eval_item(ITEM, &arrival.item.value)?;
        let stated = read_stated_time(&value, &self.zone)?;
        let order = || self.newest(arrival).map(|newest| TimeOrder::new(newest, 0));
        let stamp = Stamp { time: stated.place(&value, entered_at, order), entered_at };

        // A machine without a hardware clock starts with an old time, so the item before must have borne its clock out.
        let is_clock_right = std::mem::replace(&mut self.is_clock_right, !stamp.is_ahead());
        let is_far_ahead = |reference: Micros| stamp.time - MAX_LEAD > reference;
        if is_clock_right
            && now.is_in_flow()
            && is_far_ahead(now.wall.max(entered_at))
            && self.newest(arrival).is_none_or(is_far_ahead)
        {
            let time = time_text(stamp.time, &self.zone);
            let message = format!("the time {time} is more than a day ahead of the clock");
            return Err(Error::invalid("state.time", message)
                .with_hint("set the clock of the sender, or that of this machine"));
        }
        Ok(stamp)
    }

    /// Returns the newest time by the clock that the key of an item follows.
    fn newest(&self, Arrival { key, seen, .. }: Arrival<'_>) -> Option<Micros> {
        let StageTime::ByKey(clocks) = &self.time else { return self.reached() };
        match clocks.clock_of(key, seen) {
            Some(clock) => Some(clock.stated()),
            None => clocks.stream.as_ref().map(|stream| stream.front()),
        }
    }

    fn place_stamped(
        &mut self,
        arrival: Arrival<'_>,
        stamp: Stamp,
        now: &Moment<'_>,
    ) -> Result<Option<Placement>> {
        let Arrival { key, seen, .. } = arrival;
        let text = |time| time_text(time, &self.zone);
        let subject = || format!("{} at {}", an_item_of(key), text(stamp.time));
        let warn_of_lead =
            || warn_of_clock(|| format!("{} is ahead of the clock, and moves no time", subject()));

        let clocks = match &mut self.time {
            StageTime::ByKey(clocks) => clocks,
            StageTime::Shared(shared) => {
                let (watermark, is_ahead) = shared.observe(arrival, stamp, now);
                if is_ahead {
                    warn_of_lead();
                }
                return Ok(Some(Placement { time: stamp.time, watermark, own_limit: None }));
            }
            StageTime::Arrival(_) | StageTime::Wall(_) => return Ok(None),
        };

        let (verdict, clock) = clocks.observe(key, clocks.clock_of(key, seen), stamp, now);
        let rules = clocks.rules;
        let mut time = stamp.time + clock.shift;
        match verdict {
            Verdict::Old
                if rules.old_items == OldItems::TakenIfClose
                    && now.can_overtake()
                    && clock.stated() - stamp.time <= TOLERANCE =>
            {
                warn_of_age(|| format!("{} counts after a newer one at {}", subject(), text(clock.stated())));
                time = clock.time;
            }
            Verdict::Old if matches!(rules.old_items, OldItems::Failed | OldItems::TakenIfClose) => {
                let message =
                    format!("{} is older than the previous one, at {}", subject(), text(clock.stated()));
                return Err(Error::invalid("state.time", message)
                    .with_hint("sort the items by time, or handle such items with `on_error`"));
            }
            Verdict::Old if rules.old_items == OldItems::Ignored => {
                warn_of_age(|| {
                    format!(
                        "{} is ignored, because the key is already at {}",
                        subject(),
                        text(clock.stated())
                    )
                });
                return Ok(None);
            }
            Verdict::Suspect => {
                warn_of_lead();
                // In a window, the item can wait for its time. Elsewhere that time would end each duration.
                if rules.lateness.is_none() {
                    time = clock.time;
                }
            }
            Verdict::Set(before) => {
                warn_of_clock(|| {
                    format!("{} follows one at {}, so its clock was set", subject(), text(before))
                });
            }
            Verdict::First | Verdict::Continues | Verdict::Old => {}
        }

        let own_time = clock.time - rules.lateness.unwrap_or(0);
        // The timers of a key that was only expected were set by other clocks than its own.
        let own_limit = (verdict != Verdict::First).then_some(own_time);
        Ok(Some(Placement { time, watermark: own_time.max(clock.fired), own_limit }))
    }

    /// Returns why an item of `key` with this `placement` has come too late.
    pub(in crate::keyed) fn explain_lateness(&self, key: &Key, placement: Placement) -> String {
        let text = |time| time_text(time, &self.zone);
        let cause = match &self.time {
            StageTime::Shared(shared) if !shared.has_passed_in_silence() => {
                let front = text(shared.front.unwrap_or(placement.watermark));
                format!("{} had moved the time to {front}", an_item_of(&shared.front_key))
            }
            StageTime::Shared(_) => format!("a silence had moved the time to {}", text(placement.watermark)),
            _ => format!("the windows of its key had closed up to {}", text(placement.watermark)),
        };
        format!("{} at {} came after {cause}", an_item_of(key), text(placement.time))
    }
}

fn warn_of_age(message: impl FnOnce() -> String) {
    data_warnings::record("state.old", || {
        Error::invalid("state.old", message()).with_hint("sort the items by time")
    });
}

fn warn_of_clock(message: impl FnOnce() -> String) {
    data_warnings::record("state.clock", || {
        Error::invalid("state.clock", message())
            .with_hint("check the clock of the sender, and that of this machine")
    });
}
