//! `Fuse`: joins items of several streams by their timestamps.
//!
//! ```text
//! camera  10   43   76  109
//! lidar     12        80  111        slop 0.005 s
//!         └─┘        └──┘ └──┘       one item for each group; 43 is unmatched
//! ```
//! The node compares the oldest item of each stream. If they are within the slop of each other, they form a group.
//! Otherwise the oldest is unmatched and is dropped. The queues are bounded, so a dead stream does not make the others
//! use unbounded memory.

use std::{collections::VecDeque, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    exec::{Clock, SystemClock, Timestamp},
    node::{
        Body, BuildContext, Context, Emit, Input, Inputs, Item, NodeType, Output, Outputs, Ports, Setup,
        Spec, Stage,
    },
};
use kailash_nodes_kit::seconds::{check_seconds, seconds};
use schemars::JsonSchema;
use serde::Deserialize;

/// Joins items of several streams that were created at about the same time.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fuse {
    /// The names of the inputs, one per stream; 2 to 8 names.
    streams: Vec<Text>,
    /// Maximum time between the items of a group, in seconds.
    #[serde(default = "default_slop")]
    slop: f64,
    /// Maximum number of queued items per stream; beyond it, the oldest is dropped.
    #[serde(default = "default_max_waiting")]
    max_waiting: usize,
}

fn default_slop() -> f64 {
    0.1
}

fn default_max_waiting() -> usize {
    1000
}

impl NodeType for Fuse {
    fn spec() -> Spec {
        let summary = "Joins items of several streams that were created at about the same time.";
        Spec::new("Fuse", "stream", summary).config_ports().outputs([
            Output::new("groups", Kind::List, "Maps with one item from each stream, keyed by input name.")
                .streaming(),
            Output::new("alone", Kind::Int, "The number of unmatched items."),
        ])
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
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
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
            }) as Box<dyn Stage>)
        }))
    }
}

struct FuseStage {
    streams: Vec<Text>,
    slop: Duration,
    max_waiting: usize,
    /// The queued items of each stream with their timestamps, oldest first.
    waiting: Vec<VecDeque<(Timestamp, Item)>>,
    unmatched: u64,
}

impl FuseStage {
    /// Clears the queue of a stream whose next item has timestamp `at`, if the clock was set back. The queued items
    /// would seem newer than all later ones, and no group would form until they were evicted.
    fn clear_after_clock_jump(&mut self, port: usize, at: Timestamp) {
        const MIN_JUMP: Duration = Duration::from_secs(1);
        let queue = &mut self.waiting[port];
        if queue.back().is_some_and(|(last, _)| last.saturating_since(at) > self.slop + MIN_JUMP) {
            self.unmatched += queue.len() as u64;
            queue.clear();
        }
    }

    /// Returns the next group if every stream has an item. Drops unmatched items.
    fn next_group(&mut self) -> Option<Item> {
        loop {
            let times = self.waiting.iter().map(|queue| queue.front().map(|(at, _)| *at));
            let times: Vec<Timestamp> = times.collect::<Option<_>>()?;
            let newest = times.iter().copied().max()?;
            let mut late = 0;
            for (queue, at) in self.waiting.iter_mut().zip(&times) {
                if newest.saturating_since(*at) > self.slop {
                    queue.pop_front();
                    late += 1;
                }
            }
            self.unmatched += late;
            if late == 0 {
                let parts: Vec<Item> =
                    self.waiting.iter_mut().filter_map(|queue| Some(queue.pop_front()?.1)).collect();
                let named = self.streams.iter().cloned().zip(parts.iter().map(|part| part.value.clone()));
                let group = Value::from(named.collect::<Map>());
                // A group has the origin of its oldest item.
                let oldest = parts.into_iter().min_by_key(|part| part.origin.map(|origin| origin.at))?;
                return Some(oldest.with_value(group));
            }
        }
    }
}

#[async_trait]
impl Stage for FuseStage {
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        _: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        let mut groups = Vec::new();
        for item in items {
            let at = item.origin.map_or_else(|| SystemClock::default().now(), |origin| origin.at);
            self.clear_after_clock_jump(port, at);
            self.waiting[port].push_back((at, item));
            if self.waiting[port].len() > self.max_waiting {
                self.waiting[port].pop_front();
                self.unmatched += 1;
            }
            groups.extend(self.next_group());
        }
        if groups.is_empty() { Ok(()) } else { out.emit(0, groups).await }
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
        FuseStage { streams, slop, max_waiting, waiting: vec![VecDeque::new(); 2], unmatched: 0 }
    }

    fn push(stage: &mut FuseStage, port: usize, at: i64) -> Option<Value> {
        let time = Timestamp::from_unix_millis(at);
        let item = Item { value: at.into(), origin: Some(Origin { id: 0, at: time }), meta: None };
        stage.clear_after_clock_jump(port, time);
        stage.waiting[port].push_back((time, item));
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
