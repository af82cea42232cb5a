//! Durable links: items survive a crash and affect the saved state of nodes exactly once.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, OpenOptions},
    io::Write,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Value,
    node::{Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage, StageState},
    value,
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    Flow as RunningFlow, FlowRuntime,
    testing::{TestNode, TestWorkflow, one, registry},
};
use kailash_test_support::wait::wait_until;

use super::bodies::{ItemLog, count, record_items};

/// Emits the numbers from 1 to `to` and saves its position.
struct ResumableSource {
    to: i64,
    /// Whether it then waits for more, instead of ending.
    is_endless: bool,
    state: StageState,
}

#[async_trait]
impl Source for ResumableSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let last = self.state.get("last").and_then(Value::as_i64).unwrap_or(0);
        if last == self.to && self.is_endless {
            tokio::time::sleep(Duration::from_millis(10)).await;
            return Ok(Progress::More);
        }
        if last == self.to {
            return Ok(Progress::End);
        }
        out.emit(0, vec![(last + 1).into()]).await?;
        self.state.set("last", last + 1);
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

pub(crate) fn steps(to: i64) -> TestNode {
    resumable_source(to, false)
}

pub(crate) fn endless_steps(to: i64) -> TestNode {
    resumable_source(to, true)
}

fn resumable_source(to: i64, is_endless: bool) -> TestNode {
    TestNode::source(move |_: Inputs, _: &Context| {
        Ok(Box::new(ResumableSource { to, is_endless, state: StageState::default() }) as Box<dyn Source>)
    })
}

/// Sums its items by their last digit and forwards them. Fails on the number `bad`.
struct DigitSumStage {
    bad: i64,
    state: StageState,
}

#[async_trait]
impl Stage for DigitSumStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, out: &mut dyn Emit) -> Result<()> {
        for item in items {
            let number = item.value.as_i64().unwrap_or(0);
            // The failure comes after the state change and the emit, so that both must be rolled back.
            let digit = (number % 10).to_string();
            let sum = self.state.get(&digit).and_then(Value::as_i64).unwrap_or(0);
            self.state.set(digit, sum + number);
            out.emit(0, vec![item]).await?;
            if number == self.bad {
                return Err(Error::node("test.bad", "not this one"));
            }
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let sums: BTreeMap<_, _> = self.state.iter().collect();
        Ok(Outputs::one(sums.into_iter().map(|(key, sum)| (key.clone(), sum.clone())).collect::<Map>()))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

pub(crate) fn sums(bad: i64) -> TestNode {
    TestNode::stage(move |_: Inputs, _: &Context| {
        Ok(Box::new(DigitSumStage { bad, state: StageState::default() }) as Box<dyn Stage>)
    })
}

/// Returns the output of [`DigitSumStage`] for the numbers from 1 to `to`.
pub(crate) fn expected_sums(to: i64) -> Value {
    let sum = |digit: i64| (1..=to).filter(|n| n % 10 == digit).sum::<i64>();
    Value::from((0..10).map(|digit| (digit.to_string().into(), sum(digit).into())).collect::<Map>())
}

fn durable(capacity: u32) -> Link {
    Link { qos: Qos::Durable, capacity: Some(capacity) }
}

fn start(flow: &TestWorkflow, folder: &Path) -> RunningFlow {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder);
    runtime.start(&flow.workflow(), &Params::new()).expect("it starts")
}

/// Builds a chain: a source, a sum, a node that appends each number and its idempotency key to `file`, and a second
/// sum.
fn chain(to: i64, file: PathBuf) -> TestWorkflow {
    let append_line = move |inputs: Inputs, cx: &Context| {
        let number = inputs.int(0)?.unwrap_or(0);
        let opened = OpenOptions::new().create(true).append(true).open(&file);
        let line = format!("{} {number}\n", cx.idempotency_key());
        opened.and_then(|mut file| file.write_all(line.as_bytes())).expect("the file is writable");
        one(number)
    };
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(to)).node("sums", sums(-1));
    flow.node("note", TestNode::compute(append_line).required(&["x"]).with_side_effect())
        .node("again", sums(-1));
    flow.builder.connect("steps.out", "sums.items").link(durable(1000));
    flow.builder.connect("sums.out", "note.x").link(durable(1000));
    flow.builder.connect("note.out", "again.items").link(durable(1000));
    flow
}

const NUMBERS: i64 = 6000;

