//! `Window`: splits a list or a stream into windows, by count or by time.
//!
//! ```text
//! size 3, step 3:  [a b c] [d e f] [g]        size 3, step 2:  [a b c] [c d e] [e f g]
//! length 4:        |a b . c|. d e .|          gap 1:           [a b] . [c] . [d e]
//! ```

mod by_count;
mod by_time;
mod durable;
mod held;
#[cfg(test)]
mod held_tests;
mod metrics;
mod plain;
mod result_names;
mod spans;
#[cfg(test)]
mod time_tests;

use std::{collections::VecDeque, sync::Arc};

use kailash_core::{
    Error, Kind, Result, Value,
    node::{
        Body, BuildContext, Context, Inputs, NodeType, Outcome, Output, Outputs, Setup, Spec, Stage,
        StateSetting, StateSpec,
    },
    ports, value,
};
use kailash_nodes_kit::{field::CANCEL_CHECK_ITEMS, seconds::SECOND};

use self::{
    by_count::CountWindows,
    by_time::{TimeWindows, WindowShape},
    durable::DurableWindow,
    held::Holding,
    metrics::WindowMetrics,
    plain::PlainWindows,
    spans::{CalendarConfig, Spans},
};
use super::metric::{MetricConfig, MetricOp, Metrics};
use crate::keyed::{Clocks, EventTime, KeyedSettings, Micros, Seconds, TimeBase, keyed_config, value_bytes};

keyed_config! {
    /// Splits items into windows. Set one of `size`, `length`, `calendar` and `gap`.
    pub(crate) struct WindowNode {
        /// The number of items in a window.
        #[serde(default)]
        size: Option<usize>,
        /// The number of items between the starts of two consecutive windows. Defaults to `size`.
        #[serde(default)]
        step: Option<usize>,
        /// Whether trailing items that are in no full window of `size` form a shorter last window.
        #[serde(default = "default_partial")]
        partial: bool,
        /// The duration of a window, such as 60 or `5m`. Windows start at its multiples since 1970.
        #[serde(default)]
        length: Option<Seconds>,
        /// The time between the starts of two windows of `length`, for sliding ones. Defaults to `length`.
        #[serde(default)]
        every: Option<Seconds>,
        /// Windows that follow the clocks of `timezone`: `hour`, `day`, `week` (from Monday), `month`, `year`, an equal
        /// part of a day such as `8h`, or the borders of each day, as in `["06:00", "14:00", "22:00"]`.
        #[serde(default)]
        calendar: Option<CalendarConfig>,
        /// By how much the windows of `length` or `calendar` start later, such as `6h` for a day from 06:00.
        #[serde(default)]
        offset: Option<Seconds>,
        /// For sessions: the longest pause between two items of one window.
        #[serde(default)]
        gap: Option<Seconds>,
        /// With `time`, how far the newest item must be past the end of a window before that closes. Defaults to 15 s,
        /// and in a run to the end of the input.
        #[serde(default)]
        lateness: Option<Seconds>,
        /// With `time`, the silence after which time passes without items. Defaults to 30 s, or to `lateness` if
        /// that is set, and at least 1 s.
        #[serde(default)]
        idle: Option<Seconds>,
        /// With `time`, whose items close the windows of a key. Defaults to `key`, and to `all` without a key or
        /// behind merged sources.
        #[serde(default)]
        close_by: Option<CloseBy>,
        /// The metrics of a window, as for `Aggregate`. Windows by time default to `count`, and those of `size` to their
        /// items.
        #[serde(default)]
        metrics: Option<Metrics>,
        /// For metrics that are weighted by time: how long a value holds without a newer one. By default it holds for ever,
        /// and its key gets each following window.
        #[serde(default)]
        max_hold: Option<Seconds>,
        /// Whether a key also gets the windows of `length` or `calendar` in which it has no item and no value, until it
        /// expires.
        #[serde(default)]
        emit_empty: bool,
    }
}

/// Whose items close the windows of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
enum CloseBy {
    All,
    Key,
}

fn default_partial() -> bool {
    true
}

/// The default of `lateness`, which covers inexact clocks and uploads in batches. That of `idle` is twice as long.
/// With shorter ones the simulated plant loses readings, and longer ones delay each result for a small gain.
const DEFAULT_LATENESS: Micros = 15 * SECOND;

const MAX_WINDOW_SIZE: usize = 1_000_000;
/// The maximum number of sliding windows that one item is added to.
const MAX_OVERLAP: i64 = 3600;

