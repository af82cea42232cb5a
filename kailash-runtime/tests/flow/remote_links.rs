//! Links between processes keep their guarantees, even when connections break.
//!
//! Each node has its own runtime and connects to the others over real sockets. The CLI tests cover killed processes.

use std::{
    io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Value,
    folders::readable_paths,
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    Flow as RunningFlow, FlowRuntime, LinkTransport, PeerConnector, SocketFolder,
    testing::{TestNode, TestWorkflow, assert_unchanged, one, value_samples},
};
use kailash_test_support::wait::{Wait, wait_until};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    bodies::{ItemLog, count, record_items},
    durable::{endless_steps, expected_sums, steps, sums},
};

/// A connector whose connections break after a varying number of bytes. Some last long enough for any frame.
struct FaultyConnector {
    sockets: SocketFolder,
    connections: AtomicUsize,
}

#[async_trait]
impl PeerConnector for FaultyConnector {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        let number = self.connections.fetch_add(1, Relaxed);
        let remaining = 50 + number * 7919 % 120_000;
        Ok(Box::new(FaultyTransport { transport: self.sockets.reach(node).await?, remaining }))
    }
}

struct FaultyTransport {
    transport: Box<dyn LinkTransport>,
    remaining: usize,
}

impl AsyncRead for FaultyTransport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.remaining == 0 {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let mut part = [0; 1000];
        let length = self.remaining.min(buffer.remaining()).min(part.len());
        let mut read = ReadBuf::new(&mut part[..length]);
        ready!(Pin::new(&mut self.transport).poll_read(cx, &mut read))?;
        self.remaining -= read.filled().len();
        buffer.put_slice(read.filled());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for FaultyTransport {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.transport).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(cx)
    }
}

/// Starts one node of `flow` as its process would.
fn start(flow: &TestWorkflow, node: &str, folder: &Path, peers: Arc<dyn PeerConnector>) -> RunningFlow {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.join("links"));
    start_and_serve(flow, node, folder, &runtime.only([node.into()], peers))
}

/// Starts one node of `flow` as a standalone host would.
pub(super) fn start_standalone(flow: &TestWorkflow, node: &str, folder: &Path) -> RunningFlow {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.join(format!("links of {node}")));
    start_and_serve(
        flow,
        node,
        folder,
        &runtime.only([node.into()], Arc::new(SocketFolder::new(folder))).standalone(),
    )
}

fn start_and_serve(flow: &TestWorkflow, node: &str, folder: &Path, runtime: &FlowRuntime) -> RunningFlow {
    let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
    let listener = SocketFolder::new(folder).listen(node).expect("a socket");
    let control = started.control();
    tokio::spawn(async move {
        while let Ok(transport) = SocketFolder::accept(&listener).await {
            let control = control.clone();
            tokio::spawn(async move { drop(control.serve(transport).await) });
        }
    });
    started
}

/// Waits until the node of `part` has received or emitted `items` items.
pub(crate) async fn wait_for_items(part: &RunningFlow, items: u64) {
    let control = part.control();
    let has_items = async || control.stats().iter().any(|node| node.taken.max(node.given) >= items);
    Wait::new("the flow makes progress").every_ms(1).until(has_items).await;
}

/// Stops a part that will resume later.
async fn stop(part: RunningFlow) {
    let control = part.control();
    control.stop();
    part.wait().await.expect("it stops");
    assert!(!control.has_ended());
    control.close().await;
}

