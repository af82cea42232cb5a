//! The flow of these tests, and what the world around it has seen.
//!
//! ```text
//! meter ──> sum ──> sums
//!   └──> readings
//! ```
//! The meter gives a reading another value at each start. A sink that gets one before it is on disk thus gets two values.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Result, Value,
    locks::MutexExt,
    node::{Body, Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage, StageState},
    value,
    workflow::{Link, Params, Qos},
};
use kailash_test_support::wait::wait_until;
use tokio::{sync::watch, time::timeout};

use crate::{
    flow::{operations::runtime::FlowRuntime, part::handle::Flow},
    testing::{TestNode, TestWorkflow, one},
};

/// A call of a sink.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SinkCall {
    key: String,
    number: i64,
    value: i64,
}

#[derive(Clone, Default)]
pub(super) struct Observations {
    pub(super) readings: Vec<SinkCall>,
    pub(super) sums: Vec<SinkCall>,
    /// The value of each reading that the meter has acknowledged.
    acknowledged: BTreeMap<i64, i64>,
}

#[derive(Clone)]
pub(super) struct Plant {
    /// The number of readings after which the meter ends, and the size of each.
    readings: i64,
    padding: usize,
    /// The number of readings that the meter has so far.
    available: watch::Sender<i64>,
    pub(super) sinks_answer: watch::Sender<bool>,
    /// Whether the meter waits for each reading to be on disk.
    pub(super) acknowledges: bool,
    /// Whether the readings pass a row of pure nodes on their way to `sum`.
    pub(super) has_row: bool,
    starts: Arc<Mutex<i64>>,
    pub(super) seen: Arc<Mutex<Observations>>,
}

impl Plant {
    pub(super) fn new(readings: i64, padding: usize) -> Self {
        Self {
            readings,
            padding,
            available: watch::Sender::new(0),
            sinks_answer: watch::Sender::new(true),
            acknowledges: true,
            has_row: false,
            starts: Arc::default(),
            seen: Arc::default(),
        }
    }

    /// Returns a plant with all readings, that continues after a power loss at which `seen` had been seen.
    pub(super) fn after(&self, seen: Observations) -> Self {
        let starts = Arc::new(Mutex::new(*self.starts.locked()));
        let plant = Self {
            starts,
            seen: Arc::new(Mutex::new(seen)),
            has_row: self.has_row,
            ..Self::new(self.readings, self.padding)
        };
        plant.offer(self.readings);
        plant
    }

    pub(super) fn offer(&self, readings: i64) {
        self.available.send_replace(readings);
    }

    pub(super) async fn wait_for_sums(&self, count: i64) {
        let has_arrived = || self.seen.locked().sums.iter().any(|call| call.number == count);
        wait_until("the sums arrive", has_arrived).await;
    }

    pub(super) fn workflow(&self) -> TestWorkflow {
        let plant = self.clone();
        let meter = TestNode::source(move |_: Inputs, _: &Context| {
            let mut starts = plant.starts.locked();
            *starts += 1;
            Ok(Box::new(Meter { plant: plant.clone(), start: *starts, state: StageState::default() })
                as Box<dyn Source>)
        });
        let sum =
            TestNode::stage(|_: Inputs, _: &Context| Ok(Box::new(RunningSum::default()) as Box<dyn Stage>));

        let mut flow = TestWorkflow::new();
        flow.node("meter", meter).node("sum", sum);
        flow.node("sums", self.sink(|seen| &mut seen.sums))
            .node("readings", self.sink(|seen| &mut seen.readings));

        let mut links = vec![("meter.out", "sum.items")];
        if self.has_row {
            for id in ["a", "b", "c"] {
                let pass = Body::compute(|inputs: Inputs, _: &Context| one(inputs.get(0).unwrap().clone()));
                flow.node(id, TestNode::from_body(pass.bounded()).required(&["x"]));
            }
            links = vec![("meter.out", "a.x"), ("a.out", "b.x"), ("b.out", "c.x"), ("c.out", "sum.items")];
        }
        for (from, to) in links.into_iter().chain([("sum.out", "sums.x"), ("meter.out", "readings.x")]) {
            flow.builder.connect(from, to).link(Link { qos: Qos::Durable, capacity: None });
        }
        flow
    }

