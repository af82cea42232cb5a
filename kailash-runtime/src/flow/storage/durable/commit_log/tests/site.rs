//! The syncs that the sources of a site share, and those of its dead letters.
//!
//! ```text
//! meter0 ──> check0 ──┬──> sink
//! meter1 ──> check1 ──┘
//! ```

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Value,
    locks::MutexExt,
    node::{Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage, StageState},
    workflow::{Link, Params, Qos},
};
use kailash_test_support::wait::wait_until;
use tokio::{sync::watch, time::timeout};

use super::super::test_machine::TestMachine;
use crate::{
    DeadLetters, Flow, FlowRuntime,
    testing::{TestNode, TestWorkflow, one},
};

#[derive(Clone)]
struct Site {
    meters: usize,
    /// The number of readings that each meter has so far, and after which it ends.
    available: watch::Sender<u64>,
    last_reading: u64,
    /// Whether the checks refuse the even readings, and whether the sink does.
    checks_refuse: bool,
    sink_refuses: bool,
    sink_answers: watch::Sender<bool>,
    /// The size of each batch that the sink has begun.
    batches: Arc<Mutex<Vec<usize>>>,
}

impl Site {
    fn new(meters: usize) -> Self {
        Self {
            meters,
            available: watch::Sender::new(0),
            last_reading: u64::MAX,
            checks_refuse: false,
            sink_refuses: false,
            sink_answers: watch::Sender::new(true),
            batches: Arc::default(),
        }
    }

    fn start(&self, root: &Path, interval: Duration) -> Flow {
        let durable = Link { qos: Qos::Durable, capacity: None };
        let mut flow = TestWorkflow::new();
        let site = self.clone();
        let sink = move |_: Inputs, _: &Context| {
            Ok(Box::new(Sink(site.clone(), StageState::default())) as Box<dyn Stage>)
        };
        flow.node("sink", TestNode::stage(sink).with_side_effect());

        for number in 0..self.meters {
            let site = self.clone();
            let meter = move |_: Inputs, _: &Context| {
                Ok(Box::new(Meter(site.clone(), StageState::default())) as Box<dyn Source>)
            };
            let refuses = self.checks_refuse;
            let check = move |inputs: Inputs, _: &Context| match inputs.int(0)?.unwrap_or(0) {
                reading if refuses && reading % 2 == 0 => Err(refusal()),
                reading => one(reading),
            };
            flow.node(&format!("meter{number}"), TestNode::source(meter));
            flow.node(&format!("check{number}"), TestNode::inline(check).required(&["x"]));
            flow.builder.connect(&format!("meter{number}.out"), &format!("check{number}.x")).link(durable);
            flow.builder.connect(&format!("check{number}.out"), "sink.items").link(durable);
        }

        let runtime =
            FlowRuntime::new(flow.services()).in_folder(root).syncing_every(interval).retain_ledgers();
        runtime.start(&flow.workflow(), &Params::new()).unwrap()
    }

    /// Lets each meter have `readings` in all, waits until their checkpoints are queued, and ends the sync interval.
    async fn end_interval_after(&self, flow: &Flow, readings: u64) {
        self.available.send_replace(readings);
        let control = flow.control();
        let are_checked = || {
            let mut checks = control.stats().into_iter().filter(|node| node.node.starts_with("check"));
            checks.all(|check| check.given == readings && check.waiting == 0)
        };
        wait_until("the readings are checked", are_checked).await;
        control.scope.commits.as_ref().unwrap().commit_within(Duration::ZERO);
    }

    async fn wait_for_items(&self, items: usize) {
        wait_until("the sink gets its items", || self.batches.locked().iter().sum::<usize>() == items).await;
    }
}

fn refusal() -> Error {
    Error::node("test.even", "it is even")
}

struct Meter(Site, StageState);

#[async_trait]
impl Source for Meter {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Self(site, state) = self;
        let last = state.get("last").and_then(Value::as_u64).unwrap_or(0);
        if last == site.last_reading {
            return Ok(Progress::End);
        }

        let mut available = site.available.subscribe();
        if timeout(Duration::from_millis(20), available.wait_for(|count| *count > last)).await.is_ok() {
            let newest = *available.borrow();
            out.emit(0, (last + 1..=newest).map(|reading| Value::from(reading).into()).collect()).await?;
            state.set("last", newest);
        }
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.1)
    }
}

