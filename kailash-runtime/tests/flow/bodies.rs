//! Shared test sources and stages, and tests of every kind of node body in a flow.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Map, Result, Value,
    exec::{FlowOptions, Join},
    node::{Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage, StreamAdapter},
    value,
    workflow::{CycleDraft, Params},
};
use kailash_runtime::{
    Flow as RunningFlow, FlowRuntime,
    testing::{FLAVOURS, TestNode, TestWorkflow, one, only},
};

/// Emits the numbers from 1 to `to`, with `pause` before each.
struct CountSource {
    next: i64,
    to: i64,
    pause: Duration,
}

#[async_trait]
impl Source for CountSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.next > self.to {
            return Ok(Progress::End);
        }
        if !self.pause.is_zero() {
            tokio::time::sleep(self.pause).await;
        }
        out.emit(0, vec![Item::from(self.next).with_meta("half", self.next / 2)]).await?;
        self.next += 1;
        Ok(Progress::More)
    }
}

pub(crate) fn count(to: i64, pause: Duration) -> TestNode {
    TestNode::source(move |_: Inputs, _: &Context| {
        Ok(Box::new(CountSource { next: 1, to, pause }) as Box<dyn Source>)
    })
}

/// The items that a stage has received.
#[derive(Clone, Default)]
pub(crate) struct ItemLog(Arc<Mutex<Vec<Item>>>);

impl ItemLog {
    pub(crate) fn items(&self) -> Vec<Item> {
        self.0.lock().expect("no panic").clone()
    }

    pub(crate) fn numbers(&self) -> Vec<i64> {
        self.items().iter().filter_map(|item| item.value.as_i64()).collect()
    }
}

struct RecordingStage {
    seen: ItemLog,
    pause: Duration,
}

#[async_trait]
impl Stage for RecordingStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        for item in items {
            self.seen.0.lock().expect("no panic").push(item);
            if !self.pause.is_zero() {
                tokio::time::sleep(self.pause).await;
            }
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::one(self.seen.numbers().len()))
    }
}

/// Returns a stage that records each item and then waits for `pause`. Its final output is the item count.
pub(crate) fn record_items(seen: &ItemLog, pause: Duration) -> TestNode {
    let seen = seen.clone();
    TestNode::stage(move |_: Inputs, _: &Context| {
        Ok(Box::new(RecordingStage { seen: seen.clone(), pause }) as Box<dyn Stage>)
    })
}

pub(crate) fn start(flow: &TestWorkflow) -> RunningFlow {
    FlowRuntime::new(flow.services()).start(&flow.workflow(), &Params::new()).expect("it starts")
}