    fn sink(&self, calls: fn(&mut Observations) -> &mut Vec<SinkCall>) -> TestNode {
        let plant = self.clone();
        let record = move |inputs: Inputs, cx: Context| {
            let plant = plant.clone();
            async move {
                plant.sinks_answer.subscribe().wait_for(|answers| *answers).await.unwrap();
                let field = |name| inputs.get(0).unwrap().get(name).unwrap().as_i64().unwrap();
                let call =
                    SinkCall { key: cx.idempotency_key(), number: field("number"), value: field("value") };
                calls(&mut plant.seen.locked()).push(call);
                one(0)
            }
        };
        TestNode::future(record).required(&["x"]).with_side_effect()
    }

    pub(super) fn runtime(&self, root: &Path, name: &str) -> FlowRuntime {
        let runtime = FlowRuntime::new(self.workflow().services());
        runtime.in_folder(root.join(name)).sharing_commits(root).retain_ledgers()
    }

    pub(super) fn start_with(&self, runtime: &FlowRuntime) -> Flow {
        runtime.start(&self.workflow().workflow(), &Params::new()).unwrap()
    }

    pub(super) fn start(&self, root: &Path, name: &str) -> Flow {
        self.start_with(&self.runtime(root, name))
    }

    /// Returns the code of the error with which the start fails.
    pub(super) fn refusal(&self, root: &Path, name: &str) -> String {
        let issues =
            self.runtime(root, name).start(&self.workflow().workflow(), &Params::new()).err().unwrap();
        issues.errors().next().unwrap().code.to_string()
    }

    /// Asserts that the sinks have got every reading and every sum, each with one key and one value.
    pub(super) fn assert_complete(&self, max_repeats: usize) {
        let seen = self.seen.locked().clone();
        let readings = distinct_values(seen.readings, max_repeats);
        let sums = distinct_values(seen.sums, max_repeats);

        assert_eq!(readings.len(), usize::try_from(self.readings).unwrap());
        for (number, value) in seen.acknowledged {
            assert_eq!(readings[&number], value, "the acknowledged reading {number}");
        }
        for number in 1..=self.readings {
            let expected = readings.range(..=number).map(|(_, value)| value).sum::<i64>();
            assert_eq!(sums.get(&number), Some(&expected), "the sum {number}");
        }
    }
}

/// Returns the value for each number.
fn distinct_values(calls: Vec<SinkCall>, max_repeats: usize) -> BTreeMap<i64, i64> {
    let count = calls.len();
    let mut first_calls = BTreeMap::new();
    for call in calls {
        assert_eq!(first_calls.entry(call.number).or_insert_with(|| call.clone()), &call);
    }

    assert!(count - first_calls.len() <= max_repeats, "{count} calls for {} items", first_calls.len());
    first_calls.into_iter().map(|(number, call)| (number, call.value)).collect()
}

struct Meter {
    plant: Plant,
    start: i64,
    state: StageState,
}

#[async_trait]
impl Source for Meter {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let last = self.state.get("last").and_then(Value::as_i64).unwrap_or(0);
        if let Some(value) =
            self.state.get("value").and_then(Value::as_i64).filter(|_| self.plant.acknowledges)
        {
            out.flush().await?;
            self.plant.seen.locked().acknowledged.entry(last).or_insert(value);
        }
        if last == self.plant.readings {
            return Ok(Progress::End);
        }

        let mut available = self.plant.available.subscribe();
        if timeout(Duration::from_millis(20), available.wait_for(|count| *count > last)).await.is_err() {
            return Ok(Progress::More);
        }
        let number = last + 1;
        let value = 1000 * self.start + number;
        let padding = Value::bytes(vec![0_u8; self.plant.padding]);
        out.emit(0, vec![value!({"number": number, "value": value, "padding": padding}).into()]).await?;
        self.state.set("last", number);
        self.state.set("value", value);
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[derive(Default)]
struct RunningSum(StageState);

#[async_trait]
impl Stage for RunningSum {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, out: &mut dyn Emit) -> Result<()> {
        for item in items {
            let field = |name| item.value.get(name).unwrap().clone();
            let sum =
                self.0.get("sum").and_then(Value::as_i64).unwrap_or(0) + field("value").as_i64().unwrap();
            self.0.set("sum", sum);
            out.emit(0, vec![value!({"number": (field("number")), "value": sum}).into()]).await?;
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.0)
    }
}
