//! Siblings that compare a field with a constant get only the items that may concern them, with the same results.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Result, Value,
    exec::FlowOptions,
    expr::{Expr, Selector},
    node::{
        Body, Context, Emit, Inputs, Item, Outcome, Outputs, Progress, Run, Source, Stage, StageState,
        StreamAdapter,
    },
    value,
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    Flow, FlowControl, FlowRuntime, NodeStats,
    recording::Recorder,
    testing::{TestNode, TestWorkflow, one, registry},
};
use kailash_test_support::wait::Wait;
use proptest::{
    prelude::RngExt,
    test_runner::{RngAlgorithm, TestRng},
};
use tokio::time::{sleep, timeout};

/// Emits `items` as far as the test has released them, and saves its position.
struct Readings {
    items: Arc<[Value]>,
    released: Arc<AtomicUsize>,
    batch_size: usize,
    state: StageState,
}

#[async_trait]
impl Source for Readings {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let next = self.state.get("next").and_then(Value::as_i64).unwrap_or(0);
        let next = usize::try_from(next).expect("a position");
        let released = self.released.load(Relaxed);
        if next == self.items.len() && released == usize::MAX {
            return Ok(Progress::End);
        }

        let end = released.min(next + self.batch_size).min(self.items.len());
        if end == next {
            sleep(Duration::from_millis(1)).await;
        } else {
            out.emit(0, self.items[next..end].iter().cloned().map(Item::from).collect()).await?;
            self.state.set("next", end);
        }
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

/// Keeps the items for which a condition holds, and counts those that it has tested.
struct Chooser {
    condition: Expr,
    is_routed: bool,
    tested: Arc<AtomicUsize>,
}

impl Run for Chooser {
    fn run(&self, mut inputs: Inputs, _: &Context) -> Result<Outcome> {
        let items = inputs.value(0)?;
        let mut chosen = Vec::new();
        for item in items.as_list().expect("a list") {
            self.tested.fetch_add(1, Relaxed);
            if self.condition.eval_item("item", item)?.is_truthy() {
                chosen.push(item.clone());
            }
        }
        one(chosen)
    }