pub(crate) async fn run(flow: &TestWorkflow) -> Result<Map> {
    tokio::time::timeout(Duration::from_secs(60), start(flow).wait()).await.expect("it ends")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_node_processes_items_and_preserves_their_metadata() {
    for flavour in FLAVOURS {
        let seen = ItemLog::default();
        let mut flow = TestWorkflow::new();
        flow.node("count", count(1000, Duration::ZERO))
            .node(
                "double",
                TestNode::with(flavour, |inputs, _| one(inputs.int(0)?.unwrap_or(0) * 2)).required(&["x"]),
            )
            .node("see", record_items(&seen, Duration::ZERO))
            .wire("count.out", "double.x")
            .stream("double.out", "see.items");
        let results = run(&flow).await.expect("it runs");
        assert_eq!(results.get("see"), Some(&value!({"out": 1000})), "{flavour:?}");
        let items = seen.items();
        assert_eq!(seen.numbers(), (1..=1000).map(|n| 2 * n).collect::<Vec<_>>());
        let origins: Vec<_> = items.iter().filter_map(|item| item.origin).collect();
        assert!(origins.is_sorted_by(|a, b| a.id < b.id) && origins.len() == 1000);
        for item in items {
            let half = item.meta.as_ref().and_then(|meta| meta.get("half")?.as_i64());
            assert_eq!(half, item.value.as_i64().map(|double| double / 4));
        }
    }
}

#[tokio::test]
async fn list_node_filters_and_splits_a_stream() {
    let seen = ItemLog::default();
    let twice_odd = |mut inputs: Inputs, _: &Context| {
        let odd = inputs.list(0)?.into_iter().filter(|n| n.as_i64().is_some_and(|n| n % 2 == 1));
        one(Value::list(odd.flat_map(|n| [n.clone(), n]).collect()))
    };
    let mut flow = TestWorkflow::new();
    flow.node("count", count(6, Duration::ZERO))
        .node("odd", TestNode::inline(twice_odd).required(&["list"]).lifted(StreamAdapter::PerBatch))
        .node("see", record_items(&seen, Duration::ZERO))
        .stream("count.out", "odd.list")
        .stream("odd.out", "see.items");
    run(&flow).await.expect("it runs");
    assert_eq!(seen.numbers(), [1, 1, 3, 3, 5, 5]);
}

#[tokio::test]
async fn nodes_support_fan_out_and_fan_in_but_not_mixed_link_kinds() {
    let all = ItemLog::default();
    let tens = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(50, Duration::ZERO))
        .node(
            "map",
            TestNode::inline(|inputs, _| one(value!({"n": {"ten": (inputs.int(0)?.unwrap_or(0) * 10)}})))
                .required(&["x"]),
        )
        .node("all", record_items(&all, Duration::ZERO))
        .node("tens", record_items(&tens, Duration::ZERO))
        .wire("count.out", "map.x")
        .stream("count.out", "all.items")
        .wire("map.out.n.ten", "tens.items")
        .stream("count.out", "tens.items");
    // One of the two links into `tens` carries whole values, and the node has no body for those.
    let rejected = FlowRuntime::new(flow.services()).start(&flow.workflow(), &Params::new());
    assert!(rejected.is_err());
    let mut flow = TestWorkflow::new();
    flow.node("count", count(50, Duration::ZERO))
        .node("more", count(50, Duration::ZERO))
        .node("all", record_items(&all, Duration::ZERO))
        .node("copy", TestNode::pass())
        .node("tens", record_items(&tens, Duration::ZERO))
        .stream("count.out", "all.items")
        .stream("more.out", "all.items")
        .wire("count.out", "copy.x")
        .stream("copy.out", "tens.items");
    run(&flow).await.expect("it runs");
    assert_eq!((all.numbers().len(), tens.numbers()), (100, (1..=50).collect()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn origin_join_matches_items_across_paths_of_different_latency() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    let double = TestNode::future(|inputs: Inputs, _: Context| async move {
        let number = inputs.int(0)?.unwrap_or(0);
        // The slower path, with a delay that varies by item.
        tokio::time::sleep(Duration::from_micros(number.unsigned_abs() % 7 * 100)).await;
        one(number * 2)
    });
    flow.node("count", count(500, Duration::ZERO))
        .node("double", double.required(&["x"]))
        .node("add", TestNode::add())
        .node("see", record_items(&seen, Duration::ZERO));
    flow.wire("count.out", "double.x").wire("double.out", "add.a").wire("count.out", "add.b");
    flow.stream("add.out", "see.items");
    run(&flow).await.expect("it runs");
    assert_eq!(seen.numbers(), (1..=500).map(|number| 3 * number).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn latest_join_combines_the_newest_items_of_several_sources() {
    let seen = ItemLog::default();
    let latest = FlowOptions { join: Join::Latest, ..FlowOptions::default() };
    let mut flow = TestWorkflow::new();
    flow.node("once", count(1, Duration::ZERO))
        .node("often", count(50, Duration::from_millis(5)))
        .node("add", TestNode::add().flow(latest))
        .node("see", record_items(&seen, Duration::ZERO));
    flow.wire("once.out", "add.a").wire("often.out", "add.b").stream("add.out", "see.items");
    run(&flow).await.expect("it runs");
    let numbers = seen.numbers();
    assert!(numbers.is_sorted() && numbers.last() == Some(&51) && numbers.len() > 1, "{numbers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cycle_emits_all_items_and_then_terminates() {
    for replicas in [1, 3] {
        let seen = ItemLog::default();
        let mut flow = TestWorkflow::new();
        let halve = TestNode::compute(|inputs: Inputs, _| match inputs.int(0)?.unwrap_or(0) {
            number if number % 2 == 0 => only(1, number / 2),
            number => only(0, number),
        });
        let options = FlowOptions { replicas: Some(replicas), ..FlowOptions::default() };
        flow.node("count", count(2000, Duration::ZERO))
            .node("halve", halve.required(&["x"]).outputs(&["odd", "even"]).flow(options))
            .node("pass", TestNode::pass())
            .node("see", record_items(&seen, Duration::ZERO));
        flow.stream("count.out", "halve.x").stream("halve.odd", "see.items").stream("halve.even", "pass.x");
        flow.back("pass.out", "halve.x", CycleDraft::default());
        run(&flow).await.expect("it runs");
        let mut odd: Vec<i64> = (1..=2000_i64).map(|number| number >> number.trailing_zeros()).collect();
        let mut numbers = seen.numbers();
        odd.sort_unstable();
        numbers.sort_unstable();
        assert_eq!(numbers, odd);
    }
}