/// Runs each node of `flow` separately, over connections that break. Returns the results and the number of connections.
async fn run(flow: &TestWorkflow, nodes: &[&str]) -> (Value, usize) {
    let folder = tempfile::tempdir().expect("a folder");
    let connector =
        FaultyConnector { sockets: SocketFolder::new(folder.path()), connections: AtomicUsize::new(0) };
    let connector = Arc::new(connector);
    let ledgers = FlowRuntime::new(flow.services()).in_folder(folder.path().join("links"));
    let ledgers = ledgers.open(&flow.workflow(), &Params::new()).expect("it can be opened");
    let peers: Arc<dyn PeerConnector> = Arc::clone(&connector) as _;
    let parts: Vec<RunningFlow> =
        nodes.iter().map(|node| start(flow, node, folder.path(), Arc::clone(&peers))).collect();
    // The parts keep serving their links after their nodes have ended.
    let _controls: Vec<_> = parts.iter().map(RunningFlow::control).collect();
    let ended = futures_util::future::try_join_all(parts.into_iter().map(RunningFlow::wait));
    let results = tokio::time::timeout(Duration::from_secs(100), ended).await.expect("it ends");
    ledgers.remove().expect("the folder is no longer in use");
    let results = results.expect("every part runs").into_iter().flat_map(kailash_core::Map::into_iter);
    (Value::from(results.collect::<kailash_core::Map>()), connector.connections.load(Relaxed))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reliable_link_loses_no_items_when_connections_break() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(20_000, Duration::ZERO)).node("see", record_items(&seen, Duration::ZERO));
    flow.stream("count.out", "see.items");
    let (_, connections) = run(&flow, &["see", "count"]).await;
    println!("{connections} connections");
    assert!(connections > 10);
    assert_eq!(seen.numbers(), (1..=20_000).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_value_survives_a_remote_link_and_a_ledger() {
    let samples = Value::list(value_samples());
    for qos in [Qos::Reliable, Qos::Durable] {
        let all = value_samples();
        let seen = ItemLog::default();
        let mut flow = TestWorkflow::new();
        flow.node("count", count(all.len() as i64, Duration::ZERO));
        let pick =
            TestNode::inline(move |inputs, _| one(all[inputs.int(0)?.unwrap_or(1) as usize - 1].clone()));
        flow.node("pick", pick.required(&["x"])).node("see", record_items(&seen, Duration::ZERO));
        flow.builder.connect("count.out", "pick.x").link(qos);
        // `see` saves no state, so its own link cannot be durable.
        let pass = TestNode::inline(|mut inputs, _| one(inputs.take(0).unwrap_or_default()));
        flow.node("pass", pass.optional(&["x"])).stream("pass.out", "see.items");
        flow.builder.connect("pick.out", "pass.x").link(qos);
        let folder = tempfile::tempdir().expect("a folder");
        let parts = ["count", "pick", "pass", "see"].map(|node| start_standalone(&flow, node, folder.path()));
        futures_util::future::try_join_all(parts.map(RunningFlow::wait)).await.expect("every part runs");
        let received: Value = seen.items().into_iter().map(|item| item.value).collect();
        assert_unchanged("link", &received, &samples);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn realtime_link_counts_dropped_items() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(2000, Duration::from_micros(100)))
        .node("see", record_items(&seen, Duration::from_millis(3)));
    flow.builder.connect("count.out", "see.items").link(Qos::Realtime);
    let folder = tempfile::tempdir().expect("a folder");
    let peers: Arc<dyn PeerConnector> = Arc::new(SocketFolder::new(folder.path()));
    let [first, second] = ["count", "see"].map(|node| start(&flow, node, folder.path(), Arc::clone(&peers)));
    let control = second.control();
    let _serves = first.control();
    first.wait().await.expect("it runs");
    second.wait().await.expect("it runs");
    let see = &control.stats()[0];
    println!("{} received, {} dropped, age {:?}", see.taken, see.missed, see.age);
    assert!(seen.numbers().is_sorted());
    assert_eq!((see.taken + see.missed, seen.numbers().last()), (2000, Some(&2000)));
    assert!(see.missed > 100 && see.age[0] < Duration::from_millis(100), "{:?}", see.age);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durable_link_processes_each_item_exactly_once() {
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(5000)).node("sums", sums(-1)).node("again", sums(-1));
    let durable = Link { qos: Qos::Durable, capacity: Some(1000) };
    flow.builder.connect("steps.out", "sums.items").link(durable);
    flow.builder.connect("sums.out", "again.items").link(durable);
    let (results, connections) = run(&flow, &["again", "sums", "steps"]).await;
    println!("{connections} connections");
    assert!(connections > 10);
    for node in ["sums", "again"] {
        assert_eq!(results.get(node).and_then(|node| node.get("out")), Some(&expected_sums(5000)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standalone_parts_process_each_durable_item_exactly_once_across_restarts() {
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(20_000)).node("sums", sums(-1));
    flow.builder.connect("steps.out", "sums.items").link(Link { qos: Qos::Durable, capacity: Some(1000) });
    let folder = tempfile::tempdir().expect("a folder");
    let start_part = |node| start_standalone(&flow, node, folder.path());

    let steps = start_part("steps");
    let sums = start_part("sums");
    wait_for_items(&sums, 2000).await;
    stop(sums).await;
    let sums = start_part("sums");
    wait_for_items(&sums, 2000).await;
    stop(steps).await;
    let steps = start_part("steps");
    wait_for_items(&steps, 2000).await;
    // The items on disk remain available to a consumer that starts after the source has ended.
    stop(sums).await;
    let sums = start_part("sums");

    let steps_control = steps.control();
    let sums_control = sums.control();
    let ended =
        tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(steps.wait(), sums.wait()) });
    let (steps, sums) = ended.await.expect("they end");
    steps.expect("it ends without an error");
    let sums = Value::from(sums.expect("it ends without an error"));
    assert!(steps_control.has_ended() && sums_control.has_ended());
    assert_eq!(sums.get("sums").and_then(|sums| sums.get("out")), Some(&expected_sums(20_000)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sync_interval_of_standalone_parts_does_not_hold_up_their_link() {
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(2000)).node("sums", sums(-1));
    flow.builder.connect("steps.out", "sums.items").link(Link { qos: Qos::Durable, capacity: Some(100) });
    let folder = tempfile::tempdir().expect("a folder");

    let [steps, sums] = ["steps", "sums"].map(|node| {
        let runtime = FlowRuntime::new(flow.services())
            .in_folder(folder.path().join(format!("links of {node}")))
            .syncing_every(FlowRuntime::MAX_SYNC_INTERVAL)
            .only([node.into()], Arc::new(SocketFolder::new(folder.path())));
        start_and_serve(&flow, node, folder.path(), &runtime.standalone())
    });
    assert!(folder.path().join("links of sums/_commits").is_dir());

    let both = async { tokio::try_join!(steps.wait(), sums.wait()) };
    let ended = tokio::time::timeout(FlowRuntime::MAX_SYNC_INTERVAL / 2, both).await;
    let (_, sums) = ended.expect("no commit waits for the interval").expect("they end without an error");

    assert_eq!(sums.get("sums").and_then(|sums| sums.get("out")), Some(&expected_sums(2000)));
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir(to).expect("a folder");
    for path in readable_paths(from) {
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_folder(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("a file");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_producer_repeats_only_the_items_after_its_backup() {
    let seen = ItemLog::default();
    // The source has `count` items so far, and then waits for more.
    let with_items = |count: i64| {
        let mut flow = TestWorkflow::new();
        flow.node("steps", endless_steps(count)).node("pass", TestNode::pass());
        flow.node("see", record_items(&seen, Duration::ZERO)).stream("pass.out", "see.items");
        flow.builder.connect("steps.out", "pass.x").link(Link { qos: Qos::Durable, capacity: None });
        flow
    };
    let folder = tempfile::tempdir().expect("a folder");
    let links = folder.path().join("links of steps");
    let backup = folder.path().join("backup");
    let send_up_to = async |last: i64| {
        let parts =
            ["steps", "pass", "see"].map(|node| start_standalone(&with_items(last), node, folder.path()));
        wait_until("the last item has arrived", || seen.numbers().last() == Some(&last)).await;
        // The consumers stop too, because that commits their offsets.
        for part in parts {
            stop(part).await;
        }
    };

    send_up_to(5).await;
    copy_folder(&links, &backup);
    send_up_to(8).await;

    std::fs::remove_dir_all(&links).expect("the producer has stopped");
    copy_folder(&backup, &links);
    FlowRuntime::mark_restored(&links).expect("the ledgers are readable");
    send_up_to(9).await;
    assert_eq!(seen.numbers(), [1, 2, 3, 4, 5, 6, 7, 8, 6, 7, 8, 9]);
}

/// Returns the size of the ledgers below `folder`.
fn ledger_bytes(folder: &Path) -> u64 {
    let size = |path: PathBuf| match path.metadata() {
        Ok(file) if file.is_file() => file.len(),
        _ => ledger_bytes(&path),
    };
    readable_paths(folder).filter(|path| !path.ends_with("_commits")).map(size).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn part_that_has_ended_frees_its_backlog_once_that_is_delivered() {
    const MEBIBYTE: usize = 1 << 20;
    let mut flow = TestWorkflow::new();
    let large = TestNode::inline(|_, _| one(Value::bytes(vec![0_u8; MEBIBYTE])));
    flow.node("count", count(24, Duration::ZERO)).node("large", large.required(&["x"]));
    flow.node("end", TestNode::inline(|_, _| one(0)).required(&["x"]));
    flow.builder.connect("count.out", "large.x").link(Link { qos: Qos::Reliable, capacity: Some(1) });
    flow.builder.connect("large.out", "end.x").link(Qos::Durable);
    let folder = tempfile::tempdir().expect("a folder");
    let producer = folder.path().join("links of large");

    let parts = ["count", "large"].map(|node| start_standalone(&flow, node, folder.path()));
    let control = parts[1].control();
    futures_util::future::try_join_all(parts.map(RunningFlow::wait)).await.expect("both parts end");
    assert!(ledger_bytes(&producer) > 16 * MEBIBYTE as u64);

    start_standalone(&flow, "end", folder.path()).wait().await.expect("it ends");

    Wait::new("the backlog is purged").until(async || ledger_bytes(&producer) < 12 * MEBIBYTE as u64).await;
    control.close().await;
    assert!(!producer.join("_commits").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_waits_for_its_upstream_node_to_restart() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(1000, Duration::from_micros(200)))
        .node("see", record_items(&seen, Duration::ZERO));
    flow.stream("count.out", "see.items");
    let folder = tempfile::tempdir().expect("a folder");

    let see = start_standalone(&flow, "see", folder.path());
    let first = start_standalone(&flow, "count", folder.path());
    wait_for_items(&see, 100).await;
    let control = first.control();
    stop(first).await;
    // The last of them may still wait in the link of `see`.
    let emitted = control.stats()[0].given.cast_signed();
    drop(control);
    let second = start_standalone(&flow, "count", folder.path());
    let ended =
        tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(second.wait(), see.wait()) });
    let (second, see) = ended.await.expect("they end");
    second.and(see).expect("they end without an error");
    assert_eq!(seen.numbers(), (1..=emitted).chain(1..=1000).collect::<Vec<_>>());
}