struct Sink(Site, StageState);

#[async_trait]
impl Stage for Sink {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, out: &mut dyn Emit) -> Result<()> {
        for item in items.iter().filter(|item| self.0.sink_refuses && item.value.as_u64().unwrap() % 2 == 0) {
            out.leave_out(item.clone(), refusal()).await?;
        }
        self.0.batches.locked().push(items.len());
        self.0.sink_answers.subscribe().wait_for(|answers| *answers).await.unwrap();
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.1)
    }
}

#[tokio::test]
async fn sink_with_a_state_needs_one_sync_for_all_its_sources() {
    let machine = TestMachine::new();
    let site = Site::new(12);
    let flow = site.start(machine.root(), FlowRuntime::MAX_SYNC_INTERVAL);
    wait_until("the flow starts", || flow.control().has_started()).await;
    let commits = machine.commits();

    for interval in 1..=3 {
        site.end_interval_after(&flow, interval as u64).await;
        site.wait_for_items(12 * interval).await;
    }

    assert_eq!(machine.commits(), commits + 3);
    assert_eq!(*site.batches.locked(), [12, 12, 12]);
}

#[tokio::test]
async fn sink_that_has_caught_up_leaves_its_next_sync_to_the_interval() {
    let machine = TestMachine::new();
    let site = Site::new(1);
    let flow = site.start(machine.root(), FlowRuntime::MAX_SYNC_INTERVAL);
    wait_until("the flow starts", || flow.control().has_started()).await;
    let commits = machine.commits();

    // The second reading is stored while the sink works on the first, so that sync lacks the checkpoint of the sink.
    site.sink_answers.send_replace(false);
    site.end_interval_after(&flow, 1).await;
    site.wait_for_items(1).await;
    site.end_interval_after(&flow, 2).await;
    wait_until("it is stored", || flow.control().scope.commits.as_ref().unwrap().is_idle()).await;
    site.sink_answers.send_replace(true);
    wait_until("the sink has a checkpoint", || flow.control().stats()[0].waiting < 2).await;

    site.end_interval_after(&flow, 3).await;
    site.wait_for_items(3).await;

    assert_eq!(machine.commits(), commits + 3);
    assert_eq!(*site.batches.locked(), [1, 2]);
}

fn failed_readings(root: &Path) -> Vec<u64> {
    let letters = DeadLetters::in_folder(root);
    letters.ids().unwrap().iter().map(|id| letters.get(id).unwrap().item.as_u64().unwrap()).collect()
}

#[tokio::test]
async fn dead_letters_of_a_batch_are_written_together_at_its_end() {
    let machine = TestMachine::new();
    let site = Site { sink_refuses: true, ..Site::new(1) };
    site.sink_answers.send_replace(false);
    let flow = site.start(machine.root(), FlowRuntime::MAX_SYNC_INTERVAL);
    wait_until("the flow starts", || flow.control().has_started()).await;

    site.end_interval_after(&flow, 200).await;
    site.wait_for_items(200).await;
    assert!(failed_readings(machine.root()).is_empty());

    site.sink_answers.send_replace(true);
    wait_until("the sink has a checkpoint", || flow.control().stats()[0].waiting == 0).await;
    assert_eq!(failed_readings(machine.root()), Vec::from_iter((2..=200).step_by(2)));
}

#[tokio::test]
async fn power_loss_at_any_step_leaves_each_failed_item_one_letter() {
    let machine = TestMachine::new();
    let site = Site { last_reading: 8, checks_refuse: true, ..Site::new(1) };
    site.available.send_replace(8);
    let images = Arc::new(Mutex::new(Vec::new()));
    machine.lose_power_at_every_step({
        let images = Arc::clone(&images);
        move |image| images.locked().push(image)
    });
    site.start(machine.root(), Duration::ZERO).wait().await.unwrap();

    let images = std::mem::take(&mut *images.locked());
    let mut letters_before = BTreeSet::new();
    for image in images {
        let machine = TestMachine::after(image);
        letters_before.insert(failed_readings(machine.root()).len());

        site.start(machine.root(), Duration::ZERO).wait().await.unwrap();

        assert_eq!(failed_readings(machine.root()), [2, 4, 6, 8]);
    }
    assert!(letters_before.is_superset(&[0, 4].into()), "{letters_before:?}");
}
