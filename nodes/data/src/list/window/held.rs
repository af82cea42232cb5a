//! Carries the values of a key from one item to the next, and into the windows in which it has none.
//!
//! ```text
//! windows   |  closed   |   open      |           |
//! items          on            off  on      off
//!                         ^ counted    ^ watermark
//! ```
//! Items wait in the order of their times until the watermark has passed them, because an earlier one may still come. A
//! window without items is opened only when its turn has come, so a long silence takes no memory.

use std::collections::VecDeque;

use kailash_core::{Error, Value, data_warnings};
use kailash_nodes_kit::seconds::SECOND;
use serde::{Deserialize, Serialize};

use super::{
    by_time::{OpenWindow, OpenWindows, TimeWindows},
    spans::{Bounds, Spans},
};
use crate::{
    keyed::{self, Emitted, Event, Key, Micros},
    list::metric::{Accumulator, MetricChange},
};

/// The longest leap of the time for which a key gets its windows, in windows and in time. A longer one is a wrong clock.
const MAX_LEAP_WINDOWS: i64 = 1_000_000;
const MAX_LEAP: Micros = 366 * 86_400 * SECOND;

/// Returns what a gap gives in place of a value, which ends the one before it. Null is taken: it says that an item lacks
/// the field. No metric holds a list.
pub(super) fn end_of_value() -> Value {
    Value::list(Vec::new())
}

/// Returns the `held` value of a metric with its time, unless a gap has ended it.
fn present_value(held: Option<&(Micros, Value)>) -> Option<&(Micros, Value)> {
    held.filter(|(_, value)| value.as_list().is_none())
}

/// The settings by which a key continues without items.
#[derive(Clone, Copy)]
pub(super) struct Holding {
    pub(super) max_hold: Option<Micros>,
    pub(super) emits_empty: bool,
    /// How long after its last item a key still gets empty windows.
    pub(super) expire: Option<Micros>,
}

/// The values of one key that hold now, and those that will.
#[derive(Serialize, Deserialize)]
pub(super) struct HeldValues {
    /// For each metric, its value or the [`end_of_value`], with the time of that.
    values: Vec<Option<(Micros, Value)>>,
    /// The time and the values of each item that does not count yet, in the order of their times.
    waiting: VecDeque<(Micros, Vec<Value>)>,
    /// The time up to which the values are counted in the windows.
    counted: Micros,
    /// The time before which an item is too late.
    settled: Micros,
    /// The windows that end by this time are closed.
    closed: Micros,
    /// The time of the newest item.
    newest: Micros,
}

impl HeldValues {
    /// Estimates their memory, with that of the weighted metrics of the open `windows`.
    pub(super) fn bytes(&self, windows: &VecDeque<OpenWindow>) -> u64 {
        let per_item = size_of::<(Micros, Vec<Value>)>() + self.values.len() * size_of::<Value>();
        let mut bytes = (size_of::<Self>() + (self.waiting.len() + 1) * per_item) as u64;
        // In a run, very many windows wait for their turn.
        let counted = windows.iter().take_while(|window| window.start < self.counted);
        for accumulator in counted.flat_map(|window| &window.accumulators) {
            if let Accumulator::Weighted(weighted) = accumulator {
                bytes += weighted.bytes();
            }
        }
        bytes
    }

    /// Converts the `stored` values after metrics were added, removed or reordered.
    pub(super) fn convert(stored: &Value, change: &MetricChange) -> Option<Value> {
        let mut held: Self = keyed::decode(stored)?;
        held.values = keyed::decode(&change.convert_values(stored.get("values")?.as_list()?))?;
        for (_, values) in &mut held.waiting {
            *values = change.convert_values(values).into_list().ok()?;
        }
        keyed::encode(&held).ok()
    }

    /// Lets the `values` of an item at `time` hold, unless newer ones do. Null changes nothing.
    fn replace(&mut self, time: Micros, values: Vec<Value>) {
        for (held, value) in self.values.iter_mut().zip(values) {
            if !value.is_null() && held.as_ref().is_none_or(|(since, _)| *since <= time) {
                *held = Some((time, value));
            }
        }
    }
}

