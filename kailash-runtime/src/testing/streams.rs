//! Pipelines: items over bounded links, and the whole values at their ends.

use async_trait::async_trait;
use kailash_core::{
    Result, Value,
    node::{Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage, StreamAdapter},
    value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, codes, out},
    node::{FLAVOURS, TestNode, one},
    probes::{Counter, Gate},
};

struct CountingSource {
    next: i64,
    to: i64,
    /// Counts the batches that the link accepted.
    sent: Counter,
}

#[async_trait]
impl Source for CountingSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.next > self.to {
            return Ok(Progress::End);
        }
        out.emit(0, vec![self.next.into()]).await?;
        self.sent.hit();
        self.next += 1;
        Ok(Progress::More)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        Ok(Outputs::one(self.to))
    }
}

/// Returns a source that emits the numbers from 1 to `to`, one per batch. Its final output is `to`.
pub fn count_to() -> TestNode {
    counted(&Counter::default())
}

pub(super) fn counted(sent: &Counter) -> TestNode {
    let sent = sent.clone();
    TestNode::source(move |inputs: Inputs, _: &Context| -> Result<Box<dyn Source>> {
        Ok(Box::new(CountingSource { next: 1, to: inputs.int(0)?.unwrap_or(0), sent: sent.clone() }))
    })
    .required(&["to"])
}

type BatchFn = Box<dyn FnMut(usize, Vec<Value>) -> Result<Vec<Value>> + Send>;

/// A stage that calls `each` on every batch and emits the result. By default, its final output is the item count.
struct ClosureStage {
    each: BatchFn,
    items: i64,
    gate: Option<Gate>,
}

#[async_trait]
impl Stage for ClosureStage {
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        _: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        if let Some(gate) = &self.gate {
            gate.pass().await;
        }
        self.items += i64::try_from(items.len()).unwrap_or(0);
        let values = (self.each)(port, Item::values(items))?;
        out.emit(0, Item::all(values)).await
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let values = (self.each)(usize::MAX, Vec::new())?;
        Ok(values.into_iter().next().map_or_else(|| Outputs::one(self.items), Outputs::one))
    }
}

/// Returns a stage that calls `each` once per run to create its batch function. That function is called with port
/// `usize::MAX` at the end.
pub(super) fn stage<F>(each: impl Fn() -> F + Send + Sync + 'static, gate: Option<Gate>) -> TestNode
where
    F: FnMut(usize, Vec<Value>) -> Result<Vec<Value>> + Send + 'static,
{
    TestNode::stage(move |_: Inputs, _: &Context| -> Result<Box<dyn Stage>> {
        Ok(Box::new(ClosureStage { each: Box::new(each()), items: 0, gate: gate.clone() }))
    })
}

/// Returns a stage whose final output is the sum of its items.
pub(super) fn sum() -> TestNode {
    summing(None)
}

fn summing(gate: Option<Gate>) -> TestNode {
    let each = || {
        let mut sum = 0;
        move |port: usize, items: Vec<Value>| {
            sum += items.iter().filter_map(Value::as_i64).sum::<i64>();
            Ok(if port == usize::MAX { vec![Value::from(sum)] } else { Vec::new() })
        }
    };
    stage(each, gate)
}

/// Returns a stage that calls `fail` after `batches` batches.
pub(super) fn failing_after(batches: usize, fail: fn() -> Result<Vec<Value>>) -> TestNode {
    let each = move || {
        let mut seen = 0;
        move |_: usize, _: Vec<Value>| {
            seen += 1;
            if seen > batches { fail() } else { Ok(Vec::new()) }
        }
    };
    stage(each, None)
}

pub(super) async fn items_flow_through_stream_adapted_bodies_to_a_sink(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let odd = TestNode::with(flavour, |mut inputs, _| {
            let items = inputs.list(0)?;
            one(items.into_iter().filter(|n| n.as_i64().is_some_and(|n| n % 2 == 1)).collect::<Value>())
        });
        let times = TestNode::with(flavour, |inputs, _| {
            one(inputs.int(0)?.unwrap_or(0) * inputs.int(1)?.unwrap_or(0))
        });
        harness.node("by", TestNode::constant(10)).node("count", count_to().set("to", 99));
        harness.node("odd", odd.required(&["items"]).lifted(StreamAdapter::PerBatch));
        harness.node("times", times.required(&["x", "by"]).lifted(StreamAdapter::PerItem)).node("sum", sum());
        harness
            .stream("count.out", "odd.items")
            .stream("odd.out", "times.x")
            .wire("by.out", "times.by")
            .stream("times.out", "sum.items");
        harness.node("after", TestNode::add()).wire("sum.out", "after.a").wire("count.out", "after.b");
        let results = harness.ok().await;
        assert_eq!(*out(&results, "sum"), value!(25_000), "{flavour:?}");
        assert_eq!(*out(&results, "after"), value!(25_099), "whole values at both ends");
    }
}

pub(super) async fn source_feeds_two_sinks(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("count", count_to().set("to", 100))
        .node("a", sum())
        .node("b", stage(|| |_, _| Ok(Vec::new()), None));
    harness.stream("count.out", "a.items").stream("count.out", "b.items");
    let results = harness.ok().await;
    assert_eq!((out(&results, "a"), out(&results, "b")), (&value!(5050), &value!(100)));
}

