//! `Window` by time: tumbling, sliding and calendar windows, and sessions. An open window holds only its metrics.

use std::{collections::VecDeque, sync::Arc};

use kailash_core::{Map, Result, Value, value};
use kailash_nodes_kit::field::Field;

use super::Out;
use super::{
    held::{HeldValues, HeldWindows, Holding},
    metrics::WindowMetrics,
    spans::{Bounds, Spans},
};
use crate::{
    keyed::{self, Emitted, Event, Key, KeyReader, KeyedLogic, Micros, StateConverter},
    list::metric::{Accumulator, MetricChange},
};

/// The output that follows the declared ones if the items bring their time.
const LATE: usize = Out::LEN;

#[derive(Clone, Debug)]
pub(super) enum WindowShape {
    Spans(Spans),
    /// Items that are at most this far apart share a window.
    Session(Micros),
}

#[derive(Clone)]
pub(super) struct TimeWindows {
    pub(super) shape: WindowShape,
    pub(super) key: KeyReader,
    pub(super) metrics: Arc<WindowMetrics>,
    /// Whether the items bring their time, so that some can be late.
    pub(super) has_event_time: bool,
    /// Set if a key has windows without items.
    pub(super) holding: Option<Holding>,
}

/// A window with items. The end of a session is the time of its last item.
pub(super) struct OpenWindow {
    pub(super) start: Micros,
    pub(super) end: Micros,
    pub(super) accumulators: Box<[Accumulator]>,
    /// The memory that is counted for the values of its `first` and `last` metrics. It only rises until the window closes.
    edge_bytes: u64,
}

/// The open windows of one key, in the order in which they close.
#[derive(Default)]
pub(super) struct OpenWindows {
    pub(super) queue: VecDeque<OpenWindow>,
    /// Boxed, because most nodes have none.
    pub(super) held: Option<Box<HeldValues>>,
    /// The memory of the values that their `list` metrics hold.
    listed_bytes: u64,
    /// The sum of their `edge_bytes`.
    edge_bytes: u64,
}

/// The memory that the values of an item take in each of its windows.
#[derive(Clone, Copy)]
struct KeptBytes {
    /// In the `list` metrics.
    listed: u64,
    /// In the `first` and `last` metrics of a window that it opens. Each window has its own first values.
    in_new: u64,
    /// In those of a window that is open. Windows that overlap share such a value.
    in_open: u64,
}

impl TimeWindows {
    /// Returns the number of windows that an item belongs to.
    fn overlap(&self) -> u64 {
        match self.shape {
            WindowShape::Spans(Spans::Fixed { length, every, .. }) => {
                length.unsigned_abs().div_ceil(every.unsigned_abs())
            }
            _ => 1,
        }
    }

    fn window_bytes(&self) -> u64 {
        (size_of::<OpenWindow>() + self.metrics.len() * size_of::<Accumulator>()) as u64
    }

