//! `Fuse`: joins items of several streams by their timestamps, or [by a key](by_key) within a time.
//!
//! ```text
//! camera  10   43   76  109
//! lidar     12        80  111        slop 0.005 s
//!         └─┘        └──┘ └──┘       one item for each group; 43 is unmatched
//! ```
//! The node compares the oldest item of each stream. If they are within the slop of each other, they form a group.
//! Otherwise the oldest is unmatched and is dropped. The queues are bounded, so a dead stream does not make the others
//! use unbounded memory.

mod by_key;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    exec::Timestamp,
    expr::Expr,
    node::{
        Body, BuildContext, Context, Emit, Input, Inputs, Item, NodeType, Origin, Output, Outputs, Ports,
        Setup, Spec, Stage, StageState, TextSyntax,
    },
};
use kailash_nodes_kit::seconds::{check_seconds, seconds};
use schemars::JsonSchema;
use serde::Deserialize;

use self::by_key::KeyedFuse;
use crate::keyed::{self, EventTime, KeyConfig, KeyReader, KeyedSettings, Seconds, TimeBase};

/// Joins items of several streams that were created at about the same time.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fuse {
    /// The names of the inputs, one per stream; 2 to 8 names.
    streams: Vec<Text>,
    /// Maximum time between the items of a group, in seconds.
    #[serde(default = "default_slop")]
    slop: f64,
    /// Maximum number of queued items per stream and key; beyond it, the oldest is unmatched.
    #[serde(default = "default_max_waiting")]
    max_waiting: usize,
    /// An expression for the key that the items of a group share, or a map with one for each stream. Each item joins
    /// one group. It needs `within`, and adds the output `unmatched`: maps of one item under the name of its stream.
    #[serde(default)]
    key: Option<KeyConfig>,
    /// With `key`, the maximum time between the items of a group, such as `10m`. After it, an item is unmatched.
    #[serde(default)]
    within: Option<Seconds>,
    /// With `key`, an expression for the time of an item, or a map with one for each stream. If omitted, it is the time
    /// at which the node takes the item.
    #[serde(default)]
    time: Option<KeyConfig>,
    /// With `time`, how much longer an item waits for partners that are out of order.
    #[serde(default)]
    lateness: Seconds,
    /// The maximum number of keys with waiting items. An item with a further key fails.
    #[serde(default = "keyed::default_max_keys")]
    max_keys: usize,
}

fn default_slop() -> f64 {
    0.1
}

fn default_max_waiting() -> usize {
    1000
}

impl NodeType for Fuse {
    fn spec() -> Spec {
        let summary = "Joins items of several streams that are close in time, with or without a common key.";
        Spec::new("Fuse", "stream", summary).config_ports().outputs([
            Output::new("groups", Kind::List, "Maps with one item from each stream, keyed by input name.")
                .streaming(),
            Output::new("alone", Kind::Int, "The number of unmatched items, if there is no `key`."),
        ])
    }

    fn syntax(parameter: &str) -> TextSyntax {
        keyed::syntax(parameter, &[])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "slop", self.slop);
        let is_invalid =
            |(index, name): (usize, &Text)| self.streams[..index].contains(name) || name.is_empty();
        if !(2..=8).contains(&self.streams.len()) || self.streams.iter().enumerate().any(is_invalid) {
            let error = Error::invalid("fuse.streams", "`streams` must be 2 to 8 distinct names");
            return Err(error.at("streams").with_hint("streams: [camera, lidar]"));
        }
        if self.max_waiting == 0 {
            return Err(Error::invalid("fuse.waiting", "`max_waiting` must be at least 1").at("max_waiting"));
        }
        let input = |name: &Text| Input::required(name, Kind::List, "Items of one stream.").streaming();
        let inputs = self.streams.iter().map(input).collect();
        setup.ports = Ports { inputs, ..setup.ports.clone() };
        if let Some((settings, _)) = self.by_key()? {
            settings.warn(setup);
            let unmatched =
                Output::new("unmatched", Kind::List, "The items that found no partner in time.").streaming();
            setup.ports.outputs = setup.ports.outputs.iter().cloned().chain([unmatched]).collect();
        }
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        if let Some((settings, logic)) = self.by_key()? {
            return Ok(settings.body(logic, by_key::UNMATCHED + 1));
        }
        let fuse = self.clone();
        let slop = seconds(self.slop)?;
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            let waiting = vec![VecDeque::new(); fuse.streams.len()];
            Ok(Box::new(FuseStage {
                streams: fuse.streams.clone(),
                slop,
                max_waiting: fuse.max_waiting,
                waiting,
                unmatched: 0,
                next_number: 0,
                state: StageState::default(),
                is_saved: false,
            }) as Box<dyn Stage>)
        }))
    }
}

