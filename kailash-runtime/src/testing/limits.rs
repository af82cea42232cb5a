//! Time limits of nodes and runs. These checks need real time, and each prints its duration.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use kailash_core::{
    Error, ErrorKind, RunStatus,
    exec::{FailurePolicy, RetryPolicy},
    node::StreamAdapter,
    value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, failures, out},
    node::{FLAVOURS, Flavour, TestNode, one},
    probes::{Counter, Gate},
    streams::count_to,
};

/// Spins without polling for cancellation, until it is stopped or the check ends.
#[derive(Clone, Default)]
struct Spinner(Arc<AtomicBool>);

impl Spinner {
    fn node(&self) -> TestNode {
        let stop = Arc::clone(&self.0);
        TestNode::compute(move |_, _| {
            while !stop.load(Ordering::Acquire) {
                std::hint::spin_loop();
            }
            one(1)
        })
        .optional(&["x"])
    }
}

impl Drop for Spinner {
    fn drop(&mut self) {
        if Arc::strong_count(&self.0) <= 2 {
            self.0.store(true, Ordering::Release);
        }
    }
}

/// Runs the workflow and asserts that it fails with `code` within three times `limit`.
async fn expect_timeout(harness: &Harness, limit: Duration, code: &str) -> crate::Unfinished {
    let (runtime, workflow) = harness.ready();
    let started = Instant::now();
    let ended = super::harness::unfinished(runtime.execute_async(&workflow, Params::new()).await);
    let elapsed = started.elapsed();
    println!("a run with a limit of {limit:?} returned after {elapsed:?}");
    assert_eq!((ended.error.kind(), ended.error.code()), (ErrorKind::Timeout, code));
    assert!(elapsed >= limit, "not before the limit: {elapsed:?}");
    assert!(elapsed < limit * 3, "in time: {elapsed:?}");
    ended
}

pub(super) async fn async_node_past_its_limit_is_cancelled(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let dropped = Gate::default();
    let on_drop = dropped.clone();
    let node = TestNode::future(move |_, cx| {
        let guard = on_drop.on_drop();
        async move {
            assert!(
                cx.deadline().is_some_and(|remaining| remaining <= Duration::from_millis(200)),
                "the body sees its deadline"
            );
            std::future::pending::<()>().await;
            drop(guard);
            one(1)
        }
    });
    harness.node("slow", node.timeout_ms(200));
    let ended = expect_timeout(&harness, Duration::from_millis(200), "node.timeout").await;
    assert_eq!(failures(&ended), [("slow", "node.timeout")]);
    dropped.pass().await;
}

pub(super) async fn busy_compute_node_past_its_limit_is_abandoned(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let spin = Spinner::default();
    harness.node("busy", spin.node().timeout_ms(200));
    let ended = expect_timeout(&harness, Duration::from_millis(200), "node.timeout").await;
    assert_eq!(failures(&ended), [("busy", "node.timeout")]);
    spin.0.store(true, Ordering::Release);
}

pub(super) async fn busy_inline_node_past_its_limit_is_abandoned(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let spin = Spinner::default();
    let stop = Arc::clone(&spin.0);
    let busy = TestNode::inline(move |_, _| {
        while !stop.load(Ordering::Acquire) {
            std::hint::spin_loop();
        }
        one(1)
    });
    harness.node("busy", busy.timeout_ms(200));
    let ended = expect_timeout(&harness, Duration::from_millis(200), "node.timeout").await;
    assert_eq!(failures(&ended), [("busy", "node.timeout")]);
    spin.0.store(true, Ordering::Release);
}

pub(super) async fn busy_stream_adapted_node_does_not_delay_the_run_timeout(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let spin = Spinner::default();
    harness.node("count", count_to().set("to", 3)).node("busy", spin.node().lifted(StreamAdapter::PerItem));
    harness.stream("count.out", "busy.x");
    let mut document = harness.builder.document().clone();
    document.timeout_ms = Some(200);
    harness.builder = document.into();
    expect_timeout(&harness, Duration::from_millis(200), "run.timeout").await;
    spin.0.store(true, Ordering::Release);
}

pub(super) async fn node_timeout_fires_while_other_nodes_are_always_ready(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    // Loops until the watchdog below stops it, which happens only if the runtime misses the timeout.
    let step = TestNode::inline(move |_, _| {
        if stopped.load(Ordering::Acquire) { Err(Error::node("test.late", "too late")) } else { one(1) }
    });
    harness.node("turn", step.optional(&["x"])).back("turn.out", "turn.x", CycleDraft::new(u32::MAX));
    let never = TestNode::future(|_, _| async {
        std::future::pending::<()>().await;
        one(1)
    });
    harness.node("never", never.timeout_ms(200));
    let clock = tokio::time::sleep(Duration::from_secs(5));
    let late = tokio::spawn(async move {
        clock.await;
        stop.store(true, Ordering::Release);
    });
    let ended = expect_timeout(&harness, Duration::from_millis(200), "node.timeout").await;
    assert_eq!(failures(&ended), [("never", "node.timeout")]);
    late.abort();
}

