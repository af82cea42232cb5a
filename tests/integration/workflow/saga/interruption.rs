//! Sagas whose run is cancelled, times out or fails elsewhere, on every runtime.

use std::{sync::Arc, time::Duration};

use kailash::{
    DistributedRuntime, Error, LocalRuntime, NodeResult, ParallelRuntime, Params, Queue, Registry, Retry,
    Route, RunHandle, RunStatus, Runtime, Saga, SagaAction, Services, Settings, Value, Worker,
    WorkerSettings, Workflow, WorkflowBuilder, event::EventKind, exec::FailurePolicy, value,
};
use kailash_test_support::redis::RedisServer;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::desk::{Desk, HOUR, unfinished};

#[derive(Clone, Copy, Debug)]
enum RuntimeKind {
    Local,
    Parallel,
    Distributed,
}

/// Makes a test of each function for each runtime.
macro_rules! on_every_runtime {
    ($($check:ident),* $(,)?) => {
        on_every_runtime!(local: Local, $($check),*);
        on_every_runtime!(parallel: Parallel, $($check),*);
        on_every_runtime!(needs_redis: Distributed, $($check),*);
    };
    ($module:ident: $kind:ident, $($check:ident),*) => {
        mod $module {
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                async fn $check() {
                    super::$check(super::RuntimeKind::$kind).await;
                }
            )*
        }
    };
}

on_every_runtime!(
    cancellation_awaits_and_compensates_the_action_in_flight,
    cancellation_ends_the_wait_for_a_signal,
    timeout_compensates_with_contexts_that_are_still_valid,
    failure_of_another_node_compensates,
    termination_stops_a_compensation_at_once,
);

/// Stops the worker and the broker of a distributed run when it is dropped.
type Workers = Option<(DropGuard, RedisServer)>;

async fn start(kind: RuntimeKind, workflow: &Workflow) -> (RunHandle, Workers) {
    start_with(kind, workflow, Settings::default()).await
}

async fn start_with(kind: RuntimeKind, workflow: &Workflow, settings: Settings) -> (RunHandle, Workers) {
    let services = Services::default();
    let mut workers = None;
    let runtime: Box<dyn Runtime> = match kind {
        RuntimeKind::Local => Box::new(LocalRuntime::with_settings(services, settings).expect("settings")),
        RuntimeKind::Parallel => {
            Box::new(ParallelRuntime::with_settings(services, settings).expect("settings"))
        }
        RuntimeKind::Distributed => {
            let redis = RedisServer::start();
            let url = redis.url();
            let registry = Arc::new(types_of(workflow));
            // The tests hold more nodes in flight than a small machine has cores.
            let queues = vec![Queue { name: "default".into(), concurrency: 8 }];
            let worker_settings = WorkerSettings { queues, ..WorkerSettings::default() };
            let worker = Worker::connect(&url, worker_settings, registry, services.clone()).await;
            let stop = CancellationToken::new();
            tokio::spawn(worker.expect("a worker").run(stop.clone()));
            workers = Some((stop.drop_guard(), redis));

            let runtime =
                DistributedRuntime::with_settings(&url, &Route::default(), services, settings).await;
            Box::new(runtime.expect("a broker"))
        }
    };
    (runtime.start(workflow, Params::new()).expect("the run starts"), workers)
}

fn types_of(workflow: &Workflow) -> Registry {
    let mut registry = kailash::catalog();
    registry.add_types_of(workflow);
    registry
}

async fn wait_for_event(run: &mut RunHandle, matches: impl Fn(&EventKind) -> bool) {
    let mut events = run.events().expect("the first call gets the events");
    while !matches(&events.next().await.expect("the run continues").what) {}
}

async fn cancellation_awaits_and_compensates_the_action_in_flight(kind: RuntimeKind) {
    let cases =
        [("b", &["a", "b", "undo b", "undo a"][..]), ("c", &["a", "b", "c", "undo c", "undo b", "undo a"])];
    for (in_flight, expected) in cases {
        let desk = Desk::holding(in_flight);
        let (run, _workers) = start(kind, &desk.saga(&["a", "b", "c"]).build().expect("a saga")).await;

        desk.wait_for_call(in_flight).await;
        run.cancel();
        desk.release();

        let end = unfinished(run).await;
        assert_eq!(desk.calls(), expected);
        assert_eq!(end.status, RunStatus::Cancelled);
        assert_eq!(end.error.code(), "run.cancelled");
        assert_eq!(end.errors[0].error.code(), "saga.interrupted");
    }
}