impl Fuse {
    /// Returns the settings of a node with a `key`.
    fn by_key(&self) -> Result<Option<(KeyedSettings, KeyedFuse)>> {
        let (key, within) = match (&self.key, self.within) {
            (Some(key), Some(within)) => (key, within.positive("within")?),
            (None, None) if self.time.is_none() => return Ok(None),
            _ => {
                return Err(Error::invalid(
                    "fuse.key",
                    "`key` and `within` need each other, and `time` needs both",
                ));
            }
        };
        let mut settings = KeyedSettings::new(None, None, None, None, self.max_keys)?;
        let keys = self.for_each_stream(key, "key")?.into_iter().map(|key| {
            KeyReader::new(Some(&key)).map(|mut reader| {
                reader.is_matched = true;
                reader
            })
        });
        settings.keys = keys.collect::<Result<_>>()?;
        if let Some(time) = &self.time {
            let expressions = self.for_each_stream(time, "time")?.into_iter().map(|time| match time {
                KeyConfig::One(source) => Expr::compile(&source).map(Arc::new),
                _ => Err(Error::invalid("fuse.key", "a stream has one time")),
            });
            let expressions = expressions.collect::<Result<_>>().map_err(|error| error.at("time"))?;
            settings.time =
                TimeBase::Event(EventTime { expressions, lateness: Some(self.lateness.0), idle: None });
        }
        Ok(Some((
            settings,
            KeyedFuse { streams: self.streams.clone(), within, max_waiting: self.max_waiting },
        )))
    }

    /// Returns the value of `parameter` for each stream.
    fn for_each_stream(&self, config: &KeyConfig, parameter: &'static str) -> Result<Vec<KeyConfig>> {
        let KeyConfig::Named(by_stream) = config else { return Ok(vec![config.clone(); self.streams.len()]) };
        let of_stream = |stream: &Text| {
            let missing = || {
                Error::invalid(
                    "fuse.key",
                    format!("`{parameter}` has no expression for the stream `{stream}`"),
                )
            };
            by_stream.get(stream).and_then(keyed::decode).ok_or_else(|| missing().at(parameter))
        };
        self.streams.iter().map(of_stream).collect()
    }
}

/// The state keys: the number of unmatched items, and the prefix that the number of a queued item follows.
const UNMATCHED_KEY: &str = "unmatched";
const ITEM_PREFIX: &str = "item/";

/// A queued item in the state: its stream, its time, the id of its origin, its metadata and its value.
type StoredItem = (Text, i64, Option<u64>, Option<Map>, Value);

#[derive(Clone)]
struct QueuedItem {
    at: Timestamp,
    item: Item,
    number: u64,
}

struct FuseStage {
    streams: Vec<Text>,
    slop: Duration,
    max_waiting: usize,
    /// The queued items of each stream, oldest first.
    waiting: Vec<VecDeque<QueuedItem>>,
    unmatched: u64,
    next_number: u64,
    state: StageState,
    /// Whether checkpoints save the state. Only then does it mirror the queues.
    is_saved: bool,
}