/// The open windows by key, or the items of a window by count that has neither a key nor metrics.
fn state_spec() -> StateSpec {
    let spans = ["length", "every", "calendar", "offset", "timezone", "close_by"].map(StateSetting::Fixed);
    let modes = ["time", "size", "gap", "expire"].map(StateSetting::Mode);
    let state = StateSpec::new(&["key/", "item/"]).by_key("key").shaped_by(spans).shaped_by(modes);
    state.shaped_by([StateSetting::Converted("step"), StateSetting::Entries("metrics")])
}

ports! {
    inputs In {
        DATA as Data: required(
            Kind::List,
            "The items. One whose key is null only advances the time.",
        ).streaming(),
    }
    outputs Out {
        WINDOWS: new(
            Kind::List,
            "The windows: maps of the key's fields, the metrics, and `start` and `end`. Those of `size` have `index` \
             (from 0) and `items` instead. With `time` there is a second output, `late`.",
        ).streaming(),
    }
}

impl NodeType for WindowNode {
    fn spec() -> Spec {
        Spec::new(
            "Window",
            "data",
            "Splits items into windows by count or by time, and computes their metrics.",
        )
        .ports(In)
        .ports(Out)
        .state(state_spec())
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.check_combination()?;
        let settings = self.keyed_settings()?;
        settings.warn(setup);
        result_names::check_key(self, settings.keys[0].names())?;
        let is_taken = |name: &str| {
            settings.keys[0].names().any(|key| key == name)
                || if self.size.is_some() { name == "index" } else { matches!(name, "start" | "end") }
        };
        if let Some(metrics) = &self.metrics {
            metrics.check(self.has_spans(), is_taken)?;
            for (name, when) in
                metrics.0.iter().filter_map(|(name, metric)| Some((name, metric.when.as_ref()?)))
            {
                setup.expression(&format!("metrics.{name}.when"), when)?;
            }
        }
        self.holding()?;
        if self.size.is_some() {
            return self.count().map(drop);
        }
        if self.time.is_some() {
            let late = Output::new("late", Kind::List, "The items that came after their windows had closed.")
                .streaming();
            setup.ports.outputs = setup.ports.outputs.iter().cloned().chain([late]).collect();
        }
        self.shape(&settings).map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let mut settings = self.keyed_settings()?;
        let key = settings.keys[0].clone();
        let metrics = self.metrics.as_ref().map(WindowMetrics::new).transpose()?.map(Arc::new);
        if self.size.is_some() {
            let count = self.count()?;
            let is_plain = key.is_empty() && metrics.is_none() && self.expire.is_none();
            return Ok(if is_plain {
                count.body()
            } else {
                settings.body(CountWindows { count, key, metrics }, Out::LEN)
            });
        }
        let shape = self.shape(&settings)?;
        match (&mut settings.time, &shape) {
            (TimeBase::Event(event), _) => self.shape_time(event)?,
            (base, WindowShape::Spans(_)) => *base = TimeBase::ForwardWall,
            (_, WindowShape::Session(_)) => {}
        }
        // A key that expired in the stage would end its open window early, so the windows see to that themselves.
        settings.expire = None;

        let count = MetricConfig { op: MetricOp::Count, field: None, when: None, unit: None };
        let metrics = match metrics {
            Some(metrics) => metrics,
            None => Arc::new(WindowMetrics::new(&Metrics(vec![("count".into(), count)]))?),
        };
        let has_event_time = self.time.is_some();
        Ok(settings.body(
            TimeWindows { shape, key, metrics, has_event_time, holding: self.holding()? },
            Out::LEN + usize::from(has_event_time),
        ))
    }
}

impl WindowNode {
    fn has_spans(&self) -> bool {
        self.length.is_some() || self.calendar.is_some()
    }

    fn shape_time(&self, time: &mut EventTime) -> Result<()> {
        time.lateness = Some(self.lateness.map_or(DEFAULT_LATENESS, |lateness| lateness.0));
        time.waits_for_end = self.lateness.is_none();
        time.idle = match self.idle {
            Some(idle) => Some(idle.positive("idle")?),
            None => self.lateness.is_none().then_some(2 * DEFAULT_LATENESS),
        };
        time.clocks = match self.close_by {
            Some(CloseBy::Key) => Clocks::ByKey,
            None if self.key.is_some() => Clocks::Fitting,
            Some(CloseBy::All) | None => Clocks::Shared,
        };
        Ok(())
    }

    fn has_weighted_metric(&self) -> bool {
        self.metrics.iter().flat_map(|metrics| &metrics.0).any(|(_, metric)| metric.op.is_weighted())
    }

    /// Returns how a key continues without items, if it does.
    fn holding(&self) -> Result<Option<Holding>> {
        if !self.emit_empty && !self.has_weighted_metric() {
            return Ok(None);
        }
        Ok(Some(Holding {
            max_hold: self.max_hold.map(|limit| limit.positive("max_hold")).transpose()?,
            emits_empty: self.emit_empty,
            expire: self.expire.map(|expire| expire.0),
        }))
    }

