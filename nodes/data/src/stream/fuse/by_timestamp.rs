//! `Fuse` without a key: groups the items that were created at about the same time.
//!
//! ```text
//! camera  10   43   76  109
//! lidar     12        80  111        slop 0.005 s
//!         └─┘        └──┘ └──┘       one item for each group; 43 is unmatched
//! ```
//! The node compares the oldest item of each stream. If they are within the slop of each other, they form a group.
//! Otherwise the oldest is unmatched and is dropped. The queues are bounded, so a dead stream does not make the others
//! use unbounded memory.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Text, Value,
    exec::Timestamp,
    node::{Context, Emit, Item, Origin, Outputs, Stage, StageState},
};

use super::Out;
use crate::keyed;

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

pub(super) struct FuseStage {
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
    pub(super) fn new(streams: Vec<Text>, slop: Duration, max_waiting: usize) -> Self {
        Self {
            waiting: vec![VecDeque::new(); streams.len()],
            streams,
            slop,
            max_waiting,
            unmatched: 0,
            next_number: 0,
            state: StageState::default(),
            is_saved: false,
        }
    }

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
        for (number, stored) in entries.collect::<BTreeMap<_, _>>() {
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
        if groups.is_empty() { Ok(()) } else { out.emit(Out::GROUPS, groups).await }
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let remaining: usize = self.waiting.iter().map(VecDeque::len).sum();
        Ok(Outputs::of_optional([
            (Out::GROUPS, None),
            (Out::ALONE, Some(Value::from(self.unmatched + remaining as u64))),
        ]))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, node::Origin, testing::NodeTest, value};
    use proptest::prelude::*;

    use super::{super::Fuse, *};

    fn new_stage(slop_ms: u64, max_waiting: usize) -> FuseStage {
        FuseStage::new(vec!["a".into(), "b".into()], Duration::from_millis(slop_ms), max_waiting)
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
