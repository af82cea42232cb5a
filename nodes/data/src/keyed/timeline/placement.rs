//! Gives an item its place on the timeline, and says what is wrong with a time that has none.

use jiff::tz::TimeZone;
use kailash_core::{Error, Result, Value, data_warnings, node::Item};
use kailash_nodes_kit::{
    field::ITEM,
    item_time::{StatedTime, read_stated_time, warn_of_repeated_time},
};

use super::{Moment, StageTime, Timeline, by_key::Verdict};
use crate::keyed::{
    Key, Micros,
    logic::{OldItems, an_item_of},
    time::{SECOND, time_text},
};

/// How far a local time must go back to be the second pass through a repeated hour, and not just out of order.
const MAX_DISORDER: Micros = 900 * SECOND;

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
    /// Returns the place of an `item` at input `port`, and advances the time. Returns `None` for one that is ignored.
    ///
    /// # Errors
    /// Code `state.time` if the item has no time, or one that cannot be right.
    pub(in crate::keyed) fn place(
        &mut self,
        (port, item, key): (usize, &Item, &Key),
        now: &Moment<'_>,
    ) -> Result<Option<Placement>> {
        // With the clock of the item's entry, a wait in a link does not change what becomes of it.
        let entered_at = item.origin.map_or(now.wall, |origin| origin.at.unix_micros());
        let time = match &mut self.time {
            StageTime::Arrival(arrival) => arrival.time_of(item, now),
            StageTime::Wall(wall) => wall.present,
            StageTime::Shared(_) | StageTime::ByKey(_) => {
                self.read_time((port, item, key), entered_at, now)?
            }
        };

        let watermark = match &mut self.time {
            StageTime::Arrival(arrival) => arrival.limit.min(time),
            StageTime::Wall(wall) => wall.present,
            StageTime::Shared(watermark) => {
                let (watermark, is_ahead) = watermark.observe((port, item, key), (time, entered_at), now);
                if is_ahead {
                    warn_of_item_ahead(key, time, &self.zone);
                }
                watermark
            }
            StageTime::ByKey(_) => return self.place_by_key(key, (time, entered_at), now),
        };
        Ok(Some(Placement { time, watermark, own_limit: None }))
    }

    fn read_time(
        &mut self,
        (port, item, key): (usize, &Item, &Key),
        entered_at: Micros,
        now: &Moment<'_>,
    ) -> Result<Micros> {
        let value = self.expressions[port].eval_item(ITEM, &item.value)?;
        let stated = read_stated_time(&value, &self.zone)?;
        let time = self.choose_occurrence(stated, &value, key, entered_at);

        let Some((max_lead, lead_name)) = self.lead_limit.observe(time, entered_at) else { return Ok(time) };
        let is_far_ahead = |reference: Micros| time - max_lead > reference;
        if now.is_in_flow()
            && is_far_ahead(now.wall.max(entered_at))
            && self.newest(key).is_none_or(is_far_ahead)
        {
            let time = time_text(time, &self.zone);
            let message = format!("the time {time} is more than {lead_name} ahead of the clock");
            return Err(Error::invalid("state.time", message)
                .with_hint("set the clock of the sender, or that of this machine"));
        }
        Ok(time)
    }

    /// Returns the newest time by the clock that `key` follows.
    fn newest(&self, key: &Key) -> Option<Micros> {
        match &self.time {
            StageTime::ByKey(clocks) => clocks.clocks.get(key).map(|clock| clock.stated()).or(clocks.front()),
            _ => self.reached(),
        }
    }

    /// Chooses between the two occurrences of a local time: by the machine's clock if the item is fresh, or by order.
    fn choose_occurrence(&self, stated: StatedTime, value: &Value, key: &Key, entered_at: Micros) -> Micros {
        let StatedTime { first, second: Some(second) } = stated else { return stated.first };
        warn_of_repeated_time(value, "is placed by the order of the items");

        for time in [first, second] {
            if (entered_at - time).abs() < MAX_DISORDER {
                return time;
            }
        }
        if self.newest(key).is_some_and(|newest| newest - first > MAX_DISORDER) { second } else { first }
    }

    fn place_by_key(
        &mut self,
        key: &Key,
        (stated, entered_at): (Micros, Micros),
        now: &Moment<'_>,
    ) -> Result<Option<Placement>> {
        let StageTime::ByKey(clocks) = &mut self.time else { return Ok(None) };
        let refuses_leaps = now.is_in_flow() && self.lead_limit.is_clock_confirmed;
        let (verdict, clock) = clocks.observe(key, (stated, entered_at), refuses_leaps, now);
        let rules = clocks.rules;

        let text = |time| time_text(time, &self.zone);
        let subject = || format!("{} at {}", an_item_of(key), text(stated));
        match verdict {
            Verdict::Old(newest) if rules.old_items == OldItems::Failed => {
                let message = format!("{} is older than the previous one, at {}", subject(), text(newest));
                return Err(Error::invalid("state.time", message)
                    .with_hint("sort the items by time, or handle such items with `on_error`"));
            }
            Verdict::Old(newest) if rules.old_items == OldItems::Ignored => {
                data_warnings::record("state.old", || {
                    let message =
                        format!("{} is ignored, because the key is already at {}", subject(), text(newest));
                    Error::invalid("state.old", message).with_hint(
                        "sort the items by time; if the sender's clock was set back, reset the key with `kailash flow reset`",
                    )
                });
                return Ok(None);
            }
            Verdict::Doubtful => {
                let message = format!("{} leaps far ahead of its key and of the clock", subject());
                return Err(Error::invalid("state.time", message)
                    .with_hint("set the clock of the sender; if it keeps this time, its next items count"));
            }
            Verdict::Corrects(ahead) => data_warnings::record("state.clock", || {
                let message = format!("{} follows one at {}, whose clock was ahead", subject(), text(ahead));
                Error::invalid("state.clock", message)
                    .with_hint("check the durations that end at these two items")
            }),
            Verdict::SetForward(behind) => data_warnings::record("state.clock", || {
                let message =
                    format!("{} follows one at {}, so its clock was set forward", subject(), text(behind));
                Error::invalid("state.clock", message)
                    .with_hint("the step does not count as time that has passed; check the times of this key")
            }),
            Verdict::Early => warn_of_item_ahead(key, stated, &self.zone),
            Verdict::First | Verdict::Known | Verdict::Old(_) => {}
        }

        let own_time = clock.time - rules.lateness.unwrap_or(0);
        // The timers of a key that was only expected were set by other clocks than its own.
        let own_limit = if matches!(verdict, Verdict::First) { None } else { Some(own_time) };
        Ok(Some(Placement { time: stated + clock.shift, watermark: own_time.max(clock.fired), own_limit }))
    }

    /// Returns why an item of `key` at `time` has come too late.
    pub(in crate::keyed) fn explain_lateness(&self, key: &Key, time: Micros) -> String {
        let text = |time| time_text(time, &self.zone);
        let newest = self.newest(key).unwrap_or(time);
        let cause = match &self.time {
            StageTime::Shared(watermark) if !watermark.has_passed_in_silence() => {
                format!("{} had moved the time to {}", an_item_of(&watermark.front_key), text(newest))
            }
            StageTime::ByKey(_) if newest > time => format!("its key had moved on to {}", text(newest)),
            _ => format!("the time had passed on from {} in a silence longer than `idle`", text(newest)),
        };
        format!("{} at {} came after {cause}", an_item_of(key), text(time))
    }
}

fn warn_of_item_ahead(key: &Key, time: Micros, zone: &TimeZone) {
    data_warnings::record("state.clock", || {
        let subject = format!("{} at {}", an_item_of(key), time_text(time, zone));
        let message =
            format!("{subject} is ahead of the clock and of the other items, so it waits for its time");
        Error::invalid("state.clock", message)
            .with_hint("set the clock of the sender, or that of this machine")
    });
}
