//! A stage sees whether items wait before it, and from which source each has come.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use async_trait::async_trait;
use kailash_core::{
    Result,
    exec::FlowOptions,
    node::{Context, Emit, Inputs, Item, LaneLag, Outputs, Progress, Reach, Source, Stage},
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    Flow, FlowRuntime,
    testing::{TestNode, TestWorkflow, one},
};
use kailash_test_support::wait::wait_until;
use tokio::{sync::watch, time::sleep};

use super::{bodies::count, remote_links::start_standalone};

const TICK: Duration = Duration::from_millis(5);

/// What a [`Lookout`] has seen.
#[derive(Clone, Default)]
struct Sightings {
    /// The source of each lane, and whether it keeps its order.
    lanes: Vec<(String, bool)>,
    /// The lanes of each item.
    items: Vec<Vec<usize>>,
    /// The lag of each lane at the last look, its time, and the number of looks.
    lags: Vec<LaneLag>,
    looked_at: Option<Instant>,
    looks: usize,
}

#[derive(Clone, Default)]
struct Lookout(Arc<Mutex<Sightings>>);

#[async_trait]
impl Stage for Lookout {
    async fn process(&mut self, port: usize, items: Vec<Item>, cx: &Context, _: &mut dyn Emit) -> Result<()> {
        let upstream = cx.upstream().expect("it is in a flow");
        let lanes = items.iter().map(|item| upstream.lanes_of(port, item).to_vec());
        self.0.lock().expect("no panic").items.extend(lanes);
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    fn next_wake(&mut self, cx: &Context) -> Option<Duration> {
        let upstream = cx.upstream().expect("it is in a flow");
        let mut seen = self.0.lock().expect("no panic");
        seen.lanes = upstream.lanes().iter().map(|lane| (lane.source.to_string(), lane.is_ordered)).collect();
        seen.looked_at = Some(Instant::now());
        seen.lags = (0..seen.lanes.len()).map(|lane| upstream.lag(lane, Reach::Peers)).collect();
        seen.looks += 1;
        Some(TICK)
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

impl Lookout {
    fn node(&self) -> TestNode {
        let lookout = self.clone();
        TestNode::stage(move |_: Inputs, _: &Context| Ok(Box::new(lookout.clone()) as Box<dyn Stage>))
    }

    fn seen(&self) -> Sightings {
        self.0.lock().expect("no panic").clone()
    }

    async fn wait_for(&self, subject: &str, holds: impl Fn(&Sightings) -> bool) {
        wait_until(subject, || holds(&self.seen())).await;
    }

    /// Asserts that the first lane does not catch up with the present during many looks.
    async fn assert_held_up(&self) {
        let looks = self.seen().looks;
        self.wait_for("further looks", |seen| seen.looks > looks + 20).await;
        let lag = self.seen().lags[0].lag;
        assert!(lag.is_none_or(|lag| lag >= 10 * TICK), "{lag:?}");
    }

    async fn wait_until_caught_up(&self) {
        let has_no_lag = |lane: &LaneLag| lane.lag == Some(Duration::ZERO);
        self.wait_for("no lag", |seen| seen.lags.first().is_some_and(has_no_lag)).await;
    }
}

/// Emits the numbers below `end` and then stays silent. It has a backlog while its flag is set.
struct QuietSource {
    end: i64,
    has_backlog: Arc<AtomicBool>,
}

#[async_trait]
impl Source for QuietSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        out.emit(0, (0..std::mem::take(&mut self.end)).map(Item::from).collect()).await?;
        sleep(TICK).await;
        Ok(Progress::More)
    }

    fn has_backlog(&self) -> bool {
        self.has_backlog.load(Relaxed)
    }
}

fn quiet(end: i64, has_backlog: &Arc<AtomicBool>) -> TestNode {
    let has_backlog = Arc::clone(has_backlog);
    TestNode::source(move |_: Inputs, _: &Context| {
        Ok(Box::new(QuietSource { end, has_backlog: Arc::clone(&has_backlog) }) as Box<dyn Source>)
    })
}

/// Returns a node that keeps the number 0 in its hands until the gate is open, and tells when it has got it.
fn gate(is_open: watch::Receiver<bool>, is_holding: &Arc<AtomicBool>) -> TestNode {
    let is_holding = Arc::clone(is_holding);
    let pass = move |inputs: Inputs, _: Context| {
        let mut is_open = is_open.clone();
        let is_holding = Arc::clone(&is_holding);
        async move {
            let number = inputs.int(0)?;
            if number == Some(0) {
                is_holding.store(true, Relaxed);
                is_open.wait_for(|is_open| *is_open).await.expect("the test runs");
            }
            one(number)
        }
    };
    TestNode::future(pass).required(&["x"])
}

fn start(flow: &TestWorkflow, folder: &tempfile::TempDir) -> Flow {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.path());
    runtime.start(&flow.workflow(), &Params::new()).expect("it starts")
}

#[tokio::test]
async fn an_item_in_the_hands_of_any_replica_holds_its_lane_up() {
    for qos in [Qos::Reliable, Qos::Durable] {
        for (replicas, partition_by) in [(1, None), (3, None), (3, Some(String::new()))] {
            let lookout = Lookout::default();
            let is_holding = Arc::default();
            let (opener, is_open) = watch::channel(false);
            let options = FlowOptions { replicas: Some(replicas), partition_by, ..FlowOptions::default() };
            let mut flow = TestWorkflow::new();
            flow.node("source", quiet(9, &Arc::default()))
                .node("gate", gate(is_open, &is_holding).flow(options));
            flow.node("lookout", lookout.node());
            flow.builder.connect("source.out", "gate.x").link(Link { qos, capacity: None });
            flow.builder.connect("gate.out", "lookout.items").link(Link { qos, capacity: None });
            let folder = tempfile::tempdir().expect("a folder");
            let running = start(&flow, &folder);

            lookout.wait_for("the item at the gate", |_| is_holding.load(Relaxed)).await;
            lookout.assert_held_up().await;
            opener.send_replace(true);
            lookout.wait_until_caught_up().await;

            assert_eq!(lookout.seen().items.len(), 9, "{qos:?} {replicas}");
            assert_eq!(lookout.seen().lanes, [("source".to_owned(), replicas == 1)]);
            running.control().stop();
            running.wait().await.expect("it stops");
        }
    }
}