    /// Refuses a parameter that would have no effect.
    fn check_combination(&self) -> Result<()> {
        let kinds = [self.size.is_some(), self.length.is_some(), self.calendar.is_some(), self.gap.is_some()];
        if kinds.iter().filter(|is_set| **is_set).count() != 1 {
            return Err(Error::invalid(
                "window.size",
                "set exactly one of `size`, `length`, `calendar` and `gap`",
            ));
        }
        let [has_size, has_length, has_calendar, _] = kinds;
        let has_unit = has_calendar && !matches!(self.calendar, Some(CalendarConfig::Borders(_)));
        let dependent = [
            ("step", self.step.is_some(), has_size, "`size`"),
            ("every", self.every.is_some(), has_length, "`length`"),
            ("offset", self.offset.is_some(), has_length || has_unit, "`length`, or `calendar` with a unit"),
            (
                "max_hold",
                self.max_hold.is_some(),
                self.has_weighted_metric(),
                "a metric that is weighted by time",
            ),
            ("emit_empty", self.emit_empty, self.has_spans(), "`length` or `calendar`"),
            ("time", self.time.is_some(), !has_size, "a window by time"),
            (
                "expire",
                self.expire.is_some(),
                has_size || self.emit_empty,
                "`size` or `emit_empty`; other keys end with their windows",
            ),
            ("lateness", self.lateness.is_some(), self.time.is_some(), "`time`"),
            ("idle", self.idle.is_some(), self.time.is_some(), "`time`"),
            ("close_by", self.close_by == Some(CloseBy::Key), self.time.is_some(), "`time`"),
        ];
        match dependent.into_iter().find(|(_, is_set, is_allowed, _)| *is_set && !is_allowed) {
            Some((name, .., needs)) => {
                Err(Error::invalid("config.invalid", format!("`{name}` needs {needs}")).at(name))
            }
            None => Ok(()),
        }
    }

    fn count(&self) -> Result<WindowCount> {
        let Some(size) = self.size.filter(|size| (1..=MAX_WINDOW_SIZE).contains(size)) else {
            let message = format!("`size` must be between 1 and {MAX_WINDOW_SIZE}");
            return Err(Error::invalid("window.size", message).at("size"));
        };
        if self.step == Some(0) {
            return Err(Error::invalid("window.step", "`step` must be at least 1").at("step"));
        }
        Ok(WindowCount { size, step: self.step.unwrap_or(size), partial: self.partial })
    }

    fn shape(&self, settings: &KeyedSettings) -> Result<WindowShape> {
        let offset = self.offset.unwrap_or_default().0;
        if let Some(calendar) = &self.calendar {
            return calendar.spans(settings.zone.clone(), offset).map(WindowShape::Spans);
        }
        let Some(length) = self.length else {
            return self.gap.unwrap_or_default().positive("gap").map(WindowShape::Session);
        };
        let length = length.positive("length")?;
        let every = self.every.map_or(Ok(length), |every| every.positive("every"))?;
        if length / every > MAX_OVERLAP {
            return Err(Error::invalid(
                "window.step",
                format!("`length` may be at most {MAX_OVERLAP} times `every`"),
            )
            .at("every"));
        }
        Ok(WindowShape::Spans(Spans::Fixed { length, every, offset }))
    }
}

/// The shape of windows by count.
#[derive(Clone, Copy, Debug)]
struct WindowCount {
    size: usize,
    step: usize,
    partial: bool,
}

impl WindowCount {
    /// Returns the body for windows without a key and metrics, whose checkpoints write only the new items.
    fn body(self) -> Body {
        let split_list = move |mut inputs: Inputs, cx: &Context| {
            let mut buffer = WindowBuffer::new(self);
            let mut windows = Vec::new();
            for (index, item) in inputs.list(In::DATA)?.into_iter().enumerate() {
                if index % CANCEL_CHECK_ITEMS == 0 {
                    cx.check()?;
                }
                windows.extend(buffer.push(item));
                buffer.check_size(windows.len(), cx)?;
            }
            windows.extend(buffer.partial_window());
            Ok(Outcome::Done(Outputs::one(windows)))
        };
        let stage = move |_: Inputs, cx: &Context| -> Result<Box<dyn Stage>> {
            let windows = PlainWindows::new(self, cx);
            if cx.is_behind_durable_link() {
                return Ok(Box::new(DurableWindow::new(windows)));
            }
            Ok(Box::new(windows))
        };
        Body::compute(split_list).with_stage(stage)
    }
}

