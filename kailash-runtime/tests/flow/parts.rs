//! Nodes in several processes: what links promise holds between them, also when connections break.
//!
//! Here each node has a runtime of its own, and reaches the others over real sockets; processes that are killed are in the tests of the
//! command line.

use std::{
    io,
    path::Path,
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
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{Flow as Started, FlowRuntime, Peers, SocketFolder, Wire, testing::Flow};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    bodies::{Seen, count, see},
    durable::{steps, summed, sums},
};

/// Sockets whose connections break after ever other numbers of bytes; some have room for any frame.
struct Breaking {
    sockets: SocketFolder,
    connections: AtomicUsize,
}

#[async_trait]
impl Peers for Breaking {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn Wire>> {
        let number = self.connections.fetch_add(1, Relaxed);
        let left = 50 + number * 7919 % 120_000;
        Ok(Box::new(Breaks { wire: self.sockets.reach(node).await?, left }))
    }
}

struct Breaks {
    wire: Box<dyn Wire>,
    left: usize,
}

impl AsyncRead for Breaks {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.left == 0 {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let mut part = [0; 1000];
        let room = self.left.min(buffer.remaining()).min(part.len());
        let mut read = ReadBuf::new(&mut part[..room]);
        ready!(Pin::new(&mut self.wire).poll_read(cx, &mut read))?;
        self.left -= read.filled().len();
        buffer.put_slice(read.filled());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Breaks {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(cx)
    }
}

/// Starts one node of `flow` as its process would.
fn start(flow: &Flow, node: &str, folder: &Path, peers: Arc<dyn Peers>) -> Started {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.join("links"));
    begin(flow, node, folder, &runtime.only([node.into()], peers))
}

/// Starts one node of `flow` as a host would that has nothing else to do with the others.
fn start_alone(flow: &Flow, node: &str, folder: &Path) -> Started {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.join(format!("links of {node}")));
    begin(flow, node, folder, &runtime.only([node.into()], Arc::new(SocketFolder::new(folder))).alone())
}

fn begin(flow: &Flow, node: &str, folder: &Path, runtime: &FlowRuntime) -> Started {
    let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
    let listener = SocketFolder::new(folder).listen(node).expect("a socket");
    let control = started.control();
    tokio::spawn(async move {
        while let Ok(wire) = SocketFolder::accept(&listener).await {
            let control = control.clone();
            tokio::spawn(async move { drop(control.serve(wire).await) });
        }
    });
    started
}

