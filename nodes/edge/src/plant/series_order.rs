//! Remembers how far each series has come around a change of the clocks, to tell the passes of a repeated hour apart.

use std::{collections::HashMap, ops::Range};

use jiff::{Timestamp, tz::TimeZone};
use kailash_core::{Text, Value, calendar::Micros, node::StageState, reading::TimeOrder};
use kailash_nodes_kit::seconds::SECOND;

/// The start of the state entries with the orders. The name of the series follows.
const ORDER_PREFIX: &str = "order/";

/// How far from a change the order matters: the repeated hour, and the readings of an hourly meter before and after it.
const REACH: Micros = 3 * 3600 * SECOND;

/// The order of the times that one node has given to each series.
pub(super) struct SeriesOrders {
    zone: TimeZone,
    /// Times that are known to be far from any change. For these, an item costs one comparison.
    quiet: Range<Micros>,
    /// The series whose last time was near a change.
    orders: HashMap<Text, TimeOrder>,
    /// What the present batch does to `orders`. A batch that is held back comes again, and must find them as they were.
    changes: HashMap<Text, Option<TimeOrder>>,
}

impl SeriesOrders {
    pub(super) fn new(zone: TimeZone) -> Self {
        Self { zone, quiet: 0..0, orders: HashMap::new(), changes: HashMap::new() }
    }

    pub(super) fn resume(&mut self, state: &StageState) {
        for (key, order) in state.iter() {
            if let Some(series) = key.strip_prefix(ORDER_PREFIX)
                && let Some([reached, step]) = order.as_list()
                && let Some((reached, step)) = reached.as_i64().zip(step.as_i64())
            {
                self.orders.insert(series.into(), TimeOrder::new(reached, step));
            }
        }
    }

    pub(super) fn begin_batch(&mut self) {
        self.changes.clear();
    }

    pub(super) fn get(&self, series: &str) -> Option<TimeOrder> {
        match self.changes.get(series) {
            Some(changed) => *changed,
            None => self.orders.get(series).copied(),
        }
    }

    /// Takes note that `series` has got a sample at `time`.
    pub(super) fn advance(&mut self, series: &Text, time: Micros) {
        if !self.quiet.contains(&time) {
            self.quiet = quiet_times_around(time, &self.zone).unwrap_or_default();
        }

        let next = match (self.get(series), self.quiet.contains(&time)) {
            (None, true) => return,
            (Some(_), true) => None,
            // With the longest step, a time that comes twice is two readings.
            (None, false) => Some(TimeOrder::new(time, Micros::MAX)),
            (Some(order), false) if order.reached == time => return,
            (Some(order), false) => Some(TimeOrder::new(time, time - order.reached)),
        };
        self.changes.insert(series.clone(), next);
    }

    /// Keeps the changes of the present batch.
    pub(super) fn commit(&mut self, state: &mut StageState) {
        for (series, order) in self.changes.drain() {
            let key = format!("{ORDER_PREFIX}{series}");
            if let Some(order) = order {
                state.set(key, Value::list(vec![Value::from(order.reached), Value::from(order.step)]));
                self.orders.insert(series, order);
            } else {
                state.remove(&key);
                self.orders.remove(&series);
            }
        }
    }
}

/// Returns the times between the changes before and after `time` that are out of their [`REACH`].
fn quiet_times_around(time: Micros, zone: &TimeZone) -> Option<Range<Micros>> {
    let before = zone.preceding(Timestamp::from_microsecond(time + 1).ok()?).next();
    let after = zone.following(Timestamp::from_microsecond(time).ok()?).next();

    let start = before.map_or(Micros::MIN, |change| change.timestamp().as_microsecond() + REACH);
    let end = after.map_or(Micros::MAX, |change| change.timestamp().as_microsecond() - REACH);
    Some(start..end)
}