pub(super) async fn two_sources_feed_separate_inputs_of_one_stage(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let each = || {
        let mut sums = [0, 0];
        move |port: usize, items: Vec<Value>| {
            if port == usize::MAX {
                return Ok(vec![value!([(sums[0]), (sums[1])])]);
            }
            sums[port] += items.iter().filter_map(Value::as_i64).sum::<i64>();
            Ok(Vec::new())
        }
    };
    harness.node("a", count_to().set("to", 10)).node("b", count_to().set("to", 100));
    harness.node("both", stage(each, None).optional(&["left", "right"]));
    harness.stream("a.out", "both.left").stream("b.out", "both.right");
    assert_eq!(*out(&harness.ok().await, "both"), value!([55, 5050]));
}

pub(super) async fn branches_of_a_stream_join_again(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.link_capacity = 1;
    let pass = || {
        TestNode::inline(|mut inputs, _| one(inputs.value(0)?))
            .required(&["x"])
            .lifted(StreamAdapter::PerItem)
    };
    harness
        .node("count", count_to().set("to", 1000))
        .node("left", pass())
        .node("right", pass())
        .node("sum", sum());
    harness.stream("count.out", "left.x").stream("count.out", "right.x");
    harness.stream("left.out", "sum.items").stream("right.out", "sum.items");
    assert_eq!(*out(&harness.ok().await, "sum"), value!(1_001_000), "and there is no deadlock");
}

pub(super) async fn slow_consumer_applies_backpressure_to_its_producer(make: RuntimeFactory) {
    for capacity in [1, 4] {
        let mut harness = Harness::new(&make);
        harness.settings.link_capacity = capacity;
        let sent = Counter::default();
        let gate = Gate::default();
        harness.node("count", counted(&sent).set("to", 50)).node("slow", summing(Some(gate.clone())));
        harness.stream("count.out", "slow.items");
        let (runtime, workflow) = harness.ready();
        let handle = runtime.start(&workflow, Params::new()).expect("it starts");
        // The link is full when the consumer has one batch and `capacity` batches are buffered.
        for consumed in 0..20 {
            while sent.get() < consumed + capacity + 1 {
                tokio::task::yield_now().await;
            }
            for _ in 0..50 {
                tokio::task::yield_now().await;
                assert!(sent.get() <= consumed + capacity + 1, "{} sent, {consumed} consumed", sent.get());
            }
            gate.open(1);
        }
        gate.open(50);
        let (results, _) = handle.await.expect("the run completes");
        assert_eq!(*out(&results, "slow"), value!(1275));
    }
}

pub(super) async fn pipeline_waits_for_its_whole_inputs(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let later = TestNode::future(|_, _| async {
        tokio::task::yield_now().await;
        one(value!({"to": 4}))
    });
    harness.node("later", later).node("count", count_to()).node("sum", sum());
    harness.wire("later.out.to", "count.to").stream("count.out", "sum.items");
    assert_eq!(*out(&harness.ok().await, "sum"), value!(10));
}

pub(super) async fn pipeline_on_an_untaken_branch_is_skipped(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("dead", TestNode::inline(|_, _| Ok(Outputs::none(1).into())));
    harness
        .node("count", count_to())
        .node("sum", sum())
        .wire("dead.out", "count.to")
        .stream("count.out", "sum.items");
    assert_eq!(super::harness::skipped(&harness.ok().await), ["count", "sum"]);
}

pub(super) async fn pipeline_in_a_cycle_runs_in_each_iteration(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 2)).node("sum", sum()).stream("count.out", "sum.items");
    harness.back("sum.out", "count.to", CycleDraft::new(3));
    assert_eq!(*out(&harness.ok().await, "sum"), value!(21), "2 -> 3 -> 6 -> 21");
}

pub(super) async fn pipeline_nodes_have_distinct_ids(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let keys = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
    let each = |keys: &std::sync::Arc<std::sync::Mutex<Vec<(String, String)>>>| {
        let keys = std::sync::Arc::clone(keys);
        TestNode::inline(move |mut inputs, cx| {
            keys.lock().expect("no panic").push((cx.unit().to_string(), cx.idempotency_key()));
            one(inputs.value(0)?)
        })
        .required(&["x"])
        .lifted(StreamAdapter::PerItem)
    };
    harness
        .node("count", count_to().set("to", 1))
        .node("a", each(&keys))
        .node("b", each(&keys))
        .node("sum", sum());
    harness.stream("count.out", "a.x").stream("a.out", "b.x").stream("b.out", "sum.items");
    harness.ok().await;
    let keys = keys.lock().expect("no panic");
    assert_eq!((keys[0].0.as_str(), keys[1].0.as_str()), ("a", "b"));
    assert_ne!(keys[0].1, keys[1].1);
}

pub(super) async fn stage_with_open_inputs_accepts_any_parameter_name(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let times = TestNode::inline(|inputs, _| {
        let by = inputs.extra().find(|(name, _)| *name == "by").and_then(|(_, by)| by.as_i64());
        one(inputs.int(0)?.unwrap_or(0) * by.unwrap_or(0))
    });
    harness
        .node("count", count_to().set("to", 4))
        .node("times", times.required(&["x"]).open().lifted(StreamAdapter::PerItem));
    harness.node("sum", sum()).stream("count.out", "times.x").stream("times.out", "sum.items");
    let (results, _) =
        harness.run_with(Params::new().with("times", "by", 3)).await.expect("the run completes");
    assert_eq!(*out(&results, "sum"), value!(30));
}

pub(super) async fn source_without_stream_connections_is_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 4));
    assert_eq!(codes(&harness.expect_rejected(Params::new()).await), ["node.streams_only"]);
}