    /// Returns the memory that one window takes for listing `values`. Windows that overlap share their content.
    fn listed_bytes<'v>(&self, values: impl Iterator<Item = &'v Value>) -> u64 {
        const SLOT_BYTES: u64 = size_of::<Value>() as u64;
        values.map(|value| SLOT_BYTES + (keyed::value_bytes(value) - SLOT_BYTES) / self.overlap()).sum()
    }

    fn kept_bytes(&self, values: &[Value]) -> KeptBytes {
        let listed = self.listed_bytes(self.metrics.listed(values));
        match self.metrics.first_and_last_bytes(values) {
            (0, 0) => KeptBytes { listed, in_new: 0, in_open: 0 },
            (first, last) => {
                let overlap = self.overlap();
                KeptBytes { listed, in_new: first + last / overlap, in_open: (first + last) / overlap }
            }
        }
    }

    /// Checks that the budget has room for the windows that an item opens, and for its values in them.
    fn check_room(
        &self,
        windows: Option<&OpenWindows>,
        event: Event<'_>,
        kept: KeptBytes,
        out: &Emitted,
    ) -> Result<()> {
        let newest = windows.and_then(|windows| windows.queue.back());
        let edge_growth = newest.map_or(0, |window| kept.in_open.saturating_sub(window.edge_bytes));
        let in_open_windows = self.overlap() * (kept.listed + edge_growth);
        let in_new_window = self.window_bytes() + kept.in_new;
        if out.check_room(self.overlap() * in_new_window + in_open_windows).is_ok() {
            return Ok(());
        }

        // Near the limit, an item whose windows are open must still count.
        let queue = windows.map(|windows| &windows.queue);
        let opened = match &self.shape {
            WindowShape::Spans(spans) => {
                let is_open = |bounds| queue.is_some_and(|queue| position_of(queue, bounds).is_ok());
                spans
                    .containing(event.time)?
                    .filter(|bounds| bounds.1 > event.watermark && !is_open(*bounds))
                    .count()
            }
            WindowShape::Session(gap) => {
                let next = queue.and_then(|queue| {
                    queue.get(queue.partition_point(|window| window.end + gap < event.time))
                });
                usize::from(next.is_none_or(|window| event.time < window.start - gap))
            }
        };
        out.check_room(opened as u64 * in_new_window + in_open_windows)
    }

    fn shape_name(&self) -> &'static str {
        if matches!(self.shape, WindowShape::Session(_)) { "sessions" } else { "spans" }
    }

    fn closes_at(&self, window: &OpenWindow) -> Micros {
        if let WindowShape::Session(gap) = self.shape { window.end + gap + 1 } else { window.end }
    }

    fn open(&self, windows: &mut OpenWindows, position: usize, (start, end): Bounds, edge_bytes: u64) {
        // Most keys have one window or two, for which the usual growth would reserve four.
        let queue = &mut windows.queue;
        queue.reserve_exact(usize::from(queue.len() < 2));
        queue.insert(position, OpenWindow { start, end, accumulators: self.metrics.empty(), edge_bytes });
        windows.edge_bytes += edge_bytes;
    }

    /// Returns the window with these `bounds`, which it opens if it has to.
    pub(super) fn window_at<'w>(&self, windows: &'w mut OpenWindows, bounds: Bounds) -> &'w mut OpenWindow {
        let position = position_of(&windows.queue, bounds).unwrap_or_else(|position| {
            self.open(windows, position, bounds, 0);
            position
        });
        &mut windows.queue[position]
    }

    /// Returns the part of the logic that carries values into the following windows, if the node does that.
    fn held(&self) -> Option<HeldWindows<'_>> {
        let WindowShape::Spans(spans) = &self.shape else { return None };
        Some(HeldWindows { logic: self, spans, holding: self.holding? })
    }

    /// Emits the window that closes first.
    pub(super) fn close_first(&self, windows: &mut OpenWindows, key: &Key, out: &mut Emitted) {
        let Some(window) = windows.queue.pop_front() else { return };
        windows.listed_bytes = windows.listed_bytes.saturating_sub(self.listed_bytes(window.listed()));
        windows.edge_bytes -= window.edge_bytes;
        self.emit(window, key, out);
    }

    /// Adds the item to each of its windows that is open. Returns whether it has come too late for all.
    fn add_to_spans(
        &self,
        spans: &Spans,
        windows: &mut OpenWindows,
        event: Event<'_>,
        (values, kept): (&[Value], KeptBytes),
    ) -> Result<bool> {
        let mut is_late = None;
        for (start, end) in spans.containing(event.time)? {
            if end <= event.watermark {
                is_late.get_or_insert(true);
                continue;
            }
            is_late = Some(false);

            let position = position_of(&windows.queue, (start, end)).unwrap_or_else(|position| {
                self.open(windows, position, (start, end), kept.in_new);
                position
            });
            self.metrics.add(&mut windows.queue[position].accumulators, values, event.time)?;
            windows.count(position, kept);
        }
        Ok(is_late.unwrap_or(false))
    }

    /// Adds the item to its session, which may unite two. Returns whether it has come too late.
    fn add_to_session(
        &self,
        gap: Micros,
        windows: &mut OpenWindows,
        event: Event<'_>,
        (values, kept): (&[Value], KeptBytes),
    ) -> Result<bool> {
        let time = event.time;
        let position = windows.queue.partition_point(|window| window.end + gap < time);
        let next = windows.queue.get(position);
        // Before the watermark, an item might belong to a session that is closed.
        if time < event.watermark && next.is_none_or(|window| time < window.start) {
            return Ok(true);
        }
        if next.is_none_or(|window| time < window.start - gap) {
            self.open(windows, position, (time, time), kept.in_new);
        }
        let unites = windows.queue.get(position + 1).is_some_and(|later| later.start - gap <= time);
        let later = if unites { windows.queue.remove(position + 1) } else { None };

        windows.count(position, kept);
        let session = &mut windows.queue[position];
        self.metrics.add(&mut session.accumulators, values, time)?;
        session.start = session.start.min(time);
        session.end = session.end.max(time);
        if let Some(later) = later {
            session.end = later.end;
            session.edge_bytes += later.edge_bytes;
            self.metrics.merge(&mut session.accumulators, later.accumulators);
        }
        Ok(false)
    }

    fn emit(&self, window: OpenWindow, key: &Key, out: &mut Emitted) {
        let mut fields = Map::with_capacity(self.key.names().len() + 2 + window.accumulators.len());
        fields.extend(self.key.fields(key));
        fields.insert("start", out.time(window.start));
        fields.insert("end", out.time(window.end));
        fields.extend(self.metrics.results(window.accumulators));
        out.push(Out::WINDOWS, fields);
    }
}