#[tokio::test]
async fn an_item_in_another_process_holds_its_lane_up() {
    let runs = [Qos::Reliable, Qos::Durable].map(hold_an_item_two_processes_away);
    futures_util::future::join_all(runs).await;
}

async fn hold_an_item_two_processes_away(qos: Qos) {
    let lookout = Lookout::default();
    let is_holding = Arc::default();
    let (opener, is_open) = watch::channel(false);
    let mut flow = TestWorkflow::new();
    flow.node("source", quiet(9, &Arc::default())).node("gate", gate(is_open, &is_holding));
    flow.node("relay", TestNode::inline(|inputs, _| one(inputs.int(0)?)).required(&["x"]));
    flow.node("lookout", lookout.node());
    for (from, to) in [("source.out", "gate.x"), ("gate.out", "relay.x"), ("relay.out", "lookout.items")] {
        flow.builder.connect(from, to).link(Link { qos, capacity: None });
    }
    let folder = tempfile::tempdir().expect("a folder");
    let _parts =
        ["source", "gate", "relay", "lookout"].map(|node| start_standalone(&flow, node, folder.path()));

    lookout.wait_for("the item at the gate", |_| is_holding.load(Relaxed)).await;
    let held_at = Instant::now();
    let has_caught_up = |seen: &Sightings| {
        let lag = seen.lags.first().and_then(|lane| lane.lag);
        // A heartbeat counts from its arrival, so the lag may be too short by its way.
        lag.zip(seen.looked_at).is_some_and(|(lag, looked_at)| looked_at > held_at + lag + 200 * TICK)
    };
    // Each look takes a tick, so the links have had several heartbeats by then.
    let looks = lookout.seen().looks;
    lookout.wait_for("further looks", |seen| seen.looks > looks + 500).await;
    assert!(!has_caught_up(&lookout.seen()), "{qos:?}");

    opener.send_replace(true);
    lookout.wait_for("the items of the other processes", has_caught_up).await;
    assert_eq!(lookout.seen().items.len(), 9, "{qos:?}");
}

#[tokio::test]
async fn the_backlog_of_a_source_holds_its_lane_up() {
    let lookout = Lookout::default();
    let has_backlog = Arc::new(AtomicBool::new(true));
    let mut flow = TestWorkflow::new();
    flow.node("source", quiet(0, &has_backlog))
        .node("lookout", lookout.node())
        .stream("source.out", "lookout.items");
    let folder = tempfile::tempdir().expect("a folder");
    let _running = start(&flow, &folder);

    lookout.assert_held_up().await;
    has_backlog.store(false, Relaxed);
    lookout.wait_until_caught_up().await;
}

#[tokio::test(start_paused = true)]
async fn items_that_keep_moving_hold_a_lane_up_only_for_their_way() {
    let lookout = Lookout::default();
    let slow = |inputs: Inputs, _: Context| async move {
        sleep(2 * TICK).await;
        one(inputs.int(0)?)
    };
    let mut flow = TestWorkflow::new();
    flow.node("source", count(i64::MAX, TICK)).node("slow", TestNode::future(slow).required(&["x"]));
    flow.node("lookout", lookout.node()).stream("slow.out", "lookout.items");
    flow.builder.connect("source.out", "slow.x").link(Link { qos: Qos::Reliable, capacity: Some(4) });
    let folder = tempfile::tempdir().expect("a folder");
    let _running = start(&flow, &folder);

    sleep(1000 * TICK).await;
    let lag = lookout.seen().lags[0].lag.expect("a marker has arrived");
    assert!(lag < 100 * TICK, "{lag:?}");
}

#[tokio::test]
async fn sources_keep_their_lanes_through_a_node_that_merges_them() {
    let lookout = Lookout::default();
    let mut flow = TestWorkflow::new();
    flow.node("endless", quiet(2, &Arc::default())).node("finite", count(3, Duration::ZERO));
    flow.node("merge", TestNode::inline(|inputs, _| one(inputs.int(0)?)).required(&["x"]));
    flow.node("lookout", lookout.node()).stream("merge.out", "lookout.items");
    flow.stream("endless.out", "merge.x").stream("finite.out", "merge.x");
    let folder = tempfile::tempdir().expect("a folder");
    let _running = start(&flow, &folder);

    let is_complete = |seen: &Sightings| seen.items.len() == 5 && seen.lags.iter().any(|lane| lane.has_ended);
    lookout.wait_for("the end of one lane", is_complete).await;
    let seen = lookout.seen();

    for (source, items, has_ended) in [("endless", 2, false), ("finite", 3, true)] {
        let lane = seen.lanes.iter().position(|(name, _)| name == source).expect("it has a lane");
        assert!(seen.lanes[lane].1, "{source} keeps its order");
        assert_eq!(seen.items.iter().filter(|lanes| **lanes == [lane]).count(), items, "{source}");
        assert_eq!(seen.lags[lane].has_ended, has_ended, "{source}");
    }
}
