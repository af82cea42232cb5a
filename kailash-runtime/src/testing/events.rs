//! The events that listeners and hooks receive.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
};

use kailash_core::{
    Event, RunStatus,
    event::EventKind,
    exec::FailurePolicy,
    node::OnItemError,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, TestWorkflow},
    node::{FLAVOURS, TestNode, one, only},
    streams::{count_to, sum},
};
use crate::Events;

/// Collects all events of a run.
pub(super) async fn collect_events(mut events: Events) -> Vec<Arc<Event>> {
    let mut all = Vec::new();
    while let Some(event) = events.next().await {
        all.push(event);
    }
    all
}

/// Returns the lifecycle events of each unit, in order.
fn by_unit(events: &[Arc<Event>]) -> HashMap<&str, Vec<&'static str>> {
    let mut units: HashMap<&str, Vec<&'static str>> = HashMap::new();
    for event in events {
        let kind = match &event.what {
            EventKind::NodeStarted => "started",
            EventKind::NodeFinished { .. } => "finished",
            EventKind::NodeFailed { .. } => "failed",
            EventKind::NodeSkipped => "skipped",
            _ => continue,
        };
        units.entry(event.unit.as_deref().expect("events of nodes name the unit")).or_default().push(kind);
    }
    units
}

/// Builds a workflow with every kind of node and outcome. Both runtimes emit the same events for it, though not in the
/// same order.
fn mixed_workflow(make: &RuntimeFactory) -> Harness {
    let mut harness = Harness::new(make);
    harness.settings.on_failure = FailurePolicy::SkipDependents;
    for flavour in FLAVOURS {
        harness.node(&format!("{flavour:?}"), TestNode::with(flavour, |_, _| one(1)));
    }
    harness
        .node("switch", TestNode::inline(|_, _| only(0, 1)).outputs(&["yes", "no"]))
        .node("dead", TestNode::pass());
    harness.wire("switch.no", "dead.x");
    harness
        .node("fails", TestNode::fail("test.fails"))
        .node("poisoned", TestNode::pass())
        .wire("fails.out", "poisoned.x");
    harness
        .node("deadA", TestNode::add())
        .node("deadB", TestNode::add())
        .wire("switch.no", "deadA.a")
        .wire("deadA.out", "deadB.a");
    harness.back("deadB.out", "deadA.b", CycleDraft::new(3));
    harness.node("data", TestNode::constant(kailash_core::value!({"list": [1, 2]})));
    harness.node("path", TestNode::pass()).wire("data.out.nothing", "path.x");
    harness.node("turn", TestNode::add()).back("turn.out", "turn.a", CycleDraft::new(2));
    let mut inner = TestWorkflow::new();
    inner.node("item", TestNode::pass());
    harness
        .node("each", inner.each(&[(0, "item.x")], "item.out", 1, OnItemError::Fail))
        .wire("data.out.list", "each.items");
    let mut inner = TestWorkflow::new();
    inner.node("bad", TestNode::fail("test.bad"));
    harness.node("nest", inner.nested(&[], &["bad.out"], None));
    harness.node("count", count_to().set("to", 3)).node("sum", sum()).stream("count.out", "sum.items");
    harness.node(
        "many",
        TestNode::inline(|_, _| {
            let mut outputs = kailash_core::node::Outputs::one(1);
            outputs.set(3, 1);
            Ok(outputs.into())
        }),
    );
    harness
}

pub(super) async fn every_node_emits_its_events_once_and_in_order(make: RuntimeFactory) {
    let harness = mixed_workflow(&make);
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let id = handle.id();
    let events = collect_events(handle.events().expect("the first call gets them")).await;
    assert!(handle.events().is_none(), "only the first");
    handle.await.expect_err("a node fails");
    let seqs: Vec<u64> = events.iter().map(|event| event.seq).collect();
    assert_eq!(seqs, (0..events.len() as u64).collect::<Vec<_>>(), "numbers are dense from 0");
    assert!(events.iter().all(|event| event.run == id));
    assert!(
        matches!(&events[0].what, EventKind::RunStarted { nodes, .. } if *nodes == workflow.nodes().len())
    );
    let last = &events.last().expect("at least one").what;
    assert!(matches!(last, EventKind::RunFinished { status: RunStatus::Failed, .. }), "{last:?}");
    let mut expected: HashMap<&str, Vec<&str>> = HashMap::new();
    let done = [
        "Inline",
        "Compute",
        "Future",
        "Later",
        "switch",
        "data",
        "turn",
        "turn#1",
        "each",
        "each/item",
        "each/item[1]",
        "count",
        "sum",
    ];
    expected.extend(done.map(|unit| (unit, vec!["started", "finished"])));
    expected.extend(["dead", "poisoned", "deadA", "deadB"].map(|unit| (unit, vec!["skipped"])));
    expected.extend(["fails", "nest", "nest/bad", "many"].map(|unit| (unit, vec!["started", "failed"])));
    expected.insert("path", vec!["failed"]);
    assert_eq!(by_unit(&events), expected);
    let iterations: Vec<_> =
        events.iter().filter(|event| matches!(event.what, EventKind::CycleTurned { .. })).collect();
    assert_eq!(iterations.len(), 2);
}

