//! Nodes that wait for a time or a signal while their run stays in memory.

use std::time::Duration;

use kailash_core::{
    ErrorKind, Value,
    event::EventKind,
    exec::{Clock, FailurePolicy, RetryPolicy, SystemClock, Timestamp},
    node::{OnItemError, Outcome, Wake, Woken},
    value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, TestWorkflow, failures, out},
    node::{FLAVOURS, Flavour, TestNode, one},
    probes::Counter,
};
use crate::RunHandle;

pub(super) fn in_ms(millis: u64) -> Timestamp {
    SystemClock::default().now().after(Duration::from_millis(millis))
}

pub(super) fn on_go_signal() -> Wake {
    Wake::Signal("go".into())
}

/// Returns a node that suspends and then outputs what woke it: the value of a signal, or `"time"`.
pub(super) fn waiting_node(flavour: Flavour, calls: &Counter, wake: fn() -> Wake) -> TestNode {
    let calls = calls.clone();
    TestNode::with(flavour, move |inputs, _| {
        calls.hit();
        match inputs.woken() {
            None => Ok(Outcome::Suspend(wake())),
            Some(Woken::Time) => one("time"),
            Some(Woken::Signal(value)) => one(value.clone()),
        }
    })
    .suspending()
    .optional(&["x"])
}

/// Waits until a node of the run has been suspended.
async fn wait_for_suspension(handle: &mut RunHandle) {
    let mut events = handle.events().expect("the events are available");
    while let Some(event) = events.next().await {
        if matches!(event.what, EventKind::NodeSuspended { .. }) {
            return;
        }
    }
    panic!("the run ended and nothing was suspended");
}

pub(super) async fn node_not_declared_as_suspending_cannot_suspend(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        let mut node = waiting_node(flavour, &calls, on_go_signal);
        node.body.suspends = false;
        harness.node("waits", node);
        let ended = harness.unfinished().await;
        assert_eq!(failures(&ended), [("waits", "internal")], "{flavour:?}");
        assert_eq!(calls.get(), 1, "the body was called once");
    }
}

pub(super) async fn node_is_woken_by_time(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        harness
            .node("waits", waiting_node(flavour, &calls, || Wake::At(in_ms(20))))
            .node("after", TestNode::pass());
        harness.wire("waits.out", "after.x");
        let clock = SystemClock::default();
        assert_eq!(*out(&harness.ok().await, "after"), value!("time"), "{flavour:?}");
        assert!(clock.monotonic() >= kailash_core::exec::Monotonic::from_nanos(20_000_000), "{flavour:?}");
        assert_eq!(calls.get(), 2, "it ran once before and once after");
    }
}

pub(super) async fn node_that_waits_past_its_limit_fails_its_attempt(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        let retry = RetryPolicy { max_attempts: 2, delay_ms: 0, ..RetryPolicy::default() };
        // An attempt whose thread does not start within the limit never calls the body.
        harness.node(
            "waits",
            waiting_node(flavour, &calls, || Wake::At(in_ms(60_000))).timeout_ms(400).retry(retry),
        );
        harness.node(
            "in_time",
            waiting_node(flavour, &Counter::default(), || Wake::At(in_ms(20))).timeout_ms(60_000),
        );
        harness.settings.on_failure = FailurePolicy::SkipDependents;
        let ended = harness.unfinished().await;
        assert_eq!(failures(&ended), [("waits", "node.timeout")], "{flavour:?}");
        assert_eq!(*out(&ended.results, "in_time"), value!("time"), "{flavour:?}");
        assert_eq!(calls.get(), 2, "{flavour:?}: each attempt started from scratch");
    }
}

