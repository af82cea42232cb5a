//! Replicas of a node: each item goes to one of them, and with a partition key always to the same one.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use async_trait::async_trait;
use kailash_core::{
    Result, Value,
    exec::FlowOptions,
    node::{Context, Emit, Inputs, Item, Outputs, Stage, StageState},
    value,
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    FlowRuntime,
    testing::{TestNode, TestWorkflow, one},
};
use kailash_test_support::wait::Wait;

use super::{
    bodies::{count, run},
    durable::steps,
};

/// The items that replicas received: the replica, the value, and the number of earlier items with the same key in its
/// state.
type ReplicaLog = Arc<Mutex<Vec<(usize, Value, i64)>>>;

/// Records each item with the number of earlier items that had the same key.
struct KeyCountingStage {
    replica: usize,
    log: ReplicaLog,
    pause: Duration,
    state: StageState,
}

#[async_trait]
impl Stage for KeyCountingStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, out: &mut dyn Emit) -> Result<()> {
        for item in items {
            let key = format!("{:?}", item.value.get("key"));
            let before = self.state.get(&key).and_then(Value::as_i64).unwrap_or(0);
            self.state.set(key, before + 1);
            self.log.lock().expect("no panic").push((self.replica, item.value.clone(), before));
            tokio::time::sleep(self.pause).await;
            out.emit(0, vec![item]).await?;
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

fn key_counter(log: &ReplicaLog, pause: Duration, replicas: u32, partition_by: Option<&str>) -> TestNode {
    let log = Arc::clone(log);
    let next = AtomicUsize::new(0);
    let node = TestNode::stage(move |_: Inputs, _: &Context| {
        let replica = next.fetch_add(1, Relaxed);
        let log = Arc::clone(&log);
        Ok(Box::new(KeyCountingStage { replica, log, pause, state: StageState::default() }) as Box<dyn Stage>)
    });
    let partition_by = partition_by.map(str::to_owned);
    node.flow(FlowOptions { replicas: Some(replicas), partition_by, ..FlowOptions::default() })
}

fn numbers(log: &ReplicaLog) -> Vec<i64> {
    let log = log.lock().expect("no panic");
    let mut numbers: Vec<_> = log.iter().filter_map(|(_, value, _)| value.as_i64()).collect();
    numbers.sort_unstable();
    numbers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_without_a_key_share_the_items() {
    for qos in [Qos::Reliable, Qos::Durable] {
        let log = ReplicaLog::default();
        let folder = tempfile::tempdir().expect("a folder");
        let mut flow = TestWorkflow::new();
        flow.node("count", count(200, Duration::ZERO))
            .node("notes", key_counter(&log, Duration::from_millis(5), 4, None));
        flow.builder.connect("count.out", "notes.items").link(Link { qos, capacity: Some(10) });
        let started = Instant::now();
        let runtime = FlowRuntime::new(flow.services()).in_folder(folder.path());
        runtime.start(&flow.workflow(), &Params::new()).expect("it starts").wait().await.expect("it ends");
        println!("{qos:?}: {:?} for 200 times 5 ms at 4 replicas", started.elapsed());
        assert_eq!(numbers(&log), (1..=200).collect::<Vec<_>>());
        let by_replica =
            |replica| log.lock().expect("no panic").iter().filter(|(index, ..)| *index == replica).count();
        assert!((0..4).all(|replica| by_replica(replica) > 20), "{:?}", [0, 1, 2, 3].map(by_replica));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_with_the_same_key_stay_with_one_replica_and_its_state() {
    for qos in [Qos::Reliable, Qos::Durable] {
        let log = ReplicaLog::default();
        let folder = tempfile::tempdir().expect("a folder");
        let mut flow = TestWorkflow::new();
        let keyed = |inputs: Inputs, _: &Context| {
            let number = inputs.int(0)?.unwrap_or(0);
            one(value!({"key": (number % 10), "number": number}))
        };
        flow.node("steps", steps(3000))
            .node("keyed", TestNode::compute(keyed).required(&["x"]))
            .node("notes", key_counter(&log, Duration::ZERO, 3, Some("key")))
            .node("last", TestNode::pass().required(&["x"]));
        let link = Link { qos, capacity: Some(50) };
        flow.builder.connect("steps.out", "keyed.x").link(link);
        flow.builder.connect("keyed.out", "notes.items").link(link);
        flow.builder.connect("notes.out", "last.x").link(link);
        // With durable links, stop the flow halfway and restart it.
        for stops in [qos == Qos::Durable, false] {
            let runtime = FlowRuntime::new(flow.services()).in_folder(folder.path());
            let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
            let control = started.control();
            if stops {
                let has_items = async || log.lock().expect("no panic").len() >= 500;
                Wait::new("the first items").every_ms(1).until(has_items).await;
                control.stop();
            }
            started.wait().await.expect("it ends");
            if control.has_ended() {
                break;
            }
        }
        let log = log.lock().expect("no panic");
        assert_eq!(log.len(), 3000, "{qos:?}");
        let mut last: HashMap<_, (Option<i64>, i64)> = HashMap::new();
        for (_, value, before) in log.iter() {
            let [key, number] = ["key", "number"].map(|name| value.get(name).and_then(Value::as_i64));
            let (earlier, count) = last.insert(key, (number, before + 1)).unwrap_or_default();
            assert!(earlier < number && count == *before, "{qos:?}: {value:?} after {earlier:?}");
        }
        assert!(last.len() == 10 && last.values().all(|(_, count)| *count == 300), "{last:?}");
    }
}

#[tokio::test]
async fn source_cannot_have_replicas() {
    let mut flow = TestWorkflow::new();
    let options = FlowOptions { replicas: Some(2), ..FlowOptions::default() };
    flow.node("count", count(1, Duration::ZERO).flow(options))
        .node("last", TestNode::pass().required(&["x"]));
    flow.stream("count.out", "last.x");
    let rejected = FlowRuntime::new(flow.services()).start(&flow.workflow(), &Params::new());
    assert!(rejected.err().expect("it is rejected").to_string().contains("source"));
    let mut single = TestWorkflow::new();
    single.node("count", count(1, Duration::ZERO)).node("last", TestNode::pass().required(&["x"]));
    single.stream("count.out", "last.x");
    run(&single).await.expect("it runs without replicas");
}