impl OpenWindows {
    /// Counts the values of an item in the window at `position`.
    fn count(&mut self, position: usize, kept: KeptBytes) {
        self.listed_bytes += kept.listed;

        let window = &mut self.queue[position];
        let growth = kept.in_open.saturating_sub(window.edge_bytes);
        window.edge_bytes += growth;
        self.edge_bytes += growth;
    }
}

impl OpenWindow {
    /// Returns the values that its `list` metrics hold.
    fn listed(&self) -> impl Iterator<Item = &Value> {
        self.accumulators.iter().flat_map(|accumulator| match accumulator {
            Accumulator::List(values) => values.as_slice(),
            _ => &[],
        })
    }
}

/// Returns the position of the window with these bounds, or that at which it belongs.
fn position_of(windows: &VecDeque<OpenWindow>, (start, end): Bounds) -> Result<usize, usize> {
    windows.binary_search_by_key(&(end, start), |window| (window.end, window.start))
}

/// Returns the stored form of the `windows` of a key that has `held` values. That of any other key is just the list.
fn join_stored(windows: Value, held: Value) -> Value {
    value!({"windows": windows, "held": held})
}

fn split_stored(stored: &Value) -> Option<(&[Value], Option<&Value>)> {
    Some((stored.get("windows").unwrap_or(stored).as_list()?, stored.get("held")))
}

impl KeyedLogic for TimeWindows {
    type State = OpenWindows;

    fn settings(&self) -> Value {
        Value::list(vec![self.shape_name().into(), self.metrics.settings()])
    }

    fn converter(&self, stored: &Value) -> Option<StateConverter> {
        let [shape, metrics] = stored.as_list()? else { return None };
        if shape.as_str() != Some(self.shape_name()) {
            return None;
        }

        let change = MetricChange::between(metrics, &self.metrics.settings())?;
        let convert_window = |window: &Value, change: &MetricChange| {
            let (bounds, accumulators) = window.as_list()?.split_at_checked(2)?;
            Some(bounds.iter().cloned().chain(change.convert(accumulators)).collect::<Value>())
        };
        Some(Box::new(move |stored| {
            let (windows, held) = split_stored(stored)?;
            let windows: Value =
                windows.iter().map(|window| convert_window(window, &change)).collect::<Option<_>>()?;
            match held {
                Some(held) => Some(join_stored(windows, HeldValues::convert(held, &change)?)),
                None => Some(windows),
            }
        }))
    }

    fn describe(&self, windows: &OpenWindows, out: &Emitted) -> Value {
        let describe = |window: &OpenWindow| {
            let mut fields = Map::new();
            fields.insert("start", out.time(window.start));
            fields.insert("end", out.time(window.end));
            fields.extend(self.metrics.results(window.accumulators.clone()));
            Value::from(fields)
        };
        windows.queue.iter().map(describe).collect()
    }

    fn needs_time(&self) -> bool {
        true
    }

    fn fields(&self) -> Vec<Field> {
        self.metrics.fields()
    }