/// The child process that another test kills. It is not a test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs as the child process of another test"]
async fn child_process() {
    let folder = PathBuf::from(std::env::var_os("FLOW_FOLDER").expect("the parent sets the folder"));
    let flow = start(&chain(NUMBERS, folder.join("noted")), &folder.join("flow"));
    let results = Value::from(flow.wait().await.expect("it runs"));
    fs::write(folder.join("results"), results.to_json().expect("the results serialize")).expect("a file");
}

fn spawn_child(folder: &Path) -> Child {
    let mut command = Command::new(std::env::current_exe().expect("this program"));
    command
        .args(["flow::durable::child_process", "--exact", "--ignored", "--nocapture"])
        .env("FLOW_FOLDER", folder);
    command.stdout(Stdio::null()).stderr(Stdio::inherit()).spawn().expect("the child starts")
}

#[tokio::test]
async fn each_item_takes_effect_exactly_once_despite_repeated_kills() {
    let folder = tempfile::tempdir().expect("a folder");
    let started = Instant::now();
    let mut kills = 0;
    let mut wait = Duration::from_millis(60);
    let results = loop {
        let mut process = spawn_child(folder.path());
        tokio::time::sleep(wait).await;
        if process.try_wait().expect("the child can be polled").is_none() && kills < 25 {
            process.kill().expect("it runs");
            kills += 1;
            // Vary the point at which the process is killed.
            wait += Duration::from_millis(7);
        }
        let ended = process.wait().expect("it ends");
        if ended.success() {
            break fs::read_to_string(folder.path().join("results")).expect("the child wrote its results");
        }
        assert!(ended.code().is_none(), "only the signal may end the child: {ended}");
    };
    println!("{kills} kills in {:?}", started.elapsed());
    assert!(kills >= 5, "too few kills: {kills}");
    let sums = value!({"out": (expected_sums(NUMBERS))});
    assert_eq!(Value::from_json(&results).expect("JSON"), value!({"sums": (sums.clone()), "again": sums}));
    // A side effect may be repeated, with the same idempotency key.
    let lines = fs::read_to_string(folder.path().join("noted")).expect("it was written");
    let keys: BTreeSet<&str> = lines.lines().collect();
    let repeated = lines.lines().count() - keys.len();
    println!("the side effect of {repeated} of {NUMBERS} items was repeated");
    assert_eq!(keys.len(), usize::try_from(NUMBERS).expect("a count"));
    assert!(repeated <= kills, "each crash repeats at most one item");
    let remaining = fs::read_dir(folder.path().join("flow")).expect("a folder");
    let mut remaining: Vec<_> = remaining.map(|entry| entry.expect("a name").file_name()).collect();
    remaining.sort_unstable();
    assert_eq!(remaining, ["dead-letters", "lock"], "a finished flow leaves no ledgers");
    // The final sums cross the link too, and are no number.
    let letters = kailash_runtime::DeadLetters::in_folder(&folder.path().join("flow"));
    let items: Vec<_> = letters.ids().unwrap().iter().map(|id| letters.get(id).unwrap().item).collect();
    assert_eq!(items, [expected_sums(NUMBERS)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_flow_resumes_from_its_checkpoint() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut stops = 0;
    let results = loop {
        let flow = start(&chain(400, folder.path().join("noted")), &folder.path().join("flow"));
        let control = flow.control();
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(50)).await;
            control.stop();
        });
        let results = flow.wait().await.expect("it runs");
        if results.contains_key("again") {
            break results;
        }
        stops += 1;
    };
    assert!(stops > 1, "too few stops: {stops}");
    assert_eq!(results.get("again"), Some(&value!({"out": (expected_sums(400))})));
    let lines = fs::read_to_string(folder.path().join("noted")).expect("it was written");
    assert_eq!(lines.lines().count(), 400, "no item is repeated without a crash");
}