pub(super) async fn scope_starts_before_and_ends_after_its_inner_nodes(make: RuntimeFactory) {
    let harness = mixed_workflow(&make);
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let events = collect_events(handle.events().expect("the first call gets them")).await;
    let position = |unit: &str, is_kind: fn(&EventKind) -> bool| {
        let found =
            events.iter().position(|event| event.unit.as_deref() == Some(unit) && is_kind(&event.what));
        found.unwrap_or_else(|| panic!("no such event for `{unit}`: {events:#?}"))
    };
    let started = |kind: &EventKind| matches!(kind, EventKind::NodeStarted);
    let finished = |kind: &EventKind| matches!(kind, EventKind::NodeFinished { .. });
    assert!(position("each", started) < position("each/item", started));
    assert!(position("each/item", finished) < position("each/item[1]", started), "one item at a time");
    assert!(position("each/item[1]", finished) < position("each", finished));
    drop(handle);
}

pub(super) async fn stream_failure_is_reported_for_the_failed_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 1_000_000));
    harness.node(
        "fails",
        super::streams::failing_after(2, || Err(kailash_core::Error::node("test.stage", "two are enough"))),
    );
    harness.stream("count.out", "fails.items");
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let events = collect_events(handle.events().expect("the first call gets them")).await;
    handle.await.expect_err("a stage fails");
    let failed: Vec<_> = events
        .iter()
        .filter_map(|event| match &event.what {
            EventKind::NodeFailed { code, .. } => Some((event.unit.as_deref().unwrap_or(""), code.as_str())),
            _ => None,
        })
        .collect();
    assert_eq!(failed, [("count", "link.closed"), ("fails", "test.stage")]);
}

pub(super) async fn hooks_receive_every_event_with_or_without_a_listener(make: RuntimeFactory) {
    let mut harness = mixed_workflow(&make);
    let hooked = Arc::new(Mutex::new(Vec::<Arc<Event>>::new()));
    let hook = Arc::clone(&hooked);
    harness.settings.hooks =
        vec![Arc::new(move |event| hook.lock().expect("no panic").push(Arc::new(event.clone())))];
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let received = collect_events(handle.events().expect("the first call gets them")).await;
    handle.await.expect_err("a node fails");
    assert_eq!(*hooked.lock().expect("no panic"), received, "the same events in the same order");
    hooked.lock().expect("no panic").clear();
    runtime.execute_async(&workflow, Params::new()).await.expect_err("a node fails");
    let (without_listener, received): (HashSet<_>, HashSet<_>) = {
        let hooked = hooked.lock().expect("no panic");
        (
            by_unit(&hooked).into_keys().map(str::to_owned).collect(),
            by_unit(&received).into_keys().map(str::to_owned).collect(),
        )
    };
    assert_eq!(without_listener, received);
}

pub(super) async fn no_event_is_emitted_after_the_run_ends(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let started = super::Gate::default();
    let ended = super::Gate::default();
    let hooked = Arc::new(Mutex::new(Vec::<EventKind>::new()));
    let hook = Arc::clone(&hooked);
    harness.settings.hooks =
        vec![Arc::new(move |event| hook.lock().expect("no panic").push(event.what.clone()))];
    let opened = started.clone();
    let finished = ended.clone();
    let emitter = TestNode::compute(move |_, cx| {
        opened.open(1);
        while cx.check().is_ok() {
            std::thread::yield_now();
        }
        for done in 0..10 {
            cx.emit(EventKind::NodeProgress { message: "still here".into(), done, total: None });
        }
        finished.open(1);
        one(1)
    });
    harness.node("talks", emitter.timeout_ms(60_000));
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    started.pass().await;
    handle.cancel();
    handle.await.expect_err("it is cancelled");
    ended.pass().await;
    let hooked = hooked.lock().expect("no panic");
    assert!(
        matches!(hooked.last(), Some(EventKind::RunFinished { status: RunStatus::Cancelled, .. })),
        "{hooked:?}"
    );
}

pub(super) async fn slow_listener_misses_events_and_does_not_slow_the_run(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("turn", TestNode::add().set("b", 1)).back("turn.out", "turn.a", CycleDraft::new(5_000));
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let mut events = handle.events().expect("the first call gets them");
    handle.await.expect("the run does not wait for its listener");
    let first = events.next().await.expect("some events are still buffered");
    let EventKind::Lagged { missed } = first.what else { panic!("expected a lag event, got {first:?}") };
    let rest = collect_events(events).await;
    assert_eq!(rest[0].seq, missed, "the next event is the first that was not missed");
    assert!(matches!(
        rest.last().map(|event| &event.what),
        Some(EventKind::RunFinished { status: RunStatus::Completed, .. })
    ));
}

pub(super) async fn progress_names_its_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    for flavour in FLAVOURS {
        let node = TestNode::with(flavour, |_, cx| {
            cx.emit(EventKind::NodeProgress { message: "half".into(), done: 1, total: Some(2) });
            one(1)
        });
        harness.node(&format!("{flavour:?}"), node);
    }
    let (runtime, workflow) = harness.ready();
    let mut handle = runtime.start(&workflow, Params::new()).expect("it starts");
    let events = collect_events(handle.events().expect("the first call gets them")).await;
    let progress = events.iter().filter(|event| matches!(event.what, EventKind::NodeProgress { .. }));
    let units: HashSet<_> = progress.map(|event| event.unit.as_deref().unwrap_or("")).collect();
    assert_eq!(units, ["Inline", "Compute", "Future", "Later"].into());
    drop(handle);
}