    fn selector(&self, _: &Inputs) -> Option<Selector> {
        self.condition.selector("item").filter(|_| self.is_routed)
    }
}

/// Saves the ids of its items, and ends with their list.
struct Collector {
    state: StageState,
    /// The test keeps it from working by a number other than 0.
    held: Arc<AtomicUsize>,
}

#[async_trait]
impl Stage for Collector {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        while self.held.load(Relaxed) > 0 {
            sleep(Duration::from_millis(1)).await;
        }
        for item in items {
            let position = format!("{:06}", self.state.iter().count());
            self.state.set(position, item.value.get("id").cloned().unwrap_or_default());
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let mut ids: Vec<_> = self.state.iter().collect();
        ids.sort_by_key(|(position, _)| *position);
        Ok(Outputs::one(ids.into_iter().map(|(_, id)| id.clone()).collect::<Value>()))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

/// A source with one chooser and one collector for each condition.
struct Hall {
    items: Arc<[Value]>,
    conditions: Vec<&'static str>,
    link: Link,
    /// The path of the links to the choosers, with its dot.
    path: &'static str,
    /// Those of a node between the source and the choosers.
    replicas: u32,
    batch_size: usize,
    is_routed: bool,
    released: Arc<AtomicUsize>,
    held: Arc<AtomicUsize>,
    tested: Vec<Arc<AtomicUsize>>,
}

impl Hall {
    fn new(items: impl IntoIterator<Item = Value>, conditions: &[&'static str], link: Link) -> Self {
        Self {
            items: items.into_iter().collect(),
            conditions: conditions.to_vec(),
            link,
            path: "",
            replicas: 1,
            batch_size: 50,
            is_routed: true,
            released: Arc::default(),
            held: Arc::default(),
            tested: conditions.iter().map(|_| Arc::default()).collect(),
        }
    }

    fn workflow(&self) -> TestWorkflow {
        let items = Arc::clone(&self.items);
        let released = Arc::clone(&self.released);
        let batch_size = self.batch_size;
        let source = move |_: Inputs, _: &Context| {
            let items = Arc::clone(&items);
            let released = Arc::clone(&released);
            Ok(Box::new(Readings { items, released, batch_size, state: StageState::default() })
                as Box<dyn Source>)
        };

        let mut flow = TestWorkflow::new();
        flow.node("read", TestNode::source(source));
        let mut output = format!("read.out{}", self.path);
        if self.replicas > 1 {
            output = format!("pass.out{}", self.path);
            let options = FlowOptions { replicas: Some(self.replicas), ..FlowOptions::default() };
            flow.node("pass", TestNode::pass().lifted(StreamAdapter::PerItem).flow(options));
            flow.builder.connect("read.out", "pass.x").link(self.link);
        }

        for (number, (condition, tested)) in self.conditions.iter().zip(&self.tested).enumerate() {
            let chooser = Chooser {
                condition: Expr::compile(condition).expect("a condition"),
                is_routed: self.is_routed,
                tested: Arc::clone(tested),
            };
            let body = Body::compute_with(chooser).bounded().with_stream_adapter(StreamAdapter::PerBatch);
            let chooser = TestNode::from_body(body).optional(&["items", "when"]).set("when", *condition);
            let held = Arc::clone(&self.held);
            let collector = TestNode::stage(move |_: Inputs, _: &Context| {
                Ok(Box::new(Collector { state: StageState::default(), held: Arc::clone(&held) })
                    as Box<dyn Stage>)
            });

            flow.node(&format!("own{number}"), chooser).node(&format!("ids{number}"), collector);
            flow.builder.connect(&output, &format!("own{number}.items")).link(self.link);
            flow.builder.connect(&format!("own{number}.out"), &format!("ids{number}.items")).link(self.link);
        }
        flow
    }

    fn start(&self, folder: &Path) -> Flow {
        let flow = self.workflow();
        let runtime = FlowRuntime::new(flow.services()).in_folder(folder);
        runtime.start(&flow.workflow(), &Params::new()).expect("it starts")
    }

    /// Releases the first `count` items, and waits until all choosers have passed them.
    async fn pass(&self, control: &FlowControl, count: usize) {
        self.released.store(count, Relaxed);
        let has_passed = |node: &NodeStats| {
            !node.node.starts_with("own") || node.taken == count as u64 && node.waiting == 0
        };
        Wait::new("all items have passed")
            .every_ms(1)
            .until(async || control.stats().iter().all(has_passed))
            .await;
    }

    /// Releases all items and the end. Returns the ids that each collector has got.
    async fn finish(&self, flow: Flow) -> Vec<Vec<i64>> {
        self.released.store(usize::MAX, Relaxed);
        let results =
            timeout(Duration::from_secs(60), flow.wait()).await.expect("it ends").expect("it works");
        let ids_of = |number| {
            let ids = results.get(&format!("ids{number}")).and_then(|outputs| outputs.get("out"));
            ids.and_then(Value::as_list).expect("a list").iter().filter_map(Value::as_i64).collect()
        };
        (0..self.conditions.len()).map(ids_of).collect()
    }

    fn tested(&self) -> Vec<usize> {
        self.tested.iter().map(|count| count.load(Relaxed)).collect()
    }
}

const CONDITIONS: [&str; 3] = ["press == 'north'", "press == 'south'", "press == 'idle'"];

/// Returns readings of the press `north` with even ids, and of `south` with odd ones.
fn readings(count: i64) -> impl Iterator<Item = Value> {
    (0..count).map(|id| value!({"id": id, "press": (if id % 2 == 0 { "north" } else { "south" })}))
}

fn small_links() -> [Link; 2] {
    [Qos::Durable, Qos::Reliable].map(|qos| Link { qos, capacity: Some(8) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sibling_tests_only_its_own_items_and_counts_all() {
    for link in small_links() {
        for batch_size in [1, 50] {
            let folder = tempfile::tempdir().expect("a folder");
            let hall = Hall { batch_size, ..Hall::new(readings(200), &CONDITIONS, link) };
            let flow = hall.start(folder.path());

            hall.pass(&flow.control(), 200).await;
            let ids = hall.finish(flow).await;

            assert_eq!(hall.tested(), [100, 101, 1], "each also gets the first item, with {link:?}");
            assert_eq!(ids[1], (1..200).step_by(2).collect::<Vec<_>>());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn item_without_the_field_fails_at_every_sibling() {
    for link in small_links() {
        let folder = tempfile::tempdir().expect("a folder");
        let hall = Hall::new(readings(4).chain([value!({"id": 4})]), &CONDITIONS, link);
        let flow = hall.start(folder.path());
        let control = flow.control();

        hall.finish(flow).await;

        for node in control.stats().iter().filter(|node| node.node.starts_with("own")) {
            assert_eq!(node.failed, 1, "{}", node.node);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn siblings_take_all_items_while_the_flow_is_recorded() {
    for link in small_links() {
        let folder = tempfile::tempdir().expect("a folder");
        let hall = Hall::new(readings(30), &CONDITIONS, link);
        let flow = hall.start(folder.path());
        hall.pass(&flow.control(), 10).await;

        let recorder = Recorder::start(flow.control(), &[], false).expect("it records");
        hall.pass(&flow.control(), 20).await;
        drop(recorder);
        hall.finish(flow).await;

        assert_eq!(hall.tested()[2], 1 + 10);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sibling_that_lags_changes_its_constant_between_two_items() {
    for link in small_links() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut hall = Hall::new(readings(200), &["press == 'north'", "press == 'idle'"], link);
        let flow = hall.start(folder.path());
        let control = flow.control();
        hall.held.store(1, Relaxed);
        hall.released.store(100, Relaxed);
        let is_held_up = |stats: &[NodeStats]| stats[1].waiting > 0 && stats[2].waiting >= 8;
        Wait::new("a full link").every_ms(1).until(async || is_held_up(&control.stats())).await;

        hall.conditions[0] = "press == 'south'";
        let changed = hall.workflow();
        let runtime = FlowRuntime::new(changed.services()).in_folder(folder.path());
        let workflow = changed.workflow();
        let params = Params::new();
        let release = async {
            sleep(Duration::from_millis(20)).await;
            hall.held.store(0, Relaxed);
        };
        let (is_reloaded, ()) = tokio::join!(runtime.reload(&control, &workflow, &params), release);
        assert!(is_reloaded.expect("the workflow is valid"));
        let ids = hall.finish(flow).await.remove(0);

        let ids_with_change_at = |change| (0..200).filter(move |id| id % 2 == i64::from(*id >= change));
        assert!((0..=100).any(|change| ids_with_change_at(change).eq(ids.clone())), "{ids:?} with {link:?}");
        assert_eq!(control.stats()[1].taken, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_that_were_left_out_before_a_stop_do_not_meet_a_new_constant() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut hall = Hall::new(readings(24), &CONDITIONS, Qos::Durable.into());
    let flow = hall.start(folder.path());
    hall.pass(&flow.control(), 1).await;
    hall.pass(&flow.control(), 20).await;
    flow.control().stop();
    flow.wait().await.expect("it stops");

    hall.conditions[2] = "press == 'south'";
    let ids = hall.finish(hall.start(folder.path())).await;

    assert_eq!(ids[2], [21, 23]);
}

/// Returns a hall that has crashed in `folder` after 20 of its 24 readings. Its third chooser has got only the first.
async fn crashed_hall(folder: &Path) -> Hall {
    let hall = Hall::new(readings(24), &CONDITIONS, Qos::Durable.into());
    let flow = hall.start(folder);
    hall.pass(&flow.control(), 1).await;
    hall.pass(&flow.control(), 20).await;
    flow.control().cancel();
    flow.wait().await.expect_err("it was cancelled");
    hall
}

#[tokio::test]
async fn items_that_were_left_out_before_a_crash_do_not_meet_a_new_constant() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut hall = crashed_hall(folder.path()).await;
    let runtime = FlowRuntime::new(hall.workflow().services()).in_folder(folder.path());

    hall.conditions[2] = "press == 'south'";
    runtime.drain_for(&hall.workflow().workflow(), &Params::new(), &registry()).await.expect("it drains");
    let ids = hall.finish(hall.start(folder.path())).await;

    assert_eq!(ids[2], [21, 23]);
}

#[tokio::test]
async fn stop_right_after_a_crash_passes_the_items_that_were_left_out() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut hall = crashed_hall(folder.path()).await;

    // The executor has one thread, so no node runs before the stop.
    let flow = hall.start(folder.path());
    flow.control().stop();
    flow.wait().await.expect("it stops");
    hall.conditions[2] = "press == 'south'";
    let ids = hall.finish(hall.start(folder.path())).await;

    assert_eq!(ids[2], [21, 23]);
    assert_eq!(ids[1], (1..24).step_by(2).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sibling_without_items_lets_the_ledger_be_purged() {
    let padding = Value::bytes(vec![7; 200 << 10]);
    let items = (0..100).map(|id| value!({"id": id, "press": "north", "padding": (padding.clone())}));
    let folder = tempfile::tempdir().expect("a folder");
    let conditions = ["press == 'east'", "press == 'west'"];
    let hall = Hall { batch_size: 2, ..Hall::new(items, &conditions, Qos::Durable.into()) };
    let flow = hall.start(folder.path());
    hall.pass(&flow.control(), 100).await;

    // After a crash, a sibling tests all items since its last checkpoint, which are those that the ledger keeps for it.
    flow.control().cancel();
    flow.wait().await.expect_err("it was cancelled");
    hall.finish(hall.start(folder.path())).await;

    assert!(hall.tested().iter().all(|count| *count < 70), "{:?}", hall.tested());
}

fn pick<T: Clone>(random: &mut TestRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())].clone()
}

fn random_hall(random: &mut TestRng, qos: Qos) -> Hall {
    let presses =
        value!(["north", "south", "east", "7", "07", 7, 7.0, 8, null, true, "2026-03-13T09:00+01:00"]);
    let path = pick(random, &["", ".body"]);
    let mut items = Vec::new();
    for id in 0..300 {
        let press = pick(random, presses.as_list().expect("a list"));
        let body = value!({"id": id, "press": press, "line": (id % 5)});
        items.push(match random.random_range(0..100) {
            0 => value!({"id": id}),
            _ if path.is_empty() => body,
            _ => value!({"body": body}),
        });
    }

    let conditions = [
        "press == 'north'",
        "press == 'north' and id % 2 == 0",
        "press == 'idle'",
        "press == 7",
        "press == '7'",
        "press == '2026-03-13T08:00:00Z'",
        "line == 3",
        "id % 7 == 0",
    ];
    let link = Link { qos, capacity: Some(pick(random, &[3, 40, 1000])) };
    let replicas = pick(random, &[1, 1, 2]);
    Hall { path, replicas, batch_size: pick(random, &[1, 7, 100]), ..Hall::new(items, &conditions, link) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routed_results_equal_unrouted_ones_through_stops_and_crashes() {
    for seed in 0..8 {
        let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
        let (qos, restarts) = if seed % 4 == 0 { (Qos::Reliable, 0) } else { (Qos::Durable, 4) };
        let mut hall = random_hall(&mut random, qos);

        let folder = tempfile::tempdir().expect("a folder");
        for _ in 0..restarts {
            let flow = hall.start(folder.path());
            let control = flow.control();
            let count = random.random_range(10..70);
            hall.released.fetch_add(count, Relaxed);
            let given = random.random_range(1..=count as u64);
            Wait::new("items are read").every_ms(1).until(async || control.stats()[0].given >= given).await;
            if random.random() {
                control.stop();
            } else {
                control.cancel();
            }
            drop(flow.wait().await);
        }
        let mut routed = hall.finish(hall.start(folder.path())).await;

        hall.is_routed = false;
        let folder = tempfile::tempdir().expect("a folder");
        let mut unrouted = hall.finish(hall.start(folder.path())).await;
        if hall.replicas > 1 {
            routed.iter_mut().chain(&mut unrouted).for_each(|ids| ids.sort_unstable());
        }
        assert!(!unrouted[0].is_empty());
        assert_eq!(routed, unrouted, "seed {seed}");
    }
}
