//! `Fuse`: items of several streams that belong together by their times.
//!
//! ```text
//! camera  10   43   76  109
//! lidar     12        80  111        slop 0.005 s
//!         └─┘        └──┘ └──┘       one item for each group; 43 had nobody
//! ```
//! The oldest items of all streams are compared: if they are no further apart than the slop, they are a group; else the oldest has
//! nobody and is passed over. A stream that died costs the others no memory: what waits is bounded.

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
use schemars::JsonSchema;
use serde::Deserialize;

use crate::seconds::{check_seconds, seconds};

/// Brings together what was made at the same time.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Fuse {
    /// The names of the inputs, 2 to 8, each for a stream.
    streams: Vec<Text>,
    /// How many seconds the items of a group are apart at most.
    #[serde(default = "default_slop")]
    slop: f64,
    /// How many items of each stream wait for the others at most; then the oldest is passed over.
    #[serde(default = "default_waiting")]
    max_waiting: usize,
}

fn default_slop() -> f64 {
    0.1
}

fn default_waiting() -> usize {
    1000
}

impl NodeType for Fuse {
    fn spec() -> Spec {
        let about = "Brings items of several streams together that were made at the same time.";
        Spec::new("Fuse", "stream", about).config_ports().outputs([
            Output::new("groups", Kind::List, "Maps of one item of each stream, by the name of its input.")
                .streaming(),
            Output::new("alone", Kind::Int, "How many items had nobody."),
        ])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "slop", self.slop);
        let is_twice = |(at, name): (usize, &Text)| self.streams[..at].contains(name) || name.is_empty();
        if !(2..=8).contains(&self.streams.len()) || self.streams.iter().enumerate().any(is_twice) {
            let error = Error::invalid("fuse.streams", "`streams` are 2 to 8 names, each once");
            return Err(error.at("streams").with_hint("streams: [camera, lidar]"));
        }
        if self.max_waiting == 0 {
            return Err(Error::invalid("fuse.waiting", "at least one item waits").at("max_waiting"));
        }
        let input = |name: &Text| Input::required(name, Kind::List, "Items of one stream.").streaming();
        let inputs = self.streams.iter().map(input).collect();
        setup.ports = Ports { inputs, ..setup.ports.clone() };
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let (fuse, slop) = (self.clone(), seconds(self.slop)?);
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            let waiting = vec![VecDeque::new(); fuse.streams.len()];
            Ok(Box::new(Fuses {
                streams: fuse.streams.clone(),
                slop,
                most: fuse.max_waiting,
                waiting,
                alone: 0,
            }) as Box<dyn Stage>)
        }))
    }
}

struct Fuses {
    streams: Vec<Text>,
    slop: Duration,
    most: usize,
    /// What waits of each stream, the oldest first, with its time.
    waiting: Vec<VecDeque<(Timestamp, Item)>>,
    alone: u64,
}

impl Fuses {
    /// Empties the queue of a stream whose next item is dated `at`, if the clock was set back. Its items would seem newer than
    /// all that follow, and no group would form until they are pushed out.
    fn drop_items_from_before_a_jump(&mut self, port: usize, at: Timestamp) {
        const MIN_JUMP: Duration = Duration::from_secs(1);
        let queue = &mut self.waiting[port];
        if queue.back().is_some_and(|(last, _)| last.saturating_since(at) > self.slop + MIN_JUMP) {
            self.alone += queue.len() as u64;
            queue.clear();
        }
    }

    /// The next group, if every stream has something. Who has nobody is passed over.
    fn group(&mut self) -> Option<Item> {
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
            self.alone += late;
            if late == 0 {
                let parts: Vec<Item> =
                    self.waiting.iter_mut().filter_map(|queue| Some(queue.pop_front()?.1)).collect();
                let named = self.streams.iter().cloned().zip(parts.iter().map(|part| part.value.clone()));
                let group = Value::from(named.collect::<Map>());
                // It is as old as its oldest part.
                let oldest = parts.into_iter().min_by_key(|part| part.origin.map(|origin| origin.at))?;
                return Some(oldest.with_value(group));
            }
        }
    }
}