async fn cancellation_ends_the_wait_for_a_signal(kind: RuntimeKind) {
    let desk = Desk::default();
    let saga = desk.steps(desk.saga(&["a"]).wait_for("approve", HOUR), &["b"]);
    let (mut run, _workers) = start(kind, &saga.build().expect("a saga")).await;

    wait_for_event(&mut run, |event| matches!(event, EventKind::NodeSuspended { .. })).await;
    run.cancel();

    let end = unfinished(run).await;
    assert_eq!(desk.calls(), ["a", "undo a"]);
    assert_eq!(
        end.errors[0].error.message(),
        "step `approve` was interrupted: the run was cancelled; compensated: a"
    );
}

async fn timeout_compensates_with_contexts_that_are_still_valid(kind: RuntimeKind) {
    let limit = Duration::from_millis(500);
    let is_own = matches!(kind, RuntimeKind::Local);
    let desk = Desk::default();
    let saga = desk.saga(&["a"]).wait_for("approve", HOUR).timeout(if is_own { limit } else { HOUR });
    let settings = Settings { timeout: Some(if is_own { HOUR } else { limit }), ..Settings::default() };
    let (run, _workers) = start_with(kind, &saga.build().expect("a saga"), settings).await;

    let end = unfinished(run).await;
    assert_eq!(end.error.code(), "run.timeout");
    assert_eq!(desk.calls(), ["a", "undo a"]);
}

/// Returns `saga` with a node that fails once `b` is in flight, and one that never ends.
fn with_failing_neighbour(desk: &Desk, saga: &Workflow) -> Workflow {
    let mut registry = types_of(saga);
    let watcher = desk.clone();
    let fail = async move || -> NodeResult<()> {
        watcher.wait_for_call("b").await;
        Err("out of stock".into())
    };
    registry.function("Fail", fail).expect("a new type");
    registry.function("Hang", std::future::pending::<()>).expect("a new type");

    let mut builder = WorkflowBuilder::from(saga.document().clone());
    builder.add_node("Fail", "fail", ()).add_node("Hang", "hang", ());
    builder.build(&registry).expect("a workflow")
}

async fn failure_of_another_node_compensates(kind: RuntimeKind) {
    let desk = Desk::holding("b");
    let workflow = with_failing_neighbour(&desk, &desk.saga(&["a", "b", "c"]).build().expect("a saga"));
    let (mut run, _workers) = start(kind, &workflow).await;

    wait_for_event(&mut run, |event| matches!(event, EventKind::NodeFailed { .. })).await;
    desk.release();

    let end = unfinished(run).await;
    assert_eq!(desk.calls(), ["a", "b", "undo b", "undo a"]);
    assert_eq!(end.status, RunStatus::Failed);
    assert_eq!(end.error.message(), "out of stock");
}

async fn termination_stops_a_compensation_at_once(kind: RuntimeKind) {
    let desk = Desk::holding("undo b");
    let saga = desk.saga(&["a", "b"]).wait_for("approve", HOUR).build().expect("a saga");
    let (run, _workers) = start(kind, &saga).await;

    desk.wait_for_call("b").await;
    run.cancel();
    desk.wait_for_call("undo b").await;
    run.control().terminate();

    let end = unfinished(run).await;
    assert_eq!(desk.calls(), ["a", "b", "undo b"]);
    assert_eq!(end.status, RunStatus::Cancelled);
    assert_eq!(end.error.message(), "the run was terminated before its sagas had compensated");
}

#[tokio::test]
async fn cancellation_drops_the_nodes_outside_the_saga_before_it_compensates() {
    let desk = Desk::holding("a");
    let saga = desk.saga(&["a", "b"]).build().expect("a saga");
    let dropped = CancellationToken::new();
    let token = dropped.clone();
    let caller = desk.clone();
    let mut registry = types_of(&saga);
    let hang = async move || {
        let _guard = token.drop_guard();
        caller.call("outside").await;
        std::future::pending::<()>().await;
    };
    registry.function("Hang", hang).expect("a new type");
    let mut builder = WorkflowBuilder::from(saga.document().clone());
    let workflow = builder.add_node("Hang", "hang", ()).build(&registry).expect("a workflow");
    let (run, _) = start(RuntimeKind::Parallel, &workflow).await;

    desk.wait_for_call("outside").await;
    desk.wait_for_call("a").await;
    run.cancel();
    dropped.cancelled().await;
    desk.release();

    assert_eq!(unfinished(run).await.errors.len(), 1);
    assert_eq!(desk.calls()[2..], ["undo a"]);
}