/// The windows of a node whose keys continue without items.
pub(super) struct HeldWindows<'l> {
    pub(super) logic: &'l TimeWindows,
    pub(super) spans: &'l Spans,
    pub(super) holding: Holding,
}

impl HeldWindows<'_> {
    /// Returns when a value from `since` ends to hold.
    fn lapse_of(&self, since: Micros) -> Micros {
        self.holding.max_hold.map_or(Micros::MAX, |limit| since + limit)
    }

    /// Takes the `values` that the item of `event` has for the metrics. Returns whether its time is counted already.
    pub(super) fn take_values(&self, windows: &mut OpenWindows, event: Event<'_>, values: &[Value]) -> bool {
        let time = event.time;
        let held = windows.held.get_or_insert_with(|| {
            let values = vec![None; values.len()];
            let closed = event.watermark;
            Box::new(HeldValues {
                values,
                waiting: VecDeque::new(),
                counted: time,
                settled: Micros::MIN,
                closed,
                newest: time,
            })
        });
        held.newest = held.newest.max(time);
        if !self.logic.metrics.weighted().any(|is_weighted| is_weighted) {
            return false;
        }

        let own =
            |(value, is_weighted): (&Value, bool)| if is_weighted { value.clone() } else { Value::Null };
        let values: Vec<Value> = values.iter().zip(self.logic.metrics.weighted()).map(own).collect();
        if time < held.settled {
            // A pump whose `off` comes late must not count as running for ever.
            self.take_late(held, time, values);
            return true;
        }

        held.counted = held.counted.min(time);
        held.waiting.insert(held.waiting.partition_point(|(other, _)| *other <= time), (time, values));
        let passed = held.waiting.partition_point(|(time, _)| *time <= event.watermark);
        if let Some((settled, _)) = passed.checked_sub(1).and_then(|last| held.waiting.get(last)) {
            let settled = *settled;
            held.settled = held.settled.max(settled);
            let limit = self.next_end(windows).unwrap_or(settled);
            self.count_until(windows, settled.min(limit));
        }
        false
    }

    /// Lets late `values` hold from the time on that is settled, unless an item before that time is newer.
    fn take_late(&self, held: &mut HeldValues, time: Micros, values: Vec<Value>) {
        let has_newer = held.waiting.front().is_some_and(|(first, _)| *first <= held.settled);
        if !has_newer && self.lapse_of(time) > held.counted {
            held.replace(time, values);
        }
    }

    /// Returns the next window that a key gets even if no item falls into it.
    fn next_without_item(&self, held: &HeldValues) -> Option<Bounds> {
        let next = self.spans.after(held.counted.max(held.closed)).next()?;
        let mut values = held.values.iter().filter_map(|value| present_value(value.as_ref()));
        let has_value = values.any(|(since, _)| self.lapse_of(*since) > held.counted.max(next.0));
        if has_value || self.gets_empty(held, next) {
            return Some(next);
        }
        let (first_waiting, _) = held.waiting.front()?;
        self.spans.after(held.closed.max(*first_waiting)).next()
    }

    fn gets_empty(&self, held: &HeldValues, (start, _): Bounds) -> bool {
        self.holding.emits_empty && self.holding.expire.is_none_or(|expire| start < held.newest + expire)
    }

    /// Returns the end of the next window of a key.
    pub(super) fn next_end(&self, windows: &OpenWindows) -> Option<Micros> {
        let without_item = windows.held.as_deref().and_then(|held| self.next_without_item(held));
        windows
            .queue
            .front()
            .map(|window| window.end)
            .into_iter()
            .chain(without_item.map(|(_, end)| end))
            .min()
    }

    /// Counts the values in their windows up to `limit`, which must not be after the end of the next one.
    fn count_until(&self, windows: &mut OpenWindows, limit: Micros) {
        let Some(mut held) = windows.held.take() else { return };
        while let Some((time, values)) = held.waiting.pop_front_if(|(time, _)| *time <= limit) {
            self.count_span(windows, &mut held, time);
            held.replace(time, values);
        }
        self.count_span(windows, &mut held, limit);
        windows.held = Some(held);
    }

    /// Counts the values that hold now up to `until`.
    fn count_span(&self, windows: &mut OpenWindows, held: &mut HeldValues, until: Micros) {
        let from = held.counted;
        if until <= from {
            return;
        }
        held.counted = until;
        held.settled = held.settled.max(until);

        for (start, end) in self.spans.after(from.max(held.closed)).take_while(|(start, _)| *start < until) {
            for (position, value) in held.values.iter().enumerate() {
                let Some((since, value)) = present_value(value.as_ref()) else { continue };
                let length = until.min(end).min(self.lapse_of(*since)) - from.max(start);
                if length > 0
                    && let Accumulator::Weighted(metric) =
                        &mut self.logic.window_at(windows, (start, end)).accumulators[position]
                {
                    metric.add_span(value, length);
                }
            }
        }
    }

    /// Closes the next window of a key, which has ended by `now`.
    pub(super) fn close_next(&self, windows: &mut OpenWindows, key: &Key, now: Micros, out: &mut Emitted) {
        let Some(end) = self.next_end(windows) else { return };
        if let Some(abandoned) = out.abandoned_time {
            // The stage warns by itself. The times of the values have no meaning on the new clock.
            self.count_until(windows, abandoned.min(end));
            if abandoned < end {
                windows.held = None;
            }
        } else if windows.held.is_some() && self.is_leap(end, now) {
            self.skip_leap(windows, end, key, now);
        }

        let empty = windows.held.as_deref().and_then(|held| {
            self.next_without_item(held).filter(|bounds| bounds.1 == end && self.gets_empty(held, *bounds))
        });
        if let Some(bounds) = empty {
            self.logic.window_at(windows, bounds);
        }
        self.count_until(windows, end);
        if let Some(held) = &mut windows.held {
            held.closed = end;
        }
        if windows.queue.front().is_some_and(|window| window.end <= end) {
            self.logic.close_first(windows, key, out);
        }
    }

    /// Returns whether the time from the `end` of a window to `now` is too long to be a silence.
    fn is_leap(&self, end: Micros, now: Micros) -> bool {
        let leap = now.saturating_sub(end);
        let step = || self.spans.after(end).next().map_or(MAX_LEAP, |(_, next_end)| next_end - end);
        leap > MAX_LEAP || leap / step() > MAX_LEAP_WINDOWS
    }

    /// Counts the values of a key up to its last item in the window that ends at `end`, and from the end of the leap again.
    fn skip_leap(&self, windows: &mut OpenWindows, end: Micros, key: &Key, now: Micros) {
        let in_window = windows
            .held
            .iter()
            .flat_map(|held| &held.waiting)
            .map(|(time, _)| *time)
            .rfind(|time| *time < end);
        if let Some(last) = in_window {
            self.count_until(windows, last);
        }
        if let Some(held) = &mut windows.held {
            let resumed = held.waiting.front().map_or(now, |(first, _)| now.min(*first));
            held.counted = held.counted.max(resumed);
            held.settled = held.settled.max(resumed);
        }

        data_warnings::record("state.skipped", || {
            let key = key.to_value().to_json().unwrap_or_default();
            let days = (now - end) / (86_400 * SECOND);
            let message = format!("the time leaps by {days} days, for which the key {key} gets no windows");
            Error::invalid("state.skipped", message).with_hint("check the clock, and the times of the items")
        });
    }

    /// Lets the values of a key hold up to the time that the input has reached at its end.
    pub(super) fn hold_until_end(&self, windows: &mut OpenWindows, key: &Key, out: &mut Emitted) {
        let Some(newest) = windows.held.as_ref().map(|held| held.newest) else { return };
        let end = out.end_of_input.unwrap_or(newest).max(newest);
        while self.next_end(windows).is_some_and(|next| next <= end) {
            self.close_next(windows, key, end, out);
        }

        let held = windows.held.as_deref();
        let empty = held
            .and_then(|held| self.next_without_item(held).filter(|bounds| self.gets_empty(held, *bounds)));
        if let Some(bounds) = empty.filter(|(start, _)| *start < end) {
            self.logic.window_at(windows, bounds);
        }
        self.count_until(windows, end);

        // No time has passed in a window that begins with the last item, so it has nothing to weight.
        if self.logic.metrics.weighted().all(|is_weighted| is_weighted) {
            windows.queue.retain(|window| window.start < end);
        }
    }
}