#[async_trait]
impl Stage for Fuses {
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
            self.drop_items_from_before_a_jump(port, at);
            self.waiting[port].push_back((at, item));
            if self.waiting[port].len() > self.most {
                self.waiting[port].pop_front();
                self.alone += 1;
            }
            groups.extend(self.group());
        }
        if groups.is_empty() { Ok(()) } else { out.emit(0, groups).await }
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let left: usize = self.waiting.iter().map(VecDeque::len).sum();
        Ok([None, Some(Value::from(self.alone + left as u64))].into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, node::Origin, testing::NodeTest, value};
    use proptest::prelude::*;

    use super::*;

    fn fuses(slop_ms: u64, most: usize) -> Fuses {
        let streams = vec!["a".into(), "b".into()];
        let slop = Duration::from_millis(slop_ms);
        Fuses { streams, slop, most, waiting: vec![VecDeque::new(); 2], alone: 0 }
    }

    fn put(fuses: &mut Fuses, port: usize, at: i64) -> Option<Value> {
        let time = Timestamp::from_unix_millis(at);
        let item = Item { value: at.into(), origin: Some(Origin { id: 0, at: time }), meta: None };
        fuses.drop_items_from_before_a_jump(port, time);
        fuses.waiting[port].push_back((time, item));
        fuses.group().map(|group| group.value)
    }

    #[test]
    fn groups_form_again_after_the_clock_was_set_back() {
        let mut fuses = fuses(5, 50);
        let groups = [(0, 3_600_000), (0, 10), (1, 12)].map(|(port, at)| put(&mut fuses, port, at));
        assert_eq!(groups, [None, None, Some(value!({"a": 10, "b": 12}))]);
        assert_eq!(fuses.alone, 1);
    }

    #[test]
    fn the_nearest_are_a_group_and_who_has_nobody_is_counted() {
        let mut fuses = fuses(5, 50);
        let arriving = [(0, 10), (1, 12), (0, 43), (0, 76), (1, 80), (1, 111), (0, 109)];
        let groups: Vec<Value> =
            arriving.into_iter().filter_map(|(port, at)| put(&mut fuses, port, at)).collect();
        let expected = [(10, 12), (76, 80), (109, 111)];
        assert_eq!(groups, expected.map(|(a, b)| value!({"a": a, "b": b})));
        assert_eq!(fuses.alone, 1);
    }

    #[tokio::test]
    async fn a_stream_that_died_costs_no_memory() {
        let config = value!({"streams": ["a", "b"], "max_waiting": 3});
        let node = NodeTest::new::<Fuse>(config, &Services::default()).unwrap();
        let streamed = node.stream(value!({}), vec![(0..10).map(Value::from).collect()]).await.unwrap();
        assert!(streamed.items[0].is_empty());
        assert_eq!(streamed.outputs.get("alone"), Some(&value!(10)));
        let wrong = NodeTest::new::<Fuse>(value!({"streams": ["a", "a"]}), &Services::default());
        assert_eq!(wrong.err().unwrap().message().matches("each once").count(), 1);
    }

    proptest! {
        #[test]
        fn every_item_is_in_one_group_or_alone_and_groups_hold_together(
            mut a in prop::collection::vec(0..2000_i64, 0..60),
            mut b in prop::collection::vec(0..2000_i64, 0..60),
            slop in 1..50_u64,
        ) {
            a.sort_unstable();
            b.sort_unstable();
            let mut fuses = fuses(slop, 1000);
            let mut arriving: Vec<(i64, usize)> =
                a.iter().map(|at| (*at, 0)).chain(b.iter().map(|at| (*at, 1))).collect();
            arriving.sort_unstable();
            let mut groups = 0;
            for (at, port) in arriving {
                if let Some(group) = put(&mut fuses, port, at) {
                    let time = |name| group.get(name).and_then(Value::as_i64).unwrap();
                    prop_assert!((time("a") - time("b")).unsigned_abs() <= slop);
                    groups += 1;
                }
            }
            let left: usize = fuses.waiting.iter().map(VecDeque::len).sum();
            prop_assert_eq!(2 * groups + usize::try_from(fuses.alone).unwrap() + left, a.len() + b.len());
        }
    }
}