/// Waits until the node of `part` has taken or given so many items.
pub(crate) async fn reaches(part: &Started, items: u64) {
    let control = part.control();
    while control.figures().iter().all(|node| node.taken.max(node.given) < items) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Stops a part, which is to go on later.
async fn stop(part: Started) {
    let control = part.control();
    control.stop();
    part.wait().await.expect("it stops");
    assert!(!control.has_ended());
    control.close().await;
}

/// Runs `flow` with each node apart, over connections that break. Gives its results, and how often one broke.
async fn run(flow: &Flow, nodes: &[&str]) -> (Value, usize) {
    let folder = tempfile::tempdir().expect("a folder");
    let breaking = Breaking { sockets: SocketFolder::new(folder.path()), connections: AtomicUsize::new(0) };
    let breaking = Arc::new(breaking);
    let whole = FlowRuntime::new(flow.services()).in_folder(folder.path().join("links"));
    let whole = whole.open(&flow.workflow(), &Params::new()).expect("it can be opened");
    let peers: Arc<dyn Peers> = Arc::clone(&breaking) as _;
    let parts: Vec<Started> =
        nodes.iter().map(|node| start(flow, node, folder.path(), Arc::clone(&peers))).collect();
    // They serve others after their own nodes have ended.
    let _controls: Vec<_> = parts.iter().map(Started::control).collect();
    let ended = futures_util::future::try_join_all(parts.into_iter().map(Started::wait));
    let results = tokio::time::timeout(Duration::from_secs(100), ended).await.expect("it ends");
    whole.forget().expect("nothing has it any more");
    let results = results.expect("every part runs").into_iter().flat_map(kailash_core::Map::into_iter);
    (Value::from(results.collect::<kailash_core::Map>()), breaking.connections.load(Relaxed))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reliable_link_between_processes_loses_nothing_with_a_connection() {
    let seen = Seen::default();
    let mut flow = Flow::new();
    flow.node("count", count(20_000, Duration::ZERO)).node("see", see(&seen, Duration::ZERO));
    flow.stream("count.out", "see.items");
    let (_, connections) = run(&flow, &["see", "count"]).await;
    println!("{connections} connections");
    assert!(connections > 10);
    assert_eq!(seen.numbers(), (1..=20_000).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_realtime_link_between_processes_counts_what_was_missed() {
    let seen = Seen::default();
    let mut flow = Flow::new();
    flow.node("count", count(2000, Duration::from_micros(100)))
        .node("see", see(&seen, Duration::from_millis(3)));
    flow.builder.connect("count.out", "see.items").link(Qos::Realtime);
    let folder = tempfile::tempdir().expect("a folder");
    let peers: Arc<dyn Peers> = Arc::new(SocketFolder::new(folder.path()));
    let [first, second] = ["count", "see"].map(|node| start(&flow, node, folder.path(), Arc::clone(&peers)));
    let (control, _serves) = (second.control(), first.control());
    first.wait().await.expect("it runs");
    second.wait().await.expect("it runs");
    let see = &control.figures()[0];
    println!("{} taken, {} missed, age {:?}", see.taken, see.missed, see.age);
    assert!(seen.numbers().is_sorted());
    assert_eq!((see.taken + see.missed, seen.numbers().last()), (2000, Some(&2000)));
    assert!(see.missed > 100 && see.age[0] < Duration::from_millis(100), "{:?}", see.age);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_durable_link_between_processes_has_each_item_processed_once() {
    let mut flow = Flow::new();
    flow.node("steps", steps(5000)).node("sums", sums(-1)).node("again", sums(-1));
    let durable = Link { qos: Qos::Durable, capacity: Some(1000) };
    flow.builder.connect("steps.out", "sums.items").link(durable);
    flow.builder.connect("sums.out", "again.items").link(durable);
    let (results, connections) = run(&flow, &["again", "sums", "steps"]).await;
    println!("{connections} connections");
    assert!(connections > 10);
    for node in ["sums", "again"] {
        assert_eq!(results.get(node).and_then(|node| node.get("out")), Some(&summed(5000)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parts_that_come_and_go_by_themselves_have_each_durable_item_processed_once() {
    let mut flow = Flow::new();
    flow.node("steps", steps(20_000)).node("sums", sums(-1));
    flow.builder.connect("steps.out", "sums.items").link(Link { qos: Qos::Durable, capacity: Some(1000) });
    let folder = tempfile::tempdir().expect("a folder");
    let begin = |node| start_alone(&flow, node, folder.path());

    let (steps, sums) = (begin("steps"), begin("sums"));
    reaches(&sums, 2000).await;
    stop(sums).await;
    let sums = begin("sums");
    reaches(&sums, 2000).await;
    stop(steps).await;
    let steps = begin("steps");
    reaches(&steps, 2000).await;
    // What is on disk is there for whoever begins after the source has ended.
    stop(sums).await;
    let sums = begin("sums");

    let (steps_control, sums_control) = (steps.control(), sums.control());
    let ended =
        tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(steps.wait(), sums.wait()) });
    let (steps, sums) = ended.await.expect("they end");
    steps.expect("it ends well");
    let sums = Value::from(sums.expect("it ends well"));
    assert!(steps_control.has_ended() && sums_control.has_ended());
    assert_eq!(sums.get("sums").and_then(|sums| sums.get("out")), Some(&summed(20_000)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_waits_for_the_one_before_it_to_come_back() {
    let seen = Seen::default();
    let mut flow = Flow::new();
    flow.node("count", count(1000, Duration::from_micros(200))).node("see", see(&seen, Duration::ZERO));
    flow.stream("count.out", "see.items");
    let folder = tempfile::tempdir().expect("a folder");

    let see = start_alone(&flow, "see", folder.path());
    let first = start_alone(&flow, "count", folder.path());
    reaches(&see, 100).await;
    stop(first).await;
    let before = seen.numbers();
    assert!(before.iter().copied().eq(1..=before.len() as i64), "what was on its way arrived");
    let second = start_alone(&flow, "count", folder.path());
    let ended =
        tokio::time::timeout(Duration::from_secs(60), async { tokio::join!(second.wait(), see.wait()) });
    let (second, see) = ended.await.expect("they end");
    second.and(see).expect("they end well");
    assert_eq!(seen.numbers()[before.len()..], (1..=1000).collect::<Vec<_>>());
}