pub(super) async fn node_is_woken_by_a_signal_with_its_inputs_and_value(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let node = TestNode::with(flavour, |inputs, _| match inputs.woken() {
            Some(Woken::Signal(value)) => {
                one(Value::list(vec![inputs.get(0).cloned().unwrap_or_default(), value.clone()]))
            }
            _ => Ok(Outcome::Suspend(on_go_signal())),
        });
        harness.node("first", TestNode::constant(7)).node("waits", node.suspending().required(&["x"]));
        harness.wire("first.out", "waits.x");
        let (runtime, workflow) = harness.ready();
        let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
        wait_for_suspension(&mut handle).await;
        let control = handle.control();
        control.signal("other", 1).await.expect("the signal is buffered");
        control.signal("go", 8).await.expect("the signal is delivered");
        let (results, _) = handle.await.expect("the run completes");
        assert_eq!(*out(&results, "waits"), value!([7, 8]), "{flavour:?}");
        let late = control.signal("go", 9).await.expect_err("the run has ended");
        assert_eq!((late.kind(), late.code()), (ErrorKind::Conflict, "run.over"));
    }
}

pub(super) async fn early_signal_is_buffered(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("waits", waiting_node(Flavour::Inline, &calls, on_go_signal));
    harness.node("again", waiting_node(Flavour::Later, &calls, on_go_signal)).wire("waits.out", "again.x");
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    for n in 1..=2 {
        handle.control().signal("go", n).await.expect("the signal is delivered or buffered");
    }
    let (results, _) = handle.await.expect("the run completes");
    assert_eq!((out(&results, "waits"), out(&results, "again")), (&value!(1), &value!(2)));
}

pub(super) async fn other_nodes_run_while_a_node_waits(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    harness.node("waits", waiting_node(Flavour::Inline, &calls, on_go_signal)).node("busy", TestNode::pass());
    harness.node("turn", TestNode::add()).wire("turn.out", "busy.x");
    harness.back("turn.out", "turn.a", CycleDraft::new(1000));
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let mut events = handle.events().expect("the events are available");
    while let Some(event) = events.next().await {
        if matches!(event.what, EventKind::NodeFinished { .. }) && event.unit.as_deref() == Some("busy") {
            break;
        }
    }
    handle.control().signal("go", "now").await.expect("the signal is delivered");
    assert_eq!(*out(&handle.await.expect("the run completes").0, "waits"), value!("now"));
}

pub(super) async fn waiting_run_can_be_cancelled_or_time_out(make: RuntimeFactory) {
    let calls = Counter::default();
    let mut harness = Harness::new(&make);
    harness.node("waits", waiting_node(Flavour::Inline, &calls, on_go_signal));
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    wait_for_suspension(&mut handle).await;
    handle.cancel();
    assert_eq!(super::harness::unfinished(handle.await).error.kind(), ErrorKind::Cancelled);
    harness.settings.timeout = Some(Duration::from_millis(30));
    assert_eq!(harness.unfinished().await.error.code(), "run.timeout");
}

pub(super) async fn many_items_wait_at_once(make: RuntimeFactory) {
    const ITEMS: i64 = 2000;
    let mut inner = TestWorkflow::new();
    let calls = Counter::default();
    inner.node("waits", waiting_node(Flavour::Inline, &calls, || Wake::At(in_ms(5))));
    let mut harness = Harness::new(&make);
    harness.node("items", TestNode::constant((0..ITEMS).map(Value::from).collect::<Value>()));
    let each = inner.each(&[(0, "waits.x")], "waits.out", usize::MAX >> 33, OnItemError::Fail);
    harness.node("each", each).wire("items.out", "each.items");
    let results = harness.ok().await;
    assert_eq!(out(&results, "each").as_list().map(<[Value]>::len), Some(ITEMS as usize));
    assert_eq!(calls.get(), 2 * ITEMS as usize);
}

pub(super) async fn signal_buffer_is_bounded(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("waits", waiting_node(Flavour::Inline, &Counter::default(), on_go_signal));
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    wait_for_suspension(&mut handle).await;
    let control = handle.control();
    let mut rejected = None;
    for n in 0..10_000 {
        rejected = rejected.or(control.signal("other", n).await.err());
    }
    let rejected = rejected.expect("there is a limit");
    assert_eq!((rejected.kind(), rejected.code()), (ErrorKind::Limit, "run.signals"));
    control.signal("go", 1).await.expect("an awaited signal is always accepted");
    handle.await.expect("the run completes");
}
