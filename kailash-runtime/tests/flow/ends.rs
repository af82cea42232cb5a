//! A flow ends with its sources, when it is stopped, or at once.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Registry, Result, Services,
    node::{Context, Inputs, Source},
};
use kailash_runtime::{
    FlowControl, System,
    testing::{Flow, Node, one},
};

use super::bodies::{Seen, count, run, see, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_on_its_way_arrives_after_a_flow_was_stopped() {
    let seen = Seen::default();
    let mut flow = Flow::new();
    flow.node("count", count(i64::MAX, Duration::from_millis(1)))
        .node("see", see(&seen, Duration::from_millis(2)))
        .stream("count.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    while control.figures()[1].waiting < 10 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    control.stop();
    started.wait().await.expect("it ends well");
    let made = control.figures()[0].given;
    assert_eq!(seen.numbers().len() as u64, made);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flow_that_is_cancelled_ends_at_once_whatever_its_nodes_wait_for() {
    let seen = Seen::default();
    let mut flow = Flow::new();
    flow.node("count", count(i64::MAX, Duration::ZERO))
        .node("think", Node::compute(|inputs, _| one(inputs.int(0)?.unwrap_or(0))).needs(&["x"]))
        .node("see", see(&seen, Duration::from_secs(3600)))
        .wire("count.out", "think.x")
        .stream("think.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    while seen.numbers().is_empty() {
        tokio::task::yield_now().await;
    }
    control.cancel();
    let error = tokio::time::timeout(Duration::from_secs(10), started.wait()).await.expect("it ends");
    assert_eq!(error.expect_err("it was cancelled").kind(), ErrorKind::Cancelled);
}

/// A sink that blocks. Its first call lasts until a batch waits, and its second call cancels the flow.
#[derive(Default)]
struct Canceller {
    control: OnceLock<FlowControl>,
    calls: AtomicUsize,
}

impl Canceller {
    fn call(&self) {
        let control = self.control.wait();
        while self.calls.load(Relaxed) == 0 && control.figures()[1].waiting < 100 {
            std::thread::yield_now();
        }
        if self.calls.fetch_add(1, Relaxed) == 1 {
            control.cancel();
        }
    }

    /// How many calls there are until `flow` has ended.
    async fn calls_of(&self, flow: kailash_runtime::Flow) -> usize {
        self.control.get_or_init(|| flow.control());
        assert_eq!(flow.wait().await.expect_err("it was cancelled").kind(), ErrorKind::Cancelled);
        self.calls.load(Relaxed)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_node_that_computes_leaves_the_rest_of_its_batch() {
    let (canceller, mut flow) = (Arc::<Canceller>::default(), Flow::new());
    let sink = Arc::clone(&canceller);
    let sink = Node::compute(move |_, _| {
        sink.call();
        one(0)
    });
    flow.node("count", count(i64::MAX, Duration::ZERO))
        .node("sink", sink.needs(&["x"]))
        .wire("count.out", "sink.x");
    assert_eq!(canceller.calls_of(start(&flow)).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_function_leaves_the_rest_of_its_batch() {
    let (canceller, mut system) = (Arc::<Canceller>::default(), System::new("cancelled", Registry::new()));
    let sink = Arc::clone(&canceller);
    let (numbers, sink) =
        (system.source("numbers", || 0_u64..), system.sink("sink", move |_: u64| sink.call()));
    system.link(&numbers).to(&sink);
    assert_eq!(canceller.calls_of(system.start(Services::default()).expect("it starts")).await, 2);
}

#[tokio::test]
async fn outputs_that_a_stage_gives_at_its_end_travel_over_their_links() {
    let (total, mut flow) = (Seen::default(), Flow::new());
    flow.node("count", count(7, Duration::ZERO)).node("counts", see(&Seen::default(), Duration::ZERO));
    flow.node("total", see(&total, Duration::ZERO));
    flow.stream("count.out", "counts.items").stream("counts.out", "total.items");
    run(&flow).await.expect("it runs");
    assert_eq!(total.numbers(), [7]);
}

#[tokio::test]
async fn a_source_that_nobody_answers_keeps_no_flow_from_ending() {
    let away = Node::source(|_: Inputs, _: &Context| -> Result<Box<dyn Source>> {
        Err(Error::new(ErrorKind::Unavailable, "test.away", "nobody is there"))
    });
    let mut flow = Flow::new();
    flow.node("away", away)
        .node("see", see(&Seen::default(), Duration::ZERO))
        .stream("away.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    while control.figures()[0].error.is_none() {
        tokio::task::yield_now().await;
    }
    control.stop();
    tokio::time::timeout(Duration::from_secs(10), started.wait()).await.expect("it ends").expect("and well");
}