pub(super) async fn node_within_its_limit_completes(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        harness.node(
            "node",
            TestNode::with(flavour, |_, cx| cx.check().and_then(|()| one(1))).timeout_ms(60_000),
        );
        assert_eq!(*out(&harness.ok().await, "node"), value!(1), "{flavour:?}");
    }
}

pub(super) async fn limit_applies_to_each_attempt(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let counted = calls.clone();
    let node = TestNode::future(move |_, _| {
        let last = counted.hit() == 3;
        async move {
            if !last {
                std::future::pending::<()>().await;
            }
            one(1)
        }
    });
    let retry = RetryPolicy { delay_ms: 0, ..RetryPolicy::default() };
    harness.node("slow", node.timeout_ms(50).retry(retry));
    assert_eq!(*out(&harness.ok().await, "slow"), value!(1));
    assert_eq!(calls.get(), 3);
}

pub(super) async fn waiting_for_a_thread_does_not_count_against_the_limit(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    // Each node fits within the limit, but all of them together take far longer on the available cores.
    let each = Duration::from_millis(60);
    let limit = 400;
    let nodes = 16 * std::thread::available_parallelism().map_or(1, usize::from);
    for n in 0..nodes {
        let node = TestNode::compute(move |_, _| {
            let started = Instant::now();
            while started.elapsed() < each {
                std::hint::spin_loop();
            }
            one(1)
        });
        harness.node(&format!("n{n}"), node.timeout_ms(limit));
    }
    let started = Instant::now();
    harness.ok().await;
    println!("{nodes} nodes of {each:?} took {:?}", started.elapsed());
    assert!(started.elapsed() > Duration::from_millis(limit), "otherwise the check proves nothing");
}

pub(super) async fn stuck_threads_are_counted_up_to_a_cap_and_down_again(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let spin = Spinner::default();
    harness.settings.max_stuck = 1;
    harness.settings.on_failure = FailurePolicy::Continue;
    harness.node("busy", spin.node().timeout_ms(50));
    harness
        .node("next", TestNode::compute(|_, _| one(1)).optional(&["x"]).timeout_ms(60_000))
        .wire("busy.out", "next.x");
    let (runtime, workflow) = harness.ready();
    let run = async || super::harness::unfinished(runtime.execute_async(&workflow, Params::new()).await);
    let ended = run().await;
    assert_eq!(failures(&ended), [("busy", "node.timeout"), ("next", "compute.stuck")]);
    assert_eq!(
        failures(&run().await),
        [("busy", "compute.stuck"), ("next", "compute.stuck")],
        "also in other runs"
    );
    spin.0.store(true, Ordering::Release);
    // Once the stuck thread exits, both nodes run.
    let started = Instant::now();
    loop {
        match runtime.execute_async(&workflow, Params::new()).await {
            Ok((results, _)) => return assert_eq!(*out(&results, "next"), value!(1)),
            Err(error) => {
                assert!(started.elapsed() < Duration::from_secs(60), "the thread ended long ago: {error}");
            }
        }
        tokio::task::yield_now().await;
    }
}

pub(super) async fn run_returns_at_its_limit(make: RuntimeFactory) {
    for flavour in [Flavour::Later, Flavour::Compute] {
        let mut harness = Harness::new(&make);
        let spin = Spinner::default();
        let slow = || match flavour {
            Flavour::Compute => spin.node(),
            _ => TestNode::future(|_, _| async {
                tokio::time::sleep(Duration::from_secs(1)).await;
                one(1)
            })
            .optional(&["x"]),
        };
        harness.node("first", TestNode::constant(1)).node("one", slow()).node("two", slow());
        harness.wire("first.out", "one.x").wire("one.out", "two.x");
        harness.settings.timeout = Some(Duration::from_millis(300));
        let ended = expect_timeout(&harness, Duration::from_millis(300), "run.timeout").await;
        assert_eq!(ended.status, RunStatus::Failed);
        assert_eq!(*out(&ended.results, "first"), value!(1), "partial results are kept");
        spin.0.store(true, Ordering::Release);
    }
}

pub(super) async fn run_of_tiny_nodes_returns_at_its_limit(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        harness.node("turns", TestNode::with(flavour, |_, _| one(1)).optional(&["x"]));
        harness.back("turns.out", "turns.x", CycleDraft::new(u32::MAX));
        harness.settings.timeout = Some(Duration::from_millis(300));
        println!("{flavour:?}");
        expect_timeout(&harness, Duration::from_millis(300), "run.timeout").await;
    }
}

pub(super) async fn workflow_timeout_applies_too(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("slow", TestNode::future(|_, _| async { std::future::pending().await }));
    let mut document = harness.builder.document().clone();
    document.timeout_ms = Some(200);
    harness.builder = document.into();
    expect_timeout(&harness, Duration::from_millis(200), "run.timeout").await;
}
