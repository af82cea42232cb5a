//! `Window` by time: tumbling, sliding and calendar windows, and sessions. An open window holds only its metrics.

use std::sync::Arc;

use kailash_core::{Map, Result, Value};
use kailash_nodes_kit::field::Field;

use super::{metrics::WindowMetrics, spans::Spans};
use crate::{
    keyed::{Emitted, Event, Key, KeyReader, KeyedLogic, Micros, StateConverter},
    list::metric::{Accumulator, MetricChange},
};

const WINDOWS: usize = 0;
const LATE: usize = 1;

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
}

/// A window with items. The end of a session is the time of its last item.
pub(super) struct OpenWindow {
    start: Micros,
    end: Micros,
    accumulators: Box<[Accumulator]>,
}

impl TimeWindows {
    fn shape_name(&self) -> &'static str {
        if matches!(self.shape, WindowShape::Session(_)) { "sessions" } else { "spans" }
    }

    fn closes_at(&self, window: &OpenWindow) -> Micros {
        if let WindowShape::Session(gap) = self.shape { window.end + gap + 1 } else { window.end }
    }

    fn open(&self, windows: &mut Vec<OpenWindow>, position: usize, start: Micros, end: Micros) {
        // Most keys have one window, for which the usual growth would reserve four.
        windows.reserve_exact(usize::from(windows.is_empty()));
        windows.insert(position, OpenWindow { start, end, accumulators: self.metrics.empty() });
    }

    /// Adds the item to each of its windows that is open. Returns whether it has come too late for all.
    fn add_to_spans(
        &self,
        spans: &Spans,
        windows: &mut Vec<OpenWindow>,
        event: Event<'_>,
        values: &[Value],
    ) -> Result<bool> {
        let mut is_late = None;
        for (start, end) in spans.containing(event.time)? {
            if end <= event.watermark {
                is_late.get_or_insert(true);
                continue;
            }
            is_late = Some(false);
            let position = windows.binary_search_by_key(&(end, start), |window| (window.end, window.start));
            position.err().into_iter().for_each(|position| self.open(windows, position, start, end));
            self.metrics.add(
                &mut windows[position.unwrap_or_else(|new| new)].accumulators,
                values,
                event.time,
            )?;
        }
        Ok(is_late.unwrap_or(false))
    }

    /// Adds the item to its session, which may unite two. Returns whether it has come too late.
    fn add_to_session(
        &self,
        gap: Micros,
        windows: &mut Vec<OpenWindow>,
        event: Event<'_>,
        values: &[Value],
    ) -> Result<bool> {
        let time = event.time;
        let position = windows.partition_point(|window| window.end + gap < time);
        let next = windows.get(position);
        // Before the watermark, an item might belong to a session that is closed.
        if time < event.watermark && next.is_none_or(|window| time < window.start) {
            return Ok(true);
        }
        if next.is_none_or(|window| time < window.start - gap) {
            self.open(windows, position, time, time);
        }
        let later = windows
            .get(position + 1)
            .is_some_and(|later| later.start - gap <= time)
            .then(|| windows.remove(position + 1));
        let session = &mut windows[position];
        self.metrics.add(&mut session.accumulators, values, time)?;
        session.start = session.start.min(time);
        session.end = session.end.max(time);
        if let Some(later) = later {
            session.end = later.end;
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
        out.push(WINDOWS, fields);
    }
}

impl KeyedLogic for TimeWindows {
    /// In the order in which they close.
    type State = Vec<OpenWindow>;

    fn settings(&self) -> Value {
        Value::list(vec![self.shape_name().into(), self.metrics.settings()])
    }

    fn converter(&self, stored: &Value) -> Option<StateConverter> {
        let [shape, metrics] = stored.as_list()? else { return None };
        if shape.as_str() != Some(self.shape_name()) {
            return None;
        }

        let change = MetricChange::between(metrics, &self.metrics.settings())?;
        let convert_window = move |window: &Value| {
            let (bounds, accumulators) = window.as_list()?.split_at_checked(2)?;
            Some(bounds.iter().cloned().chain(change.convert(accumulators)).collect::<Value>())
        };
        Some(Box::new(move |windows| windows.as_list()?.iter().map(&convert_window).collect()))
    }

    fn describe(&self, windows: &Vec<OpenWindow>, out: &Emitted) -> Value {
        let describe = |window: &OpenWindow| {
            let mut fields = Map::new();
            fields.insert("start", out.time(window.start));
            fields.insert("end", out.time(window.end));
            fields.extend(self.metrics.results(window.accumulators.clone()));
            Value::from(fields)
        };
        windows.iter().map(describe).collect()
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

    fn on_item(&self, slot: &mut Option<Vec<OpenWindow>>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        if *event.key == Key::Null && !self.key.is_empty() {
            return Ok(());
        }
        let values = self.metrics.read(&event.item.value)?;
        let windows = slot.get_or_insert_default();
        let is_late = match &self.shape {
            WindowShape::Spans(spans) => self.add_to_spans(spans, windows, event, &values),
            WindowShape::Session(gap) => self.add_to_session(*gap, windows, event, &values),
        };
        slot.take_if(|windows| windows.is_empty());
        if is_late? && self.has_event_time {
            out.push_late(LATE, event.item.clone());
        }
        Ok(())
    }

    fn due(&self, windows: &Vec<OpenWindow>) -> Option<Micros> {
        windows.first().map(|window| self.closes_at(window))
    }

    fn on_timer(&self, slot: &mut Option<Vec<OpenWindow>>, key: &Key, _: Micros, out: &mut Emitted) {
        // One at a time, so that the windows of all keys leave in the order of their ends.
        slot.iter_mut().for_each(|windows| self.emit(windows.remove(0), key, out));
        slot.take_if(|windows| windows.is_empty());
    }

    fn on_end(&self, windows: Vec<OpenWindow>, key: &Key, out: &mut Emitted) {
        windows.into_iter().for_each(|window| self.emit(window, key, out));
    }

    fn merge(&self, windows: &mut Vec<OpenWindow>, mut older: Vec<OpenWindow>) -> bool {
        older.append(windows);
        older.sort_by_key(|window| (window.start, window.end));

        for window in older {
            let belongs_to = |last: &&mut OpenWindow| match self.shape {
                WindowShape::Session(gap) => window.start <= last.end + gap,
                WindowShape::Spans(_) => window.start == last.start,
            };
            match windows.last_mut().filter(belongs_to) {
                Some(last) => {
                    last.end = last.end.max(window.end);
                    self.metrics.merge(&mut last.accumulators, window.accumulators);
                }
                None => windows.push(window),
            }
        }
        true
    }

    fn encode(&self, windows: &Vec<OpenWindow>) -> Result<Value> {
        let encode = |window: &OpenWindow| -> Value {
            [window.start.into(), window.end.into()]
                .into_iter()
                .chain(window.accumulators.iter().map(Accumulator::encode))
                .collect()
        };
        Ok(windows.iter().map(encode).collect())
    }

    fn decode(&self, stored: &Value) -> Option<Vec<OpenWindow>> {
        let decode = |window: &Value| {
            let [start, end, stored @ ..] = window.as_list()? else { return None };
            let accumulators = self
                .metrics
                .empty()
                .iter()
                .zip(stored)
                .map(|(empty, stored)| empty.decode(stored))
                .collect::<Option<_>>()?;
            Some(OpenWindow { start: start.as_i64()?, end: end.as_i64()?, accumulators })
        };
        stored.as_list()?.iter().map(decode).collect()
    }
}