impl FuseStage {
    fn push(&mut self, port: usize, at: Timestamp, item: Item) -> Result<()> {
        let number = self.next_number;
        self.next_number += 1;
        if self.is_saved {
            let stored = (
                &self.streams[port],
                at.unix_micros(),
                item.origin.map(|origin| origin.id),
                item.meta.as_deref(),
                &item.value,
            );
            self.state.set(format!("{ITEM_PREFIX}{number}"), keyed::encode(&stored)?);
        }
        self.waiting[port].push_back(QueuedItem { at, item, number });
        Ok(())
    }

    fn pop(&mut self, port: usize) -> Option<Item> {
        let QueuedItem { item, number, .. } = self.waiting[port].pop_front()?;
        if self.is_saved {
            self.state.remove(&format!("{ITEM_PREFIX}{number}"));
        }
        Some(item)
    }

    fn drop_oldest(&mut self, port: usize) {
        self.unmatched += u64::from(self.pop(port).is_some());
    }

    /// Clears the queue of a stream whose next item has timestamp `at`, if the clock was set back. The queued items
    /// would seem newer than all later ones, and no group would form until they were evicted.
    fn clear_after_clock_jump(&mut self, port: usize, at: Timestamp) {
        const MIN_JUMP: Duration = Duration::from_secs(1);
        if self.waiting[port].back().is_some_and(|last| last.at.saturating_since(at) > self.slop + MIN_JUMP) {
            (0..self.waiting[port].len()).for_each(|_| self.drop_oldest(port));
        }
    }

    /// Returns the next group if every stream has an item. Drops unmatched items.
    fn next_group(&mut self) -> Option<Item> {
        loop {
            let times = self.waiting.iter().map(|queue| queue.front().map(|oldest| oldest.at));
            let times: Vec<Timestamp> = times.collect::<Option<_>>()?;
            let newest = times.iter().copied().max()?;
            if let Some(port) = times.iter().position(|at| newest.saturating_since(*at) > self.slop) {
                self.drop_oldest(port);
                continue;
            }
            let parts: Vec<Item> = (0..times.len()).filter_map(|port| self.pop(port)).collect();
            let named = self.streams.iter().cloned().zip(parts.iter().map(|part| part.value.clone()));
            let group = Value::from(named.collect::<Map>());
            // A group has the origin of its oldest item.
            let oldest = parts.into_iter().min_by_key(|part| part.origin.map(|origin| origin.at))?;
            return Some(oldest.with_value(group));
        }
    }
}