#[tokio::test]
async fn restored_ledger_gives_its_new_items_new_idempotency_keys() {
    let folder = tempfile::tempdir().expect("a folder");
    let flow = chain(3, folder.path().join("noted"));
    let original = start(&flow, &folder.path().join("original"));
    // A backup from before the first item has only the id of the flow, which is the name of a folder.
    for entry in fs::read_dir(folder.path().join("original")).expect("a folder").flatten() {
        if entry.path().is_dir() {
            fs::create_dir_all(folder.path().join("restored").join(entry.file_name())).expect("a folder");
        }
    }
    original.wait().await.expect("it runs");
    start(&flow, &folder.path().join("restored")).wait().await.expect("it runs");
    let lines = fs::read_to_string(folder.path().join("noted")).expect("it was written");
    assert_eq!(lines.lines().collect::<BTreeSet<_>>().len(), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durable_link_applies_backpressure_to_the_producer() {
    let folder = tempfile::tempdir().expect("a folder");
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(200))
        .node("slow", sums(-1))
        .node("see", record_items(&seen, Duration::from_millis(2)));
    flow.builder.connect("steps.out", "slow.items").link(durable(10));
    flow.builder.connect("slow.out", "see.items").link(Link { qos: Qos::Reliable, capacity: Some(1) });
    let started = start(&flow, folder.path());
    let control = started.control();
    let watch = tokio::spawn(async move {
        let mut peak = 0;
        while let [_, slow, see] = &control.stats()[..]
            && !see.ended
        {
            peak = peak.max(slow.waiting);
            tokio::task::yield_now().await;
        }
        peak
    });
    started.wait().await.expect("it runs");
    assert_eq!(seen.numbers(), (1..=200).collect::<Vec<_>>());
    let peak = watch.await.expect("no panic");
    assert!((5..=10).contains(&peak), "{peak} items waited");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_item_is_dropped_and_its_changes_are_rolled_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(1000)).node("picky", sums(500)).node("sums", sums(-1));
    flow.builder.connect("steps.out", "picky.items").link(durable(1000));
    flow.builder.connect("picky.out", "sums.items").link(durable(1000));
    let started = start(&flow, folder.path());
    let control = started.control();
    let results = started.wait().await.expect("it runs");
    let mut expected = expected_sums(1000);
    if let Value::Map(sums) = &mut expected {
        let tens = sums.get("0").and_then(Value::as_i64).expect("a sum");
        Arc::make_mut(sums).insert("0", tens - 500);
    }
    let expected = value!({"out": expected});
    assert_eq!((results.get("picky"), results.get("sums")), (Some(&expected), Some(&expected)));
    assert_eq!(control.stats()[1].failed, 1);
}

#[tokio::test]
async fn flow_continues_with_other_durable_links() {
    let folder = tempfile::tempdir().expect("a folder");
    let linked = |input: &str| {
        let mut flow = TestWorkflow::new();
        flow.node("steps", steps(1_000_000)).node("sums", sums(-1).optional(&["items", "more"]));
        flow.builder.connect("steps.out", &format!("sums.{input}")).link(durable(1000));
        flow
    };
    let flow = start(&linked("items"), folder.path());
    flow.control().stop();
    flow.wait().await.expect("it stops");

    let changed = start(&linked("more"), folder.path());

    assert!(changed.control().change().changes_links);
    changed.control().stop();
    changed.wait().await.expect("it stops");
}

#[tokio::test]
async fn missing_folder_unsaved_state_and_locked_folder_are_rejected() {
    let mut flow = TestWorkflow::new();
    flow.node("count", count(10, Duration::ZERO))
        .node("see", record_items(&ItemLog::default(), Duration::ZERO));
    flow.builder.connect("count.out", "see.items").link(durable(10));
    let rejected = FlowRuntime::new(flow.services()).start(&flow.workflow(), &Params::new());
    let issues = rejected.err().expect("there is no folder");
    assert_eq!(issues.errors().map(|issue| &*issue.code).collect::<Vec<_>>(), ["flow.folder"]);
    let folder = tempfile::tempdir().expect("a folder");
    // The stage stores its items outside of its saved state.
    let error = start(&flow, folder.path()).wait().await.expect_err("its state would be lost");
    assert_eq!((error.code(), error.place()), ("flow.state", Some("node `see`")));
    let first = start(&flow, folder.path());
    let second = FlowRuntime::new(flow.services()).in_folder(folder.path());
    let issues = second.start(&flow.workflow(), &Params::new()).err().expect("the folder is in use");
    assert_eq!(issues.errors().map(|issue| &*issue.code).collect::<Vec<_>>(), ["log.locked"]);
    drop(first);
}

/// Never returns from its first batch.
struct StuckStage;

