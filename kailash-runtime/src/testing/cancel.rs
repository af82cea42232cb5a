//! Cancelling a run, and dropping its future.

use std::time::{Duration, Instant};

use kailash_core::{
    ErrorKind, RunStatus, value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, out, unfinished},
    node::{FLAVOURS, TestNode, one},
    probes::{Counter, Gate},
};
use crate::RunError;

/// Returns a node that opens `started`, waits forever, and opens `dropped` when it is dropped.
fn endless(started: &Gate, dropped: &Gate) -> TestNode {
    let started = started.clone();
    let dropped = dropped.clone();
    TestNode::future(move |_, _| {
        let started = started.clone();
        let guard = dropped.on_drop();
        async move {
            started.open(1);
            std::future::pending::<()>().await;
            drop(guard);
            one(1)
        }
    })
    .optional(&["x"])
}

pub(super) async fn cancelled_run_returns_at_once_and_drops_its_bodies(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let started = Gate::default();
    let dropped = Gate::default();
    harness
        .node("first", TestNode::constant(1))
        .node("endless", endless(&started, &dropped))
        .node("after", TestNode::pass());
    harness.wire("first.out", "endless.x").wire("endless.out", "after.x");
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    started.pass().await;
    let id = handle.id();
    let cancelled = Instant::now();
    handle.cancel();
    let outcome = handle.await;
    println!("returned {:?} after the cancellation", cancelled.elapsed());
    assert!(cancelled.elapsed() < Duration::from_millis(300));
    let ended = unfinished(outcome);
    assert_eq!((ended.status, ended.error.kind()), (RunStatus::Cancelled, ErrorKind::Cancelled));
    assert_eq!(ended.run, id);
    assert_eq!(*out(&ended.results, "first"), value!(1), "partial results are kept");
    assert!(ended.errors.is_empty(), "no node failed");
    dropped.pass().await;
}

pub(super) async fn cancelled_run_of_tiny_nodes_returns(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let started = Gate::default();
        let opened = started.clone();
        harness.node(
            "turns",
            TestNode::with(flavour, move |_, _| {
                opened.open(1);
                one(1)
            })
            .optional(&["x"]),
        );
        harness.back("turns.out", "turns.x", CycleDraft::new(u32::MAX));
        let (runtime, workflow) = harness.ready();
        let handle = runtime.start(&workflow, Params::new()).expect("it starts");
        started.pass().await;
        handle.control().cancel();
        assert_eq!(unfinished(handle.await).status, RunStatus::Cancelled, "{flavour:?}");
    }
}

pub(super) async fn body_that_polls_sees_the_cancellation(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let started = Gate::default();
    let seen = Gate::default();
    let opened = started.clone();
    let saw = seen.clone();
    let node = TestNode::future(move |_, cx| {
        let opened = opened.clone();
        let saw = saw.clone();
        async move {
            let context = cx.clone();
            cx.blocking(move || {
                opened.open(1);
                loop {
                    if let Err(error) = context.check() {
                        assert_eq!(error.kind(), ErrorKind::Cancelled);
                        saw.open(1);
                        return Err(error);
                    }
                    std::thread::yield_now();
                }
            })
            .await?;
            one(1)
        }
    });
    harness.node("asks", node);
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    started.pass().await;
    handle.cancel();
    assert_eq!(unfinished(handle.await).status, RunStatus::Cancelled);
    seen.pass().await;
}

/// Returns a compute node that opens `started`, polls for cancellation, and then opens `stopped`. Its long time limit
/// gives it a separate thread in every runtime.
fn polling_node(started: &Gate, stopped: &Gate) -> TestNode {
    let started = started.clone();
    let stopped = stopped.clone();
    TestNode::compute(move |_, cx| {
        started.open(1);
        loop {
            if let Err(error) = cx.check() {
                stopped.open(1);
                return Err(error);
            }
            std::thread::yield_now();
        }
    })
    .timeout_ms(60_000)
}

pub(super) async fn running_compute_node_is_cancelled_when_its_run_fails(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let started = Gate::default();
    let stopped = Gate::default();
    harness.node("asks", polling_node(&started, &stopped));
    harness.node(
        "fails",
        TestNode::future(move |_, _| {
            let started = started.clone();
            async move {
                started.pass().await;
                Err(kailash_core::Error::node("test.fails", "on purpose"))
            }
        }),
    );
    assert_eq!(harness.unfinished().await.error.code(), "test.fails");
    stopped.pass().await;
}

pub(super) async fn run_stops_when_its_future_is_dropped(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let started = Gate::default();
    let stopped = Gate::default();
    let calls = Counter::default();
    let counted = calls.clone();
    harness.node("asks", polling_node(&started, &stopped));
    harness.node(
        "after",
        TestNode::compute(move |_, _| {
            counted.hit();
            one(1)
        })
        .optional(&["x"]),
    );
    harness.wire("asks.out", "after.x");
    let (runtime, workflow) = harness.ready();
    tokio::select! {
        outcome = runtime.execute_async(&workflow, Params::new()) => panic!("the run ended unexpectedly: {outcome:?}"),
        () = started.pass() => {}
    }
    stopped.pass().await;
    assert_eq!(calls.get(), 0, "nothing more was started");
}

pub(super) async fn run_continues_when_its_handle_is_dropped(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let go = Gate::default();
    let done = Gate::default();
    let node_go = go.clone();
    let opened = done.clone();
    harness.node(
        "node",
        TestNode::future(move |_, _| {
            let go = node_go.clone();
            let done = opened.clone();
            async move {
                go.pass().await;
                done.open(1);
                one(1)
            }
        }),
    );
    let (runtime, workflow) = harness.ready();
    drop(runtime.start(&workflow, Params::new()).expect("it starts"));
    go.open(1);
    done.pass().await;
}

pub(super) async fn run_cancelled_before_it_starts_runs_nothing(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("node", TestNode::future(|_, _| async { std::future::pending().await }));
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    handle.cancel();
    let outcome = handle.await;
    assert!(
        matches!(&outcome, Err(RunError::Unfinished(ended)) if ended.status == RunStatus::Cancelled),
        "{outcome:?}"
    );
}