#[tokio::test]
async fn last_action_without_a_compensation_completes_the_saga() {
    let desk = Desk::holding("charge");
    let saga = desk.saga(&["a"]).action("charge", desk.action("charge")).build().expect("a saga");
    let (run, _) = start(RuntimeKind::Local, &saga).await;

    desk.wait_for_call("charge").await;
    run.cancel();
    desk.release();

    run.await.expect("the run completes");
    assert_eq!(desk.calls(), ["a", "charge"]);
}

#[tokio::test]
async fn failed_compensation_fails_a_cancelled_run() {
    let desk = Desk::default();
    let stuck = async || -> NodeResult<()> { Err("the hotel does not answer".into()) };
    let saga = desk.saga(&["a"]).step("b", desk.action("b"), stuck).wait_for("approve", HOUR);
    let (run, _) = start(RuntimeKind::Local, &saga.build().expect("a saga")).await;

    desk.wait_for_call("b").await;
    run.cancel();

    let end = unfinished(run).await;
    assert_eq!(end.status, RunStatus::Failed);
    assert_eq!(end.error.code(), "saga.compensation_failed");
    assert_eq!(desk.calls(), ["a", "b", "undo a"]);
}

#[tokio::test]
async fn cancelled_action_is_not_tried_again() {
    let desk = Desk::default();
    let caller = desk.clone();
    let busy = async move || -> kailash::Result<()> {
        caller.call("busy").await;
        Err(Error::node("shop.busy", "try later").with_retry(Retry::After(Duration::from_secs(30))))
    };
    let saga = desk.saga(&["a"]).action("busy", SagaAction::function(busy).attempts(9));
    let (mut run, _) = start(RuntimeKind::Local, &saga.build().expect("a saga")).await;

    wait_for_event(&mut run, |event| matches!(event, EventKind::NodeRetrying { .. })).await;
    run.cancel();

    assert_eq!(unfinished(run).await.status, RunStatus::Cancelled);
    assert_eq!(desk.calls(), ["a", "busy", "undo a"]);
}

#[tokio::test]
async fn cancelled_saga_in_a_saga_compensates_before_the_outer_one() {
    let desk = Desk::holding("b");
    let inner = desk.steps(Saga::new("inner"), &["b", "c"]).build().expect("a saga");
    let config = inner.document().nodes[0].config.clone();
    let outer = desk.steps(Saga::with_registry("outer", types_of(&inner)), &["a"]);
    let outer = outer.step("inner", SagaAction::node("SagaCoordinator", config), desk.action("undo inner"));
    let (run, _) = start(RuntimeKind::Local, &outer.build().expect("a saga")).await;

    desk.wait_for_call("b").await;
    run.cancel();
    desk.release();

    assert_eq!(unfinished(run).await.status, RunStatus::Cancelled);
    assert_eq!(desk.calls(), ["a", "b", "undo b", "undo a"]);
}

/// Runs a saga for each of three items, two at a time. The saga of the first item waits, and the second item fails.
fn sagas_of_items(desk: &Desk, policy: FailurePolicy) -> Workflow {
    let caller = desk.clone();
    let undoer = desk.clone();
    let book = async move |item: u32| -> NodeResult<u32> {
        caller.call(&format!("book {item}")).await;
        if item == 2 { Err("sold out".into()) } else { Ok(item) }
    };
    let undo = async move |item: u32| undoer.call(&format!("undo {item}")).await;
    let saga = Saga::new("item").step("book", book, undo).wait_for("approve", HOUR).build().expect("a saga");

    let config = Value::from(saga.document().nodes[0].config.clone());
    let each = value!({
        "workflow": {"nodes": [{"id": "saga", "type": "SagaCoordinator", "config": config}], "connections": []},
        "items": [1, 2, 3], "item": "saga.item", "output": "saga.completed", "max_concurrency": 2,
    });
    let mut builder = WorkflowBuilder::new("items");
    builder.add_node("ForEach", "each", each).on_failure(policy);
    builder.build(&types_of(&saga)).expect("a workflow")
}

#[tokio::test]
async fn failed_item_compensates_the_sagas_of_the_other_items() {
    for policy in [FailurePolicy::FailFast, FailurePolicy::SkipDependents] {
        let desk = Desk::default();
        let (run, _) = start(RuntimeKind::Local, &sagas_of_items(&desk, policy)).await;

        let end = unfinished(run).await;
        assert_eq!(end.error.code(), "saga.failed", "{policy:?}");
        assert_eq!(desk.calls(), ["book 1", "book 2", "undo 1"], "{policy:?}");
    }
}