#[async_trait]
impl Stage for StuckStage {
    async fn process(&mut self, _: usize, _: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        std::future::pending().await
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    fn keeps_state(&self) -> bool {
        false
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stuck_consumer_blocks_only_its_producer_and_loses_no_items() {
    let folder = tempfile::tempdir().expect("a folder");
    let [beside, other, late] = <[ItemLog; 3]>::default();
    let flow = |last: TestNode| {
        let mut flow = TestWorkflow::new();
        flow.node("steps", steps(500))
            .node("last", last)
            .node("beside", record_items(&beside, Duration::ZERO));
        flow.builder.connect("steps.out", "last.items").link(durable(10));
        flow.stream("steps.out", "beside.items");
        flow.node("late", record_items(&late, Duration::ZERO)).stream("last.out", "late.items");
        flow.node("others", steps(500))
            .node("sums", sums(-1))
            .node("other", record_items(&other, Duration::ZERO));
        flow.builder.connect("others.out", "sums.items").link(durable(10));
        flow.stream("sums.out", "other.items");
        flow
    };
    let stuck = TestNode::stage(|_: Inputs, _: &Context| Ok(Box::new(StuckStage) as Box<dyn Stage>));
    let started = start(&flow(stuck), folder.path());
    let control = started.control();
    let has_ended = || control.stats().iter().any(|node| &*node.node == "other" && node.ended);
    wait_until("the other node ends", has_ended).await;
    assert_eq!(other.numbers().len(), 500);
    let emitted = control.stats()[0].given;
    let waiting = control.stats()[1].waiting;
    assert!((10..=12).contains(&emitted) && waiting <= 10, "{emitted} emitted, {waiting} queued");
    assert!(beside.numbers().len() <= 12);
    control.stop();
    control.cancel();
    started.wait().await.expect_err("it was cancelled");
    start(&flow(sums(-1)), folder.path()).wait().await.expect("it ends");
    assert_eq!(late.numbers(), (1..=500).collect::<Vec<_>>());
}

/// Returns how many files below `folder` this process has open.
fn open_files_in(folder: &Path) -> usize {
    let folder = folder.canonicalize().expect("the folder exists");
    let descriptors = fs::read_dir("/proc/self/fd").expect("Linux lists them").flatten();
    descriptors
        .filter(|entry| fs::read_link(entry.path()).is_ok_and(|file| file.starts_with(&folder)))
        .count()
}

#[tokio::test]
async fn open_files_of_a_flow_do_not_grow_with_its_nodes() {
    const SUMS: usize = 20;
    let folder = tempfile::tempdir().expect("a folder");

    // The second start finds ledgers with segments, and has another node.
    for (items, nodes) in [(1, SUMS), (2, SUMS + 1)] {
        let mut flow = TestWorkflow::new();
        flow.node("steps", endless_steps(items));
        for name in (0..nodes).map(|number| format!("sums{number}")) {
            flow.node(&name, sums(-1));
            flow.builder.connect("steps.out", &format!("{name}.items")).link(durable(10));
        }

        let running = start(&flow, folder.path());
        let control = running.control();
        wait_until("each node has its item", || control.stats()[1..].iter().all(|node| node.taken == 1))
            .await;

        // The locks of the flow and of the commit log, its segment, and its reserve.
        assert_eq!(open_files_in(folder.path()), 4);
        control.stop();
        running.wait().await.expect("it stops");
    }
}

#[tokio::test]
async fn drain_keeps_no_file_of_a_ledger_open() {
    let folder = tempfile::tempdir().expect("a folder");
    let with_sink = |sink: TestNode| {
        let mut flow = TestWorkflow::new();
        flow.node("steps", endless_steps(1)).node("sums", sums(-1));
        flow.node("sink", sink.required(&["x"]).with_side_effect());
        flow.builder.connect("steps.out", "sums.items").link(durable(10));
        flow.builder.connect("sums.out", "sink.x").link(durable(10));
        flow
    };
    let running = start(&with_sink(TestNode::future(|_, _| std::future::pending())), folder.path());
    wait_until("the sink has its item", || running.control().stats()[2].taken == 1).await;
    running.control().cancel();
    running.wait().await.expect_err("it is cancelled");

    let counts = Arc::new(Mutex::new(Vec::new()));
    let flow = with_sink(TestNode::inline({
        let counts = Arc::clone(&counts);
        let folder = folder.path().to_owned();
        move |_, _| {
            counts.lock().expect("no panic").push(open_files_in(&folder));
            one(0)
        }
    }));
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.path());
    runtime.drain_all(&registry()).await.expect("it drains");

    // Those of a running flow, without the reserve before the first commit.
    let counts = counts.lock().expect("no panic").clone();
    assert!(matches!(counts[..], [3 | 4]), "{counts:?}");
}

#[tokio::test]
async fn ledgers_of_a_running_flow_cannot_be_read() {
    let mut flow = TestWorkflow::new();
    flow.node("steps", endless_steps(1)).node("sums", sums(-1));
    flow.builder.connect("steps.out", "sums.items").link(durable(10));

    for has_commit_log in [true, false] {
        let folder = tempfile::tempdir().expect("a folder");
        let reader = FlowRuntime::new(flow.services()).in_folder(folder.path());
        let runtime = if has_commit_log { reader.clone() } else { reader.clone().without_commit_log() };
        let _running = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");

        assert_eq!(reader.is_stored_flow_empty().expect_err("it runs").code(), "log.locked");
    }
}