    fn leftover_output(&self, port: usize) -> Option<&'static str> {
        (port == LATE).then_some("late")
    }

    /// An item without values is a tick, which only advances the time.
    fn needs_no_key(&self, item: &Value) -> bool {
        self.metrics.lacks_all_fields(item)
    }

    fn state_bytes(&self, windows: &OpenWindows) -> u64 {
        let held_bytes = windows.held.as_ref().map_or(0, |held| held.bytes(&windows.queue));
        windows.queue.len() as u64 * self.window_bytes()
            + windows.listed_bytes
            + windows.edge_bytes
            + held_bytes
    }

    fn items_per_turn(&self) -> usize {
        /// So many updates of a metric take a few milliseconds.
        const UPDATES_PER_TURN: u64 = 1 << 17;

        let updates = self.overlap() * self.metrics.len() as u64;
        usize::try_from(UPDATES_PER_TURN.div_ceil(updates.max(1))).unwrap_or(usize::MAX)
    }

    fn on_item(&self, slot: &mut Option<OpenWindows>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        if *event.key == Key::Null && !self.key.is_empty() {
            return Ok(());
        }
        let values = self.metrics.read(&event.item.value)?;
        let kept = self.kept_bytes(&values);
        self.check_room(slot.as_ref(), event, kept, out)?;

        let windows = slot.get_or_insert_default();
        let is_too_old = self.held().is_some_and(|held| held.take_values(windows, event, &values));
        let is_late = match &self.shape {
            WindowShape::Spans(spans) => self.add_to_spans(spans, windows, event, (&values, kept)),
            WindowShape::Session(gap) => self.add_to_session(*gap, windows, event, (&values, kept)),
        };
        slot.take_if(|windows| self.due(windows).is_none());
        if (is_late? || is_too_old) && self.has_event_time {
            out.mark_late(LATE);
        }
        Ok(())
    }

    fn due(&self, windows: &OpenWindows) -> Option<Micros> {
        match self.held() {
            Some(held) => held.next_end(windows),
            None => windows.queue.front().map(|window| self.closes_at(window)),
        }
    }

    /// Closes one window at a time, so that the windows of all keys leave in the order of their ends.
    fn on_timer(&self, slot: &mut Option<OpenWindows>, key: &Key, now: Micros, out: &mut Emitted) {
        let Some(windows) = slot else { return };
        match self.held() {
            Some(held) => held.close_next(windows, key, now, out),
            None => self.close_first(windows, key, out),
        }
        slot.take_if(|windows| self.due(windows).is_none());
    }

    fn on_end(&self, mut windows: OpenWindows, key: &Key, out: &mut Emitted) {
        if let Some(held) = self.held() {
            held.hold_until_end(&mut windows, key, out);
        }
        for window in windows.queue {
            self.emit(window, key, out);
        }
    }

    fn merge(&self, windows: &mut OpenWindows, older: OpenWindows) -> bool {
        windows.listed_bytes += older.listed_bytes;
        windows.edge_bytes += older.edge_bytes;
        let windows = &mut windows.queue;
        let mut all: Vec<OpenWindow> = older.queue.into_iter().chain(windows.drain(..)).collect();
        all.sort_by_key(|window| (window.start, window.end));

        for window in all {
            let belongs_to = |last: &&mut OpenWindow| match self.shape {
                WindowShape::Session(gap) => window.start <= last.end + gap,
                WindowShape::Spans(_) => window.start == last.start,
            };
            match windows.back_mut().filter(belongs_to) {
                Some(last) => {
                    last.end = last.end.max(window.end);
                    last.edge_bytes += window.edge_bytes;
                    self.metrics.merge(&mut last.accumulators, window.accumulators);
                }
                None => windows.push_back(window),
            }
        }
        true
    }

    fn encode(&self, windows: &OpenWindows) -> Result<Value> {
        let encode = |window: &OpenWindow| -> Value {
            [window.start.into(), window.end.into()]
                .into_iter()
                .chain(window.accumulators.iter().map(Accumulator::encode))
                .collect()
        };
        let encoded = windows.queue.iter().map(encode).collect();
        match &windows.held {
            Some(held) => Ok(join_stored(encoded, keyed::encode(held)?)),
            None => Ok(encoded),
        }
    }

    fn decode(&self, stored: &Value) -> Option<OpenWindows> {
        let decode = |window: &Value| {
            let [start, end, stored @ ..] = window.as_list()? else { return None };
            let accumulators: Box<[Accumulator]> = self
                .metrics
                .empty()
                .iter()
                .zip(stored)
                .map(|(empty, stored)| empty.decode(stored))
                .collect::<Option<_>>()?;

            let kept =
                accumulators.iter().map(|metric| metric.kept_values().first().cloned().unwrap_or_default());
            let edge_bytes = self.kept_bytes(&kept.collect::<Vec<_>>()).in_new;
            Some(OpenWindow { start: start.as_i64()?, end: end.as_i64()?, accumulators, edge_bytes })
        };

        let (windows, held) = split_stored(stored)?;
        let held = match held.filter(|_| self.holding.is_some()) {
            Some(held) => Some(keyed::decode(held)?),
            None => None,
        };
        let queue: VecDeque<OpenWindow> = windows.iter().map(decode).collect::<Option<_>>()?;
        let listed_bytes = self.listed_bytes(queue.iter().flat_map(OpenWindow::listed));
        let edge_bytes = queue.iter().map(|window| window.edge_bytes).sum();
        Some(OpenWindows { queue, held, listed_bytes, edge_bytes })
    }
}