#[async_trait]
impl Stage for FuseStage {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        let entries = self
            .state
            .iter()
            .filter_map(|(key, stored)| Some((key.strip_prefix(ITEM_PREFIX)?.parse::<u64>().ok()?, stored)));
        for (number, stored) in entries.collect::<std::collections::BTreeMap<_, _>>() {
            let stored: Option<StoredItem> = keyed::decode(stored);
            let port =
                stored.as_ref().and_then(|(stream, ..)| self.streams.iter().position(|name| name == stream));
            let Some((port, (_, at, id, meta, value))) = port.zip(stored) else {
                return Err(Error::invalid("flow.state", "a stored item belongs to none of the `streams`"));
            };
            let at = Timestamp::from_unix_micros(at);
            let item = Item { value, origin: id.map(|id| Origin { id, at }), meta: meta.map(Arc::new) };
            self.waiting[port].push_back(QueuedItem { at, item, number });
            self.next_number = number + 1;
        }
        self.unmatched = self.state.get(UNMATCHED_KEY).and_then(Value::as_u64).unwrap_or(0);
        self.is_saved = true;
        Ok(())
    }

    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        let mut groups = Vec::new();
        for item in items {
            let at = item.origin.map_or_else(|| cx.clock().now(), |origin| origin.at);
            self.clear_after_clock_jump(port, at);
            self.push(port, at, item)?;
            if self.waiting[port].len() > self.max_waiting {
                self.drop_oldest(port);
            }
            groups.extend(self.next_group());
        }
        self.state.set(UNMATCHED_KEY, self.unmatched);
        if groups.is_empty() { Ok(()) } else { out.emit(0, groups).await }
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let remaining: usize = self.waiting.iter().map(VecDeque::len).sum();
        Ok([None, Some(Value::from(self.unmatched + remaining as u64))].into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, node::Origin, testing::NodeTest, value};
    use proptest::prelude::*;

    use super::*;

    fn new_stage(slop_ms: u64, max_waiting: usize) -> FuseStage {
        let streams = vec!["a".into(), "b".into()];
        let slop = Duration::from_millis(slop_ms);
        FuseStage {
            streams,
            slop,
            max_waiting,
            waiting: vec![VecDeque::new(); 2],
            unmatched: 0,
            next_number: 0,
            state: StageState::default(),
            is_saved: false,
        }
    }

    fn push(stage: &mut FuseStage, port: usize, at: i64) -> Option<Value> {
        let time = Timestamp::from_unix_millis(at);
        let item = Item { value: at.into(), origin: Some(Origin { id: 0, at: time }), meta: None };
        stage.clear_after_clock_jump(port, time);
        stage.push(port, time, item).unwrap();
        stage.next_group().map(|group| group.value)
    }

    #[test]
    fn groups_form_again_after_the_clock_was_set_back() {
        let mut stage = new_stage(5, 50);
        let groups = [(0, 3_600_000), (0, 10), (1, 12)].map(|(port, at)| push(&mut stage, port, at));
        assert_eq!(groups, [None, None, Some(value!({"a": 10, "b": 12}))]);
        assert_eq!(stage.unmatched, 1);
    }

    #[test]
    fn nearest_items_are_grouped_and_unmatched_ones_counted() {
        let mut stage = new_stage(5, 50);
        let arriving = [(0, 10), (1, 12), (0, 43), (0, 76), (1, 80), (1, 111), (0, 109)];
        let groups: Vec<Value> =
            arriving.into_iter().filter_map(|(port, at)| push(&mut stage, port, at)).collect();
        let expected = [(10, 12), (76, 80), (109, 111)];
        assert_eq!(groups, expected.map(|(a, b)| value!({"a": a, "b": b})));
        assert_eq!(stage.unmatched, 1);
    }

    #[tokio::test]
    async fn dead_stream_does_not_grow_the_queues() {
        let config = value!({"streams": ["a", "b"], "max_waiting": 3});
        let node = NodeTest::new::<Fuse>(config, &Services::default()).unwrap();
        let streamed = node.stream(value!({}), vec![(0..10).map(Value::from).collect()]).await.unwrap();
        assert!(streamed.items[0].is_empty());
        assert_eq!(streamed.outputs.get("alone"), Some(&value!(10)));
        let invalid = NodeTest::new::<Fuse>(value!({"streams": ["a", "a"]}), &Services::default());
        assert_eq!(invalid.err().unwrap().message().matches("distinct names").count(), 1);
    }

    proptest! {
        #[test]
        fn every_item_is_grouped_within_the_slop_or_unmatched(
            mut a in prop::collection::vec(0..2000_i64, 0..60),
            mut b in prop::collection::vec(0..2000_i64, 0..60),
            slop in 1..50_u64,
        ) {
            a.sort_unstable();
            b.sort_unstable();
            let mut stage = new_stage(slop, 1000);
            let mut arriving: Vec<(i64, usize)> =
                a.iter().map(|at| (*at, 0)).chain(b.iter().map(|at| (*at, 1))).collect();
            arriving.sort_unstable();
            let mut groups = 0;
            for (at, port) in arriving {
                if let Some(group) = push(&mut stage, port, at) {
                    let time = |name| group.get(name).and_then(Value::as_i64).unwrap();
                    prop_assert!((time("a") - time("b")).unsigned_abs() <= slop);
                    groups += 1;
                }
            }
            let remaining: usize = stage.waiting.iter().map(VecDeque::len).sum();
            prop_assert_eq!(2 * groups + usize::try_from(stage.unmatched).unwrap() + remaining, a.len() + b.len());
        }
    }
}