/// Buffers the items that later windows need.
struct WindowBuffer {
    size: usize,
    step: usize,
    partial: bool,
    buffered: VecDeque<Value>,
    /// The memory of the buffered items.
    bytes: u64,
    /// The number of items to skip before the next window starts.
    skip: usize,
    /// The number of buffered items that were already part of a full window.
    seen: usize,
    index: u64,
}

impl WindowBuffer {
    fn new(WindowCount { size, step, partial }: WindowCount) -> Self {
        let buffered = VecDeque::new();
        Self { size, step, partial, buffered, bytes: 0, skip: 0, seen: 0, index: 0 }
    }

    fn push(&mut self, item: Value) -> Option<Value> {
        if self.skip > 0 {
            self.skip -= 1;
            return None;
        }
        self.keep(item);
        if self.buffered.len() < self.size {
            return None;
        }

        let window = self.next_window();
        let evicted = self.step.min(self.size);
        if evicted == self.buffered.len() {
            self.buffered.clear();
            self.bytes = 0;
        } else {
            self.bytes -= self.buffered.drain(..evicted).map(|item| value_bytes(&item)).sum::<u64>();
        }
        self.skip = self.step - evicted;
        self.seen = self.buffered.len();
        Some(window)
    }

    /// Buffers `item` without completing a window.
    fn keep(&mut self, item: Value) {
        self.bytes += value_bytes(&item);
        self.buffered.push_back(item);
    }

    /// Returns the memory that `item` would add. One that is skipped, or that completes a window, adds none.
    fn growth_with(&self, item: &Value) -> u64 {
        let stays = self.skip == 0 && self.buffered.len() + 1 < self.size;
        if stays { value_bytes(item) } else { 0 }
    }

    /// Fails if `count` windows exceed the memory limit. With overlap, each item appears in many windows.
    fn check_size(&self, count: usize, cx: &Context) -> Result<()> {
        cx.check_value_bytes(
            "the windows",
            (count as u64).saturating_mul((self.size * size_of::<Value>()) as u64),
        )
    }

    fn partial_window(&mut self) -> Option<Value> {
        (self.partial && self.buffered.len() > self.seen).then(|| self.next_window())
    }

    fn next_window(&mut self) -> Value {
        let items: Value = self.buffered.iter().cloned().collect();
        self.index += 1;
        value!({"index": (self.index - 1), "items": items})
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest};
    use proptest::prelude::*;

    use super::*;

    fn node(config: Value) -> Result<NodeTest> {
        NodeTest::new::<WindowNode>(config, &Services::default())
    }

    async fn windows(config: Value, count: i64) -> Vec<Vec<i64>> {
        let data: Value = (0..count).map(Value::from).collect();
        let outputs = node(config).unwrap().run(value!({"data": data})).await.unwrap();
        let windows = outputs.get("windows").and_then(Value::as_list).unwrap().iter().enumerate();
        let items = |(i, window): (usize, &Value)| {
            assert_eq!(window.get("index"), Some(&value!(i)));
            let items = window.get("items").and_then(Value::as_list).unwrap();
            items.iter().map(|item| item.as_i64().unwrap()).collect()
        };
        windows.map(items).collect()
    }

    #[tokio::test]
    async fn windows_tumble_overlap_or_leave_gaps() {
        assert_eq!(windows(value!({"size": 2}), 5).await, [vec![0, 1], vec![2, 3], vec![4]]);
        assert_eq!(windows(value!({"size": 2, "partial": false}), 3).await, [[0, 1]]);
        assert_eq!(windows(value!({"size": 3, "step": 1}), 5).await, [[0, 1, 2], [1, 2, 3], [2, 3, 4]]);
        assert_eq!(windows(value!({"size": 2, "step": 3}), 7).await, [vec![0, 1], vec![3, 4], vec![6]]);
        assert!(windows(value!({"size": 2}), 0).await.is_empty());
    }

    #[test]
    fn zero_size_and_step_are_rejected() {
        let message = |config| node(config).err().unwrap().message().to_owned();
        assert!(message(value!({"size": 0})).contains("window.size"));
        assert!(message(value!({"size": 1, "step": 0})).contains("window.step"));
    }

    proptest! {
        #[test]
        fn stream_and_list_have_the_same_result(
            count in 0_i64..60, size in 1_usize..8, step in 1_usize..10, batch in 1_usize..9,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let node = node(value!({"size": size, "step": step})).unwrap();
                let items: Vec<Value> = (0..count).map(Value::from).collect();
                let listed = node.run(value!({"data": (items.clone())})).await.unwrap();
                let batches = items.chunks(batch).map(<[Value]>::to_vec).collect();
                let streamed = node.stream(value!({}), batches).await.unwrap();
                assert_eq!(Some(&Value::list(streamed.items[0].clone())), listed.get("windows"));
            });
        }
    }
}
